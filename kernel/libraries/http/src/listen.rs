//! Accepts TCP connections. A failure to accept, such as for lack of file descriptors, is temporary and never ends a listener.
use futures::{
    StreamExt,
    stream::{self, BoxStream},
};
use std::{io, net::SocketAddr, time::Duration};
use tokio::{
    net::{TcpListener, TcpStream},
    task::JoinSet,
};

pub(crate) const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Returns the next connection and its client's address. Dropping the future loses no connection.
pub async fn accept(listener: &TcpListener) -> (TcpStream, SocketAddr) {
    loop {
        match listener.accept().await {
            Ok(accepted) => return accepted,
            Err(error) => {
                let address = listener.local_addr().ok().map(tracing::field::display);
                tracing::warn!(address, %error, "cannot accept a connection");
            }
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

/// Returns the connections of all listeners, with `TCP_NODELAY`.
pub fn incoming(listeners: Vec<TcpListener>) -> BoxStream<'static, TcpStream> {
    let next = |listener: TcpListener| async move {
        let (stream, _) = accept(&listener).await;
        // An error of the connection occurs again when it is served.
        let _ = stream.set_nodelay(true);
        Some((stream, listener))
    };
    let streams = listeners.into_iter().map(|one| stream::unfold(one, next).boxed());
    stream::select_all(streams).boxed()
}

/// Serves each connection in a task. Those above the limit wait in the system's queue. Dropping the future closes the listener
/// and its connections.
pub async fn serve_each<F>(listener: TcpListener, max_connections: usize, serve: impl Fn(TcpStream) -> F)
where
    F: Future<Output = io::Result<()>> + Send + 'static,
{
    let mut open = JoinSet::new();
    loop {
        tokio::select! {
            (stream, _) = accept(&listener), if open.len() < max_connections => drop(open.spawn(serve(stream))),
            Some(ended) = open.join_next() => if let Ok(Err(error)) = ended {
                let address = listener.local_addr().ok().map(tracing::field::display);
                tracing::debug!(address, %error, "a connection ended early");
            },
        }
    }
}
