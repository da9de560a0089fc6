//! Paths of the node as volumes: `hostPath` in pods and in PersistentVolumes, and `local`.
use crate::MountError;
use k8s_openapi::api::core::v1::HostPathVolumeSource;
use std::{fs, io, os::unix::fs::FileTypeExt, path::PathBuf};

/// Checks or creates a path of the node, as its type says.
///
/// # Errors
/// If the path is relative, cannot be created, or has another type.
pub fn host_path(name: &str, source: &HostPathVolumeSource) -> Result<PathBuf, MountError> {
    let path = PathBuf::from(&source.path);
    let failed = |error: io::Error| MountError::new(name, format!("{}: {error}", path.display()));
    if !path.is_absolute() {
        return Err(MountError::new(
            name,
            format!("hostPath \"{}\" must be absolute", source.path),
        ));
    }

    let kind = source.type_.as_deref().unwrap_or_default();
    match kind {
        "DirectoryOrCreate" => fs::create_dir_all(&path).map_err(failed)?,
        // Kubernetes does not check a path without a type, and its runtimes create a missing one.
        "" if !path.exists() => fs::create_dir_all(&path).map_err(failed)?,
        "FileOrCreate" => drop(
            fs::OpenOptions::new()
                .append(true)
                .create(true)
                .open(&path)
                .map_err(failed)?,
        ),
        _ => {}
    }

    let metadata = fs::metadata(&path).map_err(failed)?;
    let found = metadata.file_type();
    let right = match kind {
        "Directory" | "DirectoryOrCreate" => found.is_dir(),
        "File" | "FileOrCreate" => found.is_file(),
        "Socket" => found.is_socket(),
        "CharDevice" => found.is_char_device(),
        "BlockDevice" => found.is_block_device(),
        _ => true,
    };

    if right {
        Ok(path)
    } else {
        Err(MountError::new(
            name,
            format!("hostPath type check failed: {} is not a {kind}", path.display()),
        ))
    }
}
