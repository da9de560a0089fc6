//! The pulls in progress, and the reading of their blobs while these still arrive: for unpacking, and for other nodes.

use super::{Blobs, Store};
use crate::{
    digest::Digest,
    manifest::{Descriptor, Manifest},
    reference::Reference,
};
use std::{
    collections::HashMap,
    fs::File,
    io::{self, ErrorKind, Read},
    os::unix::fs::FileExt,
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::sync::watch;

/// How far the download of a blob has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Arrival {
    Awaited,
    /// All its bytes come from the registry. Those of another node are not unpacked before they are verified, since a few
    /// of them could fill the disk.
    Streaming,
    Verified,
}

/// A pull that has its manifest. It ends when this is dropped.
pub(crate) struct ActivePull {
    repository: String,
    blobs: HashMap<Digest, (Descriptor, watch::Sender<Arrival>)>,
}

impl ActivePull {
    pub(crate) fn advance(&self, digest: Digest, to: Arrival) {
        if let Some((_, arrival)) = self.blobs.get(&digest) {
            arrival.send_modify(|arrival| *arrival = to.max(*arrival));
        }
    }

    pub(crate) async fn wait_for(&self, digest: Digest, least: Arrival) {
        if let Some((_, arrival)) = self.blobs.get(&digest) {
            let _ = arrival.subscribe().wait_for(|arrival| *arrival >= least).await;
        }
    }
}

impl Store {
    pub(crate) fn begin_pull(&self, reference: &Reference, manifest: &Manifest) -> Arc<ActivePull> {
        let awaited = |blob: &Descriptor| (blob.digest, (blob.clone(), watch::Sender::new(Arrival::Awaited)));
        let pull = Arc::new(ActivePull {
            repository: reference.name(),
            blobs: manifest.blobs().map(awaited).collect(),
        });
        let mut pulls = self.inner.pulls.lock();
        pulls.retain(|pull| pull.strong_count() > 0);
        pulls.push(Arc::downgrade(&pull));
        pull
    }

    /// Returns a blob for another node, if an image of that repository has it, or is being pulled with it. So no manifest of
    /// another repository leads to the layers of a private image. The manifest of a pulled image is withheld unless it is
    /// public: only its registry may tell the digests of the layers, after it has checked the credentials. Blocks.
    pub fn offer(&self, image: &Reference, digest: Digest) -> Option<BlobReader> {
        let blobs = &self.inner.blobs;
        let repository = image.name();
        // A pull stores its name before it ends, so it is found in one of the two places.
        let pulls = Vec::from_iter(self.inner.pulls.lock().iter().filter_map(Weak::upgrade));
        for pull in pulls.iter().filter(|pull| pull.repository == repository) {
            if let Some((blob, _)) = pull.blobs.get(&digest) {
                return Some(BlobReader::new(blobs, blob, Arc::downgrade(pull)));
            }
        }
        let mut images = self.list().into_iter().filter(|image| image.is_of(&repository));
        let blob = images.find_map(|image| {
            let bytes = blobs.document(&image.manifest).ok()?;
            if image.manifest == digest {
                return (!image.pulled || image.public).then(|| Descriptor::new("", digest, bytes.len() as u64));
            }
            let manifest = Manifest::parse(&bytes, "manifest").ok()?;
            manifest.blobs().find(|blob| blob.digest == digest).cloned()
        })?;
        Some(BlobReader::new(blobs, &blob, Weak::new()))
    }
}

/// Reads a blob that may still be downloading. Its bytes are not verified then.
pub struct BlobReader {
    blobs: Blobs,
    blob: Descriptor,
    pull: Weak<ActivePull>,
    file: Option<File>,
    /// The position of the next read.
    pub offset: u64,
}

impl BlobReader {
    /// Delay before a reader that has caught up with the download looks again.
    pub const POLL_INTERVAL: Duration = Duration::from_millis(5);

    pub(crate) fn new(blobs: &Blobs, blob: &Descriptor, pull: Weak<ActivePull>) -> Self {
        BlobReader {
            blobs: blobs.clone(),
            blob: blob.clone(),
            pull,
            file: None,
            offset: 0,
        }
    }

    /// Reads the next bytes. Returns None if they have not arrived yet, and 0 at the end.
    ///
    /// # Errors
    /// If the file cannot be read, or the pull has ended without the blob.
    pub fn read_available(&mut self, buffer: &mut [u8]) -> io::Result<Option<usize>> {
        if self.offset >= self.blob.size || buffer.is_empty() {
            return Ok(Some(0));
        }
        let is_pulling = self.pull.strong_count() > 0;
        let digest = self.blob.digest;
        let mut count = self.read_at_offset(buffer)?;
        if count == 0 {
            // The download may have begun another file, or have renamed its file.
            let paths = [self.blobs.partial.join(digest.hex()), self.blobs.path(&digest)];
            self.file = paths.iter().find_map(|path| File::open(path).ok());
            count = self.read_at_offset(buffer)?;
        }
        self.offset += count as u64;
        match count {
            0 if is_pulling => Ok(None),
            0 => Err(io::Error::new(ErrorKind::NotFound, "its download has ended early")),
            _ => Ok(Some(count)),
        }
    }

    fn read_at_offset(&self, buffer: &mut [u8]) -> io::Result<usize> {
        self.file
            .as_ref()
            .map_or(Ok(0), |file| file.read_at(buffer, self.offset))
    }
}

impl Read for BlobReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            match self.read_available(buffer)? {
                Some(count) => return Ok(count),
                None => std::thread::sleep(Self::POLL_INTERVAL),
            }
        }
    }
}
