//! Layers with the mount points that nearly all containers need. One of them lies below each image, so that a container
//! neither creates these in its writable layer, nor copies their parents there. The image's own files take precedence,
//! and the shim creates what is still missing.
use parking_lot::Mutex;
use sampan_api::service_account::MOUNT_PATH;
use std::{
    fs::{self, Permissions},
    io,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

/// The files in `/etc` that each container gets from its pod.
pub const ETC_FILES: [&str; 3] = ["hosts", "hostname", "resolv.conf"];

/// The directory of the layers, in the node's data directory.
const DIR: &str = "mount-points";

/// Returns the layer for an image, whose own layers are `lowers` from the top, and creates it if needed. Blocks.
///
/// # Errors
/// If the disk refuses.
pub fn layer(data: &Path, lowers: &[PathBuf], has_token: bool) -> io::Result<PathBuf> {
    static CREATING: Mutex<()> = Mutex::new(());
    let link = lowers
        .iter()
        .find_map(|lower| fs::read_link(lower.join("var/run")).ok());
    let (name, token) = match link {
        None if has_token => ("var-run", MOUNT_PATH.strip_prefix('/')),
        Some(to) if has_token && matches!(to.to_str(), Some("/run" | "../run")) => {
            ("run", MOUNT_PATH.strip_prefix("/var/"))
        }
        _ => ("plain", None),
    };
    let layer = data.join(DIR).join(name);
    let _creating = CREATING.lock();
    if !layer.exists() {
        // A layer must not change once it is mounted.
        let temporary = layer.with_extension("new");
        fill(&temporary, token)?;
        fs::rename(&temporary, &layer)?;
    }
    Ok(layer)
}

fn fill(layer: &Path, token: Option<&str>) -> io::Result<()> {
    for dir in ["dev", "etc", "proc", "sys"].into_iter().chain(token) {
        fs::create_dir_all(layer.join(dir))?;
        for part in Path::new(dir).ancestors() {
            // The agent's umask may be stricter.
            fs::set_permissions(layer.join(part), Permissions::from_mode(0o755))?;
        }
    }
    ETC_FILES
        .iter()
        .try_for_each(|name| fs::write(layer.join("etc").join(name), ""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_layer_has_the_tokens_directory_only_where_that_is_mounted() {
        let data = tempfile::tempdir().unwrap();
        let image = [data.path().join("image")];
        fs::create_dir_all(image[0].join("var")).unwrap();
        let found = |has_token| {
            let layer = layer(data.path(), &image, has_token).unwrap();
            ["etc/hosts", "var/run/secrets", "run/secrets"].map(|path| layer.join(path).exists())
        };
        assert_eq!(found(false), [true, false, false]);
        assert_eq!(found(true), [true, true, false]);
        std::os::unix::fs::symlink("../run", image[0].join("var/run")).unwrap();
        assert_eq!(found(true), [true, false, true]);
    }
}
