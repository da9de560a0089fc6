//! Determines the type of a stored image: a container, or one of the formats of Wasm images.

use crate::{
    config::{ConfigFile, ImageConfig},
    digest::Digest,
    error::{ImageError, Result},
    manifest::{Descriptor, Manifest, WASM_CONFIG, is_tar_layer, is_wasm_layer},
    platform::Platform,
    spin::{self, Application},
    store::Blobs,
    unpack::{self, Item, ItemVisitor},
};
use std::{ffi::OsStr, os::unix::ffi::OsStrExt, path::Path};

/// Limit in bytes of a compressed layer that is searched for a module.
const MAX_PACKED_MODULE: u64 = 256 << 20;

/// A stored manifest with its parsed config.
pub(crate) struct Inspected {
    pub(crate) manifest: Manifest,
    pub(crate) platform: Platform,
    pub(crate) created: Option<String>,
    pub(crate) content: Content,
}

pub(crate) enum Content {
    Container {
        config: Box<ImageConfig>,
        /// Lowest first.
        layers: Vec<Layer>,
    },
    Wasm {
        config: Box<ImageConfig>,
        module: Box<Module>,
    },
    Spin(Application),
}

/// Location of a Wasm module.
pub(crate) enum Module {
    /// A blob.
    Blob(Descriptor),
    /// A file in a layer's tar.
    Packed { layer: Layer, path: Vec<u8> },
}

#[derive(Clone)]
pub(crate) struct Layer {
    pub(crate) blob: Descriptor,
    /// Digest of the uncompressed tar.
    pub(crate) diff_id: Digest,
    /// Digest of this layer and all layers below it.
    pub(crate) chain_id: Digest,
}

impl Layer {
    pub(crate) fn check_diff_id(&self, actual: Digest) -> Result<()> {
        if actual == self.diff_id {
            return Ok(());
        }
        Err(ImageError::DigestMismatch {
            what: format!("the content of layer {}", self.blob.digest),
            expected: self.diff_id.to_string(),
            actual: actual.to_string(),
        })
    }
}

impl Inspected {
    pub(crate) fn manifest_of(bytes: &[u8]) -> Result<Manifest> {
        Manifest::parse(bytes, "manifest")
    }

    /// Reads the blobs of the manifest and config. Reads a layer only if it may contain a module.
    pub(crate) fn read(blobs: &Blobs, digest: &Digest) -> Result<Self> {
        let manifest = Manifest::parse(&blobs.document(digest)?, &format!("manifest {digest}"))?;
        let what = format!("config {}", manifest.config.digest);
        let config = ConfigFile::parse(&blobs.document(&manifest.config.digest)?, &what)?;
        let created = config.created.clone();
        let mut platform = config.platform();
        let content = content(blobs, &manifest, config, digest)?;
        if !matches!(content, Content::Container { .. }) && !platform.is_wasm() {
            platform = Platform {
                os: "wasi".to_owned(),
                architecture: "wasm".to_owned(),
            };
        }
        Ok(Self {
            manifest,
            platform,
            created,
            content,
        })
    }

    /// Returns the layers of an image if its manifest and config show that it is a container, and else none.
    pub(crate) fn container_layers(blobs: &Blobs, manifest: &Manifest, digest: &Digest) -> Result<Vec<Layer>> {
        let has_only_tars = manifest.layers.iter().all(|layer| is_tar_layer(&layer.media_type));
        if !has_only_tars || manifest.spin_lock().is_some() || manifest.config.media_type == WASM_CONFIG {
            return Ok(Vec::new());
        }
        let config = ConfigFile::parse(&blobs.document(&manifest.config.digest)?, "config")?;
        let layers = layers(manifest, &config, digest)?;
        Ok(if may_hold_module(&config, &layers) {
            Vec::new()
        } else {
            layers
        })
    }

    /// Returns the chain ids of a manifest's layers, or None if the layers are not tars.
    pub(crate) fn chain_ids(blobs: &Blobs, manifest: &Manifest, digest: &Digest) -> Result<Vec<Digest>> {
        let config = ConfigFile::parse(&blobs.document(&manifest.config.digest)?, "config")?;
        Ok(layers(manifest, &config, digest)?
            .iter()
            .map(|layer| layer.chain_id)
            .collect())
    }
}

fn content(blobs: &Blobs, manifest: &Manifest, config: ConfigFile, digest: &Digest) -> Result<Content> {
    let bare = manifest.layers.iter().filter(|layer| is_wasm_layer(&layer.media_type));
    let mut bare: Vec<&Descriptor> = bare.collect();
    if let Some(lock) = manifest.spin_lock() {
        let application = Application::parse(&blobs.document(&lock.digest)?)?;
        for component in &application.components {
            if bare.iter().all(|layer| layer.digest != component.module) {
                let id = &component.settings.id;
                return Err(spin::malformed(format!("no layer has the component {id:?}")));
            }
        }
        return Ok(Content::Spin(application));
    }

    bare.dedup_by_key(|layer| layer.digest);
    let module = match bare.as_slice() {
        [layer] => Module::Blob((*layer).clone()),
        [] if manifest.config.media_type == WASM_CONFIG => {
            let reason = "it is a Wasm artifact without a layer of type application/wasm";
            return Err(ImageError::malformed(format!("manifest {digest}"), reason));
        }
        [] => {
            let layers = layers(manifest, &config, digest)?;
            let Some(module) = packed_module(blobs, &config, &layers)? else {
                let config = Box::new(config.view());
                return Ok(Content::Container { config, layers });
            };
            module
        }
        several => {
            let what = format!("an image with {} Wasm layers", several.len());
            return Err(ImageError::unsupported(what, "compose them into one component"));
        }
    };

    Ok(Content::Wasm {
        config: Box::new(config.view()),
        module: Box::new(module),
    })
}

/// Pairs the layers with the digests of their uncompressed tars.
fn layers(manifest: &Manifest, config: &ConfigFile, digest: &Digest) -> Result<Vec<Layer>> {
    let diff_ids = &config.rootfs.diff_ids;
    if diff_ids.len() != manifest.layers.len() {
        let reason = format!(
            "it has {} layers, but its config lists {} diff_ids",
            manifest.layers.len(),
            diff_ids.len()
        );
        return Err(ImageError::malformed(format!("manifest {digest}"), reason));
    }
    let mut below: Option<Digest> = None;
    let pairs = manifest.layers.iter().zip(diff_ids);
    Ok(pairs
        .map(|(blob, diff_id)| {
            let chain_id = match below {
                Some(below) => Digest::of(format!("{below} {diff_id}").as_bytes()),
                None => *diff_id,
            };
            below = Some(chain_id);
            Layer {
                blob: blob.clone(),
                diff_id: *diff_id,
                chain_id,
            }
        })
        .collect())
}

fn command(config: &ConfigFile) -> Option<&String> {
    config.config.entrypoint.first().or(config.config.cmd.first())
}

fn is_lone(layers: &[Layer]) -> bool {
    matches!(layers, [layer] if layer.blob.size <= MAX_PACKED_MODULE)
}

fn may_hold_module(config: &ConfigFile, layers: &[Layer]) -> bool {
    config.platform().is_wasm() || command(config).map_or(is_lone(layers), |command| command.ends_with(".wasm"))
}

/// Finds the module of an image with tar layers: the `.wasm` file that its command names. Otherwise it is the only one
/// of a layer, if the image's platform is Wasm or the image has no other file.
fn packed_module(blobs: &Blobs, config: &ConfigFile, layers: &[Layer]) -> Result<Option<Module>> {
    if !may_hold_module(config, layers) {
        return Ok(None);
    }

    let platform = config.platform();
    let runtime = &config.config;
    let is_lone = is_lone(layers);
    let named = command(config).filter(|command| command.ends_with(".wasm"));
    let wanted = named.map(|command| Path::new("/").join(&runtime.working_dir).join(command));

    let mut unnamed = None;
    for layer in layers.iter().rev() {
        let mut found = false;
        let mut last = Vec::new();
        let mut modules = 0;
        let mut others = 0;
        each_item(blobs, layer, &mut |path, item| {
            if path.ends_with(b".wasm") && matches!(item, Item::File(_)) {
                found = wanted == Some(Path::new("/").join(OsStr::from_bytes(path)));
                last = path.to_vec();
                modules += 1;
            } else {
                others += 1;
            }
            Ok(!found && (platform.is_wasm() || wanted.is_some() || others == 0))
        })?;

        let module = Module::Packed {
            layer: layer.clone(),
            path: last,
        };
        let is_only = modules == 1 && (platform.is_wasm() || (is_lone && others == 0));
        if found || (is_only && wanted.is_none()) {
            return Ok(Some(module));
        }
        if is_only && unnamed.is_none() {
            unnamed = Some(module);
        }
    }

    if unnamed.is_none() && platform.is_wasm() {
        let reason = format!(
            "it is for {platform}, but none of its layers holds one .wasm file: name the module in the entrypoint, or \
             publish a Spin application with `spin registry push`"
        );
        return Err(ImageError::malformed("image", reason));
    }
    Ok(unnamed)
}

/// Visits the files of a layer without unpacking it. Returns the digest of the uncompressed tar if all of it was read.
pub(crate) fn each_item(blobs: &Blobs, layer: &Layer, visit: ItemVisitor<'_>) -> Result<Option<Digest>> {
    unpack::each_item(
        blobs.open_blob(&layer.blob.digest)?,
        &format!("layer {}", layer.blob.digest),
        visit,
    )
}
