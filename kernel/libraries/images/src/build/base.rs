//! Images that others are built on.

use crate::{
    config::{ConfigFile, ImageConfig},
    digest::Digest,
    error::{ImageError, Result, blocking},
    files::{Files, LocalFile},
    manifest::{Descriptor, OCI_LAYER_GZIP},
    reference::Reference,
    store::{
        Blobs, Store,
        inspect::{Content, Inspected},
    },
    unpack,
};
use std::{io, path::Path};

/// Docker's media type of the layers that OCI calls [`OCI_LAYER_GZIP`].
const DOCKER_LAYER_GZIP: &str = "application/vnd.docker.image.rootfs.diff.tar.gzip";

/// An image that another one is built on.
#[derive(Clone, Debug)]
pub struct BaseImage {
    pub config: ImageConfig,
    /// The shell of commands that are a text. Empty: `/bin/sh -c`.
    pub shell: Vec<String>,
    /// Instructions of a Dockerfile that the image has for builds on top of it.
    pub on_build: Vec<String>,
    /// The files of all layers together.
    pub files: Files,
    pub layers: BaseLayers,
}

/// The layers of an image, lowest first. They stay in its store, which must keep them until the build has ended.
#[derive(Clone, Debug, Default)]
pub struct BaseLayers(Vec<BaseLayer>);

#[derive(Clone, Debug)]
struct BaseLayer {
    blob: Descriptor,
    /// Digest of the uncompressed tar.
    diff_id: Digest,
    file: LocalFile,
}

impl Store {
    /// Reads an image of the store for a build on top of it. Needs no root.
    ///
    /// # Errors
    /// [`ImageError::NotFound`], [`ImageError::Unsupported`] for a Wasm image.
    pub async fn base_image(&self, reference: &Reference) -> Result<BaseImage> {
        let store = self.clone();
        let reference = reference.clone();
        blocking(move || read(&store, &reference)).await
    }
}

fn read(store: &Store, reference: &Reference) -> Result<BaseImage> {
    let name = reference.familiar();
    let image = store.resolve(reference).ok_or_else(|| ImageError::NotFound {
        image: name.clone(),
        place: "in the store".to_owned(),
    })?;

    let blobs = &store.inner.blobs;
    let inspected = Inspected::read(blobs, &image.manifest)?;
    let document = blobs.document(&inspected.manifest.config.digest)?;
    let docker = ConfigFile::parse(&document, &format!("config of {name}"))?.config;
    let Content::Container { config, layers } = inspected.content else {
        let reason = "it is a Wasm module, which has no root filesystem";
        return Err(ImageError::unsupported(format!("building on {name}"), reason));
    };

    let mut files = Files::new();
    let mut kept = Vec::with_capacity(layers.len());
    for layer in layers {
        let path = blobs.path(&layer.blob.digest);
        let file = LocalFile {
            directory: path.parent().unwrap_or(Path::new("/")).into(),
            path: path.file_name().unwrap_or_default().into(),
        };
        let what = format!("layer {} of {name}", layer.blob.digest);
        unpack::merge(&file, &what, &mut files)?;
        kept.push(BaseLayer {
            blob: layer.blob,
            diff_id: layer.diff_id,
            file,
        });
    }

    Ok(BaseImage {
        config: *config,
        shell: docker.shell,
        on_build: docker.on_build,
        files,
        layers: BaseLayers(kept),
    })
}

impl BaseLayers {
    /// Copies the layers. Returns each with the digest of its uncompressed tar.
    pub(super) fn copy_to(&self, blobs: &Blobs, lease: &mut dyn FnMut(Digest)) -> Result<Vec<(Descriptor, Digest)>> {
        let mut copied = Vec::with_capacity(self.0.len());
        for BaseLayer { blob, diff_id, file } in &self.0 {
            lease(blob.digest);
            if !blobs.has(blob) {
                let mut writer = blobs.writer()?;
                io::copy(&mut file.open()?, &mut writer)
                    .map_err(|error| ImageError::io("copying", file.full_path(), error))?;
                writer.commit_as(blob, &format!("layer {}", blob.digest))?;
            }
            let mut blob = blob.clone();
            if blob.media_type == DOCKER_LAYER_GZIP {
                blob.media_type = OCI_LAYER_GZIP.to_owned();
            }
            copied.push((blob, *diff_id));
        }
        Ok(copied)
    }
}
