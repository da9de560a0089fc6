//! Readiness of a server that starts: without a majority of the voters there is no leader, and without a leader nothing
//! can be read or written.
use crate::Server;
use sampan_replica::{
    ReplicaStatus,
    peers::{Absence, Peer, Peers},
};
use std::{fmt, time::Duration};

/// Time without a message after which a voter counts as unreachable. Without a leader, each voter asks the others for
/// their votes every second.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(2);

/// Whether a server has a leader and a state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Quorum {
    /// There is a leader, and this server has the cluster's state.
    Reached,
    /// More servers are needed.
    Missing(MissingVoters),
    /// The data is too old for writes until the other servers have reported their builds; with what to do.
    Migrating(String),
    /// This server can never reach a majority; the reason, and what to do.
    Impossible(String),
}

/// The voters that a starting server waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MissingVoters {
    unreachable: Vec<UnreachableVoter>,
    /// Number of them that is missing for a majority; 0 if there is a majority, or if the voters are not known.
    needed: usize,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct UnreachableVoter {
    peer: Peer,
    /// The reason, if it is known.
    absence: Option<Absence>,
}

impl fmt::Display for MissingVoters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.unreachable.is_empty() {
            return f.write_str("waiting for the cluster's leader");
        }
        let unreachable = list(&self.unreachable);
        match self.needed {
            0 => write!(f, "waiting for the cluster's leader; unreachable: {unreachable}"),
            needed => write!(
                f,
                "waiting for a majority of the servers: {needed} of these must become reachable: {unreachable}"
            ),
        }
    }
}

/// Formats voters with their address and why they are unreachable.
fn list(voters: &[UnreachableVoter]) -> String {
    let format = |UnreachableVoter { peer, absence }: &UnreachableVoter| {
        let why = absence.as_ref().map(|absence| format!(" ({})", absence.why));
        format!("\"{}\" at {}{}", peer.name, peer.address, why.unwrap_or_default())
    };
    voters.iter().map(format).collect::<Vec<_>>().join(", ")
}

impl Quorum {
    /// Evaluates the replica's status, whether it has a state, the number of other voters, and those of them that are
    /// unreachable.
    fn of(status: &ReplicaStatus, has_state: bool, others: usize, unreachable: Vec<UnreachableVoter>) -> Self {
        if status.leader != 0 && has_state {
            return Quorum::Reached;
        }
        let is_foreign = |voter: &UnreachableVoter| voter.absence.as_ref().is_some_and(|absence| absence.foreign);
        if others > 0 && unreachable.len() >= others && unreachable.iter().all(is_foreign) {
            return Quorum::Impossible(format!(
                "the other servers of this data directory now belong to another cluster: choose the right --data-dir. \
                 It names {}",
                list(&unreachable)
            ));
        }
        let reachable = status.voters.len().saturating_sub(unreachable.len());
        let majority = match status.voters.len() {
            0 => 0,
            voters => voters / 2 + 1,
        };
        let needed = majority.saturating_sub(reachable);
        Quorum::Missing(MissingVoters { unreachable, needed })
    }
}

/// Returns the other voters whose addresses are known. A server without a state does not know who votes: these are then
/// all peers from the join.
fn other_voters(status: &ReplicaStatus, peers: &Peers) -> Vec<Peer> {
    let votes = |peer: &Peer| status.voters.is_empty() || status.voters.contains(&peer.id);
    let known = peers.book().all().into_iter();
    known.filter(|peer| peer.id != status.member && votes(peer)).collect()
}

/// Returns the voters that have been silent, sorted by name.
fn unreachable(voters: Vec<Peer>, peers: &Peers) -> Vec<UnreachableVoter> {
    let silent = voters
        .into_iter()
        .filter(|peer| peers.silence(peer.id) > SILENCE_TIMEOUT);
    let with_reason = |peer: Peer| UnreachableVoter {
        absence: peers.absence(peer.id),
        peer,
    };
    let mut unreachable: Vec<UnreachableVoter> = silent.map(with_reason).collect();
    unreachable.sort_by(|one, other| one.peer.name.cmp(&other.peer.name));
    unreachable
}

impl Server {
    /// Returns whether the server has a leader and a state.
    pub fn quorum(&self) -> Quorum {
        if let Some(why) = self.lifecycle.lost.get() {
            return Quorum::Impossible(why.clone());
        }
        let status = self.replica.status();
        let has_state = self.replica.snapshot().revision() > 0;
        let known = other_voters(&status, &self.peers);
        // The address of a voter may be unknown.
        let voters = status.voters.iter().filter(|id| **id != status.member).count();
        let others = voters.max(known.len());
        match Quorum::of(&status, has_state, others, unreachable(known, &self.peers)) {
            Quorum::Reached => self.replica.write_hold().map_or(Quorum::Reached, Quorum::Migrating),
            other => other,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The status of a server of five.
    fn status(leader: u64) -> ReplicaStatus {
        ReplicaStatus {
            member: 1,
            leader,
            voters: vec![1, 2, 3, 4, 5],
            ..ReplicaStatus::default()
        }
    }

    fn unreachable(ids: &[u64], foreign: bool) -> Vec<UnreachableVoter> {
        let voter = |id: &u64| UnreachableVoter {
            peer: Peer {
                id: *id,
                name: format!("s{id}"),
                address: format!("10.0.0.{id}:7443"),
                standby: false,
            },
            absence: Some(Absence {
                why: "refused".to_owned(),
                foreign,
            }),
        };
        ids.iter().map(voter).collect()
    }

    /// Returns the message of a server of five that waits for these.
    fn message(unreachable: Vec<UnreachableVoter>) -> String {
        match Quorum::of(&status(0), true, 4, unreachable) {
            Quorum::Missing(missing) => missing.to_string(),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn quorum_is_reached_with_a_leader_and_a_state() {
        assert_eq!(
            Quorum::of(&status(2), true, 4, unreachable(&[4, 5], false)),
            Quorum::Reached
        );
        assert_ne!(Quorum::of(&status(2), false, 4, Vec::new()), Quorum::Reached);
        assert_ne!(Quorum::of(&status(0), true, 4, Vec::new()), Quorum::Reached);
    }

    #[test]
    fn the_message_has_the_missing_number_and_the_unreachable_servers() {
        let three = message(unreachable(&[3, 4, 5], false));
        assert!(three.contains("1 of these must become reachable: \"s3\" at"), "{three}");
        assert!(three.ends_with("\"s5\" at 10.0.0.5:7443 (refused)"), "{three}");
        let four = message(unreachable(&[2, 3, 4, 5], false));
        assert!(four.contains("2 of these must become reachable: \"s2\""), "{four}");
        let two = message(unreachable(&[2, 3], false));
        assert!(
            two.contains("waiting for the cluster's leader; unreachable: \"s2\""),
            "{two}"
        );
        assert_eq!(message(Vec::new()), "waiting for the cluster's leader");
    }

    #[test]
    fn quorum_is_impossible_if_all_others_belong_to_another_cluster() {
        let all = Quorum::of(&status(0), true, 4, unreachable(&[2, 3, 4, 5], true));
        assert!(
            matches!(&all, Quorum::Impossible(why) if why.contains("--data-dir")),
            "{all:?}"
        );
        let some = Quorum::of(&status(0), true, 4, unreachable(&[2, 3, 4], true));
        assert!(matches!(some, Quorum::Missing(_)), "{some:?}");
    }

    #[test]
    fn a_joined_server_without_a_state_waits_if_one_of_its_peers_is_foreign() {
        let joined = ReplicaStatus::default();
        let quorum = Quorum::of(&joined, false, 3, unreachable(&[2], true));
        assert!(matches!(quorum, Quorum::Missing(_)), "{quorum:?}");
    }
}
