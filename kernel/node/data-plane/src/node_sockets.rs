//! Sockets with which the worker acts for the node, and not as a proxy for others: those that forward DNS queries, and
//! connections to `localhost`.
//!
//! NetworkPolicies hold for the worker's connections to the pods of its node, except for those with this module's hop limit. A
//! real mark would need a capability.
use rustix::net::sockopt;
use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    os::fd::AsFd,
};
use tokio::net::{TcpSocket, TcpStream, UdpSocket};

/// No system has this value as its default.
pub const HOP_LIMIT: u8 = 71;

fn mark(socket: impl AsFd, to: SocketAddr) -> io::Result<()> {
    match to {
        SocketAddr::V4(_) => sockopt::set_ip_ttl(socket, HOP_LIMIT.into())?,
        SocketAddr::V6(_) => sockopt::set_ipv6_unicast_hops(socket, Some(HOP_LIMIT))?,
    }
    Ok(())
}

/// Opens a TCP connection.
///
/// # Errors
/// If the connection fails.
pub async fn tcp(to: SocketAddr) -> io::Result<TcpStream> {
    let socket = match to {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    mark(&socket, to)?;
    socket.connect(to).await
}

/// Opens a UDP socket at a random port, which accepts packets only from `to`.
///
/// # Errors
/// If no port is free, or no route leads there.
pub async fn udp(to: SocketAddr) -> io::Result<UdpSocket> {
    let any = match to {
        SocketAddr::V4(_) => IpAddr::V4(Ipv4Addr::UNSPECIFIED),
        SocketAddr::V6(_) => IpAddr::V6(Ipv6Addr::UNSPECIFIED),
    };
    let socket = UdpSocket::bind((any, 0)).await?;
    mark(&socket, to)?;
    socket.connect(to).await?;
    Ok(socket)
}
