//! The gRPC service that receives other servers' Raft messages, state and node heartbeats.
//!
//! Keeps the invariants S13 and S16 of `docs/internals/state.md`.
use crate::{NodeLiveness, RpcResult};
use prost::Message as _;
use sampan_api::{
    ApiError, Reason,
    rpc::{
        HeardRequest, HeardResponse, PeerHeader, PeerMessages, PeerMessagesResponse, StatePiece, StateResponse,
        peers_server,
    },
};
use sampan_auth::{authentication::caller, pki::Identity};
use sampan_replica::{
    ReplicaHandle,
    peers::{MAX_MESSAGE_BYTES, Peer, Peers, members},
};
use sampan_state::eraftpb::{Message, MessageType};
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming, service::Routes};

/// Chunks of a state received but not yet read.
const CHANNEL_CAPACITY: usize = 4;

/// Implementation of the service `Peers`.
pub struct PeersService {
    pub peers: Arc<Peers>,
    pub replica: ReplicaHandle,
    pub liveness: Arc<NodeLiveness>,
    pub closing: CancellationToken,
}

impl PeersService {
    /// Returns the routes with this service added.
    pub fn add_to(self, routes: Routes) -> Routes {
        routes.add_service(peers_server::PeersServer::new(self).max_decoding_message_size(MAX_MESSAGE_BYTES))
    }

    /// Checks that the caller is the member in the header, and that the header is addressed to this one.
    ///
    /// # Errors
    /// `Forbidden` only if the caller is certainly not a member, because it stops serving then.
    async fn check(&self, who: &Identity, header: Option<&PeerHeader>) -> Result<u64, ApiError> {
        let name = server(who)?;
        let header = header.ok_or_else(|| ApiError::bad_request("the first message has no header"))?;
        let own = self.peers.own();
        if header.cluster != own.cluster {
            let message = format!(
                "this server belongs to cluster {}, and the caller to {}: is the address another cluster's?",
                own.cluster, header.cluster
            );
            return Err(ApiError::bad_request(message));
        }
        if header.to != own.member {
            let message = format!("this is member {}, not member {}", own.member, header.to);
            return Err(ApiError::bad_request(message));
        }

        let peer = Peer {
            id: header.from,
            name: name.to_owned(),
            address: header.address.clone(),
            standby: false,
        };
        if self.is_known(&peer) {
            self.peers.book().moved(peer.id, &peer.address);
            return Ok(peer.id);
        }
        // A server that has just joined knows no members; the leader contacts it first.
        if self.replica.snapshot().revision() == 0 {
            self.peers.book().learn(peer);
            return Ok(header.from);
        }

        // This server's state may be old; after the barrier it is current.
        self.replica.barrier().await?;
        if members(&self.replica.snapshot())
            .iter()
            .any(|known| is_same(known, &peer))
        {
            self.peers.book().learn(peer);
            return Ok(header.from);
        }

        let message = format!(
            "server \"{name}\" with the id {:x} is not a member of this cluster: was it removed?",
            header.from
        );
        Err(ApiError::new(Reason::Forbidden, message))
    }

    fn is_known(&self, peer: &Peer) -> bool {
        self.peers
            .book()
            .get(peer.id)
            .is_some_and(|known| is_same(&known, peer))
    }
}

/// Returns whether both are the same member, whatever the address.
fn is_same(one: &Peer, other: &Peer) -> bool {
    (one.id, &one.name) == (other.id, &other.name)
}

/// Returns the name of the calling server.
fn server(who: &Identity) -> Result<&str, ApiError> {
    who.server().ok_or_else(|| {
        let message = format!("user \"{}\" is not a server of this cluster", who.user);
        ApiError::new(Reason::Forbidden, message)
    })
}

fn message_of(bytes: &[u8], from: u64, to: u64) -> Result<Message, ApiError> {
    let message = Message::decode(bytes)
        .map_err(|error| ApiError::bad_request(format!("a message of a member cannot be read: {error}")))?;
    if (message.from, message.to) != (from, to) {
        return Err(ApiError::bad_request(
            "a message has another sender or receiver than its stream",
        ));
    }
    Ok(message)
}

impl peers_server::Peers for PeersService {
    async fn messages(&self, request: Request<Streaming<PeerMessages>>) -> RpcResult<PeerMessagesResponse> {
        let who = caller(&request)?;
        let mut chunks = request.into_inner();
        let mut from = None;
        while let Some(chunk) = self.closing.run_until_cancelled(chunks.message()).await {
            let Some(chunk) = chunk? else { break };
            let from = match from {
                Some(from) => from,
                None => *from.insert(self.check(&who, chunk.header.as_ref()).await?),
            };
            self.peers.record_message(from);
            let own = self.peers.own().member;
            let messages = chunk.messages.iter().map(|bytes| message_of(bytes, from, own));
            self.replica.step(messages.collect::<Result<_, _>>()?).await?;
        }
        Ok(Response::new(PeerMessagesResponse {}))
    }

    async fn state(&self, request: Request<Streaming<StatePiece>>) -> RpcResult<StateResponse> {
        let who = caller(&request)?;
        let mut chunks = request.into_inner();
        let first = chunks.message().await?.unwrap_or_default();
        let from = self.check(&who, first.header.as_ref()).await?;
        let message = message_of(&first.message, from, self.peers.own().member)?;
        if message.msg_type() != MessageType::MsgSnapshot {
            return Err(ApiError::bad_request("the message is not a snapshot").into());
        }
        let (sender, receiver) = mpsc::channel(CHANNEL_CAPACITY);
        let hand_on = async {
            while let Some(chunk) = chunks.message().await? {
                // The reader has stopped and returns its own error.
                if sender.send(chunk.data).await.is_err() {
                    break;
                }
            }
            drop(sender);
            Ok::<_, Status>(())
        };
        let (handed_on, stepped) = tokio::join!(hand_on, self.replica.step_state(message, receiver));
        handed_on.and(stepped.map_err(Status::from))?;
        Ok(Response::new(StateResponse {}))
    }

    async fn heard(&self, request: Request<HeardRequest>) -> RpcResult<HeardResponse> {
        server(&caller(&request)?)?;
        self.liveness.record_report(request.get_ref());
        Ok(Response::new(HeardResponse {}))
    }
}
