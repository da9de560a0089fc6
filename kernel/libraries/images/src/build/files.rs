//! Packs files from several places into a layer: from folders, archives and other images. Entries are sorted and have
//! the time 0.

use std::{
    collections::HashMap,
    fs::File,
    io,
    path::{Path, PathBuf},
};

use tar::{EntryType, Header};

use super::folder::{self, Layer};
use crate::{
    digest::Digest,
    error::{ImageError, Result},
    files::{FileContent, FileEntry, FileKind, Files},
    manifest::Descriptor,
    store::Blobs,
    unpack,
};

/// Returns the layer and the digest of its uncompressed tar.
pub(super) fn pack(
    blobs: &Blobs,
    files: &Files,
    is_lowest: bool,
    lease: &mut dyn FnMut(Digest),
) -> Result<(Descriptor, Digest)> {
    // An archive can only be read in its own order, so its files are written to the disk first.
    let unpacked = blobs.temporary_dir()?;
    let mut extracted: HashMap<&FileContent, PathBuf> = HashMap::new();
    for entry in files.values() {
        if let FileKind::Regular(content @ FileContent::Archived { .. }) = &entry.kind {
            let path = unpacked.path().join(extracted.len().to_string());
            extracted.entry(content).or_insert(path);
        }
    }
    unpack::extract(&extracted)?;
    let mut packing = Packing {
        layer: folder::begin(blobs, is_lowest)?,
        extracted,
        written: HashMap::new(),
    };
    for (path, entry) in files {
        packing.add(path, entry)?;
    }
    folder::finish(packing.layer, lease)
}

struct Packing<'a> {
    layer: Layer,
    /// Where the content of archived files is now.
    extracted: HashMap<&'a FileContent, PathBuf>,
    /// Archived files that the layer has, with their paths in it.
    written: HashMap<&'a FileEntry, &'a Path>,
}

impl<'a> Packing<'a> {
    fn add(&mut self, path: &'a Path, entry: &'a FileEntry) -> Result<()> {
        let failed = |error| ImageError::io("packing", path, error);
        folder::check_name(path.file_name().unwrap_or_default(), path)?;

        let names = entry.extended.keys().map(|name| format!("SCHILY.xattr.{name}"));
        let names: Vec<String> = names.collect();
        let values = entry.extended.values().map(Vec::as_slice);
        self.layer
            .append_pax_extensions(names.iter().map(String::as_str).zip(values))
            .map_err(failed)?;

        let added = match &entry.kind {
            FileKind::Directory => {
                let mut header = header(EntryType::Directory, entry);
                self.layer.append_data(&mut header, path.join(""), io::empty())
            }
            FileKind::Symlink(target) => {
                let mut header = header(EntryType::Symlink, entry);
                self.layer.append_link(&mut header, path, target)
            }
            FileKind::Device {
                type_flag,
                major,
                minor,
            } => {
                let mut header = header(EntryType::new(*type_flag), entry);
                header.set_device_major(*major).map_err(failed)?;
                header.set_device_minor(*minor).map_err(failed)?;
                self.layer.append_data(&mut header, path, io::empty())
            }
            FileKind::Regular(content) => return self.add_regular(path, entry, content),
        };
        added.map_err(failed)
    }

    fn add_regular(&mut self, path: &'a Path, entry: &'a FileEntry, content: &'a FileContent) -> Result<()> {
        let regular = header(EntryType::Regular, entry);
        if let FileContent::Local(file) = content {
            return folder::add_file(&mut self.layer, regular, path, file.open()?, &file.full_path());
        }
        // Names of one file, such as busybox's hundreds of commands, stay hard links.
        if let Some(first) = self.written.get(entry) {
            let added = self.layer.append_link(&mut header(EntryType::Link, entry), path, first);
            return added.map_err(|error| ImageError::io("packing", path, error));
        }
        self.written.insert(entry, path);
        let Some(extracted) = self.extracted.get(content) else {
            return Err(ImageError::malformed(
                path.display().to_string(),
                "it was not extracted",
            ));
        };
        let file = File::open(extracted).map_err(|error| ImageError::io("reading", extracted, error))?;
        folder::add_file(&mut self.layer, regular, path, file, path)
    }
}

fn header(kind: EntryType, entry: &FileEntry) -> Header {
    let mut header = folder::header(kind, entry.mode, 0);
    header.set_uid(entry.uid.into());
    header.set_gid(entry.gid.into());
    header
}
