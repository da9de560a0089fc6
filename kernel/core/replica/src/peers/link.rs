//! The stream of Raft messages to one peer, reconnected when it breaks.
use super::{Absence, Peers, address_book::Peer};
use crate::state_chunks;
use futures::StreamExt;
use prost::Message as _;
use rand::RngExt;
use sampan_api::rpc::{PeerHeader, PeerMessages, PeerMessagesResponse, StatePiece, peers_client::PeersClient};
use sampan_state::eraftpb::{Message, MessageType};
use sampan_tasks::supervision::spawn_loop;
use sampan_tls::{RejectReason, Tcp, grpc};
use std::{
    sync::{Arc, Weak},
    time::{Duration, Instant},
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{
    Code, Response, Status,
    transport::{Channel, Endpoint},
};

/// Timeout of connecting to a peer.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1000);
const KEEP_ALIVE: Duration = Duration::from_millis(1000);
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(2);

/// Delay before a reconnect: doubled each time, with random jitter.
const MIN_RETRY_DELAY: Duration = Duration::from_millis(50);
const MAX_RETRY_DELAY: Duration = Duration::from_millis(800);

/// A stream that lasted this long shows that the peer was reachable, so its end resets the back-off and is logged.
const MIN_REACHABLE: Duration = Duration::from_secs(5);

/// Limits of one batch: the number of messages, and roughly their bytes.
const MAX_BATCH: usize = 128;
const MAX_BATCH_BYTES: usize = 4 << 20;

/// Batches sent but not yet taken by the transport.
const MAX_IN_FLIGHT: usize = 8;

/// Size limit of a message: an entry, and what Raft adds to it.
pub const MAX_MESSAGE_BYTES: usize = 160 << 20;

/// Status code for a peer with another authority's certificate, so one of another cluster.
const FOREIGN: Code = Code::FailedPrecondition;

pub struct Link {
    peers: Weak<Peers>,
    to: u64,
}

impl Link {
    pub fn new(peers: &Arc<Peers>, to: u64) -> Self {
        Link {
            peers: Arc::downgrade(peers),
            to,
        }
    }

    /// Sends messages until the sender's side of the channel is closed. Reports those that are lost.
    pub async fn run(self, mut messages: mpsc::Receiver<Message>) {
        let mut backoff = sampan_tasks::backoff::Backoff::new(MIN_RETRY_DELAY, MAX_RETRY_DELAY);
        let mut last_error = String::new();
        while let Some(first) = messages.recv().await {
            let Some(peers) = self.peers.upgrade() else { return };
            let mut waiting = vec![first];
            let Some(peer) = peers.book.get(self.to) else {
                peers.lost(&waiting[0]);
                continue;
            };

            let began = Instant::now();
            let Err(status) = self.stream_messages(&peers, &peer, &mut waiting, &mut messages).await else {
                continue;
            };

            if began.elapsed() > MIN_REACHABLE {
                backoff.reset();
                last_error.clear();
            }
            // The same reason is logged only once.
            let why = status.message().to_owned();
            if why != last_error {
                tracing::info!(peer = peer.name, address = peer.address, why, "cannot reach a member");
                last_error = why;
            }

            // Messages that the transport had taken may be lost, too.
            peers.unreachable(self.to);
            waiting.iter().for_each(|message| peers.lost(message));
            peers.absences.lock().insert(self.to, absence(&status));
            drop(peers);

            let jitter = rand::rng().random_range(0.5..1.5);
            tokio::time::sleep(backoff.failed().mul_f64(jitter)).await;
            // The messages queued meanwhile are outdated; Raft sends new ones.
            let Some(peers) = self.peers.upgrade() else { return };
            while let Ok(message) = messages.try_recv() {
                peers.lost(&message);
            }
        }
    }

    /// Opens a stream and sends messages until it breaks. Those that were not sent stay in `waiting`. Returns without an
    /// error when the sender's side of the channel is closed, or when new credentials need a new stream.
    async fn stream_messages(
        &self,
        peers: &Arc<Peers>,
        peer: &Peer,
        waiting: &mut Vec<Message>,
        messages: &mut mpsc::Receiver<Message>,
    ) -> Result<(), Status> {
        let generation = peers.credentials.generation();
        let mut client = client(peers, peer).await?;
        let (chunks, receiver) = mpsc::channel(MAX_IN_FLIGHT);
        let mut answering = client.clone();
        let call = answering.messages(ReceiverStream::new(receiver));
        tokio::pin!(call);

        let mut header = Some(header(peers, self.to));
        loop {
            let mut chunk = PeerMessages {
                header: header.take(),
                messages: Vec::new(),
            };
            let mut bytes = 0;
            for message in waiting.drain(..) {
                if message.msg_type() == MessageType::MsgSnapshot {
                    self.send_state(peers, &mut client, message);
                    continue;
                }
                let encoded = message.encode_to_vec();
                bytes += encoded.len();
                chunk.messages.push(encoded.into());
            }
            debug_assert!(bytes <= MAX_MESSAGE_BYTES, "a chunk can be read");

            tokio::select! {
                result = &mut call => return Err(end_of(result)),
                sent = chunks.send(chunk) => if sent.is_err() {
                    return Err(end_of(call.await));
                },
            }

            if generation != peers.credentials.generation() {
                // The peer answers when it has taken all messages.
                drop(chunks);
                return call.await.map(drop);
            }

            tokio::select! {
                result = &mut call => return Err(end_of(result)),
                next = messages.recv() => match next {
                    Some(next) => waiting.push(next),
                    None => return Ok(()),
                },
            }

            let mut bytes = size(&waiting[0]);
            while waiting.len() < MAX_BATCH && bytes < MAX_BATCH_BYTES {
                let Ok(next) = messages.try_recv() else { break };
                bytes += size(&next);
                waiting.push(next);
            }
        }
    }

    /// Sends the state in a call of its own, so that heartbeats are not delayed.
    fn send_state(&self, peers: &Arc<Peers>, client: &mut PeersClient<Channel>, message: Message) {
        let peers = peers.clone();
        let to = self.to;
        let client = client.clone();
        spawn_loop(async move {
            let sent = stream_state(&peers, to, client, message).await;
            if let Err(status) = &sent {
                tracing::info!(member = to, why = status.message(), "cannot send the state to a member");
            }
            peers.state_sent(to, sent.is_ok());
        });
    }
}

/// Returns why a stream has ended. A peer that stops ends it without an error.
fn end_of(result: Result<Response<PeerMessagesResponse>, Status>) -> Status {
    match result {
        Ok(_) => Status::unavailable("it has closed the connection"),
        Err(status) => status,
    }
}

/// Streams the current state, encoding it as it goes, so that no encoded copy is held in memory.
async fn stream_state(
    peers: &Peers,
    to: u64,
    mut client: PeersClient<Channel>,
    message: Message,
) -> Result<(), Status> {
    let replica = peers.replica.get().ok_or_else(|| Status::unavailable("closing"))?;
    let (state, store) = replica.state().await?;
    let first = StatePiece {
        header: Some(header(peers, to)),
        message: message.encode_to_vec().into(),
        ..StatePiece::default()
    };
    let rest = state_chunks(state, store).map(|data| StatePiece {
        data,
        ..StatePiece::default()
    });
    let chunks = futures::stream::once(async { first }).chain(rest);
    client.state(chunks).await.map(drop)
}

fn absence(status: &Status) -> Absence {
    Absence {
        why: status.message().to_owned(),
        foreign: status.code() == FOREIGN,
    }
}

fn size(message: &Message) -> usize {
    message.entries.iter().map(|entry| entry.data.len()).sum()
}

fn header(peers: &Peers, to: u64) -> PeerHeader {
    let own = peers.own();
    PeerHeader {
        cluster: own.cluster.clone(),
        from: own.member,
        to,
        address: own.address.clone(),
    }
}

async fn client(peers: &Peers, peer: &Peer) -> Result<PeersClient<Channel>, Status> {
    Ok(PeersClient::new(connect(peers, peer).await?)
        .max_encoding_message_size(MAX_MESSAGE_BYTES)
        .max_decoding_message_size(1 << 20))
}

/// Sends an empty message, which fails if the peer does not accept this server as a member.
pub async fn probe_membership(peers: &Peers, peer: &Peer) -> Result<(), Status> {
    let greeting = PeerMessages {
        header: Some(header(peers, peer.id)),
        messages: Vec::new(),
    };
    let mut client = client(peers, peer).await?;
    client.messages(futures::stream::iter([greeting])).await.map(drop)
}

/// Returns the host name in a member's certificate that other members verify, whatever its address.
pub fn member_host(name: &str) -> String {
    format!("{name}.member.sampan")
}

/// Connects to a peer, whose certificate must have its name, so no other server can answer in its place.
pub async fn connect(peers: &Peers, peer: &Peer) -> Result<Channel, Status> {
    let away = |error: tonic::transport::Error| {
        let is_foreign = sampan_tls::refused(&error).is_some_and(|refused| refused.why == RejectReason::Foreign);
        let code = if is_foreign { FOREIGN } else { Code::Unavailable };
        Status::new(code, sampan_tls::origin(&error))
    };
    let host = member_host(&peer.name);
    let dialer = peers.credentials.dialer(Tcp(peer.address.clone()), &host);
    let dialer = dialer.map_err(|error| Status::unavailable(error.to_string()))?;
    let endpoint = Endpoint::from_shared(format!("http://{}", peer.address)).map_err(away)?;
    let endpoint = endpoint
        .connect_timeout(CONNECT_TIMEOUT)
        .http2_keep_alive_interval(KEEP_ALIVE)
        .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
        .initial_stream_window_size(8 << 20)
        .initial_connection_window_size(16 << 20);
    grpc::Connector::new(dialer).connect(&endpoint).await.map_err(away)
}
