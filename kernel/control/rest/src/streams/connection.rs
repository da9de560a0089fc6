//! Upgrades an HTTP/1.1 connection to WebSocket (RFC 6455) or SPDY/3.1, and carries its bytes in both directions.
use super::{
    chunks::{CHUNK_BYTES, QUEUE_LENGTH, Reads, Writes, chunks},
    spdy,
};
use crate::{response::Response, streams::empty};
use bytes::Bytes;
use futures::{SinkExt, StreamExt, future::ready, stream::BoxStream};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use hyper::upgrade::{OnUpgrade, Upgraded};
use hyper_util::rt::TokioIo;
use sampan_api::{ApiError, Reason};
use std::time::Duration;
use tokio::{
    io::AsyncWriteExt,
    sync::{Semaphore, SemaphorePermit, mpsc},
    time::timeout,
};
use tokio_tungstenite::{
    WebSocketStream,
    tungstenite::{
        Message,
        handshake::derive_accept_key,
        protocol::{CloseFrame, Role, WebSocketConfig, frame::coding::CloseCode},
    },
};
use tokio_util::task::AbortOnDropHandle;

/// Python's client sends whatever it is given, such as an archive, in one message.
const MAX_MESSAGE_BYTES: usize = 16 << 20;
const MAX_CONNECTIONS: usize = 4096;
/// While a process reads no input, the client's pings wait behind it. Frames at this interval keep the client from giving
/// up, and fail if it is gone.
const KEEP_ALIVE: Duration = Duration::from_secs(10);
/// Time for the client to read the last output. Closing a socket with unread input would discard that output.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(60);

const SPDY_PROTOCOL: HeaderName = HeaderName::from_static("x-stream-protocol-version");

static CONNECTIONS: Semaphore = Semaphore::const_new(MAX_CONNECTIONS);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transport {
    WebSocket,
    Spdy,
}

impl Transport {
    /// Returns the transport that a request asks to upgrade to.
    pub fn of(headers: &HeaderMap) -> Option<Self> {
        tokens(headers, header::CONNECTION).find(|token| token.eq_ignore_ascii_case("upgrade"))?;
        tokens(headers, header::UPGRADE).find_map(|token| match &*token.to_ascii_lowercase() {
            "websocket" => Some(Transport::WebSocket),
            "spdy/3.1" => Some(Transport::Spdy),
            _ => None,
        })
    }

    pub fn required(headers: &HeaderMap) -> Result<Self, ApiError> {
        Self::of(headers).ok_or_else(|| {
            ApiError::bad_request("Upgrade request required: ask for websocket or SPDY/3.1, over HTTP/1.1")
        })
    }
}

/// Returns the items of a header that is a list.
pub fn tokens(headers: &HeaderMap, name: HeaderName) -> impl Iterator<Item = &str> {
    let values = headers
        .get_all(name)
        .into_iter()
        .filter_map(|value| value.to_str().ok());
    values
        .flat_map(|value| value.split(','))
        .map(str::trim)
        .filter(|token| !token.is_empty())
}

/// An upgrade that the gateway agrees to.
pub struct Handshake {
    pub transport: Transport,
    /// Empty if the client named none.
    pub protocol: &'static str,
    /// True if the WebSocket sends text messages to the client.
    pub is_text: bool,
    headers: HeaderMap,
    upgrade: OnUpgrade,
    permit: SemaphorePermit<'static>,
}

impl Handshake {
    /// Chooses the first protocol of the client that is among the `supported`.
    pub fn new<B>(
        request: &mut http::Request<B>,
        transport: Transport,
        supported: &[&'static str],
    ) -> Result<Self, ApiError> {
        let (name, protocol_header) = match transport {
            Transport::WebSocket => ("websocket", header::SEC_WEBSOCKET_PROTOCOL),
            Transport::Spdy => ("SPDY/3.1", SPDY_PROTOCOL),
        };
        let mut headers = HeaderMap::new();
        headers.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
        headers.insert(header::UPGRADE, HeaderValue::from_static(name));

        let offered: Vec<&str> = tokens(request.headers(), protocol_header.clone()).collect();
        let protocol = offered
            .iter()
            .find_map(|one| supported.iter().copied().find(|ours| ours == one));
        if let Some(protocol) = protocol {
            headers.insert(protocol_header, HeaderValue::from_static(protocol));
        } else if !offered.is_empty() {
            // The message omits the offered protocols: one of them may hold a token.
            let message = format!("unable to negotiate protocol: ask for one of {}", supported.join(", "));
            return Err(ApiError::bad_request(message));
        }

        if transport == Transport::WebSocket {
            headers.insert(header::SEC_WEBSOCKET_ACCEPT, accept_key(request.headers())?);
        }

        Ok(Handshake {
            transport,
            protocol: protocol.unwrap_or_default(),
            is_text: protocol.is_some_and(|protocol| protocol.contains("base64.")),
            headers,
            upgrade: hyper::upgrade::on(request),
            permit: reserve()?,
        })
    }

    /// Agrees to a WebSocket whose messages do not depend on a protocol. The answer names the client's first one, since a
    /// browser gives up if it names none.
    pub fn with_any_protocol<B>(request: &mut http::Request<B>) -> Result<Self, ApiError> {
        let first = tokens(request.headers(), header::SEC_WEBSOCKET_PROTOCOL).next();
        let first = first.and_then(|protocol| HeaderValue::from_str(protocol).ok());
        request.headers_mut().remove(header::SEC_WEBSOCKET_PROTOCOL);
        let mut handshake = Self::new(request, Transport::WebSocket, &[])?;
        handshake
            .headers
            .extend(first.map(|protocol| (header::SEC_WEBSOCKET_PROTOCOL, protocol)));
        Ok(handshake)
    }

    /// Returns the response that upgrades the connection, and then runs `session` in a task.
    pub fn accept<F>(self, session: impl FnOnce(Connection) -> F + Send + 'static) -> Response
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let mut response = empty(StatusCode::SWITCHING_PROTOCOLS);
        *response.headers_mut() = self.headers;
        tokio::spawn(async move {
            let _permit = self.permit;
            let Ok(socket) = self.upgrade.await.map(TokioIo::new) else {
                return;
            };
            let connection = match self.transport {
                Transport::WebSocket => Connection::websocket(socket, self.is_text).await,
                Transport::Spdy => Connection::spdy(socket),
            };
            session(connection).await;
        });
        response
    }
}

/// Counts a connection that has left the HTTP server, until the permit is dropped.
pub fn reserve() -> Result<SemaphorePermit<'static>, ApiError> {
    CONNECTIONS.try_acquire().map_err(|_| {
        let message = format!("this server has {MAX_CONNECTIONS} upgraded connections: close some, or try later");
        ApiError::new(Reason::TooManyRequests, message)
    })
}

fn accept_key(headers: &HeaderMap) -> Result<HeaderValue, ApiError> {
    let is_supported = headers
        .get(header::SEC_WEBSOCKET_VERSION)
        .is_some_and(|version| version == "13");
    let key = headers.get(header::SEC_WEBSOCKET_KEY).filter(|_| is_supported);
    key.and_then(|key| derive_accept_key(key.as_bytes()).try_into().ok())
        .ok_or_else(|| ApiError::bad_request("a WebSocket needs Sec-WebSocket-Key and Sec-WebSocket-Version: 13"))
}

/// An upgraded connection. Over WebSocket, each item is a message.
pub struct Connection {
    /// Ends when the client closes the connection, or breaks its protocol.
    pub reads: Reads,
    /// Is closed when a write has failed.
    pub writes: Writes,
    writer: AbortOnDropHandle<()>,
}

impl Connection {
    async fn websocket(socket: TokioIo<Upgraded>, is_text: bool) -> Self {
        let config = WebSocketConfig::default()
            .read_buffer_size(CHUNK_BYTES)
            .write_buffer_size(0)
            .max_write_buffer_size(MAX_MESSAGE_BYTES)
            .max_message_size(Some(MAX_MESSAGE_BYTES));
        let (mut sink, messages) = WebSocketStream::from_raw_socket(socket, Role::Server, Some(config))
            .await
            .split();

        let (writes, mut queued) = mpsc::channel::<Bytes>(QUEUE_LENGTH);
        let writer = tokio::spawn(async move {
            loop {
                let message = match timeout(KEEP_ALIVE, queued.recv()).await {
                    Ok(Some(data)) if is_text => Message::text(String::from_utf8_lossy(&data).into_owned()),
                    Ok(Some(data)) => Message::Binary(data),
                    Ok(None) => break,
                    Err(_) => Message::Pong(Bytes::new()),
                };
                if sink.send(message).await.is_err() {
                    return;
                }
            }
            let code = CloseCode::Normal;
            let reason = "".into();
            let _ = sink.send(Message::Close(Some(CloseFrame { code, reason }))).await;
        });

        // tungstenite answers pings and the closing handshake while it is read.
        let messages = messages.take_while(|message| ready(message.is_ok()));
        let reads = messages.filter_map(|message| {
            ready(
                message
                    .ok()
                    .filter(|it| it.is_binary() || it.is_text())
                    .map(Message::into_data),
            )
        });

        Connection {
            reads: reads.fuse().boxed(),
            writes,
            writer: AbortOnDropHandle::new(writer),
        }
    }

    fn spdy(socket: TokioIo<Upgraded>) -> Self {
        let (reads, mut sink) = tokio::io::split(socket);
        let (writes, mut queued) = mpsc::channel::<Bytes>(QUEUE_LENGTH);
        let writer = tokio::spawn(async move {
            while let Some(frame) = timeout(KEEP_ALIVE, queued.recv())
                .await
                .unwrap_or_else(|_| Some(spdy::ping(2)))
            {
                if sink.write_all(&frame).await.is_err() || sink.flush().await.is_err() {
                    return;
                }
            }
            let _ = sink.shutdown().await;
        });
        Connection {
            reads: chunks(reads),
            writes,
            writer: AbortOnDropHandle::new(writer),
        }
    }

    /// Sends messages until they end or the client leaves, and closes the connection.
    pub async fn send_all(mut self, mut messages: BoxStream<'static, Bytes>) {
        let copy = async {
            while let Some(message) = messages.next().await {
                if self.writes.send(message).await.is_err() {
                    return;
                }
            }
        };
        tokio::select! {
            () = copy => {}
            _ = self.reads.by_ref().count() => {}
            () = self.writes.closed() => {}
        }
        drop(messages);
        self.close().await;
    }

    /// Sends what is queued, and waits until the client has closed its side, too.
    pub async fn close(self) {
        let Connection { reads, writes, writer } = self;
        drop(writes);
        let overdue = async {
            let _ = writer.await;
            tokio::time::sleep(CLOSE_TIMEOUT).await;
        };
        tokio::select! {
            _ = reads.count() => {}
            () = overdue => {}
        }
    }
}
