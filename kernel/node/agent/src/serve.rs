//! Serves logs, images, sessions, port forwarding and certificate renewal over gRPC, for the control plane and
//! administrators only.
mod authorization;
mod certificate;
mod compare;
mod exec;
mod forward;
mod images;
mod logs;
mod peers;
mod trace;
mod usage;
mod volumes;

use crate::node::Node;
use sampan_api::rpc::{
    self, node_plugins_server::NodePluginsServer, own_certificate_server::OwnCertificateServer,
    runtime_server::RuntimeServer, volume_moves_server::VolumeMovesServer, volumes_server::VolumesServer,
};
use sampan_tls::{Clients, TlsIncoming};
use std::{
    net::{IpAddr, SocketAddr},
    pin::Pin,
    sync::Arc,
    time::Duration,
};
use tokio::{net::TcpListener, sync::watch};
use tokio_stream::Stream;
use tonic::{
    Request, Response, Status, Streaming,
    transport::{Server, server::TcpIncoming},
};

/// Interval and timeout of pings, by which the sessions of a lost server end.
const KEEP_ALIVE: Duration = Duration::from_secs(20);

type ResponseStream<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// The node's gRPC service.
pub struct Serving {
    node: Arc<Node>,
    port: u16,
    serving: ServeFuture,
}

type ServeFuture = Pin<Box<dyn Future<Output = ()> + Send>>;

impl Serving {
    /// Serves for as long as the future is polled, and moves to the machine's new address whenever that changes.
    pub async fn follow(mut self, mut address: watch::Receiver<IpAddr>) {
        loop {
            let to = tokio::select! {
                () = &mut self.serving => return,
                Ok(()) = address.changed() => *address.borrow_and_update(),
            };
            let at = SocketAddr::new(to, self.port);
            let listener = match TcpListener::bind(at).await {
                Ok(listener) => listener,
                Err(error) => {
                    tracing::error!(%at, %error, "the node cannot serve logs and images on its new address");
                    continue;
                }
            };
            match on(self.node.clone(), listener) {
                Ok(serving) => self.serving = serving,
                Err(error) => tracing::error!(%at, %error, "the node cannot serve logs and images on its new address"),
            }
        }
    }
}

/// Prepares the service, which runs when [`Serving::follow`] is polled.
///
/// # Errors
/// If the authority's certificate cannot be used.
pub fn serve(node: Arc<Node>, listener: TcpListener) -> Result<Serving, sampan_tls::CredentialsError> {
    Ok(Serving {
        port: listener.local_addr().map_or(0, |address| address.port()),
        serving: on(node.clone(), listener)?,
        node,
    })
}

fn on(node: Arc<Node>, listener: TcpListener) -> Result<ServeFuture, sampan_tls::CredentialsError> {
    let incoming = TcpIncoming::from(listener).with_nodelay(Some(true));
    let incoming = TlsIncoming::new(incoming, &node.credentials, Clients::Known)?;
    let router = Server::builder()
        .http2_keepalive_interval(Some(KEEP_ALIVE))
        .http2_keepalive_timeout(Some(KEEP_ALIVE))
        .max_frame_size(rpc::MAX_FRAME_SIZE)
        .initial_stream_window_size(rpc::REQUEST_WINDOW)
        .initial_connection_window_size(rpc::REQUEST_WINDOW)
        .add_service(OwnCertificateServer::new(certificate::OwnCertificateService {
            node: node.clone(),
        }))
        .add_service(NodePluginsServer::new(compare::NodePlugins { node: node.clone() }))
        .add_service(VolumesServer::new(volumes::Service(node.storage.clone())))
        .add_service(VolumeMovesServer::new(volumes::Service(node.storage.clone())))
        .add_service(RuntimeServer::new(Service { node }));
    Ok(Box::pin(async move {
        if let Err(error) = router.serve_with_incoming(incoming).await {
            tracing::error!(%error, "the node stopped serving logs and images");
        }
    }))
}

struct Service {
    node: Arc<Node>,
}

#[tonic::async_trait]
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
        forward::forward(&self.node, request.into_inner())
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
