//! The two ends of a tunnel: they turn a stream of bytes into the messages of a call, and back.
//!
//! Neither end queues messages. HTTP/2's flow control makes the sender wait for the reader.
use futures::{Stream, StreamExt, future::ready, stream};
use sampan_api::rpc::{TunnelChunk, tunnels_client::TunnelsClient};
use std::net::SocketAddr;
use tokio::{
    io::{AsyncRead, DuplexStream},
    net::{TcpStream, tcp::OwnedReadHalf},
    sync::oneshot,
};
use tokio_util::task::AbortOnDropHandle;
use tonic::{Status, Streaming, transport::Channel};

/// Most bytes in a chunk.
const CHUNK_BYTES: usize = 64 << 10;

/// Size limit of a message of the service `Tunnels`.
pub const MAX_MESSAGE_BYTES: usize = 2 * CHUNK_BYTES;

/// The agent's end: opens a tunnel at a server that has requested one, and connects it to `agent` until either closes it.
///
/// # Errors
/// If the server no longer waits for a tunnel, or a connection fails.
pub async fn carry(server: Channel, agent: SocketAddr) -> Result<(), Status> {
    let mut client = TunnelsClient::new(server).max_decoding_message_size(MAX_MESSAGE_BYTES);
    let (connected, reads) = oneshot::channel();
    let received = client.open(read_once_connected(reads)).await?.into_inner();
    // Only now, since the agent logs a connection that ends without a handshake.
    let stream = TcpStream::connect(agent).await?;
    stream.set_nodelay(true)?;
    let (reads, writes) = stream.into_split();
    // If the call has ended, the responses say why.
    let _ = connected.send(reads);
    sampan_relay::write(received, |chunk| chunk.data, writes).await
}

/// The server's end: returns the connection to the agent, and the responses of the call. Dropping one ends the other.
pub(crate) fn server_end(
    received: Streaming<TunnelChunk>,
) -> (DuplexStream, impl Stream<Item = TunnelChunk> + Send + 'static) {
    let (connection, inner) = tokio::io::duplex(CHUNK_BYTES);
    let (reads, writes) = tokio::io::split(inner);
    let writing = sampan_relay::write(received, |chunk| chunk.data, writes);
    let writing = AbortOnDropHandle::new(tokio::spawn(writing));
    let sent = read_chunks(reads).map(move |chunk| {
        let _ends_with_the_stream = &writing;
        chunk
    });
    (connection, sent)
}

fn read_once_connected(reads: oneshot::Receiver<OwnedReadHalf>) -> impl Stream<Item = TunnelChunk> + Send + 'static {
    stream::once(reads).flat_map(stream::iter).flat_map(read_chunks)
}

/// Returns the bytes of a reader. An error ends them: TLS tells that from an orderly end.
fn read_chunks<R: AsyncRead + Unpin + Send + 'static>(reads: R) -> impl Stream<Item = TunnelChunk> + Send + 'static {
    sampan_relay::read(reads, CHUNK_BYTES).filter_map(|data| ready(data.ok().map(|data| TunnelChunk { data })))
}
