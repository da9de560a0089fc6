//! The layers of images for a pod with a user namespace. Linux idmaps the layers of an overlay, and not the overlay.
use super::{descriptor_path, open_layer};
use crate::{
    error::{ErrorContext, SetupError},
    paths::{attach, clone_tree},
    user_namespace::UserNamespace,
};
use rustix::{
    fd::{AsFd, OwnedFd},
    mount::{MountFlags, UnmountFlags, mount, unmount},
};
use std::{
    ffi::CString,
    path::{Path, PathBuf},
};

/// Covers a layer with an idmapped mount of itself, and returns that. Older kernels take no detached mount as a layer.
pub fn cover_layer(path: &Path, users: &UserNamespace) -> Result<OwnedFd, SetupError> {
    let what = || format!("cannot mount the layer {}", path.display());
    let place = open_layer(path)?;
    let tree = clone_tree(place.as_fd(), Path::new(""), false).doing(what)?;
    users.idmap(&tree, path)?;
    attach(&tree, place.as_fd()).doing(what)?;
    Ok(tree)
}

/// Covers a volume of the type `image` with an overlay of its idmapped layers.
pub fn cover_image(volume: &Path, layers: &[PathBuf], users: &UserNamespace) -> Result<(), SetupError> {
    let what = || format!("cannot mount the image at {} with hostUsers: false", volume.display());
    let mapped = layers.iter().map(|layer| cover_layer(layer, users));
    let mapped = mapped.collect::<Result<Vec<_>, _>>()?;
    let lower = Vec::from_iter(mapped.iter().map(descriptor_path)).join(":");
    let options = CString::new(format!("lowerdir={lower}")).doing(what)?;
    let flags = MountFlags::RDONLY | MountFlags::NOSUID | MountFlags::NODEV;
    mount("overlay", volume, "overlay", flags, options.as_c_str()).doing(what)?;
    // A container may have the same layers, and no mount can be idmapped twice.
    layers
        .iter()
        .try_for_each(|layer| unmount(layer, UnmountFlags::DETACH).doing(what))
}
