//! Opens the sockets of the data plane in the agent, which may bind any port, and uses them in the worker, which may not.
use rustix::net::{AddressFamily, SocketFlags, SocketType, socket_with, sockopt};
use sampan_node_plugins::network::Protocol;
use std::{io, net::SocketAddr, os::fd::OwnedFd};
use tokio::net::{TcpListener, UdpSocket};

/// Maximum number of connections that wait in the system's queue.
const BACKLOG: i32 = 1024;

/// Listens for TCP connections.
///
/// # Errors
/// If the port is taken, or the machine does not have the address.
pub fn listen(address: SocketAddr) -> io::Result<OwnedFd> {
    open(address, SocketType::STREAM, false)
}

/// Opens a socket for UDP, or else for TCP, at an address that need not exist yet.
///
/// # Errors
/// If the port is taken.
pub fn bind_early(address: SocketAddr, protocol: Protocol) -> io::Result<OwnedFd> {
    let kind = match protocol {
        Protocol::Udp => SocketType::DGRAM,
        _ => SocketType::STREAM,
    };
    open(address, kind, true)
}

/// Returns whether a TCP socket has an address. The probe does not listen, so it takes no connection, and a server with
/// `SO_REUSEADDR` can bind at the same moment.
pub fn is_in_use(address: SocketAddr) -> bool {
    bind(address, SocketType::STREAM, false).is_err_and(|error| error.kind() == io::ErrorKind::AddrInUse)
}

fn open(address: SocketAddr, kind: SocketType, is_early: bool) -> io::Result<OwnedFd> {
    let socket = bind(address, kind, is_early)?;
    if kind == SocketType::STREAM {
        rustix::net::listen(&socket, BACKLOG)?;
    }
    Ok(socket)
}

fn bind(address: SocketAddr, kind: SocketType, is_early: bool) -> io::Result<OwnedFd> {
    let family = match address {
        SocketAddr::V4(_) => AddressFamily::INET,
        SocketAddr::V6(_) => AddressFamily::INET6,
    };
    let socket = socket_with(family, kind, SocketFlags::CLOEXEC | SocketFlags::NONBLOCK, None)?;
    match address {
        SocketAddr::V4(_) => sockopt::set_ip_freebind(&socket, is_early)?,
        SocketAddr::V6(_) => sockopt::set_ipv6_freebind(&socket, is_early)?,
    }
    // Connections of an earlier listener may still be closing.
    sockopt::set_socket_reuseaddr(&socket, kind == SocketType::STREAM)?;
    rustix::net::bind(&socket, &address)?;
    Ok(socket)
}

/// Returns the address that a socket is bound to.
///
/// # Errors
/// If it is no socket of IP.
pub fn local_address(socket: &OwnedFd) -> io::Result<SocketAddr> {
    Ok(rustix::net::getsockname(socket)?.try_into()?)
}

/// Registers a listener with the current tokio runtime.
pub(crate) fn tcp(socket: &OwnedFd) -> io::Result<TcpListener> {
    TcpListener::from_std(socket.try_clone()?.into())
}

/// Registers a UDP socket with the current tokio runtime.
pub(crate) fn udp(socket: &OwnedFd) -> io::Result<UdpSocket> {
    UdpSocket::from_std(socket.try_clone()?.into())
}
