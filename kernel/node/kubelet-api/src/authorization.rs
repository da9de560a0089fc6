//! Authorizes gRPC calls to the node: only members of `system:masters` are allowed, according to their certificate.
use rustls::pki_types::CertificateDer;
use sampan_tls::Certificate;
use std::{net::SocketAddr, sync::Arc};
use tonic::{
    Request, Status,
    transport::server::{TcpConnectInfo, TlsConnectInfo},
};

const GROUP: &str = "system:masters";

pub fn are_masters(groups: &[String]) -> bool {
    groups.iter().any(|group| group == GROUP)
}

/// Returns the certificates that the sender of a request has shown, which TLS has verified.
pub fn peer_certificates(extensions: &http::Extensions) -> Option<Arc<Vec<CertificateDer<'static>>>> {
    extensions.get::<TlsConnectInfo<TcpConnectInfo>>()?.peer_certs()
}

/// Returns the address of the sender of a request.
pub fn peer_address(extensions: &http::Extensions) -> Option<SocketAddr> {
    extensions
        .get::<TlsConnectInfo<TcpConnectInfo>>()?
        .get_ref()
        .remote_addr()
}

/// Checks the client's certificate.
///
/// # Errors
/// `PermissionDenied` with the user's name, or `Unauthenticated` without a valid certificate.
pub fn check<T>(request: &Request<T>) -> Result<(), Status> {
    let certificates = request.peer_certs();
    let first = certificates.as_ref().and_then(|certificates| certificates.first());
    let first = first.ok_or_else(|| Status::unauthenticated("a client certificate is required"))?;
    let who = Certificate::of_der(first).map_err(|_| Status::unauthenticated("the client certificate is invalid"))?;
    if are_masters(&who.groups) {
        return Ok(());
    }
    Err(Status::permission_denied(format!(
        "user \"{}\" cannot access nodes: only members of {GROUP} can",
        who.user
    )))
}
