//! The facts about a client's connection, which all its requests share.
//!
//! Keeps the invariant I9 of `docs/internals/networking.md`.
use super::{
    activity::ActivityTimer,
    routing::RoutingState,
    slots::{Holder, Slot},
    state::Proxy,
};
use crate::tables::ListenerSocket;
use http::HeaderValue;
use rustls::pki_types::CertificateDer;
use sampan_node_plugins::ingress::{ClientValidation, TlsMode, VirtualHost};
use std::{net::IpAddr, sync::Arc};
use tokio_util::sync::CancellationToken;

pub struct ClientInfo {
    /// An address of IPv4 is not mapped to IPv6.
    pub address: IpAddr,
    pub address_text: HeaderValue,
    pub socket: Arc<ListenerSocket>,
    pub https: bool,
    /// The name in the handshake (SNI), in lower case and without a trailing dot.
    pub server_name: Option<String>,
    /// The validation that the handshake has made.
    pub validation: Option<ClientValidation>,
    pub certificate: Option<ClientCertificate>,
    pub activity: Arc<ActivityTimer>,
    pub slot: Slot,
    /// The connection completes its current requests, and takes no new ones.
    pub closing: CancellationToken,
}

pub struct ClientCertificate {
    pub der: CertificateDer<'static>,
    /// One of the validation's authorities has signed it.
    pub is_verified: bool,
}

impl ClientInfo {
    /// Admits a new connection, which may evict another.
    pub fn new(proxy: &Proxy, address: IpAddr, socket: Arc<ListenerSocket>, closing: CancellationToken) -> Self {
        let (address, holder) = (address.to_canonical(), Holder::new(address, &proxy.stopping));
        ClientInfo {
            address,
            address_text: HeaderValue::try_from(address.to_string()).unwrap_or(HeaderValue::from_static("unknown")),
            socket,
            https: false,
            server_name: None,
            validation: None,
            certificate: None,
            activity: holder.activity.clone(),
            slot: proxy.connections.take(holder, &proxy.metrics),
            closing,
        }
    }

    /// Returns whether a handshake for this host would be made as the connection's was.
    fn suits(&self, host: Option<&Arc<VirtualHost>>) -> bool {
        match host.and_then(|host| host.tls.as_ref()) {
            Some(TlsMode::Https(termination)) => termination.clients == self.validation,
            Some(TlsMode::Terminate(_) | TlsMode::Passthrough) => false,
            None => self.validation.is_none(),
        }
    }
}

impl Proxy {
    /// Returns whether a request for a host needs another connection (RFC 9110, 15.5.20).
    pub fn is_misdirected(&self, routing: &RoutingState, client: &ClientInfo, host: &str) -> bool {
        if !client.https {
            return false;
        }
        let server_name = client.server_name.as_deref().unwrap_or_default();
        let own = routing.table.host(&client.socket.listener, server_name);
        if !client.suits(own) {
            // The host has changed since the handshake, and not every client reconnects after a 421.
            client.closing.cancel();
            return true;
        }
        let other = (host != server_name).then(|| routing.table.host(&client.socket.listener, host));
        other
            .flatten()
            .is_some_and(|other| other.group != own.map_or("", |own| &own.group) || !client.suits(Some(other)))
    }
}
