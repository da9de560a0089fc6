//! Renews a user's certificate without a running server.
use crate::up::encryption_key;
use anyhow::{Context, Result, bail};
use sampan_auth::pki::Identity;
use sampan_session::{ContextCertificate, contexts::Access};
use sampan_tls::{Request, share_authority};
use std::path::Path;

/// Signs the request with the CA in a server's data directory.
///
/// # Errors
/// If the directory has no CA, or that of another cluster.
pub fn sign(data: &Path, access: &Access, request: &Request) -> Result<String> {
    let server = data.join("server");
    if !server.join("ca.key").exists() {
        bail!("{} has no CA key: specify the --data-dir of a server", server.display());
    }
    let authority = encryption_key::open_authority(data).context(
        "cannot read the CA (if the server's key is a systemd credential, set CREDENTIALS_DIRECTORY to a directory with it)",
    )?;
    let certificate = ContextCertificate::of(access)?.certificate;
    if !share_authority(&authority.ca_pem(), &access.ca_pem) {
        bail!(
            "the CA in {} did not issue the certificate of context \"{}\": it belongs to another cluster, or has \
             missed a rotation of the authority. A restart of the server writes a new context",
            server.display(),
            access.context
        );
    }
    let mut who = Identity::new(certificate.user, certificate.groups);
    // So root gets back in after a revocation.
    who.lineage = authority.generation.new_lineage();
    Ok(authority.sign_client(&who, &request.csr_pem)?)
}
