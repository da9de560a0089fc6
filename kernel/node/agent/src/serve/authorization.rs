//! Authorizes requests to the node: only members of `system:masters` are allowed, according to their certificate.
use sampan_tls::Certificate;
use tonic::{Request, Status};

const GROUP: &str = "system:masters";

/// Checks the client's certificate.
///
/// # Errors
/// `PermissionDenied` with the user's name, or `Unauthenticated` without a valid certificate.
pub fn check<T>(request: &Request<T>) -> Result<(), Status> {
    let certificates = request.peer_certs();
    let first = certificates.as_ref().and_then(|certificates| certificates.first());
    let first = first.ok_or_else(|| Status::unauthenticated("a client certificate is required"))?;
    let who = Certificate::of_der(first).map_err(|_| Status::unauthenticated("the client certificate is invalid"))?;
    if who.groups.iter().any(|group| group == GROUP) {
        return Ok(());
    }
    Err(Status::permission_denied(format!(
        "user \"{}\" cannot access nodes: only members of {GROUP} can",
        who.user
    )))
}
