//! Status of the servers: each reports its own, and the server asked merges the reports.
use super::disk_usage;
use crate::{
    backup::schedule::Snapshots, history::History, own_objects::cluster_object::Build, plugins::supervisor::Policies,
};
use sampan_api::{
    ApiError, Key, Reason,
    rpc::{self, StatusRequest, StatusResponse, StuckCause, cluster_client::ClusterClient},
};
use sampan_objects::NodeLiveness;
use sampan_replica::{
    ReplicaHandle, ReplicaStatus, clock,
    peers::{self, Peer, Peers},
};
use sampan_state::{Snapshot, features};
use sampan_tls::Credentials;
use std::{path::PathBuf, sync::Arc, time::Duration};

/// Timeout of asking another server.
const QUERY_TIMEOUT: Duration = Duration::from_secs(1);

/// The source of this server's status and metrics, and of the others' status.
pub struct ServerStatus {
    pub cluster_name: String,
    pub replica: ReplicaHandle,
    pub peers: Arc<Peers>,
    pub credentials: Arc<Credentials>,
    pub policies: Arc<Policies>,
    pub liveness: Arc<NodeLiveness>,
    /// Version and feature level of this program.
    pub build: Build,
    pub snapshots: Option<Arc<Snapshots>>,
    pub history: History,
    /// The server's data directory.
    pub data: PathBuf,
}

impl ServerStatus {
    /// Returns the status as this server knows it.
    pub(super) fn here(&self) -> StatusResponse {
        let status = self.replica.status();
        let state = self.replica.snapshot();
        let voters = status
            .voters
            .iter()
            .map(|id| (*id, if *id == status.leader { "leader" } else { "voter" }));
        let members = voters.chain(status.learners.iter().map(|id| (*id, "learner")));
        let member = |(id, role)| self.member(id, role, &status, &state);

        StatusResponse {
            cluster_name: self.cluster_name.clone(),
            version: self.build.version.clone(),
            revision: state.revision(),
            compacted_revision: state.compacted(),
            raft_term: status.term,
            raft_index: status.applied,
            leader: status.leader,
            members: members.map(member).collect(),
            objects: state.len() as u64,
            log_bytes: status.log_bytes,
            server: self.peers.own().name.clone(),
            level: features::in_force(&state),
            time_ms: Some(self.replica.now_millis()),
            time_jump: self.replica.clock.jump(),
            kept_defaults: Some(sampan_api::rpc::KeptDefaults {
                names: crate::migrations::kept_defaults::names(&state),
            }),
            silent_nodes: if status.leader == status.member {
                self.liveness.silent_nodes()
            } else {
                Vec::new()
            },
        }
    }

    fn member(&self, id: u64, role: &str, status: &ReplicaStatus, state: &Snapshot) -> rpc::Member {
        let Peer { name, address, .. } = self.peers.book().get(id).unwrap_or_default();
        let object = state.get(&Key::new(peers::RESOURCE, "", &name));
        let build = object.as_deref().map(Build::of);
        let (version, level) = build.map(|build| (build.version, build.level)).unwrap_or_default();
        let progress = status.progress.iter().find(|progress| progress.member == id);
        let silent = (id != status.member).then(|| self.peers.silence(id));

        let mut member = rpc::Member {
            id,
            role: role.to_owned(),
            version,
            level,
            address,
            lag: progress.map(|progress| status.last_index.saturating_sub(progress.matched)),
            active: progress.map_or(id == status.member, |progress| progress.active),
            silent_ms: silent.and_then(|silent| u64::try_from(silent.as_millis()).ok()),
            standby: object.as_deref().and_then(Peer::of).is_some_and(|peer| peer.standby),
            name,
            ..rpc::Member::default()
        };

        if id == status.member {
            self.build.version.clone_into(&mut member.version);
            member.level = self.build.level;
            member.applied = Some(status.applied);
            member.snapshots = self.snapshots.as_deref().map(Snapshots::status);
            member.clock_ms = Some(clock::now_millis());
            member.history_problem = self.history.problem().unwrap_or_default();
            member.disk = disk_usage::measure(&self.replica, &self.data).map(|disk| rpc::Disk {
                state_bytes: status.state_bytes,
                quota_bytes: status.quota_bytes,
                ..disk
            });

            let is_stalled = self.replica.is_stalled();
            member.stuck = self.replica.failure().or(status.stuck.clone()).unwrap_or_default();
            member.set_stuck_cause(if member.stuck.is_empty() {
                StuckCause::Unspecified
            } else if status.has_log_failed {
                StuckCause::LogFailed
            } else if is_stalled {
                StuckCause::DiskStalled
            } else {
                StuckCause::NoRoom
            });
        }
        member
    }

    /// Merges the leader's status with each server's own. All servers are asked concurrently, so those that are away delay
    /// the answer only once.
    pub(super) async fn of_all(&self) -> StatusResponse {
        let own = self.peers.own().member;
        let others = self.peers.book().all().into_iter().filter(|peer| peer.id != own);
        let asked = others.map(|peer| async move { (peer.id, self.of_member(peer.id).await) });
        let answers = futures::future::join_all(asked).await;
        merged(own, &self.here(), &answers)
    }

    pub(super) async fn of_member(&self, member: u64) -> Result<StatusResponse, ApiError> {
        let ask = async {
            let mut client = ClusterClient::new(self.peers.channel(member).await?);
            let answer = client.status(StatusRequest { here: true }).await;
            answer.map(tonic::Response::into_inner).map_err(ApiError::from)
        };
        let late = |_| ApiError::new(Reason::Timeout, format!("no answer within {QUERY_TIMEOUT:?}"));
        tokio::time::timeout(QUERY_TIMEOUT, ask).await.map_err(late)?
    }
}

/// Merges the status of the group from the leader with each member's own. `own` is the member that was asked, and `here` its
/// status.
fn merged(own: u64, here: &StatusResponse, answers: &[(u64, Result<StatusResponse, ApiError>)]) -> StatusResponse {
    let status_of = |id: u64| match answers.iter().find(|(member, _)| *member == id) {
        Some((_, answer)) => answer.as_ref(),
        None => Ok(here),
    };

    // An outdated leader has a lower term.
    let leads = |id: u64| status_of(id).ok().filter(|answer| answer.leader == id);
    let everybody = answers.iter().map(|(id, _)| *id).chain([own]);
    let mut all = everybody
        .filter_map(leads)
        .max_by_key(|answer| answer.raft_term)
        .unwrap_or(here)
        .clone();

    all.server.clone_from(&here.server);
    all.members.sort_by(|one, other| one.name.cmp(&other.name));
    for member in &mut all.members {
        match status_of(member.id) {
            Err(error) => member.away.clone_from(&error.message),
            Ok(answer) => {
                if let Some(reported) = answer.members.iter().find(|reported| reported.id == member.id) {
                    member.version.clone_from(&reported.version);
                    member.level = reported.level;
                    member.applied = reported.applied;
                    member.snapshots.clone_from(&reported.snapshots);
                    member.clock_ms = reported.clock_ms;
                    member.disk = reported.disk;
                    member.history_problem.clone_from(&reported.history_problem);
                    member.stuck.clone_from(&reported.stuck);
                    member.stuck_cause = reported.stuck_cause;
                }
            }
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(server: &str, leader: u64, own: u64, applied: u64) -> StatusResponse {
        let member = |id| rpc::Member {
            id,
            applied: (id == own).then_some(applied),
            history_problem: if id == own { server } else { "" }.to_owned(),
            lag: (leader == own).then_some(100 - id),
            ..rpc::Member::default()
        };
        StatusResponse {
            server: server.to_owned(),
            leader,
            raft_term: 5,
            members: [1, 2, 3].map(member).into(),
            ..StatusResponse::default()
        }
    }

    #[test]
    fn the_leader_speaks_of_the_group_and_each_of_itself() {
        let answers = [
            (2, Ok(answer("s2", 2, 2, 70))),
            (3, Err(ApiError::unavailable("connection refused"))),
        ];
        let all = merged(1, &answer("s1", 2, 1, 60), &answers);
        assert_eq!((all.server.as_str(), all.leader), ("s1", 2));
        let applied: Vec<_> = all.members.iter().map(|member| member.applied).collect();
        assert_eq!(applied, [Some(60), Some(70), None]);
        let lags: Vec<_> = all.members.iter().map(|member| member.lag).collect();
        assert_eq!(lags, [Some(99), Some(98), Some(97)]);
        assert_eq!(all.members[2].away, "connection refused");
        assert_eq!(all.members[0].history_problem, "s1");
    }

    #[test]
    fn without_a_leader_each_still_speaks_of_itself() {
        let away = || Err(ApiError::unavailable("away"));
        let all = merged(1, &answer("s1", 0, 1, 60), &[(2, away()), (3, away())]);
        assert_eq!(all.members[0].applied, Some(60));
        assert_eq!(all.members[1].away, "away");
    }
}
