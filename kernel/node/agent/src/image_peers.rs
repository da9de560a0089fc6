//! Finds the nodes that have an image, and connects to their agents.
use futures::{StreamExt, TryStreamExt, stream};
use sampan_api::{
    ApiError,
    rpc::{self, blobs_client::BlobsClient},
};
use sampan_client::ControlPlane;
use sampan_images::{Chunks, Digest, Image, Peer, Reference};
use sampan_tls::{Credentials, Tcp, grpc};
use std::{sync::Arc, time::Duration};
use tonic::{Status, transport::Endpoint};

/// A pull waits this long for a server, and for a peer behind a firewall.
const FIND_TIMEOUT: Duration = Duration::from_secs(3);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// The time for a server that asks other nodes in turn.
const COPIES_TIMEOUT: Duration = Duration::from_secs(10);

/// Flow control window of a blob, in bytes.
const STREAM_WINDOW: u32 = 4 << 20;

#[derive(Clone)]
pub struct ImagePeers {
    pub plane: ControlPlane,
    pub credentials: Arc<Credentials>,
}

/// What the name of an image means in the cluster, by the word of the servers.
pub struct Record {
    /// The manifest, or the index from which it was selected.
    pub digest: Digest,
    pub manifest: Digest,
    /// The nodes that may have it.
    pub peers: Vec<Peer>,
}

impl Record {
    pub fn matches(&self, image: &Image) -> bool {
        image.digest == self.digest || image.manifest == self.manifest
    }
}

impl ImagePeers {
    /// Returns the peers for a manifest from a registry. `image` is spelt as in the pod.
    pub async fn of_manifest(self, image: String, manifest: Digest) -> Vec<Peer> {
        let request = rpc::FindImageRequest {
            image,
            manifest: manifest.to_string(),
            ..Default::default()
        };
        let found = self.find(request).await;
        let found = found.inspect_err(|error| tracing::debug!(%error, "cannot find the nodes with an image"));
        found.map(|(_, peers)| peers).unwrap_or_default()
    }

    /// Returns the record of a name, if an image was built or loaded under it.
    ///
    /// # Errors
    /// If no server tells.
    pub async fn record(&self, image: &str, reference: &Reference) -> Result<Option<Record>, ApiError> {
        let request = rpc::FindImageRequest {
            image: image.to_owned(),
            loaded_name: reference.familiar(),
            ..Default::default()
        };
        let (Some(loaded), peers) = self.find(request).await? else {
            return Ok(None);
        };

        let (Ok(digest), Ok(manifest)) = (loaded.digest.parse(), loaded.manifest.parse()) else {
            return Err(ApiError::bad_request("its record in kube-system has an invalid digest"));
        };
        Ok(Some(Record {
            digest,
            manifest,
            peers,
        }))
    }

    /// Returns the copies that may stand in for a registry, one for each platform.
    ///
    /// # Errors
    /// If no server tells, or with the reason why the copy of some node does not count.
    pub async fn copies(&self, image: &str, reference: &Reference) -> Result<Vec<Record>, ApiError> {
        let request = rpc::FindCopiesRequest {
            image: image.to_owned(),
            name: reference.familiar(),
        };
        let mut sources = self.plane.image_sources();
        let found = tokio::time::timeout(COPIES_TIMEOUT, sources.find_copies(request)).await;
        let found = found
            .map_err(|_| ApiError::unavailable("no server answers"))??
            .into_inner();
        if !found.refusal.is_empty() {
            return Err(ApiError::unavailable(found.refusal));
        }

        let record = |copy: rpc::ImageCopy| {
            Some(Record {
                digest: copy.digest.parse().ok()?,
                manifest: copy.manifest.parse().ok()?,
                peers: Vec::from_iter(copy.peers.into_iter().filter_map(|peer| self.connect(peer, image))),
            })
        };
        Ok(found.copies.into_iter().filter_map(record).collect())
    }

    async fn find(&self, request: rpc::FindImageRequest) -> Result<(Option<rpc::LoadedImage>, Vec<Peer>), ApiError> {
        let image = request.image.clone();
        let mut sources = self.plane.image_sources();
        let found = tokio::time::timeout(FIND_TIMEOUT, sources.find(request)).await;
        let found = found
            .map_err(|_| ApiError::unavailable("no server answers"))??
            .into_inner();

        let peers = found.peers.into_iter().filter_map(|peer| self.connect(peer, &image));
        Ok((found.loaded, peers.collect()))
    }

    fn connect(&self, peer: rpc::ImagePeer, image: &str) -> Option<Peer> {
        let endpoint = Endpoint::from_shared(format!("http://{}", peer.address)).ok()?;
        let endpoint = endpoint
            .connect_timeout(CONNECT_TIMEOUT)
            .max_frame_size(rpc::MAX_FRAME_SIZE)
            .initial_stream_window_size(STREAM_WINDOW)
            .initial_connection_window_size(4 * STREAM_WINDOW);
        let dialer = self.credentials.dialer(Tcp(peer.address), &peer.node).ok()?;
        let client = BlobsClient::new(grpc::Connector::new(dialer).connect_lazy(&endpoint));
        let image = image.to_owned();
        let open = move |digest: Digest, offset| -> Chunks {
            let mut client = client.clone();
            let image = image.clone();
            let digest = digest.to_string();
            let call = async move { client.get(rpc::GetBlobRequest { image, digest, offset }).await };
            let chunks = stream::once(call).map_ok(tonic::Response::into_inner).try_flatten();
            chunks
                .map_ok(|chunk| chunk.data)
                .map_err(|status| reason(&status))
                .boxed()
        };
        Some(Peer {
            name: peer.node,
            open: Box::new(open),
        })
    }
}

fn reason(status: &Status) -> String {
    let source = std::error::Error::source(status);
    source.map_or_else(|| status.message().to_owned(), sampan_tls::origin)
}
