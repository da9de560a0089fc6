//! Packs a folder into a layer. Entries are sorted, owned by root and have the time 0.

use std::{
    ffi::OsStr,
    fs::{self, File},
    io::{self, Read, Write},
    os::unix::{ffi::OsStrExt, fs::PermissionsExt},
    path::{Path, PathBuf},
};

use flate2::{Compression, write::GzEncoder};
use tar::{Builder, EntryType, Header};

use super::TEMPORARY_PREFIX;
use crate::{
    digest::{Digest, Hasher},
    error::{ImageError, Result},
    files::LocalFile,
    manifest::{Descriptor, OCI_LAYER_GZIP},
    store::{BlobWriter, Blobs},
};

/// Limit of nested directories.
const MAX_DEPTH: usize = 128;

/// A layer that is being written.
pub(super) type Layer = Builder<HashingWriter<GzEncoder<BlobWriter>>>;

/// Returns the layer and the digest of its uncompressed tar.
pub(super) fn pack(blobs: &Blobs, folder: &Path, lease: &mut dyn FnMut(Digest)) -> Result<(Descriptor, Digest)> {
    let failed = |error| ImageError::io("packing", folder, error);
    if !fs::metadata(folder).map_err(failed)?.is_dir() {
        return Err(ImageError::malformed(
            format!("{}", folder.display()),
            "it is not a folder",
        ));
    }
    let mut layer = begin(blobs, true)?;
    add_children(&mut layer, folder, &PathBuf::new(), 0)?;
    finish(layer, lease)
}

/// Begins a layer. The lowest one of an image sets the attributes of the root directory.
pub(super) fn begin(blobs: &Blobs, is_lowest: bool) -> Result<Layer> {
    let encoder = GzEncoder::new(blobs.writer()?, Compression::default());
    let mut layer = Builder::new(HashingWriter {
        inner: encoder,
        hasher: Hasher::default(),
    });
    if is_lowest {
        layer
            .append_data(&mut header(EntryType::Directory, 0o755, 0), "./", io::empty())
            .map_err(not_written)?;
    }
    Ok(layer)
}

/// Stores a layer. Returns it with the digest of its uncompressed tar.
pub(super) fn finish(layer: Layer, lease: &mut dyn FnMut(Digest)) -> Result<(Descriptor, Digest)> {
    let HashingWriter { inner, hasher } = layer.into_inner().map_err(not_written)?;
    let writer = inner.finish().map_err(not_written)?;
    let (digest, size) = writer.commit(lease)?;
    Ok((Descriptor::new(OCI_LAYER_GZIP, digest, size), hasher.finish()))
}

fn not_written(error: io::Error) -> ImageError {
    ImageError::io("writing", "a layer", error)
}

/// Returns a tar header whose other fields are constant.
pub(super) fn header(kind: EntryType, mode: u32, size: u64) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_mode(mode);
    header.set_size(size);
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime(0);
    header
}

fn add_children(layer: &mut Layer, folder: &Path, within: &Path, depth: usize) -> Result<()> {
    let here = folder.join(within);
    if depth > MAX_DEPTH {
        return Err(ImageError::too_large(
            format!("{} (depth)", here.display()),
            format!("{MAX_DEPTH} directories"),
        ));
    }
    let list = || {
        fs::read_dir(&here)?
            .map(|entry| Ok(entry?.file_name()))
            .collect::<io::Result<Vec<_>>>()
    };
    let mut names = list().map_err(|error| ImageError::io("listing", &here, error))?;
    names.sort_unstable();
    names.retain(|name| !name.as_bytes().starts_with(TEMPORARY_PREFIX.as_bytes()));
    for name in names {
        let path = here.join(&name);
        let inner = within.join(&name);
        check_name(&name, &path)?;
        let is_folder = add(layer, folder, &inner)?;
        if is_folder {
            add_children(layer, folder, &inner, depth + 1)?;
        }
    }
    Ok(())
}

/// Refuses a name that begins with `.wh.`, which readers of layers interpret as a whiteout.
pub(super) fn check_name(name: &OsStr, path: &Path) -> Result<()> {
    if name.as_bytes().starts_with(b".wh.") {
        let reason = "a name that begins with .wh. would delete a file of a layer below";
        return Err(ImageError::malformed(format!("{}", path.display()), reason));
    }
    Ok(())
}

/// Adds an entry. Returns true for a folder.
fn add(layer: &mut Layer, folder: &Path, inner: &Path) -> Result<bool> {
    let path = &folder.join(inner);
    let failed = |error| ImageError::io("packing", path, error);
    let found = fs::symlink_metadata(path).map_err(failed)?;
    let mode = found.permissions().mode() & 0o7777;
    let kind = found.file_type();

    if kind.is_dir() {
        let mut header = header(EntryType::Directory, mode, 0);
        // Readers that look at names only recognise a directory by its slash.
        layer
            .append_data(&mut header, inner.join(""), io::empty())
            .map_err(failed)?;
    } else if kind.is_symlink() {
        let target = fs::read_link(path).map_err(failed)?;
        layer
            .append_link(&mut header(EntryType::Symlink, 0o777, 0), inner, target)
            .map_err(failed)?;
    } else if kind.is_file() {
        // The file may have become a link out of the folder by now. This call does not follow links.
        let file = LocalFile {
            directory: folder.into(),
            path: inner.to_owned(),
        };
        add_file(layer, header(EntryType::Regular, mode, 0), inner, file.open()?, path)?;
    } else {
        let reason = "only files, folders and symbolic links can be packed";
        return Err(ImageError::malformed(format!("{}", path.display()), reason));
    }
    Ok(kind.is_dir())
}

/// Adds a regular file. `path` names it in errors.
pub(super) fn add_file(layer: &mut Layer, mut header: Header, inner: &Path, file: File, path: &Path) -> Result<()> {
    let failed = |error| ImageError::io("packing", path, error);
    let size = file.metadata().map_err(failed)?.len();
    header.set_size(size);
    let mut content = file.take(size);
    layer.append_data(&mut header, inner, &mut content).map_err(failed)?;
    if content.limit() != 0 {
        return Err(ImageError::malformed(
            format!("{}", path.display()),
            "it was truncated while it was packed",
        ));
    }
    Ok(())
}

/// Computes the digest of everything that is written through it.
pub(super) struct HashingWriter<W> {
    inner: W,
    hasher: Hasher,
}

impl<W: Write> Write for HashingWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = self.inner.write(bytes)?;
        self.hasher.update(&bytes[..count]);
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}
