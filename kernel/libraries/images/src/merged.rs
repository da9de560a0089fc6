//! Finds a file in unpacked layers as a container would in their overlay, without mounting them.

use std::{
    ffi::OsString,
    fs::{self, FileType},
    io,
    os::unix::fs::FileTypeExt,
    path::{Path, PathBuf},
};

use rustix::io::Errno;

use crate::files::LocalFile;

/// Most links in one path, as in Linux.
const MAX_LINKS: usize = 40;

/// The attribute of a directory that hides the layers below it.
#[cfg(target_os = "linux")]
pub(crate) const OPAQUE: &str = "trusted.overlay.opaque";

/// Returns the regular file at `path`, or None if there is nothing. Links are followed within the image. `lowers` are
/// the layers, topmost first.
pub(crate) fn find(lowers: &[PathBuf], path: &Path) -> io::Result<Option<LocalFile>> {
    resolve(lowers, path, true)
}

/// As [`find`], but the last component must not be a link.
#[cfg(target_os = "linux")]
pub(crate) fn find_unfollowed(lowers: &[PathBuf], path: &Path) -> io::Result<Option<LocalFile>> {
    resolve(lowers, path, false)
}

fn resolve(lowers: &[PathBuf], path: &Path, follows_last: bool) -> io::Result<Option<LocalFile>> {
    let reversed = |path: &Path| path.iter().rev().map(OsString::from).collect::<Vec<_>>();
    let all: Vec<&Path> = lowers.iter().map(PathBuf::as_path).collect();
    let mut left = reversed(path);
    let mut links = 0;

    // The directories below the root that lead here, each with the layers that make it up.
    let mut walked: Vec<(PathBuf, Vec<&Path>)> = Vec::new();
    while let Some(name) = left.pop() {
        if name == "/" {
            walked.clear();
        } else if name == ".." {
            walked.pop();
        } else if name != "." {
            let (path, layers) = match walked.last() {
                Some((parent, layers)) => (parent.join(name), layers),
                None => (name.into(), &all),
            };
            let Some((kind, layers)) = visible(layers, &path)? else {
                return Ok(None);
            };

            if kind.is_dir() {
                walked.push((path, layers));
            } else if kind.is_symlink() && (follows_last || !left.is_empty()) {
                links += 1;
                if links > MAX_LINKS {
                    return Err(Errno::LOOP.into());
                }
                left.extend(reversed(&fs::read_link(layers[0].join(path))?));
            } else if kind.is_char_device() || !left.is_empty() {
                // A whiteout is a character device.
                return Ok(None);
            } else if kind.is_file() {
                let directory = layers[0].into();
                return Ok(Some(LocalFile { directory, path }));
            }
        }
    }
    Err(io::Error::other("it is not a regular file"))
}

/// Returns the type of the topmost entry at `path`, and the layers that show through there: at least one.
fn visible<'a>(layers: &[&'a Path], path: &Path) -> io::Result<Option<(FileType, Vec<&'a Path>)>> {
    let mut found = None;
    for layer in layers {
        let entry = layer.join(path);
        let kind = match fs::symlink_metadata(&entry) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            metadata => metadata?.file_type(),
        };
        if found.is_none() || kind.is_dir() {
            found.get_or_insert((kind, Vec::new())).1.push(*layer);
        }
        if !kind.is_dir() {
            break;
        }
        #[cfg(target_os = "linux")]
        if is_opaque(&entry) {
            break;
        }
    }
    Ok(found)
}

/// Returns true if the directory hides the layers below it.
#[cfg(target_os = "linux")]
pub(crate) fn is_opaque(directory: &Path) -> bool {
    let mut value = [0; 1];
    rustix::fs::getxattr(directory, OPAQUE, &mut value).is_ok_and(|count| value[..count] == *b"y")
}
