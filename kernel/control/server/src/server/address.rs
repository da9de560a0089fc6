//! The addresses at which a server listens and at which others reach it.
use crate::{ServerConfig, StartError};
use std::{io, net::SocketAddr, os::fd::AsFd};
use tokio::net::TcpListener;

/// Binds the server's listener.
///
/// # Errors
/// If the address is in use, or not one of this machine's.
pub async fn bind(listen: SocketAddr) -> Result<(TcpListener, SocketAddr), StartError> {
    let listener = TcpListener::bind(listen).await.map_err(listen_error(listen))?;
    // All nodes connect at once after a restart, and tokio's backlog is 128. Linux lowers this one to `net.core.somaxconn`.
    rustix::net::listen(&listener, i32::MAX).map_err(|error| listen_error(listen)(error.into()))?;
    let address = listener.local_addr().map_err(listen_error(listen))?;
    Ok((listener, address))
}

/// Converts an error of binding a listener.
pub fn listen_error(address: SocketAddr) -> impl Fn(io::Error) -> StartError {
    move |source| match source.kind() {
        io::ErrorKind::AddrInUse => StartError::AddressInUse(address),
        io::ErrorKind::AddrNotAvailable => {
            let reason = "this machine does not have that address: choose another with --listen";
            let source = io::Error::new(source.kind(), reason);
            StartError::Listen { address, source }
        }
        _ => StartError::Listen { address, source },
    }
}

/// Duplicates a listener, to serve on it again later.
///
/// # Errors
/// If there are no file descriptors left.
pub fn duplicate(listener: &TcpListener) -> io::Result<std::net::TcpListener> {
    Ok(listener.as_fd().try_clone_to_owned()?.into())
}

/// Returns the address at which other machines reach this one: the configured one, or the one it listens on; if it listens
/// on all addresses, the source address of the default route.
pub fn advertised(config: &ServerConfig, address: SocketAddr) -> String {
    if !config.advertise.is_empty() {
        return config.advertise.clone();
    }
    if !address.ip().is_unspecified() {
        return address.to_string();
    }
    // Connecting a UDP socket sends nothing; it only selects a route. The address is one for documentation (RFC 5737).
    let out = std::net::UdpSocket::bind((std::net::Ipv4Addr::UNSPECIFIED, 0))
        .and_then(|socket| socket.connect("192.0.2.1:9").and_then(|()| socket.local_addr()));
    let ip = out.map_or(std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), |local| local.ip());
    SocketAddr::new(ip, address.port()).to_string()
}
