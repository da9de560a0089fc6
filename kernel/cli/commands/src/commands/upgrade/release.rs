//! Reads a file of a release without running it, and packs it into an image, which carries it to the nodes.
use anyhow::{Context, Result, bail, ensure};
use flate2::read::GzDecoder;
use regex::bytes::Regex;
use sampan_api::views::MaintenanceFile;
use sampan_oci::{
    Digest,
    archive::Archive,
    manifest::{Descriptor, Manifest, OCI_CONFIG, OCI_LAYER, OCI_MANIFEST},
};
use serde_json::{Value, json};
use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::Read,
    path::Path,
};

/// Limit of an unpacked binary.
const MAX_BINARY: u64 = 1 << 30;

/// Finds the text of `sampan_api::version::stamp`.
const STAMP: &str = r"sampan build ([0-9][0-9A-Za-z.+-]*) at level ([0-9]{4});";

pub struct Release {
    pub version: String,
    pub level: u32,
    pub architecture: &'static str,
    pub binary: Vec<u8>,
    /// The package around the binary.
    package: Option<Vec<u8>>,
}

impl Release {
    pub fn read(path: &Path) -> Result<Self> {
        let bytes = fs::read(path).with_context(|| format!("cannot read {}", path.display()))?;
        Self::parse(bytes).with_context(|| format!("cannot upgrade with {}", path.display()))
    }

    fn parse(bytes: Vec<u8>) -> Result<Self> {
        let (binary, package) = match bytes.as_slice() {
            [0x7f, b'E', b'L', b'F', ..] => (bytes, None),
            [0x1f, 0x8b, ..] => (binary_in_tar(GzDecoder::new(bytes.as_slice()))?, None),
            package if package.starts_with(b"!<arch>\n") => (binary_in_package(package)?, Some(bytes)),
            _ => bail!("it is neither a package for Debian, nor a .tar.gz, nor a binary for Linux"),
        };

        // The field e_machine of the ELF header.
        let architecture = match binary.get(18..20) {
            Some([62, 0]) => "amd64",
            Some([183, 0]) => "arm64",
            _ => bail!("its binary is neither for amd64 nor for arm64"),
        };
        ensure!(!is_truncated(&binary), "its binary is incomplete: download it again");
        let stamp = Regex::new(STAMP)?.captures(&binary);
        let stamp = stamp.context("it has no Sampan of version 0.6 or later, or only the client")?;
        let [version, level] = stamp.extract().1.map(|text| String::from_utf8_lossy(text).into_owned());
        Ok(Release {
            version,
            level: level.parse()?,
            architecture,
            binary,
            package,
        })
    }

    pub fn format(&self) -> &'static str {
        match self.package {
            Some(_) => MaintenanceFile::FORMAT_PACKAGE,
            None => MaintenanceFile::FORMAT_BINARY,
        }
    }

    /// Each upgrade has the same names, so the images of earlier ones do not pile up.
    pub fn image(&self) -> String {
        format!(
            "sampan.invalid/upgrade:{}-{}",
            self.architecture,
            self.format().to_lowercase()
        )
    }

    fn file(&self) -> &[u8] {
        self.package.as_ref().unwrap_or(&self.binary)
    }

    /// Returns it as a file of a Maintenance.
    pub fn value(&self) -> Value {
        json!({"architecture": self.architecture, "format": self.format(), "level": self.level,
            "digest": Digest::of(self.file()), "image": self.image()})
    }

    /// Writes an archive of an image whose only file is this one.
    pub fn pack(&self, archive: &File) -> Result<()> {
        let mut header = tar::Header::new_gnu();
        header.set_mode(0o644);
        header.set_size(self.file().len() as u64);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(0);
        let mut layer = tar::Builder::new(Vec::new());
        layer.append_data(&mut header, "file", self.file())?;
        let layer = layer.into_inner()?;

        let describe = |media_type, bytes: &[u8]| Descriptor::new(media_type, Digest::of(bytes), bytes.len() as u64);
        let of_layer = describe(OCI_LAYER, &layer);
        let config = json!({"os": "linux", "architecture": self.architecture, "config": {"Cmd": ["/file"]},
            "rootfs": {"type": "layers", "diff_ids": [of_layer.digest]}});
        let config = serde_json::to_vec(&config)?;
        let of_config = describe(OCI_CONFIG, &config);
        let manifest = Manifest::new(of_config.clone(), vec![of_layer.clone()], BTreeMap::new());
        let manifest = serde_json::to_vec(&manifest)?;
        let of_manifest = describe(OCI_MANIFEST, &manifest);

        let mut archive = Archive::begin(archive, &self.image().parse()?, &of_manifest)?;
        for (blob, bytes) in [(of_manifest, manifest), (of_config, config), (of_layer, layer)] {
            archive.add(&blob, bytes.as_slice())?;
        }
        Ok(archive.finish()?)
    }
}

/// Returns whether an ELF file ends before its section headers, which a linker writes last.
fn is_truncated(binary: &[u8]) -> bool {
    let number = |at: usize, bytes: usize| {
        let field = binary.get(at..at + bytes).unwrap_or_default();
        field.iter().rev().fold(0, |sum, byte| sum << 8 | u64::from(*byte))
    };
    // The fields e_shoff, e_shentsize and e_shnum.
    number(40, 8).saturating_add(number(58, 2) * number(60, 2)) > binary.len() as u64
}

/// Reads the format of deb(5).
fn binary_in_package(package: &[u8]) -> Result<Vec<u8>> {
    let mut members = ar::Archive::new(package);
    while let Some(member) = members.next_entry() {
        let member = member.context("the package is damaged")?;
        match member.header().identifier() {
            b"data.tar" => return binary_in_tar(member),
            b"data.tar.gz" => return binary_in_tar(GzDecoder::new(member)),
            b"data.tar.xz" => return binary_in_tar(lzma_rust2::XzReader::new(member, true)),
            _ => {}
        }
    }
    bail!("the package has no data that is compressed with xz or gzip")
}

fn binary_in_tar(archive: impl Read) -> Result<Vec<u8>> {
    const DAMAGED: &str = "the archive is damaged or incomplete";
    for entry in tar::Archive::new(archive).entries().context(DAMAGED)? {
        let entry = entry.context(DAMAGED)?;
        if entry.header().entry_type().is_file()
            && entry.path_bytes().rsplit(|byte| *byte == b'/').next() == Some(&b"sampan"[..])
        {
            let size = entry.size();
            let mut binary = Vec::new();
            entry.take(MAX_BINARY).read_to_end(&mut binary).context(DAMAGED)?;
            anyhow::ensure!(binary.len() as u64 == size, DAMAGED);
            // The completions of a shell have the same name.
            if binary.starts_with(b"\x7fELF") {
                return Ok(binary);
            }
        }
    }
    bail!("it has no binary `sampan` for Linux")
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_api::{FEATURE_LEVEL, version};

    fn binary(machine: u8) -> Vec<u8> {
        let mut bytes = b"\x7fELF".to_vec();
        bytes.resize(18, 0);
        bytes.extend([machine, 0]);
        bytes.resize(64, 0);
        bytes.extend(version::stamp("15662b8300"));
        bytes
    }

    fn package(binary: &[u8]) -> Vec<u8> {
        let mut data = tar::Builder::new(Vec::new());
        for (path, content) in [
            ("usr/share/completions/sampan", &b"complete"[..]),
            ("usr/bin/sampan", binary),
        ] {
            let mut header = tar::Header::new_gnu();
            header.set_size(content.len() as u64);
            data.append_data(&mut header, path, content).unwrap();
        }
        let data = data.into_inner().unwrap();
        let mut package = ar::Builder::new(Vec::new());
        let header = ar::Header::new(b"data.tar".to_vec(), data.len() as u64);
        package.append(&header, data.as_slice()).unwrap();
        package.into_inner().unwrap()
    }

    #[test]
    fn a_file_says_what_it_is_without_being_run() {
        let release = Release::parse(package(&binary(183))).unwrap();
        assert_eq!(release.version, format!("{}+15662b83", version::NUMBER));
        assert_eq!((release.level, release.architecture), (FEATURE_LEVEL, "arm64"));
        assert_eq!(release.format(), "Package");
        assert_eq!(Release::parse(binary(62)).unwrap().format(), "Binary");
    }

    #[test]
    fn other_files_are_refused_with_the_cause() {
        let refusal = |bytes: &[u8]| Release::parse(bytes.to_vec()).err().unwrap().to_string();
        assert!(refusal(b"<html>").contains("neither a package"));
        assert!(refusal(&binary(40)).contains("neither for amd64"));
        assert!(refusal(&binary(62)[..20]).contains("only the client"));
        let mut cut = binary(62);
        cut[41] = 1;
        assert!(refusal(&cut).contains("binary is incomplete"));
        assert!(refusal(&package(&binary(62))[..1640]).contains("incomplete"));
    }
}
