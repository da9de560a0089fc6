//! Writes the files of a Wasm image or of a Spin application as plain directories. Needs no root, unlike an overlay.

use crate::{
    digest::{Digest, HashingReader},
    error::{ImageError, Result},
    files::{FileContent, FileKind, Files, LocalFile},
    manifest::{Descriptor, SPIN_ARCHIVE},
    spin::{self, Application, FileSource},
    store::{Blobs, Inner},
    unpack::{self, Item},
};
use std::{
    collections::{HashMap, HashSet},
    fs::{self, File, Permissions},
    io::{self, Read},
    os::unix::fs::{PermissionsExt, lchown, symlink},
    path::{Path, PathBuf},
};

/// Creates the directory `path` unless it exists. `fill` gets a temporary directory, and the new one within it.
pub(super) fn create_once(inner: &Inner, path: &Path, fill: impl FnOnce(&Path, &Path) -> Result<()>) -> Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    let failed = |error| ImageError::io("writing", path, error);
    let aside = inner.blobs.temporary_dir()?;
    let target = aside.path().join("files");
    make_dirs(aside.path(), Path::new("files")).map_err(failed)?;
    fill(aside.path(), &target)?;
    let synced = File::open(&target).and_then(|dir| Ok(rustix::fs::syncfs(dir)?));
    synced.map_err(failed)?;
    sampan_atomic_file::rename(&target, path).map_err(failed)
}

/// Creates the directories of a path below `root`, which every user may read whatever the umask is.
fn make_dirs(root: &Path, path: &Path) -> io::Result<()> {
    let mut at = root.to_owned();
    for part in path {
        at.push(part);
        if !at.is_dir() {
            fs::create_dir(&at)?;
            fs::set_permissions(&at, Permissions::from_mode(0o755))?;
        }
    }
    Ok(())
}

/// Writes the merged files of tar layers, lowest first, without the module. Devices and pipes are left out.
pub(super) fn write_layers(blobs: &Blobs, layers: &[Descriptor], module: Option<&Path>, target: &Path) -> Result<()> {
    let mut files = Files::new();
    for layer in layers {
        let path = blobs.path(&layer.digest);
        let file = LocalFile {
            directory: path.parent().unwrap_or(Path::new("/")).into(),
            path: path.file_name().unwrap_or_default().into(),
        };
        unpack::merge(&file, &format!("layer {}", layer.digest), &mut files)?;
    }

    if files.contains_key(Path::new("spin.toml")) {
        let reason = "its routes and variables would not apply: publish it with `spin registry push`";
        return Err(ImageError::unsupported("a Spin application with a spin.toml", reason));
    }
    files.retain(|path, entry| Some(path.as_path()) != module && !matches!(entry.kind, FileKind::Device { .. }));

    // The parents of an entry are directories of `files`, so no path leads through a link.
    let mut contents: HashMap<&FileContent, PathBuf> = HashMap::new();
    let mut hard_links = Vec::new();
    for (path, entry) in &files {
        let place = target.join(path);
        let failed = |error| ImageError::io("creating", target.join(path), error);
        match &entry.kind {
            FileKind::Regular(content) => match contents.get(content) {
                Some(first) => hard_links.push((first.clone(), place)),
                None => drop(contents.insert(content, place)),
            },
            FileKind::Symlink(to) => symlink(to, place).map_err(failed)?,
            FileKind::Directory => fs::create_dir(place).map_err(failed)?,
            FileKind::Device { .. } => {}
        }
    }

    let mut meter = blobs.reserve.meter(target);
    unpack::extract_with(&contents, &mut |bytes| meter.spend(bytes))?;
    for (first, place) in hard_links {
        fs::hard_link(first, &place).map_err(|error| ImageError::io("creating", &place, error))?;
    }
    set_attributes(&files, target)
}

fn set_attributes(files: &Files, target: &Path) -> Result<()> {
    let is_root = rustix::process::geteuid().is_root();
    for (path, entry) in files {
        let place = target.join(path);
        let failed = |error| ImageError::io("setting the owner and mode of", &place, error);
        if is_root {
            lchown(&place, Some(entry.uid), Some(entry.gid)).map_err(failed)?;
        }
        // A node without root must be able to copy and to remove the files.
        let of_owner = match entry.kind {
            FileKind::Directory => 0o700,
            FileKind::Regular(_) => 0o400,
            _ => continue,
        };
        fs::set_permissions(&place, Permissions::from_mode((entry.mode & 0o1777) | of_owner)).map_err(failed)?;
    }
    Ok(())
}

/// Writes the files of each component into a directory that has the component's position as its name. Equal files are
/// hard links to one in `aside`, so that a small lock cannot fill the disk.
pub(super) fn write_spin(
    blobs: &Blobs,
    (application, layers): (&Application, &[Descriptor]),
    aside: &Path,
    target: &Path,
) -> Result<()> {
    gather(blobs, application, layers, aside)?;
    for (position, component) in application.components.iter().enumerate() {
        for (path, source) in &component.files {
            let within = Path::new(&position.to_string()).join(path);
            let place = target.join(&within);
            let written = make_dirs(target, within.parent().unwrap_or(&within)).and_then(|()| match source {
                FileSource::Inline(bytes) => fs::write(&place, bytes),
                FileSource::Digest(digest) => fs::hard_link(aside.join(digest.hex()), &place),
            });
            let written = written.and_then(|()| fs::set_permissions(&place, Permissions::from_mode(0o644)));
            written.map_err(|error| ImageError::io("writing the Spin application's file", path, error))?;
        }
    }
    Ok(())
}

/// Writes the contents that the application names by digest into `dir`, each under its digest.
fn gather(blobs: &Blobs, application: &Application, layers: &[Descriptor], dir: &Path) -> Result<()> {
    let failed = |error| ImageError::io("writing in", dir, error);
    let sources = application.components.iter().flat_map(|one| one.files.values());
    let digest = |source: &FileSource| match source {
        FileSource::Digest(digest) => Some(*digest),
        FileSource::Inline(_) => None,
    };
    let mut missing: HashSet<Digest> = sources.filter_map(digest).collect();
    let mut meter = blobs.reserve.meter(dir);

    // Only the image's own layers count: other blobs of the store belong to other images.
    for layer in layers {
        if missing.remove(&layer.digest) {
            meter.spend(layer.size)?;
            fs::copy(blobs.path(&layer.digest), dir.join(layer.digest.hex())).map_err(failed)?;
        }
    }

    for layer in layers.iter().filter(|layer| layer.media_type == SPIN_ARCHIVE) {
        let what = format!("layer {}", layer.digest);
        unpack::each_item(blobs.open_blob(&layer.digest)?, &what, &mut |_, item| {
            if let Item::File(content) = item {
                let next = dir.join("next");
                let mut content = HashingReader::new(content);
                let mut file = File::create(&next).map_err(failed)?;
                while let count @ 1.. = io::copy(&mut (&mut content).take(1 << 20), &mut file).map_err(failed)? {
                    meter.spend(count)?;
                }
                let digest = content.finish();
                if missing.remove(&digest) {
                    fs::rename(next, dir.join(digest.hex())).map_err(failed)?;
                }
            }
            Ok(!missing.is_empty())
        })?;
    }

    match missing.iter().next() {
        Some(digest) => Err(spin::malformed(format!("no layer has the file {digest}"))),
        None => Ok(()),
    }
}
