//! The flags with the keys of a server, and the address of a node's metrics.
use super::marks::PROTECTION;
use clap::Args;
use std::{net::SocketAddr, path::PathBuf};

#[derive(Debug, Args)]
pub struct SecurityArgs {
    /// File with public keys of cosign, in PEM: the server then takes only plugins that one of them has signed. Give every
    /// server the same keys
    #[arg(long, value_name = "FILE")]
    #[arg(group = PROTECTION)]
    pub plugin_key: Vec<PathBuf>,
    /// File with the key of the server's state and of its other keys; created if missing [default: the systemd credential
    /// encryption-key, or server/encryption.key in the data directory]
    #[arg(long, value_name = "FILE")]
    #[arg(group = PROTECTION)]
    pub encryption_key_file: Option<PathBuf>,
    /// Serve Prometheus metrics of the node at http://ADDRESS/metrics; must be a loopback address
    #[arg(long, value_name = "ADDRESS", value_parser = loopback_address)]
    pub metrics: Option<SocketAddr>,
}

/// Parses a loopback address.
fn loopback_address(text: &str) -> Result<SocketAddr, String> {
    let address: SocketAddr = text
        .parse()
        .map_err(|_| "expected an address as in 127.0.0.1:9444".to_owned())?;
    if address.ip().is_loopback() {
        Ok(address)
    } else {
        Err("metrics are served without TLS, so only on loopback addresses: choose one as in 127.0.0.1:9444".to_owned())
    }
}
