//! Marks the servers that cannot serve clients in their Member objects, so that they leave the Service `kubernetes`. The leader
//! knows them from Raft's heartbeats, and writes only changes.
use super::CAUGHT_UP;
use sampan_api::{ApiError, Object, Operation, Plan, Selection, Write};
use sampan_replica::{
    ReplicaHandle, ReplicaStatus,
    leader_loop::while_leading,
    peers::{self, Peer},
};
use sampan_state::Snapshot;
use serde_json::json;
use std::{collections::HashMap, convert::Infallible, time::Duration};
use tokio_util::sync::CancellationToken;

/// The field of a Member object's status.
const FIELD: &str = "unavailable";

const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Number of checks in a row that a server must fail. Checks are counted, not seconds, since the leader itself may have been
/// stopped.
const FAILURE_THRESHOLD: u32 = 8;

pub fn is_unavailable(member: &Object) -> bool {
    member.field_value("status")[FIELD] == true
}

/// Runs whenever this member leads, until the server closes.
pub async fn run(replica: ReplicaHandle, closing: CancellationToken) {
    while_leading("availability", &replica, &closing, |term| lead(&replica, term)).await;
}

async fn lead(replica: &ReplicaHandle, term: u64) -> Result<Infallible, ApiError> {
    let mut failures = Failures::default();
    loop {
        let state = replica.snapshot();
        let plans = failures.check(&state, &replica.status());
        if plans.is_empty() && state.count(&Selection::of(peers::RESOURCE)) <= 1 {
            super::changed(replica, state).await;
            continue;
        }
        drop(state);
        replica.commit_in(term, plans).await?;
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// The number of consecutive checks that each member has failed in this term. So a new leader changes no mark until its own
/// checks justify that.
#[derive(Default)]
struct Failures(HashMap<u64, u32>);

impl Failures {
    /// Returns the plans that set and remove marks. `status` is the leader's.
    fn check(&mut self, state: &Snapshot, status: &ReplicaStatus) -> Vec<Plan> {
        let before = std::mem::take(&mut self.0);
        let mut plans = Vec::new();
        for (key, member) in state.list(&Selection::of(peers::RESOURCE)) {
            let Some(Peer { id, .. }) = Peer::of(&member) else {
                continue;
            };

            let is_own = id == status.member;
            let serves = is_own || status.serving.contains(&id);
            let failures = if serves {
                0
            } else {
                before.get(&id).map_or(1, |count| count.saturating_add(1))
            };
            self.0.insert(id, failures);

            let mut progress = status.progress.iter().filter(|progress| progress.member == id);
            let has_caught_up = is_own || progress.any(|progress| progress.matched + CAUGHT_UP >= status.last_index);
            let was_unavailable = is_unavailable(&member);
            let unavailable = if was_unavailable {
                !(serves && has_caught_up)
            } else {
                failures >= FAILURE_THRESHOLD
            };
            if unavailable != was_unavailable {
                let patch = json!({"status": {FIELD: unavailable.then_some(true)}});
                plans.push(Write::new(key, Operation::MergeStatus(patch)).into());
            }
        }
        plans
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        cluster_object::{self, Build},
        loops::system_objects,
        new_object,
    };
    use sampan_api::Key;
    use sampan_state::{Command, Progress, Store};

    /// Three members, and the failures that their leader has counted.
    struct Group(Store, Failures);

    impl Group {
        /// Those with an address serve the Kubernetes API.
        fn new(addresses: [Option<&str>; 3]) -> Self {
            let default = Operation::Create(sampan_kinds::namespace::new("default"));
            let mut writes = vec![
                cluster_object::first(&Build::this(), &Default::default()).unwrap(),
                Write::new(Key::new("namespaces", "", "default"), default),
            ];
            for (id, address) in (1_u64..).zip(addresses) {
                let name = format!("s{id}");
                let member = new_object(peers::RESOURCE, &name).unwrap();
                let member = member.with_field("spec", &json!({"id": id, "address": "192.0.2.9:7443"}));
                let member = member.with_field("status", &json!({"kubeAPI": address}));
                writes.push(Write::new(
                    Key::new(peers::RESOURCE, "", &name),
                    Operation::Create(member),
                ));
            }
            let mut group = Group(Store::new("test"), Failures::default());
            group.commit(vec![writes.into()]);
            group
        }

        fn commit(&mut self, plans: Vec<Plan>) {
            let command = Command {
                plans,
                ..Command::default()
            };
            self.0.apply(self.0.applied() + 1, command);
        }

        /// Runs checks of a leader. Returns the number of its writes, and of the addresses of the Service.
        fn check(&mut self, count: u32, leader: u64, serving: &[u64], behind: u64) -> (usize, usize) {
            let progress = |member| Progress {
                member,
                matched: 1000 - behind,
                active: true,
            };
            let status = ReplicaStatus {
                member: leader,
                serving: serving.to_vec(),
                progress: [1, 2, 3].map(progress).to_vec(),
                last_index: 1000,
                ..ReplicaStatus::default()
            };
            let mut writes = 0;
            for _ in 0..count {
                let plans = self.1.check(&self.0.snapshot(), &status);
                writes += plans.len();
                self.commit(plans);
            }
            self.commit(system_objects::plans(&self.0.snapshot(), &sampan_replica::leader_loop::Changed::All).unwrap());
            let endpoints = self.0.snapshot().get(&Key::new("endpoints", "default", "kubernetes"));
            let subsets = endpoints.unwrap().field_value("subsets");
            (writes, subsets[0]["addresses"].as_array().unwrap().len())
        }
    }

    #[test]
    fn a_server_leaves_and_returns_with_one_write_each() {
        let mut group = Group::new(["192.0.2.1:6443", "192.0.2.2:6443", "192.0.2.3:6443"].map(Some));
        assert_eq!(group.check(100, 1, &[2, 3], 0), (0, 3), "idle");
        assert_eq!(group.check(FAILURE_THRESHOLD - 1, 1, &[2], 0), (0, 3));
        assert_eq!(group.check(1, 1, &[2, 3], 0), (0, 3));
        assert_eq!(group.check(FAILURE_THRESHOLD - 1, 1, &[2], 0), (0, 3));
        assert_eq!(group.check(100, 1, &[2], 0), (1, 2));
        group.1 = Failures::default();
        assert_eq!(group.check(2, 2, &[], 0), (0, 2), "a new leader has heard nobody yet");
        assert_eq!(group.check(100, 2, &[1, 3], 500), (0, 2), "it has not caught up");
        assert_eq!(group.check(100, 2, &[1, 3], 0), (1, 3));
    }

    #[test]
    fn the_last_endpoint_stays() {
        let mut group = Group::new([None, None, Some("192.0.2.3:6443")]);
        assert_eq!(group.check(100, 1, &[2], 0), (1, 1));
    }
}
