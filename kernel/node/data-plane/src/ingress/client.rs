//! The facts about a client's connection, which all its requests share.
//!
//! Keeps the invariant I9 of `docs/internals/networking.md`.
use super::{
    activity::ActivityTimer, headers::PreparedHeaders, request_target::RequestTarget, slots::ConnectionSlot,
    splice::CurrentPipe,
};
use crate::tables::ListenerSocket;
use http::HeaderValue;
use rustls::pki_types::CertificateDer;
use sampan_node_plugins::ingress::{ClientValidation, TlsMode, VirtualHost};
use std::{
    net::{IpAddr, SocketAddr},
    sync::{Arc, OnceLock},
};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

pub struct ClientInfo {
    /// An address of IPv4 is not mapped to IPv6.
    pub address: IpAddr,
    pub address_text: HeaderValue,
    /// The headers that name the client, from its first request on.
    pub prepared_headers: OnceLock<PreparedHeaders>,
    pub socket: Arc<ListenerSocket>,
    pub https: bool,
    /// The name in the handshake (SNI), in lower case and without a trailing dot.
    pub server_name: Option<String>,
    /// The validation that the handshake has made.
    pub validation: Option<ClientValidation>,
    pub certificate: Option<ClientCertificate>,
    pub activity: Arc<ActivityTimer>,
    /// Only a connection of plain HTTP/1 has one.
    pub pipe: Option<Arc<CurrentPipe>>,
    pub slot: ConnectionSlot,
    /// The connection completes its current requests, and takes no new ones.
    pub closing: CancellationToken,
}

pub struct ClientCertificate {
    pub der: CertificateDer<'static>,
    /// One of the validation's authorities has signed it.
    pub is_verified: bool,
}

impl ClientInfo {
    /// Returns whether it has connected to a port for Ingresses, and not to a Gateway.
    pub(super) fn is_for_ingresses(&self) -> bool {
        self.socket.listener.is_empty()
    }

    /// Returns whether a handshake for this host would be made as the connection's was.
    pub(super) fn suits(&self, host: Option<&Arc<VirtualHost>>) -> bool {
        match host.and_then(|host| host.tls.as_ref()) {
            Some(TlsMode::Https(termination)) => termination.clients == self.validation,
            Some(TlsMode::Terminate(_) | TlsMode::Passthrough) => false,
            None => self.validation.is_none(),
        }
    }
}

/// A request in progress.
#[derive(Clone)]
pub struct RequestContext {
    pub request_target: RequestTarget,
    pub client: Arc<ClientInfo>,
    /// The client's address and scheme: those of the connection, or those that a trusted proxy names.
    pub address: IpAddr,
    pub is_https: bool,
    /// The request gets the headers that name its client only when it is sent.
    pub lacks_client_headers: bool,
    pub started: Instant,
    /// The backend that the client's cookie names, and later the one that has answered.
    pub backend: Option<SocketAddr>,
    /// The number of the route's target, once that is chosen.
    pub target: Option<usize>,
}
