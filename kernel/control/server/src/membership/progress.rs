//! Tells controllers which servers follow the leader. That can change with each entry, so the document is not stored.
use super::CAUGHT_UP;
use sampan_api::Object;
use sampan_replica::{
    ReplicaHandle, ReplicaStatus,
    peers::{Peer, members},
};
use sampan_state::Snapshot;

pub fn of(replica: ReplicaHandle) -> impl Fn(&Snapshot) -> Object + Send + Sync {
    move |state| document(&members(state), &replica.status())
}

fn document(members: &[Peer], status: &ReplicaStatus) -> Object {
    let follows = |id: u64| {
        let mut progress = status.progress.iter().filter(|progress| progress.member == id);
        status.serving.contains(&id) && progress.any(|progress| progress.matched + CAUGHT_UP >= status.last_index)
    };
    let leader = members.iter().find(|member| member.id == status.leader);
    let behind = members.iter().filter(|one| one.id != status.member && !follows(one.id));
    Object::default()
        .with_field("leader", &leader.map_or("", |leader| &leader.name))
        .with_field("behind", &Vec::from_iter(behind.map(|member| &member.name)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_state::Progress;
    use serde_json::json;

    #[test]
    fn a_server_that_is_silent_or_lags_is_behind() {
        let peer = |id| Peer {
            id,
            name: format!("s{id}"),
            address: String::new(),
            standby: false,
        };
        let progress = |(member, matched)| Progress {
            member,
            matched,
            active: true,
        };
        let status = ReplicaStatus {
            member: 1,
            leader: 1,
            last_index: 1000,
            serving: vec![2, 3],
            progress: [(2, 990), (3, 500), (4, 1000)].map(progress).to_vec(),
            ..ReplicaStatus::default()
        };
        let document = document(&[1, 2, 3, 4].map(peer), &status);
        assert_eq!(document.field_value("leader"), "s1");
        assert_eq!(document.field_value("behind"), json!(["s3", "s4"]));
    }
}
