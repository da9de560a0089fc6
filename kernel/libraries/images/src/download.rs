//! Downloads one blob from a registry, and resumes after interruptions.

use crate::{
    error::{ImageError, Result, blocking},
    manifest::Descriptor,
    registry::{Backoff, Registry, RequestFailure},
    store::BlobWriter,
};
use bytes::Bytes;
use tokio::{
    sync::mpsc,
    task::JoinHandle,
    time::{Instant, timeout_at},
};

/// The download of a blob.
pub(crate) struct Download<'a> {
    pub registry: &'a Registry,
    pub blob: &'a Descriptor,
    /// Gets the number of received bytes.
    pub done: &'a (dyn Fn(u64) + Sync),
    pub deadline: Instant,
}

impl Download<'_> {
    /// Completes and stores the blob. Each attempt resumes where the last one stopped, if the registry supports it.
    pub(crate) async fn run(&self, writer: BlobWriter) -> Result<()> {
        let mut writer = Some(writer);
        let mut backoff = Backoff::default();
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
pub(crate) struct BlobSink(JoinHandle<Result<BlobWriter>>);

impl BlobSink {
    pub(crate) fn start(mut writer: BlobWriter) -> (mpsc::Sender<Bytes>, Self) {
        let (sender, mut chunks) = mpsc::channel::<Bytes>(32);
        let pump = tokio::task::spawn_blocking(move || {
            while let Some(chunk) = chunks.blocking_recv() {
                writer.append(&chunk)?;
            }
            Ok(writer)
        });
        (sender, Self(pump))
    }

    pub(crate) async fn finish(self) -> Result<BlobWriter> {
        self.0
            .await
            .unwrap_or_else(|failure| Err(ImageError::malformed("download did not finish", failure)))
    }
}
