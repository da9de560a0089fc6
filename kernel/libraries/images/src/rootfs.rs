//! Prepares an image for a container: unpacks its layers once and returns the overlay lowers, or the paths of
//! its modules and their files.

mod wasm_files;

use crate::{
    config::ImageConfig,
    digest::Digest,
    error::{ImageError, Result, blocking},
    manifest::{Descriptor, is_tar_layer},
    reference::Reference,
    spin::{Application, SpinComponent},
    store::{
        Inner, Lease, Store,
        inspect::{Content, Inspected, Layer, Module, each_item},
    },
    unpack::Item,
};
use std::{
    collections::BTreeMap,
    ffi::OsStr,
    io::Read,
    os::unix::ffi::OsStrExt,
    path::{Path, PathBuf},
    sync::Arc,
};

/// Limit of a module in bytes.
const MAX_MODULE: u64 = 1 << 30;

/// An image that is ready to run.
#[derive(Debug)]
pub enum Prepared {
    /// A root filesystem for processes.
    Container {
        /// The image's defaults.
        config: Box<ImageConfig>,
        /// Overlay lowers, topmost first; at least one.
        lowers: Vec<PathBuf>,
        /// Digest of the manifest. Pass it as used when images are removed.
        digest: Digest,
        /// Protects the image until the digest is among the used ones.
        lease: Lease,
    },
    /// A module or component.
    Wasm {
        /// The image's defaults. A Wasm artifact has none.
        config: Box<ImageConfig>,
        module_path: PathBuf,
        /// Directory with the image's other files, which all its containers share and none may change.
        files: Option<PathBuf>,
        /// Digest of the manifest. Pass it as used when images are removed.
        digest: Digest,
        /// Protects the image until the digest is among the used ones.
        lease: Lease,
    },
    /// A Spin application.
    Spin {
        /// The default of each variable. A variable without one is required.
        variables: BTreeMap<String, Option<String>>,
        components: Vec<PreparedComponent>,
        /// Digest of the manifest. Pass it as used when images are removed.
        digest: Digest,
        /// Protects the image until the digest is among the used ones.
        lease: Lease,
    },
}

/// A component of a Spin application that is ready to run.
#[derive(Clone, Debug, Default)]
pub struct PreparedComponent {
    pub settings: SpinComponent,
    pub module_path: PathBuf,
    /// Directory with its files, which all containers of the image share and none may change.
    pub files: Option<PathBuf>,
}

impl Prepared {
    /// Returns the digest of the manifest.
    pub fn digest(&self) -> Digest {
        match self {
            Self::Container { digest, .. } | Self::Wasm { digest, .. } | Self::Spin { digest, .. } => *digest,
        }
    }
}

impl Store {
    /// Prepares a present image, and unpacks the layers that are not unpacked yet. Unpacking needs root.
    ///
    /// # Errors
    /// [`ImageError::NotFound`] if it is not present, [`ImageError::DigestMismatch`] if a layer is not what its config
    /// says, and those of [`crate::unpack_layer`].
    pub async fn prepare(&self, reference: &Reference) -> Result<Prepared> {
        let Some(image) = self.resolve(reference) else {
            return Err(ImageError::NotFound {
                image: reference.familiar(),
                place: "on this node".to_owned(),
            });
        };

        let digest = image.manifest;
        let mut lease = self.lease();
        lease.add(digest);

        let inner = self.inner.clone();
        let inspected = blocking(move || Inspected::read(&inner.blobs, &digest)).await?;
        match inspected.content {
            Content::Container { config, layers } => {
                if layers.is_empty() {
                    return Err(ImageError::malformed(
                        format!("image {}", reference.familiar()),
                        "it has no layers",
                    ));
                }
                for layer in &layers {
                    lease.add(layer.chain_id);
                }
                let lowers = self.unpack_all(&layers).await?;
                Ok(Prepared::Container {
                    config,
                    lowers,
                    digest,
                    lease,
                })
            }
            Content::Wasm { config, module } => {
                let files = self.module_files(&module, inspected.manifest.layers, digest).await?;
                let module_path = self.module(*module, digest, &mut lease).await?;
                Ok(Prepared::Wasm {
                    config,
                    module_path,
                    files,
                    digest,
                    lease,
                })
            }
            Content::Spin(application) => self.spin(application, inspected.manifest.layers, digest, lease).await,
        }
    }

    /// Returns the directory with the files beside a module, if the image has tar layers. Writes it first if it is missing.
    async fn module_files(
        &self,
        module: &Module,
        mut layers: Vec<Descriptor>,
        manifest: Digest,
    ) -> Result<Option<PathBuf>> {
        let packed = match module {
            Module::Packed { path, .. } => Some(PathBuf::from(OsStr::from_bytes(path))),
            Module::Blob(_) => None,
        };
        layers.retain(|layer| packed.is_some() || is_tar_layer(&layer.media_type));
        if layers.is_empty() {
            return Ok(None);
        }
        let inner = self.inner.clone();
        let _flight = self.inner.single_flight.enter(manifest).await;
        blocking(move || {
            let path = inner.files_path(&manifest);
            wasm_files::create_once(&inner, &path, |_, target| {
                wasm_files::write_layers(&inner.blobs, &layers, packed.as_deref(), target)
            })?;
            Ok(Some(path))
        })
        .await
    }

    /// Writes the files of a Spin application if they are missing. The lease of the manifest protects its layers.
    async fn spin(
        &self,
        application: Application,
        layers: Vec<Descriptor>,
        digest: Digest,
        lease: Lease,
    ) -> Result<Prepared> {
        let inner = self.inner.clone();
        let _flight = self.inner.single_flight.enter(digest).await;
        blocking(move || {
            let path = inner.files_path(&digest);
            wasm_files::create_once(&inner, &path, |aside, target| {
                wasm_files::write_spin(&inner.blobs, (&application, layers.as_slice()), aside, target)
            })?;
            let components = application.components.into_iter().enumerate();
            let components = components.map(|(position, component)| PreparedComponent {
                module_path: inner.blobs.path(&component.module),
                files: (!component.files.is_empty()).then(|| path.join(position.to_string())),
                settings: component.settings,
            });
            Ok(Prepared::Spin {
                variables: application.variables,
                components: components.collect(),
                digest,
                lease,
            })
        })
        .await
    }

    /// Returns the path of a module. Extracts it first if it is in a layer.
    async fn module(&self, module: Module, manifest: Digest, lease: &mut Lease) -> Result<PathBuf> {
        let inner = self.inner.clone();
        match module {
            Module::Blob(layer) => {
                lease.add(layer.digest);
                inner.blobs.check_present(&layer)?;
                Ok(inner.blobs.path(&layer.digest))
            }
            Module::Packed { layer, path } => {
                let module_path = inner.module_path(&manifest);
                let _flight = self.inner.single_flight.enter(manifest).await;
                if !module_path.is_file() {
                    let target = module_path.clone();
                    blocking(move || extract_module(&inner, &layer, &path, &target)).await?;
                }
                Ok(module_path)
            }
        }
    }

    /// Returns the overlay lowers, topmost first.
    async fn unpack_all(&self, layers: &[Layer]) -> Result<Vec<PathBuf>> {
        let mut lowers = self.unpack_layers(layers, None).await?;
        // Overlayfs ignores an opaque root directory, so the layers below it are left out instead.
        if let Some(opaque) = lowers.iter().position(|lower| crate::merged::is_opaque(lower)) {
            lowers.truncate(opaque + 1);
        }
        Ok(lowers)
    }
}

fn extract_module(inner: &Arc<Inner>, layer: &Layer, path: &[u8], module_path: &Path) -> Result<()> {
    let failed = |error| ImageError::io("writing", module_path, error);
    let mut file = sampan_atomic_file::create_in(&inner.tmp(), "module-").map_err(failed)?;
    let mut found = false;
    let diff_id = each_item(&inner.blobs, layer, &mut |name, item| {
        if let Item::File(content) = item
            && name == path
            && !found
        {
            found = true;
            let size = std::io::copy(&mut content.take(MAX_MODULE + 1), file.as_file_mut()).map_err(failed)?;
            if size > MAX_MODULE {
                return Err(ImageError::too_large(String::from_utf8_lossy(name), "1 GiB"));
            }
        }
        Ok(true)
    })?;
    if let Some(diff_id) = diff_id {
        layer.check_diff_id(diff_id)?;
    }
    sampan_atomic_file::commit(file, module_path, sampan_atomic_file::Fsync::FileAndDirectory).map_err(failed)?;
    Ok(())
}
