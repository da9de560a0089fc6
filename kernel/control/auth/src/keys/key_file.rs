//! The file with the key of a server's log and checkpoints: a key in base64 on each line, and comments after `#`. The first key
//! encrypts, and the others only decrypt.
use crate::keys::error::{KeyError, io_error};
use base64::{Engine, engine::general_purpose::STANDARD};
use sampan_tls::files::{read_small, write_private};
use std::{fs, io, path::Path};

const MAX_FILE: u64 = 64 << 10;

const COMMENT_START: &str = "# The key of ";

/// Size of a new key, and the least size of any.
pub const KEY_BYTES: usize = 32;

/// Reads the keys of a file; none only if it does not exist.
pub fn read(path: &Path) -> Result<Vec<Vec<u8>>, KeyError> {
    let malformed = |reason: String| KeyError::Malformed {
        path: path.to_owned(),
        reason,
    };
    if path.metadata().is_ok_and(|meta| !meta.is_file()) {
        return Err(malformed("it is no regular file".to_owned()));
    }
    let text = match read_small(path, MAX_FILE) {
        Ok(Some(text)) => text,
        Ok(None) => return Ok(Vec::new()),
        Err(error) if error.kind() == io::ErrorKind::InvalidData => return Err(malformed(error.to_string())),
        Err(error) => return Err(io_error(path)(error)),
    };
    let mut keys = Vec::new();
    for (number, line) in (1..).zip(text.lines().map(str::trim)) {
        if !line.is_empty() && !line.starts_with('#') {
            let key = STANDARD.decode(line).ok().filter(|key| key.len() >= KEY_BYTES);
            keys.push(key.ok_or_else(|| malformed(format!("line {number} is no key")))?);
        }
    }
    if keys.is_empty() {
        return Err(malformed("it has no key".to_owned()));
    }
    Ok(keys)
}

/// Checks that a key file can be read, or that the directory for a new one exists.
pub fn check(path: &Path) -> Result<(), KeyError> {
    read(path)?;
    if !path.with_file_name(".").try_exists().map_err(io_error(path))? {
        return Err(KeyError::NoDirectory(path.to_owned()));
    }
    Ok(())
}

/// Returns the comment by which the server in a directory knows the file that it has written.
fn comment(dir: &Path) -> String {
    let dir = dir.canonicalize().unwrap_or_else(|_| dir.to_owned());
    format!("{COMMENT_START}{dir:?}. `sampan secrets-encrypt rotate-keys` replaces it.\n")
}

/// Returns whether the server in `dir` may replace a file. The operator's own file may serve several servers, or be put back
/// by a tool, which would lose the new key.
pub fn is_own(path: &Path, dir: &Path) -> bool {
    let has_comment = || fs::read_to_string(path).is_ok_and(|text| text.starts_with(&comment(dir)));
    let Ok(meta) = path.symlink_metadata() else { return true };
    meta.is_file() && !meta.permissions().readonly() && (path.parent() == Some(dir) || has_comment())
}

/// Returns whether a server in another directory has written a file, and may erase its keys.
pub fn is_of_another(path: &Path, dir: &Path) -> bool {
    let is_foreign = |text: String| text.starts_with(COMMENT_START) && !text.starts_with(&comment(dir));
    path.metadata().is_ok_and(|meta| !meta.permissions().readonly()) && fs::read_to_string(path).is_ok_and(is_foreign)
}

/// Replaces the file of the server in `dir`.
pub fn write(path: &Path, dir: &Path, keys: &[Vec<u8>]) -> Result<(), KeyError> {
    let mut text = comment(dir);
    text.extend(keys.iter().map(|key| STANDARD.encode(key) + "\n"));
    write_private(path, text.as_bytes()).map_err(io_error(path))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_does_not_begin_to_use_the_file_of_another() {
        let [first, second] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let file = first.path().join("key");
        let open = |dir: &Path| crate::keys::DiskKeys::open(dir, Some(&file), true).map(drop);
        open(first.path()).unwrap();
        assert!(matches!(open(second.path()), Err(KeyError::OfAnother(_))));
        open(first.path()).unwrap();
    }

    #[test]
    fn a_file_is_read_as_people_save_it_or_refused_by_its_line() {
        let dir = tempfile::tempdir().unwrap();
        let (path, key) = (dir.path().join("key"), STANDARD.encode([7; 32]));
        let saved = |text: String| fs::write(&path, text).map(|()| read(&path)).unwrap();
        assert_eq!(saved(format!("\u{feff}# mine\r\n\r\n{key} \r\n")).unwrap(), [[7; 32]]);
        let error = saved(format!("{key}\nc2hvcnQ=")).unwrap_err().to_string();
        assert!(error.contains("line 2") && !error.contains("c2hvcnQ"), "{error}");
        assert!(saved(String::new()).is_err());
    }
}
