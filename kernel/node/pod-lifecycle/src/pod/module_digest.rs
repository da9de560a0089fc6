//! The digest by which the compiled code of a Wasm module is cached.
use std::path::Path;

/// Returns the digest of a file in the image store, whose name is its digest.
pub fn digest_of(module: &Path) -> Option<String> {
    let name = module.file_name()?.to_str()?;
    let hex = name.len() == 64 && name.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
    let in_store = module.parent()?.components().any(|part| part.as_os_str() == "blobs");
    (hex && in_store).then(|| format!("sha256:{name}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_of_the_store_are_known_by_name() {
        let hex = "0".repeat(64);
        assert_eq!(
            digest_of(Path::new(&format!("/x/blobs/sha256/{hex}"))),
            Some(format!("sha256:{hex}"))
        );
        assert_eq!(digest_of(Path::new(&format!("/x/modules/{hex}"))), None);
        assert_eq!(digest_of(Path::new("/x/blobs/module.wasm")), None);
    }
}
