//! The members of the cluster: how machines join (`token`, `enroll` on the machine, `join` on a server), what each server
//! reports of itself (`status`), which ones serve clients (`availability`), how one learns that it was removed (`removal`), and
//! how one is made the leader (`leadership`). Their gRPC calls are in `service`.
//!
//! This file changes Raft's members until they match the Member objects, one step at a time. A new server becomes a
//! learner and, once it has caught up, a voter; one whose object is gone is removed, the leader itself only after it has
//! transferred leadership. Each step is decided on the current state, so any new leader can continue.
pub mod availability;
pub mod enroll;
pub mod join;
pub mod leadership;
pub mod pod_range;
pub mod progress;
pub mod refusing_listener;
pub mod removal;
pub mod returning;
pub mod service;
pub mod status;
pub mod token;

use crate::migrations;
use sampan_api::{ApiError, Reason};
use sampan_replica::{
    ReplicaHandle, ReplicaStatus,
    peers::{Peer, members},
};
use sampan_state::{
    Snapshot,
    eraftpb::{ConfChangeSingle, ConfChangeType, ConfChangeV2},
    features,
};
use std::{sync::Arc, time::Duration};
use tokio_util::sync::CancellationToken;

/// Id of the first member of a new cluster.
pub const FIRST_MEMBER: u64 = 1;

/// A learner at most this many entries behind becomes a voter: it receives them within a moment.
const CAUGHT_UP: u64 = 200;

/// Delay between two steps while a server joins.
const JOIN_DELAY: Duration = Duration::from_millis(10);

/// Delay between other steps.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Delay after the state machine has refused a migration.
const REFUSED_DELAY: Duration = Duration::from_secs(1);

/// The next step towards the members in the state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MembershipStep {
    Learn(u64),
    Promote(u64),
    Remove(u64),
    /// Transfer leadership first.
    HandOver(u64),
    /// A step remains, but cannot be taken yet.
    Wait,
}

/// Returns the next step, if any. `wanted` are all members in the state, including this one unless it is removed.
pub fn next_step(wanted: &[Peer], status: &ReplicaStatus) -> Option<MembershipStep> {
    let own = status.member;
    let named = |id: &u64| wanted.iter().any(|peer| peer.id == *id);
    let voters = &status.voters;
    let is_in = |id: &u64| voters.contains(id) || status.learners.contains(id);

    if let Some(gone) = status.learners.iter().find(|id| !named(id)) {
        return Some(MembershipStep::Remove(*gone));
    }
    if let Some(gone) = voters.iter().find(|id| !named(id) && **id != own) {
        return Some(MembershipStep::Remove(*gone));
    }
    if let Some(new) = wanted.iter().find(|peer| !is_in(&peer.id)) {
        return Some(MembershipStep::Learn(new.id));
    }

    let progress = |id: u64| status.progress.iter().find(|progress| progress.member == id);
    let rising = |id: &&u64| wanted.iter().any(|peer| peer.id == **id && !peer.standby);
    for learner in status.learners.iter().filter(rising) {
        let caught_up = progress(*learner)
            .is_some_and(|progress| progress.active && progress.matched + CAUGHT_UP >= status.last_index);
        if caught_up {
            return Some(MembershipStep::Promote(*learner));
        }
    }

    if !named(&own) && voters.contains(&own) {
        return Some(
            status
                .transfer_target()
                .map_or(MembershipStep::Wait, MembershipStep::HandOver),
        );
    }
    status
        .learners
        .iter()
        .any(|id| rising(&id))
        .then_some(MembershipStep::Wait)
}

fn change(kind: ConfChangeType, member: u64) -> ConfChangeV2 {
    ConfChangeV2 {
        changes: vec![ConfChangeSingle {
            change_type: kind.into(),
            node_id: member,
        }],
        ..ConfChangeV2::default()
    }
}

/// Keeps the address book and, while this member leads, Raft's members equal to the members in the state.
pub async fn keep(replica: ReplicaHandle, peers: Arc<sampan_replica::peers::Peers>, closing: CancellationToken) {
    let mut leading = replica.leadership();
    let mut known = None;
    loop {
        let state = replica.snapshot();
        let wanted = members(&state);
        // Until the first state arrives, the address book has the peers from the join.
        if !wanted.is_empty() && known.as_ref() != Some(&wanted) {
            peers.book().replace(wanted.clone());
            known = Some(wanted.clone());
        }

        let term = *leading.borrow_and_update();
        let step = match term {
            // A state without members is that of an older version, or not initialised: nobody is removed.
            Some(_) if !wanted.is_empty() => next_step(&wanted, &replica.status()),
            _ => None,
        };
        let risen = match term {
            Some(term) => raise(&replica, &state, term).await,
            None => true,
        };
        if let Some(step) = &step {
            apply_step(&replica, step).await;
        }

        let pause = async {
            match step {
                None if risen => changed(&replica, state).await,
                Some(MembershipStep::Learn(_) | MembershipStep::Promote(_)) => tokio::time::sleep(JOIN_DELAY).await,
                _ => tokio::time::sleep(RETRY_DELAY).await,
            }
        };
        tokio::select! {
            () = closing.cancelled() => return,
            gone = leading.changed() => if gone.is_err() { return },
            () = pause => {}
        }
    }
}

/// Raises the feature level if all members have reached a higher one. Returns false if that must be retried.
async fn raise(replica: &ReplicaHandle, state: &Snapshot, term: u64) -> bool {
    let raised = match migrations::raise(state) {
        Ok(None) => return true,
        Ok(Some(plan)) => replica.commit_in(term, vec![plan]).await.and_then(|mut results| {
            let result = results.pop();
            result.unwrap_or_else(|| Err(ApiError::unavailable("the commit returned no result")))
        }),
        Err(error) => Err(error),
    };
    match &raised {
        Ok(_) => tracing::info!(
            level = features::in_force(&replica.snapshot()),
            "raised the feature level"
        ),
        // A write came in between, or the leader has changed.
        Err(error) if matches!(error.reason, Reason::Conflict | Reason::Unavailable) => {
            tracing::debug!(%error, "cannot raise the feature level now");
        }
        Err(error) => {
            tracing::warn!(%error, "cannot raise the feature level: trying again in {REFUSED_DELAY:?}");
            tokio::time::sleep(REFUSED_DELAY).await;
        }
    }
    raised.is_ok()
}

async fn apply_step(replica: &ReplicaHandle, step: &MembershipStep) {
    let done = match step {
        MembershipStep::Learn(id) => {
            replica
                .change_members(change(ConfChangeType::AddLearnerNode, *id))
                .await
        }
        MembershipStep::Promote(id) => replica.change_members(change(ConfChangeType::AddNode, *id)).await,
        MembershipStep::Remove(id) => replica.change_members(change(ConfChangeType::RemoveNode, *id)).await,
        MembershipStep::HandOver(id) => {
            replica.transfer_leadership(*id);
            Ok(())
        }
        MembershipStep::Wait => return,
    };
    match done {
        Ok(()) => tracing::info!(?step, "changed the members"),
        Err(error) => tracing::debug!(?step, %error, "cannot change the members now"),
    }
}

/// Waits until a Member object changes.
pub async fn changed(replica: &ReplicaHandle, since: Snapshot) {
    replica.changed_since(since, &[sampan_replica::peers::RESOURCE]).await;
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_state::Progress;

    fn peers(ids: &[u64]) -> Vec<Peer> {
        let peer = |id: &u64| Peer {
            id: *id,
            name: format!("s{id}"),
            address: String::new(),
            standby: false,
        };
        ids.iter().map(peer).collect()
    }

    fn status(voters: &[u64], learners: &[u64], matched: &[(u64, u64)]) -> ReplicaStatus {
        let progress = |(member, matched): &(u64, u64)| Progress {
            member: *member,
            matched: *matched,
            active: true,
        };
        ReplicaStatus {
            member: 1,
            voters: voters.to_vec(),
            learners: learners.to_vec(),
            progress: matched.iter().map(progress).collect(),
            last_index: 1000,
            ..ReplicaStatus::default()
        }
    }

    #[test]
    fn a_member_comes_as_learner_and_is_promoted_when_it_has_caught_up() {
        let wanted = peers(&[1, 2]);
        assert_eq!(
            next_step(&wanted, &status(&[1], &[], &[])),
            Some(MembershipStep::Learn(2))
        );
        assert_eq!(
            next_step(&wanted, &status(&[1], &[2], &[(2, 0)])),
            Some(MembershipStep::Wait)
        );
        assert_eq!(
            next_step(&wanted, &status(&[1], &[2], &[(2, 950)])),
            Some(MembershipStep::Promote(2))
        );
        assert_eq!(next_step(&wanted, &status(&[1, 2], &[], &[])), None);
    }

    #[test]
    fn a_standby_stays_a_learner_until_it_is_none() {
        let mut wanted = peers(&[1, 2]);
        wanted[1].standby = true;
        let caught_up = status(&[1], &[2], &[(2, 1000)]);
        assert_eq!(next_step(&wanted, &caught_up), None);
        wanted[1].standby = false;
        assert_eq!(next_step(&wanted, &caught_up), Some(MembershipStep::Promote(2)));
    }

    #[test]
    fn a_voter_without_a_member_object_is_removed_and_a_leader_hands_over_first() {
        assert_eq!(
            next_step(&peers(&[1, 2]), &status(&[1, 2, 3], &[], &[])),
            Some(MembershipStep::Remove(3))
        );
        let rest = status(&[1, 2, 3], &[], &[(1, 1000), (2, 900), (3, 990)]);
        assert_eq!(next_step(&peers(&[2, 3]), &rest), Some(MembershipStep::HandOver(3)));
    }
}
