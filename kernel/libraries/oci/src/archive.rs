//! Writes an image as a tar archive in OCI's layout. The same image gives the same bytes.
use crate::{
    Reference,
    manifest::{Descriptor, Index, OCI_INDEX},
};
use std::io::{self, Read, Write};

/// Annotation by which containerd names the images of a layout.
pub const CONTAINERD_NAME: &str = "io.containerd.image.name";
/// Annotation with a tag or a whole name, depending on the tool that wrote it.
pub const REF_NAME: &str = "org.opencontainers.image.ref.name";

/// The names of temporary files and directories of builds begin with this. They may be in a folder that is packed, and
/// are left out.
pub const TEMPORARY_PREFIX: &str = ".sampan-build-";

/// An archive of one image, to which the caller adds the manifest and its blobs.
pub struct Archive<W: Write>(tar::Builder<W>);

impl<W: Write> Archive<W> {
    pub fn begin(out: W, name: &Reference, manifest: &Descriptor) -> io::Result<Self> {
        let mut named = manifest.clone();
        named.annotations.extend([
            (CONTAINERD_NAME.to_owned(), name.to_string()),
            (REF_NAME.to_owned(), name.tag().unwrap_or("latest").to_owned()),
        ]);
        let index = serde_json::to_vec(&Index {
            schema_version: 2,
            media_type: OCI_INDEX.to_owned(),
            manifests: vec![named],
        })?;
        let layout = br#"{"imageLayoutVersion":"1.0.0"}"#;
        let mut archive = Archive(tar::Builder::new(out));
        archive.add_file("oci-layout", layout.len() as u64, &layout[..])?;
        archive.add_file("index.json", index.len() as u64, &index[..])?;
        Ok(archive)
    }

    pub fn add(&mut self, blob: &Descriptor, content: impl Read) -> io::Result<()> {
        self.add_file(&format!("blobs/sha256/{}", blob.digest.hex()), blob.size, content)
    }

    pub fn finish(mut self) -> io::Result<()> {
        self.0.finish()
    }

    fn add_file(&mut self, name: &str, size: u64, content: impl Read) -> io::Result<()> {
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(tar::EntryType::Regular);
        header.set_mode(0o644);
        header.set_size(size);
        header.set_uid(0);
        header.set_gid(0);
        self.0.append_data(&mut header, name, content)
    }
}
