//! Accepts the connections to the server's port, and separates those of other servers from those of clients.
use futures::{Stream, StreamExt};
use rustix::net::sockopt;
use sampan_auth::pki::Identity;
use sampan_metrics::Counter;
use sampan_tls::Socket;
use std::{io, time::Duration};
use tokio::{
    net::{TcpListener, TcpStream},
    sync::mpsc::{UnboundedReceiver, UnboundedSender},
};
use tokio_rustls::server::TlsStream;
use tokio_stream::wrappers::UnboundedReceiverStream;

static ACCEPTED: Counter<0> = Counter::new("sampan_connections_total", "Connections accepted at the gRPC port", []);

pub type Connection = TlsStream<Socket>;

/// Returns the connections of a listener. TCP's keepalive begins after `idle`.
pub fn incoming(listener: TcpListener, idle: Duration) -> impl Stream<Item = TcpStream> + Unpin {
    sampan_http::listen::incoming(vec![listener]).inspect(move |stream| {
        // An error of the connection occurs again when it is served.
        let _ = sockopt::set_socket_keepalive(stream, true).and_then(|()| sockopt::set_tcp_keepidle(stream, idle));
    })
}

/// Passes each connection to one of two queues. Only the limit of file descriptors bounds them: a full queue of clients would
/// keep the servers out.
pub async fn distribute(
    mut incoming: impl Stream<Item = Connection> + Unpin,
    servers: UnboundedSender<Connection>,
    clients: UnboundedSender<Connection>,
) {
    while let Some(connection) = incoming.next().await {
        ACCEPTED.add([], 1);
        let queue = if is_of_server(&connection) { &servers } else { &clients };
        // The queue is closed only when the server stops.
        let _ = queue.send(connection);
    }
}

fn is_of_server(connection: &Connection) -> bool {
    let shown = connection.get_ref().1.peer_certificates().and_then(<[_]>::first);
    shown.is_some_and(|certificate| Identity::of_certificate(certificate).is_ok_and(|who| who.server().is_some()))
}

/// Returns the connections of a queue, each registered with the runtime that polls the stream.
pub fn taken_from(queue: UnboundedReceiver<Connection>) -> impl Stream<Item = io::Result<Connection>> {
    UnboundedReceiverStream::new(queue)
        .map(|mut connection| connection.get_mut().0.register_here().map(|()| connection))
}
