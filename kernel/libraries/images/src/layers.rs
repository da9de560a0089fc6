//! Unpacks the layers of an image side by side, also while their blobs still arrive.
//!
//! A layer is written aside. It gets its place after its blob and its tar have matched their digests, the layers below have
//! their places, and its files are synced.

use crate::{
    error::{ImageError, Result, blocking},
    store::{ActivePull, Arrival, BlobReader, Inner, Store, inspect::Layer},
    unpack::{UnfinishedLayer, UnpackLimits, write_layer},
};
use futures::{FutureExt, StreamExt, stream};
use std::{fs, io::Read, path::PathBuf, sync::Arc};
use tempfile::TempDir;
use tokio::sync::OwnedMutexGuard;

/// Layers of an image that are written at a time. Each takes two threads.
const MAX_PARALLEL: usize = 4;

/// A layer whose files are written, but not in their place yet.
struct Written {
    files: UnfinishedLayer,
    aside: TempDir,
    _flight: OwnedMutexGuard<()>,
}

impl Store {
    /// Unpacks the layers that are missing, and returns the directories of all, topmost first. The caller has leased them.
    /// Without a `pull`, their blobs must be present.
    pub(crate) async fn unpack_layers(&self, layers: &[Layer], pull: Option<&Arc<ActivePull>>) -> Result<Vec<PathBuf>> {
        // Boxed, because otherwise the compiler cannot prove that the future is `Send`.
        let writes = Vec::from_iter(layers.iter().map(|layer| self.write(layer, pull).boxed()));
        let mut writes = stream::iter(writes).buffered(MAX_PARALLEL);
        let mut lowers: Vec<PathBuf> = Vec::with_capacity(layers.len());
        for layer in layers {
            let path = self.inner.layer_path(&layer.chain_id);
            if let Some(written) = writes.next().await.transpose()?.flatten() {
                let path = path.clone();
                let below = lowers.clone();
                blocking(move || written.place(path, &below)).await?;
            }
            lowers.insert(0, path);
        }
        Ok(lowers)
    }

    /// Returns None if the layer is unpacked already.
    async fn write(&self, layer: &Layer, pull: Option<&Arc<ActivePull>>) -> Result<Option<Written>> {
        let path = self.inner.layer_path(&layer.chain_id);
        let digest = layer.blob.digest;
        if path.is_dir() {
            return Ok(None);
        }
        if let Some(pull) = pull {
            pull.wait_for(digest, Arrival::Streaming).await;
        }
        let flight = self.inner.unpacking.enter(layer.chain_id).await;
        if path.is_dir() {
            return Ok(None);
        }
        let source: Box<dyn Read + Send> = match pull {
            Some(pull) => Box::new(BlobReader::new(&self.inner.blobs, &layer.blob, Arc::downgrade(pull))),
            None => Box::new(self.inner.blobs.open_blob(&digest)?),
        };
        let inner = self.inner.clone();
        let layer = layer.clone();
        let written = blocking(move || Written::of(&inner, &layer, source, flight)).await?;
        if let Some(pull) = pull {
            pull.wait_for(digest, Arrival::Verified).await;
        }
        Ok(Some(written))
    }
}

impl Written {
    fn of(inner: &Inner, layer: &Layer, source: Box<dyn Read + Send>, flight: OwnedMutexGuard<()>) -> Result<Self> {
        let aside = tempfile::Builder::new().prefix("layer-").tempdir_in(inner.layers_tmp());
        let aside = aside.map_err(|error| ImageError::io("creating a directory in", inner.layers_tmp(), error))?;
        let target = aside.path().join("it");
        fs::create_dir(&target).map_err(|error| ImageError::io("creating", &target, error))?;
        let what = format!("layer {}", layer.blob.digest);
        let meter = inner.blobs.reserve.meter(&inner.root.join("layers"));
        let (files, diff_id) = write_layer(source, &target, &UnpackLimits::default(), meter, &what)?;
        layer.check_diff_id(diff_id)?;
        Ok(Written {
            files,
            aside,
            _flight: flight,
        })
    }

    fn place(self, path: PathBuf, below: &[PathBuf]) -> Result<()> {
        self.files.finish(below)?;
        let renamed = fs::rename(self.aside.path().join("it"), &path);
        renamed.map_err(|error| ImageError::io("placing", &path, error))?;
        let parent = path.parent().unwrap_or(&path);
        sampan_atomic_file::sync_dir(parent).map_err(|error| ImageError::io("syncing", parent, error))
    }
}
