//! Pulls images: resolves the name, selects the variant for this node, and fetches missing blobs.

use crate::{
    config::ConfigFile,
    digest::Digest,
    error::{ImageError, Result, blocking},
    manifest::{Descriptor, Manifest, WASM_CONFIG, is_wasm_layer},
    platform,
    pull_options::PullOptions,
    reference::Reference,
    registry::{Backoff, Registry, RequestFailure, transfer_time},
    resolve,
    selection::Selected,
    store::{BlobWriter, Image, Store},
};
use bytes::Bytes;
use futures::{
    FutureExt,
    stream::{self, StreamExt, TryStreamExt},
};
use std::time::Duration;
use tokio::{
    sync::mpsc,
    task::JoinHandle,
    time::{Instant, timeout_at},
};

/// Progress of a pull.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Progress {
    /// The registry resolves the name.
    Resolving,
    /// A blob is being fetched. It is complete if `done` equals `total`.
    Blob {
        digest: Digest,
        /// Received bytes.
        done: u64,
        /// Size in bytes.
        total: u64,
    },
    /// The image is complete.
    Done {
        /// Digest of the manifest or index that the name refers to.
        digest: Digest,
    },
}

type Report<'a> = &'a (dyn Fn(Progress) + Send + Sync);

impl Store {
    /// Pulls an image and stores its name. Blobs that are present are not fetched again, and one that another pull is
    /// fetching is waited for. The registry always resolves the name; for an image that is present or being
    /// pulled, a HEAD request does.
    /// Dropping the future cancels the pull. The next pull continues the blobs that a failed or cancelled one has begun.
    ///
    /// # Errors
    /// [`ImageError::NotFound`], [`ImageError::Unauthorized`], [`ImageError::DigestMismatch`],
    /// [`ImageError::WrongPlatform`], [`ImageError::Unreachable`], [`ImageError::Malformed`], [`ImageError::NoSpace`].
    pub async fn pull(
        &self,
        reference: &Reference,
        options: &PullOptions,
        progress: impl Fn(Progress) + Send + Sync,
    ) -> Result<Image> {
        let report: Report<'_> = &progress;
        report(Progress::Resolving);
        let mut failures = String::new();
        for mirror in options.mirrors.iter().filter(|mirror| mirror.serves(reference)) {
            let pull = async {
                let registry = Registry::connect_mirror(mirror, reference, options).await?;
                self.resolve_and_pull(&registry, reference, options, report, "").await
            };
            match pull.await {
                done @ (Ok(_) | Err(ImageError::NoSpace { .. })) => return done,
                Err(error) => {
                    tracing::info!(%mirror, %error, "cannot pull from a mirror");
                    failures += &format!("; mirror {mirror}: {error}");
                }
            }
        }
        let registry = Registry::connect(reference, options).await?;
        self.resolve_and_pull(&registry, reference, options, report, &failures)
            .await
    }

    async fn resolve_and_pull(
        &self,
        registry: &Registry,
        reference: &Reference,
        options: &PullOptions,
        report: Report<'_>,
        failures: &str,
    ) -> Result<Image> {
        let mut share = self.inner.resolutions.join(registry.name(), reference).await;
        let selected = resolve::manifest(self, registry, reference, share.received(), failures).await?;
        share.offer(&selected);
        self.pull_from(registry, selected, reference, options, report).await
    }

    /// Fetches what a manifest refers to, and stores it under the name `reference`.
    async fn pull_from(
        &self,
        registry: &Registry,
        selected: Selected,
        reference: &Reference,
        options: &PullOptions,
        report: Report<'_>,
    ) -> Result<Image> {
        let Selected {
            top,
            descriptor,
            bytes,
            manifest,
        } = selected;
        let mut lease = self.lease();
        lease.add(descriptor.digest);
        for blob in manifest.blobs() {
            if blob.size > options.max_blob {
                let limit = format!("{} bytes", options.max_blob);
                return Err(ImageError::too_large(
                    format!("blob {} of {}", blob.digest, reference.familiar()),
                    limit,
                ));
            }
            lease.add(blob.digest);
        }
        self.fetch(registry, &manifest.config, report).await?;
        if platform::declared(&descriptor).is_none() {
            self.check_platform(reference, &manifest).await?;
        }
        // Boxed, because otherwise the compiler cannot prove that the future is `Send`.
        let fetches: Vec<_> = manifest
            .layers
            .iter()
            .map(|layer| self.fetch(registry, layer, report).boxed())
            .collect();
        stream::iter(fetches)
            .buffer_unordered(options.parallel.max(1))
            .try_collect::<()>()
            .await?;
        let (store, name, login) = (self.clone(), reference.clone(), registry.login);
        let image = blocking(move || {
            store.inner.blobs.put(&bytes)?;
            store.adopt_pulled(&name, top, &descriptor, login)
        });
        let image = image.await?;
        drop(lease);
        report(Progress::Done { digest: top });
        Ok(image)
    }

    /// Checks the platform before gigabytes of layers are fetched.
    async fn check_platform(&self, reference: &Reference, manifest: &Manifest) -> Result<()> {
        let is_wasm = manifest.layers.iter().any(|layer| is_wasm_layer(&layer.media_type));
        if is_wasm || manifest.config.media_type == WASM_CONFIG {
            return Ok(());
        }
        let (blobs, digest) = (self.inner.blobs.clone(), manifest.config.digest);
        let what = format!("config of {}", reference.familiar());
        let platform = blocking(move || Ok(ConfigFile::parse(&blobs.document(&digest)?, &what)?.platform())).await?;
        if platform.runs_here() {
            Ok(())
        } else {
            Err(platform::wrong(reference, platform.to_string()))
        }
    }

    /// Fetches a blob unless it is present.
    async fn fetch(&self, registry: &Registry, blob: &Descriptor, report: Report<'_>) -> Result<()> {
        let done = |done| {
            report(Progress::Blob {
                digest: blob.digest,
                done,
                total: blob.size,
            })
        };
        let mut may_start_over = true;
        loop {
            let flight = self.inner.single_flight.enter(blob.digest).await;
            if self.inner.blobs.has(blob) {
                break;
            }
            done(0);
            let (blobs, wanted) = (self.inner.blobs.clone(), blob.clone());
            let writer = blocking(move || blobs.resume(&wanted, flight)).await?;
            let is_resumed = writer.written() > 0;
            let deadline = Instant::now() + Duration::from_secs(60) + transfer_time(blob.size);
            let download = Download {
                registry,
                blob,
                done: &done,
                deadline,
            };
            match download.run(writer).await {
                // A power cut or another registry may have left wrong bytes, which are gone now.
                Err(ImageError::DigestMismatch { .. }) if is_resumed && may_start_over => may_start_over = false,
                result => break result?,
            }
        }
        done(blob.size);
        Ok(())
    }
}

/// The download of a blob.
struct Download<'a, F> {
    registry: &'a Registry,
    blob: &'a Descriptor,
    done: &'a F,
    deadline: Instant,
}

impl<F: Fn(u64)> Download<'_, F> {
    /// Completes and stores the blob. Each attempt resumes where the last one stopped, if the registry supports it.
    async fn run(&self, writer: BlobWriter) -> Result<()> {
        let (mut writer, mut backoff) = (Some(writer), Backoff::default());
        let writer = loop {
            let before = writer.as_ref().map_or(0, BlobWriter::written);
            match self.attempt(&mut writer).await {
                Ok(writer) => break writer,
                Err(failure) => {
                    if writer.as_ref().is_some_and(|writer| writer.written() > before) {
                        backoff.reset();
                    }
                    backoff.pause(failure).await?;
                }
            }
        };
        let blob = self.blob.clone();
        let what = format!("blob {} in registry {}", blob.digest, self.registry.name());
        blocking(move || writer.commit_as(&blob, &what)).await
    }

    /// Returns the writer if the blob is complete. Otherwise puts it back with the bytes received so far.
    async fn attempt(&self, writer: &mut Option<BlobWriter>) -> Result<BlobWriter, RequestFailure> {
        if let Some(complete) = writer.take_if(|writer| writer.written() == self.blob.size) {
            return Ok(complete);
        }
        let offset = writer.as_ref().map_or(0, BlobWriter::written);
        let late = || self.registry.unreachable("it sends too slowly");
        let answer = timeout_at(self.deadline, self.registry.blob(self.blob, offset)).await;
        let (mut response, begins) = answer.map_err(|_| late())??;
        let Some(mut taken) = writer.take() else {
            return Err(ImageError::malformed("download", "an earlier write failed").into());
        };
        if begins != offset {
            taken.restart()?;
        }
        let mut seen = begins;
        let (chunks, pump) = BlobSink::start(taken);
        let broken = loop {
            let chunk = match timeout_at(self.deadline, self.registry.chunk(&mut response)).await {
                Ok(Ok(Some(chunk))) => chunk,
                Ok(Ok(None)) => break None,
                Ok(Err(failure)) => break Some(failure),
                Err(_) => break Some(late().into()),
            };
            seen += chunk.len() as u64;
            if seen > self.blob.size {
                break Some(self.longer().into());
            }
            if chunks.send(chunk).await.is_err() {
                // The writer failed; `finish` returns its error.
                break None;
            }
            // Completion is reported only after the digest was verified.
            if seen < self.blob.size {
                (self.done)(seen);
            }
        };
        drop(chunks);
        let mut written = pump.finish().await?;
        if seen > self.blob.size {
            written.restart()?;
        }
        match broken {
            None if seen < self.blob.size => {
                *writer = Some(written);
                Err(self
                    .registry
                    .unreachable("the connection ended in the middle of a blob")
                    .transient())
            }
            None => Ok(written),
            Some(_) if seen == self.blob.size => Ok(written),
            Some(failure) => {
                *writer = Some(written);
                Err(failure)
            }
        }
    }

    fn longer(&self) -> ImageError {
        ImageError::DigestMismatch {
            what: format!("blob {} in registry {}", self.blob.digest, self.registry.name()),
            expected: format!("{} bytes", self.blob.size),
            actual: "more".to_owned(),
        }
    }
}

/// Writes and hashes on a blocking thread.
struct BlobSink(JoinHandle<Result<BlobWriter>>);

impl BlobSink {
    fn start(mut writer: BlobWriter) -> (mpsc::Sender<Bytes>, Self) {
        let (sender, mut chunks) = mpsc::channel::<Bytes>(32);
        let pump = tokio::task::spawn_blocking(move || {
            while let Some(chunk) = chunks.blocking_recv() {
                writer.append(&chunk)?;
            }
            Ok(writer)
        });
        (sender, Self(pump))
    }

    async fn finish(self) -> Result<BlobWriter> {
        self.0
            .await
            .unwrap_or_else(|failure| Err(ImageError::malformed("download did not finish", failure)))
    }
}
