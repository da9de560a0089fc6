//! Identifies the node at the other end of a connection by its certificate, which TLS has verified.
use quinn_proto::Connection;
use rustls_pki_types::CertificateDer;
use sampan_tls::{Certificate, Credentials, NODE_PREFIX};

/// Group of nodes.
const NODES: &str = "system:nodes";

/// Returns the name of the node at the other end, or None if it is not a node or its certificate is refused.
pub(super) fn node(connection: &Connection, credentials: &Credentials) -> Option<String> {
    let identity = connection.crypto_session().peer_identity()?;
    let chain = identity.downcast::<Vec<CertificateDer<'static>>>().ok()?;
    let certificate = Certificate::of_der(chain.first()?).ok()?;
    named(&certificate).filter(|_| !credentials.refuses(&certificate))
}

fn named(certificate: &Certificate) -> Option<String> {
    let name = certificate.user.strip_prefix(NODE_PREFIX)?;
    let is_node = certificate.groups.iter().any(|group| group == NODES);
    (is_node && !name.is_empty()).then(|| name.to_owned())
}
