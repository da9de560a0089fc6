//! TCP ports for servers that a test starts on an address of its choice.
//!
//! A port that a test binds and releases can go to another test, or to an outgoing connection, before the server listens.
use rustix::net::{self, AddressFamily, SocketFlags, SocketType};
use std::{
    io,
    net::{Ipv4Addr, SocketAddr},
};

/// Reserves a port on 127.0.0.1 until the test program ends. It refuses connections while no server listens on it.
///
/// A socket stays bound to the port without listening, so Linux does not choose it for other sockets. A server can still bind
/// it with `SO_REUSEADDR`, which the listeners of Rust, tokio and Go set.
///
/// # Errors
/// If there is no free port or file descriptor.
pub fn reserve() -> io::Result<SocketAddr> {
    let socket = net::socket_with(AddressFamily::INET, SocketType::STREAM, SocketFlags::CLOEXEC, None)?;
    net::sockopt::set_socket_reuseaddr(&socket, true)?;
    net::bind(&socket, &SocketAddr::from((Ipv4Addr::LOCALHOST, 0)))?;
    let address = net::getsockname(&socket)?.try_into()?;
    std::mem::forget(socket);
    Ok(address)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{TcpListener, TcpStream};

    #[test]
    fn servers_listen_on_a_reserved_port_one_after_the_other() {
        let address = reserve().unwrap();
        for _ in 0..2 {
            let refusal = TcpStream::connect(address).unwrap_err();
            assert_eq!(refusal.kind(), io::ErrorKind::ConnectionRefused);
            let server = TcpListener::bind(address).unwrap();
            TcpStream::connect(address).unwrap();
            // A child that another test is starting has a copy of the listener until its exec, so a close would not end it.
            net::shutdown(&server, net::Shutdown::Read).unwrap();
        }
    }

    /// Without the reservation, about 1 in 70 of these listeners would get one of the ports.
    #[test]
    fn other_listeners_do_not_get_a_reserved_port() {
        let reserved: Vec<_> = (0..100).map(|_| reserve().unwrap()).collect();
        for _ in 0..5000 {
            let other = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
            assert!(!reserved.contains(&other), "{other}");
        }
    }
}
