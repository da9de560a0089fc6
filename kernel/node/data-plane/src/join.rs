//! Joins two TCP connections.
use std::io;
use tokio::{io::copy_bidirectional, net::TcpStream};

/// Copies bytes in both directions until both have ended.
///
/// # Errors
/// If a connection fails. Both are then reset, so that no peer takes a part of the data for the whole.
pub async fn join(mut one: TcpStream, mut other: TcpStream) -> io::Result<()> {
    one.set_nodelay(true)?;
    other.set_nodelay(true)?;

    let copied = copy_bidirectional(&mut one, &mut other).await;
    if copied.is_err() {
        one.set_zero_linger()?;
        other.set_zero_linger()?;
    }
    copied.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpListener,
    };

    /// Returns the outer ends of two joined connections.
    async fn joined() -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let connect = async || {
            let outer = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
            (outer, listener.accept().await.unwrap().0)
        };
        let ((client, one), (server, other)) = (connect().await, connect().await);
        sampan_tasks::spawn(async { drop(join(one, other).await) });
        (client, server)
    }

    #[tokio::test]
    async fn a_reset_is_passed_on() {
        let (mut client, server) = joined().await;
        server.set_zero_linger().unwrap();
        drop(server);

        let error = client.read_to_end(&mut Vec::new()).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::ConnectionReset);
    }

    #[tokio::test]
    async fn a_clean_end_stays_clean() {
        let (mut client, mut server) = joined().await;
        server.write_all(b"whole").await.unwrap();
        drop(server);

        let mut received = Vec::new();
        client.read_to_end(&mut received).await.unwrap();
        assert_eq!(received, b"whole");
    }
}
