//! Builds images without Docker, from a folder, from single files on top of another image, or from a Wasm file. The
//! same input results in the same digest.

mod base;
mod files;
mod folder;
mod owner;

use crate::{
    archive::{Archive, TEMPORARY_PREFIX},
    config::{ConfigFile, ImageConfig, RootFs, RuntimeConfig},
    digest::Digest,
    error::{ImageError, Result, blocking},
    files::Files,
    manifest::{Descriptor, EPOCH, Manifest, OCI_CONFIG, OCI_MANIFEST, WASM_CONFIG, WASM_LAYER},
    platform::Platform,
    reference::Reference,
    store::{Blobs, Image, Store},
    wasm,
};
use sampan_atomic_file::{Fsync, NamedTempFile};
use serde::Serialize;
use serde_json::{Map, Value};
use std::{
    collections::BTreeMap,
    fs::File,
    path::{Path, PathBuf},
};

pub use base::{BaseImage, BaseLayers};
pub use owner::resolve_owner;

/// Source of a build.
#[derive(Clone, Debug)]
pub enum BuildSource {
    /// A root filesystem. All files are owned by root and have the time 0.
    Folder {
        path: PathBuf,
        /// How the container is run.
        config: Box<ImageConfig>,
    },
    /// Files from several places, as one layer on top of those of another image. All files have the time 0.
    Files {
        /// Empty for an image of its own.
        base: BaseLayers,
        files: Files,
        /// How the container is run. Nothing is taken over from the other image.
        config: Box<ImageConfig>,
    },
    /// A component, or a core module.
    Wasm { path: PathBuf },
}

impl Store {
    /// Builds an image into the store.
    ///
    /// # Errors
    /// [`ImageError::Malformed`] for input that an image cannot have, [`ImageError::Io`], [`ImageError::NoSpace`].
    pub async fn build(&self, reference: &Reference, source: BuildSource) -> Result<Image> {
        let store = self.clone();
        let reference = reference.clone();
        blocking(move || {
            let mut lease = store.lease();
            let manifest = assemble(&store.inner.blobs, &source, &mut |digest| lease.add(digest))?;
            store.adopt(&reference, manifest.digest, &manifest)
        })
        .await
    }
}

/// Builds an image into an OCI archive. The file appears once it is complete. Needs no store.
///
/// # Errors
/// As [`Store::build`].
pub async fn build_archive(reference: &Reference, source: BuildSource, output: impl AsRef<Path>) -> Result<Digest> {
    let reference = reference.clone();
    let output = output.as_ref().to_owned();
    blocking(move || {
        let parent = output
            .parent()
            .filter(|parent| !parent.as_os_str().is_empty())
            .unwrap_or(Path::new("."));
        let failed = |error| ImageError::io("writing", &output, error);
        let gathered = tempfile::Builder::new()
            .prefix(TEMPORARY_PREFIX)
            .tempdir_in(parent)
            .map_err(failed)?;
        let blobs = Blobs::open(gathered.path())?;
        let manifest = assemble(&blobs, &source, &mut |_| {})?;
        let file = sampan_atomic_file::create_in(parent, TEMPORARY_PREFIX).map_err(failed)?;
        write_archive(&file, &blobs, &reference, &manifest).map_err(failed)?;
        rustix::fs::fchmod(file.as_file(), rustix::fs::Mode::from_raw_mode(0o644)).map_err(|e| failed(e.into()))?;
        sampan_atomic_file::commit(file, &output, Fsync::FileAndDirectory).map_err(failed)?;
        Ok(manifest.digest)
    })
    .await
}

/// Stores the layers, config and manifest. Calls `lease` for each digest before it is stored.
fn assemble(blobs: &Blobs, source: &BuildSource, lease: &mut dyn FnMut(Digest)) -> Result<Descriptor> {
    let (config, config_type, layers) = match source {
        BuildSource::Folder { path, config } => {
            let (layer, diff_id) = folder::pack(blobs, path, lease)?;
            (to_json(&config_file(config, vec![diff_id])?)?, OCI_CONFIG, vec![layer])
        }
        BuildSource::Files { base, files, config } => {
            let mut layers = base.copy_to(blobs, lease)?;
            if layers.is_empty() || !files.is_empty() {
                layers.push(files::pack(blobs, files, layers.is_empty(), lease)?);
            }
            let (layers, diff_ids): (Vec<_>, Vec<_>) = layers.into_iter().unzip();
            (to_json(&config_file(config, diff_ids)?)?, OCI_CONFIG, layers)
        }
        BuildSource::Wasm { path } => {
            let bytes = wasm::read(path)?;
            let config = wasm::config(&bytes, path)?;
            let digest = Digest::of(&bytes);
            lease(digest);
            blobs.put(&bytes)?;
            let layer = Descriptor::new(WASM_LAYER, digest, bytes.len() as u64);
            (config, WASM_CONFIG, vec![layer])
        }
    };

    let mut put = |bytes: &[u8], media_type: &str| {
        lease(Digest::of(bytes));
        let digest = blobs.put(bytes)?;
        Ok::<_, ImageError>(Descriptor::new(media_type, digest, bytes.len() as u64))
    };
    let config = put(&config, config_type)?;
    let manifest = Manifest::new(config, layers, BTreeMap::new());
    put(&to_json(&manifest)?, OCI_MANIFEST)
}

fn to_json(value: &impl Serialize) -> Result<Vec<u8>> {
    serde_json::to_vec(value).map_err(|error| ImageError::malformed("image", error))
}

fn config_file(config: &ImageConfig, diff_ids: Vec<Digest>) -> Result<ConfigFile> {
    let invalid = |field: &str, reason: &str| Err(ImageError::malformed(format!("build config {field}"), reason));
    if let Some(entry) = config
        .env
        .iter()
        .find(|entry| entry.split_once('=').is_none_or(|(name, _)| name.is_empty()))
    {
        return invalid("env", &format!("{entry:?} is not NAME=value"));
    }
    if !config.workdir.is_empty() && !config.workdir.starts_with('/') {
        return invalid("workdir", &format!("{:?} is not an absolute path", config.workdir));
    }

    let mut exposed_ports = BTreeMap::new();
    for port in &config.exposed_ports {
        let (number, protocol) = port.split_once('/').unwrap_or((port, "tcp"));
        if number.parse::<u16>().is_err() || !matches!(protocol, "tcp" | "udp" | "sctp") {
            return invalid("exposedPorts", &format!("{port:?} is not a port like 80 or 53/udp"));
        }
        exposed_ports.insert(format!("{number}/{protocol}"), Value::Object(Map::new()));
    }

    let platform = Platform::here();
    Ok(ConfigFile {
        created: Some(EPOCH.to_owned()),
        architecture: platform.architecture,
        os: platform.os,
        config: RuntimeConfig {
            entrypoint: config.entrypoint.clone(),
            cmd: config.cmd.clone(),
            env: config.env.clone(),
            working_dir: config.workdir.clone(),
            user: config.user.clone(),
            exposed_ports,
            stop_signal: config.stop_signal.clone(),
            volumes: config
                .volumes
                .iter()
                .map(|path| (path.clone(), Value::Object(Map::new())))
                .collect(),
            labels: config.labels.clone(),
            ..RuntimeConfig::default()
        },
        rootfs: RootFs {
            kind: "layers".to_owned(),
            diff_ids,
        },
    })
}

fn write_archive(
    file: &NamedTempFile,
    blobs: &Blobs,
    reference: &Reference,
    manifest: &Descriptor,
) -> std::io::Result<()> {
    let mut archive = Archive::begin(file.as_file(), reference, manifest)?;
    let document = blobs.document(&manifest.digest).map_err(std::io::Error::other)?;
    let parsed = Manifest::parse(&document, "manifest").map_err(std::io::Error::other)?;
    let mut all: Vec<&Descriptor> = parsed.blobs().chain([manifest]).collect();
    all.sort_by_key(|blob| blob.digest);
    for blob in all {
        archive.add(blob, File::open(blobs.path(&blob.digest))?)?;
    }
    archive.finish()
}
