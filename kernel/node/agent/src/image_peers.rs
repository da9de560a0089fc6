//! Finds the nodes that have an image, and connects to their agents.
use futures::{StreamExt, TryStreamExt, stream};
use sampan_api::{
    defaults::{Defaults, Setting},
    rpc::{self, blobs_client::BlobsClient},
};
use sampan_client::ControlPlane;
use sampan_images::{Chunks, Digest, Peer, Reference};
use sampan_tls::{Credentials, Tcp, grpc};
use std::{sync::Arc, time::Duration};
use tokio::sync::watch;
use tonic::{Status, transport::Endpoint};

/// A pull waits this long for a server, and for a peer behind a firewall.
const FIND_TIMEOUT: Duration = Duration::from_secs(3);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Flow control window of a blob, in bytes.
const STREAM_WINDOW: u32 = 4 << 20;

#[derive(Clone)]
pub struct ImagePeers {
    pub plane: ControlPlane,
    pub credentials: Arc<Credentials>,
    pub defaults: watch::Receiver<Defaults>,
}

impl ImagePeers {
    /// Returns the peers for a manifest from a registry. `image` is spelt as in the pod.
    pub async fn of_manifest(self, image: String, manifest: Digest) -> Vec<Peer> {
        let request = rpc::FindImageRequest {
            image,
            manifest: manifest.to_string(),
            ..Default::default()
        };
        self.find(request).await.map(|(_, peers)| peers).unwrap_or_default()
    }

    /// Returns the digests of the image that was loaded under a name, and the peers for it.
    pub async fn of_loaded(&self, image: &str, reference: &Reference) -> Option<([Digest; 2], Vec<Peer>)> {
        let request = rpc::FindImageRequest {
            image: image.to_owned(),
            loaded_name: reference.familiar(),
            ..Default::default()
        };
        let (loaded, peers) = self.find(request).await?;
        let loaded = loaded?;
        Some(([loaded.digest.parse().ok()?, loaded.manifest.parse().ok()?], peers))
    }

    async fn find(&self, request: rpc::FindImageRequest) -> Option<(Option<rpc::LoadedImage>, Vec<Peer>)> {
        if self.defaults.borrow().keeps(Setting::ImageSharing) {
            return None;
        }
        let (image, mut sources) = (request.image.clone(), self.plane.image_sources());
        let found = tokio::time::timeout(FIND_TIMEOUT, sources.find(request)).await;
        let found = found.unwrap_or_else(|_| Err(Status::deadline_exceeded("no server answers")));
        let found = found.inspect_err(|status| tracing::debug!(image, %status, "cannot find the nodes with an image"));
        let found = found.ok()?.into_inner();
        let peers = found.peers.into_iter().filter_map(|peer| self.connect(peer, &image));
        Some((found.loaded, peers.collect()))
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
            let (mut client, image, digest) = (client.clone(), image.clone(), digest.to_string());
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
