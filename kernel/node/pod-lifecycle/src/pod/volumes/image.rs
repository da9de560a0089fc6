//! Volumes of the type `image`: the layers of an image as an overlay without a writable layer.
use super::relative;
use rustix::mount::{self, MountFlags, UnmountFlags};
use std::{
    ffi::CString,
    fs::{self, File},
    io,
    os::fd::AsRawFd,
    path::{Path, PathBuf},
};

/// Mounts layers, the topmost first, as the volume `name` in a pod's directory of volumes. Returns its path, and
/// the directories of the overlay. Blocks.
///
/// # Errors
/// If a layer is missing, or the kernel refuses the mount.
pub fn mount(dir: &Path, name: &str, layers: &[PathBuf]) -> io::Result<(PathBuf, Vec<PathBuf>)> {
    let place = dir.join(relative(name).ok_or_else(|| io::Error::other("its name is not a DNS label"))?);
    // The layers of an earlier sandbox's mount may have been collected since.
    let _ = mount::unmount(&place, UnmountFlags::DETACH);
    // Such an overlay needs at least two layers. Names of volumes have no dots.
    let empty = place.with_extension("empty");
    fs::create_dir_all(&place)?;
    fs::create_dir_all(&empty)?;
    let layers = [layers, &[empty]].concat();
    // Mount options are limited to a page, and paths may contain their separators.
    let opened = layers.iter().map(File::open).collect::<io::Result<Vec<_>>>()?;
    let names: Vec<_> = opened
        .iter()
        .map(|layer| format!("/proc/self/fd/{}", layer.as_raw_fd()))
        .collect();
    let options = CString::new(format!("lowerdir={}", names.join(":")))?;
    let flags = MountFlags::RDONLY | MountFlags::NOSUID | MountFlags::NODEV;
    mount::mount("overlay", &place, "overlay", flags, options.as_c_str())?;
    Ok((place, layers))
}
