//! Pool of connections to other servers for unary calls. The next call replaces a broken one.
use super::address_book::Peer;
use parking_lot::Mutex;
use std::collections::HashMap;
use tonic::transport::Channel;

/// At most one connection to each server.
#[derive(Default)]
pub struct ChannelPool(Mutex<HashMap<u64, PooledChannel>>);

struct PooledChannel {
    peer: Peer,
    /// Generation of the credentials that it was made with.
    turn: u64,
    channel: Channel,
}

impl ChannelPool {
    /// Returns the connection to a server if its address and the credentials are still the same.
    pub fn get(&self, peer: &Peer, turn: u64) -> Option<Channel> {
        let mut lines = self.0.lock();
        let line = lines.get(&peer.id)?;
        if line.peer == *peer && line.turn == turn {
            return Some(line.channel.clone());
        }
        lines.remove(&peer.id);
        None
    }

    pub fn keep(&self, peer: Peer, turn: u64, channel: Channel) {
        self.0.lock().insert(peer.id, PooledChannel { peer, turn, channel });
    }
}
