//! Serves logs, images, sessions, port forwarding and certificate renewal over gRPC, for the control plane and
//! administrators only. The same port has the blobs of images for other nodes, and the kubelet's metrics over HTTP.
mod blobs;
mod certificate;
mod checkpoint;
mod compare;
mod exec;
mod forward;
mod images;
mod kubelet;
mod logs;
mod peers;
mod trace;
mod tunnels;
mod usage;
mod volumes;

pub use tunnels::offer_tunnels;

use crate::node::Node;
use futures::{FutureExt, StreamExt, future::BoxFuture};
use http::header::CONTENT_TYPE;
use sampan_api::rpc::{
    self, blobs_server::BlobsServer, node_plugins_server::NodePluginsServer,
    own_certificate_server::OwnCertificateServer, volume_moves_server::VolumeMovesServer,
    volumes_server::VolumesServer,
};
use sampan_kubelet_api::{KubeletApi, authorization};
use sampan_tls::{AnonymousConnections, Clients, TlsIncoming, grpc};
use std::{
    convert::Infallible,
    net::{IpAddr, SocketAddr},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};
use tokio::{net::TcpListener, sync::watch};
use tokio_stream::Stream;
use tonic::{Request, Response, Status, Streaming, body::Body, service::Routes, transport::Server};

/// Interval and timeout of pings, by which the sessions of a lost server end.
const KEEP_ALIVE: Duration = Duration::from_secs(20);

/// Size limit of a message of the service `Runtime`.
const MAX_MESSAGE_BYTES: usize = 4 << 20;

const BIND_RETRY_DELAY: Duration = Duration::from_secs(1);

/// Limits of the connections without a client certificate. The timeout is above the usual intervals of scrapes.
const MAX_ANONYMOUS: usize = 256;
const ANONYMOUS_IDLE_TIMEOUT: Duration = Duration::from_secs(150);

type ResponseStream<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// The node's services.
pub struct Serving {
    node: Arc<Node>,
    kubelet: Arc<KubeletApi>,
    port: u16,
    serving: ServeFuture,
}

type ServeFuture = Pin<Box<dyn Future<Output = ()> + Send>>;

impl Serving {
    /// Serves for as long as the future is polled, and moves to the machine's new address whenever that changes.
    pub async fn follow(mut self, mut address: watch::Receiver<IpAddr>) {
        loop {
            let listener = tokio::select! {
                () = &mut self.serving => return,
                listener = next_listener(&mut address, self.port) => listener,
            };
            match on(self.node.clone(), self.kubelet.clone(), vec![listener]) {
                Ok(serving) => self.serving = serving,
                Err(error) => tracing::error!(%error, "the node cannot serve logs and images on its new address"),
            }
        }
    }
}

/// Waits for a change of the address, and until the node can listen there.
async fn next_listener(address: &mut watch::Receiver<IpAddr>, port: u16) -> TcpListener {
    let mut has_failed = false;
    loop {
        tokio::select! {
            Ok(()) = address.changed() => has_failed = false,
            () = tokio::time::sleep(BIND_RETRY_DELAY), if has_failed => {}
            else => std::future::pending().await,
        }
        let at = SocketAddr::new(*address.borrow_and_update(), port);
        match TcpListener::bind(at).await {
            Ok(listener) => return listener,
            Err(error) if !std::mem::replace(&mut has_failed, true) => {
                tracing::error!(%at, %error, "the node cannot serve logs and images on its new address yet");
            }
            Err(_) => {}
        }
    }
}

/// Prepares the service, which runs when [`Serving::follow`] is polled. `for_pods` is a second listener, with the same
/// port.
///
/// # Errors
/// If the authority's certificate cannot be used.
pub fn serve(
    node: Arc<Node>,
    listener: TcpListener,
    for_pods: Option<TcpListener>,
) -> Result<Serving, sampan_tls::CredentialsError> {
    let kubelet = kubelet::api(&node);
    Ok(Serving {
        port: listener.local_addr().map_or(0, |address| address.port()),
        serving: on(
            node.clone(),
            kubelet.clone(),
            [listener].into_iter().chain(for_pods).collect(),
        )?,
        node,
        kubelet,
    })
}

fn on(
    node: Arc<Node>,
    kubelet: Arc<KubeletApi>,
    listeners: Vec<TcpListener>,
) -> Result<ServeFuture, sampan_tls::CredentialsError> {
    let incoming = sampan_http::listen::incoming(listeners);
    // Clients with a token have no certificate.
    let incoming = TlsIncoming::new(incoming, &node.credentials, Clients::Anybody)?;
    let anonymous = AnonymousConnections::new(MAX_ANONYMOUS, ANONYMOUS_IDLE_TIMEOUT);
    let incoming = incoming.with_http1().with_limit(anonymous.clone());
    let incoming = Box::pin(incoming.map(Ok));

    let calls = Routes::new(OwnCertificateServer::new(certificate::OwnCertificateService {
        node: node.clone(),
    }))
    .add_service(NodePluginsServer::new(compare::NodePlugins { node: node.clone() }))
    .add_service(BlobsServer::new(blobs::Service::new(node.clone())))
    .add_service(VolumesServer::new(volumes::Service(node.storage.clone())))
    .add_service(VolumeMovesServer::new(volumes::Service(node.storage.clone())))
    .add_service(sampan_relay::Server::new(
        Service {
            node,
            kubelet: kubelet.clone(),
        },
        MAX_MESSAGE_BYTES,
    ))
    .prepare();

    let service = Dispatcher {
        calls,
        kubelet,
        anonymous,
    };

    let server = Server::builder()
        .accept_http1(true)
        .http2_keepalive_interval(Some(KEEP_ALIVE))
        .http2_keepalive_timeout(Some(KEEP_ALIVE))
        .max_frame_size(rpc::MAX_FRAME_SIZE)
        .initial_stream_window_size(rpc::STREAM_WINDOW)
        .initial_connection_window_size(rpc::CONNECTION_WINDOW);

    Ok(Box::pin(async move {
        if let Err(error) = grpc::serve(server, grpc::Service::new(service), incoming, None).await {
            sampan_tasks::supervision::fail(format!("the node stopped serving logs and images: {error}"));
        }
    }))
}

/// Passes a request to the gRPC services or to the kubelet's API.
#[derive(Clone)]
struct Dispatcher {
    calls: Routes,
    kubelet: Arc<KubeletApi>,
    anonymous: Arc<AnonymousConnections>,
}

impl tower::Service<http::Request<Body>> for Dispatcher {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        tower::Service::<http::Request<Body>>::poll_ready(&mut self.calls, context)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        if is_call(&request) {
            return tower::Service::call(&mut self.calls, request).boxed();
        }
        let peer = authorization::peer_address(request.extensions());
        let anonymous = self.anonymous.clone();
        let answering = self.kubelet.clone().answer_client(request.into_parts().0);
        async move {
            let response = answering.await;
            if let Some(peer) = peer.filter(|_| response.status().is_success()) {
                anonymous.note_grant(peer);
            }
            Ok(response)
        }
        .boxed()
    }
}

/// Returns whether a request is for gRPC. Without a certificate none is, so no message of a stranger is decoded.
fn is_call(request: &http::Request<Body>) -> bool {
    let kind = request.headers().get(CONTENT_TYPE);
    kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
        && authorization::peer_certificates(request.extensions()).is_some()
}

struct Service {
    node: Arc<Node>,
    kubelet: Arc<KubeletApi>,
}

impl rpc::runtime_server::Runtime for Service {
    type LogsStream = ResponseStream<rpc::LogsResponse>;
    type PullImageStream = ResponseStream<rpc::ImageProgress>;

    async fn logs(&self, request: Request<rpc::LogsRequest>) -> Result<Response<Self::LogsStream>, Status> {
        authorization::check(&request)?;
        logs::logs(self.node.clone(), request.into_inner())
            .map(Response::new)
            .map_err(Status::from)
    }

    async fn pull_image(
        &self,
        request: Request<rpc::PullImageRequest>,
    ) -> Result<Response<Self::PullImageStream>, Status> {
        authorization::check(&request)?;
        images::pull(self.node.clone(), request.into_inner())
            .map(Response::new)
            .map_err(Status::from)
    }

    async fn load_image(
        &self,
        request: Request<Streaming<rpc::LoadImageRequest>>,
    ) -> Result<Response<rpc::LoadImageResponse>, Status> {
        authorization::check(&request)?;
        images::load(&self.node, request.into_inner()).await.map(Response::new)
    }

    async fn list_images(
        &self,
        request: Request<rpc::ListImagesRequest>,
    ) -> Result<Response<rpc::ListImagesResponse>, Status> {
        authorization::check(&request)?;
        Ok(Response::new(images::list(&self.node)))
    }

    type PortForwardStream = ResponseStream<rpc::PortForwardResponse>;

    async fn port_forward(
        &self,
        request: Request<Streaming<rpc::PortForwardRequest>>,
    ) -> Result<Response<Self::PortForwardStream>, Status> {
        authorization::check(&request)?;
        forward::forward(&self.node, &self.kubelet, request.into_inner())
            .await
            .map(Response::new)
    }

    type ExecStream = ResponseStream<rpc::ExecResponse>;

    async fn exec(&self, request: Request<Streaming<rpc::ExecRequest>>) -> Result<Response<Self::ExecStream>, Status> {
        authorization::check(&request)?;
        exec::exec(&self.node, request.into_inner()).await.map(Response::new)
    }

    async fn trace(&self, request: Request<rpc::TraceRequest>) -> Result<Response<rpc::TraceResponse>, Status> {
        authorization::check(&request)?;
        let steps = trace::trace(&self.node, &request.into_inner()).await?;
        Ok(Response::new(steps))
    }

    async fn list_peers(
        &self,
        request: Request<rpc::ListPeersRequest>,
    ) -> Result<Response<rpc::ListPeersResponse>, Status> {
        authorization::check(&request)?;
        Ok(Response::new(peers::list(&self.node).await))
    }

    async fn usage(&self, request: Request<rpc::UsageRequest>) -> Result<Response<rpc::UsageResponse>, Status> {
        authorization::check(&request)?;
        Ok(Response::new(
            usage::sample(self.node.clone(), request.get_ref().details).await?,
        ))
    }

    async fn list_dormant_pods(
        &self,
        request: Request<rpc::ListDormantPodsRequest>,
    ) -> Result<Response<rpc::ListDormantPodsResponse>, Status> {
        authorization::check(&request)?;
        let found = usage::dormant_pods(&self.node, &request.get_ref().namespace);
        Ok(Response::new(found))
    }

    async fn remove_image(
        &self,
        request: Request<rpc::RemoveImageRequest>,
    ) -> Result<Response<rpc::RemoveImageResponse>, Status> {
        authorization::check(&request)?;
        images::remove(&self.node, &request.into_inner().image)
            .await
            .map(Response::new)
            .map_err(Status::from)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_node_listens_at_its_new_address_once_the_port_is_free() {
        let taken = TcpListener::bind("127.0.0.77:0").await.unwrap();
        let at = taken.local_addr().unwrap();
        let (moved, mut address) = watch::channel(IpAddr::from([127, 0, 0, 1]));
        moved.send_replace(at.ip());
        let mut next = std::pin::pin!(next_listener(&mut address, at.port()));
        assert!(futures::poll!(&mut next).is_pending());
        drop(taken);
        assert_eq!(next.await.local_addr().unwrap(), at);
    }
}
