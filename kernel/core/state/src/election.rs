//! Election timeouts. Raft draws them from the thread's random generator; here the randomness is an input, so that runs
//! can be repeated.
use crate::{log::Log, names};
use raft::{RawNode, StateRole};

/// Minimum number of ticks without a leader before an election; the maximum is twice as many.
pub const ELECTION_TICKS: usize = 10;

/// Default number of bytes of applied entries kept in memory for followers: always, and while an active follower is
/// behind.
const LOG_BYTES_KEPT: usize = 32 << 20;
const LOG_BYTES_KEPT_FOR_FOLLOWERS: usize = 512 << 20;

/// Settings of a replica.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// Seed of the election timeouts. Members with the same seed would start their elections at the same time, forever.
    pub seed: u64,
    /// Bytes of applied entries kept in memory for followers. A follower further behind receives a snapshot.
    pub kept_bytes: usize,
    /// Bytes of applied entries kept while an active follower catches up.
    pub held_bytes: usize,
}

impl Settings {
    pub fn seeded(seed: u64) -> Self {
        Settings {
            seed,
            kept_bytes: LOG_BYTES_KEPT,
            held_bytes: LOG_BYTES_KEPT_FOR_FOLLOWERS,
        }
    }
}

/// A member's election timeouts.
pub struct Timeouts {
    seed: u64,
    draws: u64,
    /// The current timeout in ticks, and the term and role it was drawn for.
    current: usize,
    drawn_for: Option<(u64, StateRole)>,
}

impl Timeouts {
    pub fn new(seed: u64) -> Self {
        Timeouts {
            seed,
            draws: 0,
            current: ELECTION_TICKS,
            drawn_for: None,
        }
    }

    /// Replaces Raft's timeout by ours. A new one is drawn whenever the term or the role changes, as Raft does. Must be
    /// called after everything that may change these.
    pub fn keep(&mut self, node: &mut RawNode<Log>) {
        let now = Some((node.raft.term, node.raft.state));
        if self.drawn_for != now {
            self.drawn_for = now;
            self.draws += 1;
            let random = names::mix(self.seed ^ names::mix(self.draws));
            self.current = ELECTION_TICKS + usize::try_from(random % ELECTION_TICKS as u64).unwrap_or(0);
        }
        node.raft.set_randomized_election_timeout(self.current);
    }
}
