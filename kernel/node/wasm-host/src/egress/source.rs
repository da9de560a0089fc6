//! Opens sockets with a given source address.
use std::{
    io,
    net::{IpAddr, SocketAddr},
};
use tokio::net::{TcpSocket, TcpStream};

/// The addresses of a pod, at most one of each family.
pub(super) struct SourceAddresses(pub Vec<IpAddr>);

impl SourceAddresses {
    /// Returns the address of the same family as `other`, with the port 0.
    pub fn towards(&self, other: IpAddr) -> io::Result<SocketAddr> {
        let own = self.0.iter().find(|own| own.is_ipv4() == other.is_ipv4());
        Ok(SocketAddr::new(*own.ok_or(io::ErrorKind::NetworkUnreachable)?, 0))
    }

    pub async fn connect(&self, to: SocketAddr) -> io::Result<TcpStream> {
        let socket = if to.is_ipv4() {
            TcpSocket::new_v4()?
        } else {
            TcpSocket::new_v6()?
        };
        socket.bind(self.towards(to.ip())?)?;
        socket.connect(to).await
    }
}
