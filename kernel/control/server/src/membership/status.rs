//! Keeps the build, the addresses and the settings in this server's Member object up to date; they may have changed since the last start.
use super::changed;
use crate::own_objects::cluster_object::Build;
use sampan_api::{
    Operation, Plan, Write,
    views::{Member, MemberStatus},
};
use sampan_replica::{
    ReplicaHandle,
    peers::{LocalMember, Peer, Peers, is_better, member},
};
use sampan_state::Snapshot;
use serde_json::{Value, json};
use std::{sync::Arc, time::Duration};
use tokio_util::sync::CancellationToken;

/// Delay before a retry.
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// Returns the fields of a Member's status that follow from the server's settings. An empty one is null.
pub fn of_settings(kube_api: &str, runs_agent: bool, protections: &[String]) -> Value {
    MemberStatus::builder()
        .kube_api(Some(kube_api).filter(|address| !address.is_empty()))
        .runs_agent(runs_agent)
        .protections((!protections.is_empty()).then(|| protections.to_vec()))
        .build()
}

/// Updates this server's Member object until the server closes.
pub async fn keep_updated(
    replica: ReplicaHandle,
    peers: Arc<Peers>,
    build: Build,
    settings: Value,
    closing: CancellationToken,
) {
    loop {
        let state = replica.snapshot();
        let update = async {
            match update_plan(&state, peers.own(), &build, &settings) {
                None => changed(&replica, state).await,
                Some(plan) => {
                    if let Err(error) = replica.commit_one(plan).await {
                        tracing::debug!(%error, "cannot update this server's Member object now");
                        tokio::time::sleep(RETRY_DELAY).await;
                    }
                }
            }
        };
        if closing.run_until_cancelled(update).await.is_none() {
            return;
        }
    }
}

/// Returns the plan that updates the Member object, if it is outdated.
fn update_plan(state: &Snapshot, own: &LocalMember, build: &Build, settings: &Value) -> Option<Plan> {
    let (key, object) = member(state, own.member)?;
    let known = Peer::of(&object)?;
    let mut writes = Vec::new();
    if known.address != own.address && is_better(&own.address, &known.address) {
        let patch = json!({"spec": {"address": own.address}});
        writes.push(Write::new(key.clone(), Operation::Merge(patch)));
    }

    let status = object.field_value("status");
    let settings = settings.as_object()?;
    if Build::of(&object) != *build || settings.iter().any(|(name, value)| status[name] != *value) {
        let mut patch = json!({"status": build.status()});
        for (name, value) in settings {
            patch[Member::STATUS][name] = value.clone();
        }
        writes.push(Write::new(key, Operation::MergeStatus(patch)));
    }

    // Only the first write expects a revision: it changes the revision that the second write sees.
    if let Some(first) = writes.first_mut() {
        first.expect = object.metadata.resource_version;
    }
    (!writes.is_empty()).then_some(Plan { writes })
}
