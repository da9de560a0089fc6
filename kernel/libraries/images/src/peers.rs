//! Fetches blobs from other nodes, by digest. A peer that is away, slow or wrong is not asked again in that pull.

use crate::{
    digest::Digest,
    download::BlobSink,
    error::{ImageError, Result, blocking},
    manifest::{Descriptor, MAX_DOCUMENT},
    reference::Reference,
    store::BlobWriter,
};
use bytes::Bytes;
use futures::{StreamExt, future::BoxFuture, stream::BoxStream};
use parking_lot::Mutex;
use std::{collections::BTreeMap, time::Duration};
use tokio::{
    sync::{OnceCell, mpsc},
    time::{Instant, timeout_at},
};

/// A peer is too slow if it takes longer than this for [`MIN_BYTES`] of a blob, or for its rest.
const WINDOW: Duration = Duration::from_secs(5);
const MIN_BYTES: u64 = 2 << 20;

/// A peer that waits for the registry itself need only send this much. More downloads would only share that slow link.
const MIN_BYTES_WHILE_WAITING: u64 = 64 << 10;

/// Without a registry to turn to, a peer only has to send something within this time.
const PATIENT_WINDOW: Duration = Duration::from_secs(15);

/// The bytes of a blob, or why they end early. An empty chunk means that the peer has sent all that it has received so far.
pub type Chunks = BoxStream<'static, Result<Bytes, String>>;

/// Another node that may have the blobs of an image.
pub struct Peer {
    pub name: String,
    /// Requests a blob from an offset on.
    pub open: Box<dyn Fn(Digest, u64) -> Chunks + Send + Sync>,
}

/// Returns the peers for the digest of a manifest, the best first. A pull calls it when it first misses a blob.
pub type FindPeers<'a> = &'a (dyn Fn(Digest) -> BoxFuture<'static, Vec<Peer>> + Send + Sync);

/// The peers of one pull.
pub(crate) struct Peers<'a> {
    manifest: Digest,
    find: Option<FindPeers<'a>>,
    all: OnceCell<Vec<Peer>>,
    /// By name.
    failures: Mutex<BTreeMap<String, String>>,
    /// The time in which a peer must send this many bytes.
    pace: (Duration, u64),
}

impl<'a> Peers<'a> {
    pub(crate) fn before_registry(find: Option<FindPeers<'a>>, manifest: Digest) -> Self {
        Peers {
            manifest,
            find,
            all: OnceCell::new(),
            failures: Mutex::default(),
            pace: (WINDOW, MIN_BYTES),
        }
    }

    pub(crate) fn only_source(peers: Vec<Peer>, manifest: Digest) -> Self {
        Peers {
            all: OnceCell::from(peers),
            pace: (PATIENT_WINDOW, 1),
            ..Self::before_registry(None, manifest)
        }
    }

    /// Returns the next peer after those that were `tried` that has not failed.
    pub(crate) async fn next(&self, tried: &mut usize) -> Option<&Peer> {
        let find = || async {
            match self.find {
                Some(find) => find(self.manifest).await,
                None => Vec::new(),
            }
        };
        let all = self.all.get_or_init(find).await;
        let failures = self.failures.lock();
        let mut rest = all.iter().skip(*tried).inspect(|_| *tried += 1);
        rest.find(|peer| !failures.contains_key(&peer.name))
    }

    fn failed(&self, peer: &Peer, reason: String) {
        tracing::warn!(node = peer.name, reason, "cannot fetch a blob from another node");
        self.failures.lock().entry(peer.name.clone()).or_insert(reason);
    }

    pub(crate) fn not_found(&self, image: &Reference) -> ImageError {
        let failures = self.failures.lock();
        let each = failures.iter().map(|(name, reason)| format!("; node {name}: {reason}"));
        ImageError::NotFound {
            image: image.familiar(),
            place: format!("on a ready node{}", String::from_iter(each)),
        }
    }

    /// Returns the manifest, verified.
    pub(crate) async fn manifest(&self) -> Option<Vec<u8>> {
        let mut tried = 0;
        while let Some(peer) = self.next(&mut tried).await {
            let mut chunks = (peer.open)(self.manifest, 0);
            let mut bytes = Vec::new();
            let deadline = Instant::now() + PATIENT_WINDOW;
            let reason = loop {
                match next_chunk(&mut chunks, deadline).await {
                    Ok(Some(chunk)) if (bytes.len() + chunk.len()) as u64 <= MAX_DOCUMENT => bytes.extend(chunk),
                    Ok(None) if Digest::of(&bytes) == self.manifest => return Some(bytes),
                    Ok(_) => break "it has sent another manifest".to_owned(),
                    Err(reason) => break reason,
                }
            };
            self.failed(peer, reason);
        }
        None
    }

    /// Completes and stores a blob, or notes the peer's failure.
    ///
    /// # Errors
    /// Only those of this node's disk.
    pub(crate) async fn download(&self, peer: &Peer, blob: &Descriptor, writer: BlobWriter) -> Result<()> {
        let offset = writer.written();
        let (sink, writing) = BlobSink::start(writer);
        let received = self
            .receive((peer.open)(blob.digest, offset), blob.size - offset, sink)
            .await;
        let writer = writing.finish().await?;
        if let Err(reason) = received {
            self.failed(peer, reason);
            return Ok(());
        }
        let what = format!("its blob {}", blob.digest);
        let blob = blob.clone();
        match blocking(move || writer.commit_as(&blob, &what)).await {
            Err(error @ ImageError::DigestMismatch { .. }) => self.failed(peer, error.to_string()),
            stored => stored?,
        }
        Ok(())
    }

    async fn receive(&self, mut chunks: Chunks, mut missing: u64, sink: mpsc::Sender<Bytes>) -> Result<(), String> {
        let (window, least) = self.pace;
        let mut deadline = Instant::now() + window;
        let mut in_window = 0;
        let mut needed = least;
        while missing > 0 {
            let chunk = next_chunk(&mut chunks, deadline)
                .await?
                .ok_or("it has sent too few bytes")?;
            let length = chunk.len() as u64;
            missing = missing.checked_sub(length).ok_or("it has sent too many bytes")?;
            // The time that this node's disk takes is not the peer's.
            let paused = Instant::now();
            sink.send(chunk).await.map_err(|_| "this node cannot write the blob")?;
            (deadline, in_window) = (deadline + paused.elapsed(), in_window + length);
            if length == 0 {
                needed = least.min(MIN_BYTES_WHILE_WAITING);
            }
            if in_window >= needed {
                (deadline, in_window, needed) = (Instant::now() + window, 0, least);
            }
        }
        Ok(())
    }
}

async fn next_chunk(chunks: &mut Chunks, deadline: Instant) -> Result<Option<Bytes>, String> {
    // A timeout alone would never end a stream whose chunks are always ready, but empty.
    match timeout_at(deadline, chunks.next()).await {
        Ok(chunk) if Instant::now() < deadline => chunk.transpose(),
        _ => Err("it does not answer, or sends too slowly".to_owned()),
    }
}
