//! `pods/portforward`: translates each forwarded connection to a call of `Runtime.PortForward`.
use super::{
    channels::{self, Channels},
    chunks::{QUEUE_LENGTH, Reads, Writes, copy_chunks},
    connection::{Connection, Handshake, Transport},
    spdy::{self, Event},
};
use crate::{backend::Backend, query::Query, response::Response, target::Target};
use bytes::Bytes;
use futures::{
    StreamExt,
    stream::{self, BoxStream},
};
use sampan_api::{ApiError, Reason, rpc};
use std::collections::HashMap;
use tokio::{sync::mpsc, task::JoinSet};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;

const SPDY: &str = "portforward.k8s.io";
/// The messages of this WebSocket protocol carry a connection of SPDY.
const SPDY_IN_WEBSOCKET: &str = "SPDY/3.1+portforward.k8s.io";
/// Most forwarded connections of one client at a time.
const MAX_CONNECTIONS: usize = 1024;
/// Most ports of the older protocol, whose channel numbers must stay ASCII in base64.
const MAX_PORTS: usize = 32;
const MAX_REQUEST_ID_BYTES: usize = 64;

pub async fn serve<B>(api: Backend, target: &Target, mut request: http::Request<B>) -> Result<Response, ApiError> {
    let transport = Transport::required(request.headers())?;
    let supported = match transport {
        Transport::WebSocket => [&[SPDY_IN_WEBSOCKET][..], channels::PROTOCOLS].concat(),
        Transport::Spdy => vec![SPDY],
    };
    let handshake = Handshake::new(&mut request, transport, &supported)?;

    let protocol = handshake.protocol;
    let has_channels = transport == Transport::WebSocket && protocol != SPDY_IN_WEBSOCKET;
    let ports = has_channels.then(|| ports(&Query::of(request.uri()))).transpose()?;

    let first = rpc::PortForwardRequest {
        namespace: target.namespace.clone(),
        pod: target.name.clone(),
        ..Default::default()
    };
    // Clients expect a refusal in place of the upgrade, before they name a port.
    let check = rpc::PortForwardRequest {
        check_only: true,
        ..first.clone()
    };
    sampan_relay::port_forward(api.clone(), stream::iter([check])).await?;

    let pod = Pod { api, first };
    Ok(handshake.accept(move |mut connection| async move {
        let Connection { reads, writes, .. } = &mut connection;
        let writes = &*writes;
        tokio::select! {
            _ = async {
                match ports {
                    Some(ports) => over_channels(pod, ports, Channels::of(protocol), reads, writes).await,
                    None => over_spdy(pod, reads, writes).await,
                }
            } => {}
            () = writes.closed() => {}
        }
        connection.close().await;
    }))
}

fn parse_port(text: &str) -> Option<u16> {
    text.parse().ok().filter(|port| *port > 0)
}

fn ports(query: &Query) -> Result<Vec<u16>, ApiError> {
    let ports = query.all("ports").flat_map(|list| list.split(',')).map(parse_port);
    let ports = ports
        .collect::<Option<Vec<_>>>()
        .filter(|ports| (1..=MAX_PORTS).contains(&ports.len()));
    ports.ok_or_else(|| {
        ApiError::bad_request(format!(
            "the parameter `ports` must have 1 to {MAX_PORTS} numbers from 1 to 65535"
        ))
    })
}

/// Returns the requests of a call: the first one, and then the data.
pub fn requests(first: rpc::PortForwardRequest, data: Reads) -> BoxStream<'static, rpc::PortForwardRequest> {
    stream::iter([first]).chain(data.map(Into::into)).boxed()
}

#[derive(Clone)]
struct Pod {
    api: Backend,
    first: rpc::PortForwardRequest,
}

impl Pod {
    /// Carries one connection until the pod closes it. Returns the text for the client's error stream.
    async fn forward(
        self,
        port: u16,
        input: mpsc::Receiver<Bytes>,
        writes: &Writes,
        encode: impl Fn(&[u8]) -> Bytes,
    ) -> Option<String> {
        let name = self.first.pod.clone();
        let first = rpc::PortForwardRequest {
            port: port.into(),
            ..self.first
        };
        let requests = requests(first, ReceiverStream::new(input).boxed());
        let failure = |error: ApiError| format!("error forwarding port {port} to pod {name}: {error}");
        let mut responses = match sampan_relay::port_forward(self.api, requests).await {
            Ok(responses) => responses.into_inner(),
            Err(status) => return Some(failure(status.into())),
        };
        loop {
            match responses.message().await.map_err(ApiError::from) {
                Ok(response) => writes.send(encode(&response?.data)).await.ok()?,
                // The pod has reset this connection. An error message would make kubectl close all other connections, too.
                Err(error) if error.reason == Reason::Conflict => return None,
                Err(error) => return Some(failure(error)),
            }
        }
    }
}

/// The older protocol: one connection to each port, with a channel for data and the next one for errors.
async fn over_channels(
    pod: Pod,
    ports: Vec<u16>,
    channels: Channels,
    reads: &mut Reads,
    writes: &Writes,
) -> Option<()> {
    let pairs = || ports.iter().copied().zip((0..u8::MAX).step_by(2));
    for (port, channel) in pairs() {
        for channel in [channel, channel + 1] {
            writes.send(channels.encode(channel, &port.to_le_bytes())).await.ok()?;
        }
    }

    let mut inputs = HashMap::new();
    let mut tasks = JoinSet::new();
    for (port, channel) in pairs() {
        let (input, queued) = mpsc::channel(QUEUE_LENGTH);
        inputs.insert(channel, input);
        let pod = pod.clone();
        let writes = writes.clone();
        tasks.spawn(async move {
            let encode = move |data: &[u8]| channels.encode(channel, data);
            if let Some(failure) = pod.forward(port, queued, &writes, encode).await {
                let _ = writes.send(channels.encode(channel + 1, failure.as_bytes())).await;
            }
        });
    }

    let read = async {
        loop {
            if let Some((channel, data)) = channels.decode(&reads.next().await?)
                && let Some(input) = inputs.get(&channel)
            {
                for chunk in copy_chunks(&data) {
                    // Data for a connection that has ended is dropped.
                    let _ = input.send(chunk).await;
                }
            }
        }
    };
    tokio::select! {
        gone = read => gone,
        _ = tasks.join_all() => Some(()),
    }
}

/// The client's side of a connection that is being forwarded.
struct Forwarded {
    /// `None` once the client has sent everything.
    input: Option<mpsc::Sender<Bytes>>,
    reset: CancellationToken,
}

/// For each connection, the client opens an error stream and then a data stream, with the same `requestID`.
async fn over_spdy(pod: Pod, reads: &mut Reads, writes: &Writes) -> Option<()> {
    let mut session = spdy::Session::new(reads, writes);
    let mut error_streams = HashMap::<String, u32>::new();
    let mut connections = HashMap::<u32, Forwarded>::new();
    let mut tasks = JoinSet::new();

    loop {
        let event = tokio::select! {
            event = session.next() => event?,
            Some(ended) = tasks.join_next() => {
                connections.remove(&ended.ok()?);
                continue;
            }
        };

        match event {
            Event::Opened(stream, headers) => {
                let id = headers.get("requestID");
                let kind = headers.get("streamType");
                let has_room = error_streams.len() + connections.len() < MAX_CONNECTIONS;
                if kind == "error" && has_room && id.len() <= MAX_REQUEST_ID_BYTES {
                    error_streams.insert(id.to_owned(), stream);
                    session.accept(stream).await?;
                } else if kind == "data"
                    && let Some(port) = parse_port(headers.get("port"))
                    && let Some(errors) = error_streams.remove(id)
                {
                    session.accept(stream).await?;

                    let (input, queued) = mpsc::channel(QUEUE_LENGTH);
                    let reset = CancellationToken::new();
                    let streams = [stream, errors];
                    tasks.spawn(carry(pod.clone(), port, streams, queued, reset.clone(), writes.clone()));

                    let input = Some(input);
                    connections.insert(stream, Forwarded { input, reset });
                } else {
                    session.refuse(stream).await?;
                }
            }
            Event::Data(stream, data) => {
                if let Some(Forwarded {
                    input: Some(input),
                    reset,
                }) = connections.get(&stream)
                {
                    reset.run_until_cancelled(input.send(data)).await;
                }
            }
            Event::Finished(stream) => drop(connections.get_mut(&stream).and_then(|it| it.input.take())),
            Event::Reset(stream) => match connections.get(&stream) {
                Some(connection) => connection.reset.cancel(),
                None => error_streams.retain(|_, errors| *errors != stream),
            },
            Event::Ping(_) => {}
        }
    }
}

/// Forwards a connection, ends both of its streams, and returns the id of the data stream.
async fn carry(
    pod: Pod,
    port: u16,
    [stream, errors]: [u32; 2],
    input: mpsc::Receiver<Bytes>,
    reset: CancellationToken,
    writes: Writes,
) -> u32 {
    let forward = pod.forward(port, input, &writes, move |data| spdy::data(stream, data));
    let failure = reset.run_until_cancelled(forward).await.flatten();
    // Data for a connection that has ended is dropped.
    reset.cancel();
    let failure = failure.map(|text| spdy::data(errors, text.as_bytes()));
    for frame in [failure, Some(spdy::finish(stream)), Some(spdy::finish(errors))]
        .into_iter()
        .flatten()
    {
        let _ = writes.send(frame).await;
    }
    stream
}
