//! Gives a workload that is scaled to zero its first replica, when a node holds a connection for it.
//!
//! The server writes the replica itself: a turn of the autoscaler would add a commit to the client's wait. Admission sees
//! the write as the autoscaler's.
use crate::plugins::controller_api::{AUTOSCALER, author, identity};
use sampan_admission::Admission;
use sampan_api::{
    ApiError, Key, Operation, Plan, Reason, Write, kinds, rpc,
    time::Timestamp,
    views::{DeploymentSpec, HorizontalPodAutoscalerSpec, HorizontalPodAutoscalerStatus},
};
use sampan_plugin_host::EventRecorder;
use sampan_state::Snapshot;
use serde_json::json;

const AUTOSCALERS: &str = "horizontalpodautoscalers.autoscaling";

/// Does nothing unless the autoscaler allows zero replicas, and its target has none.
pub async fn wake(admission: &Admission, events: &EventRecorder, request: &rpc::WakeRequest) -> Result<(), ApiError> {
    let key = Key::new(AUTOSCALERS, &request.namespace, &request.autoscaler);
    let replica = &admission.replica;
    let who = identity(AUTOSCALER);
    loop {
        let now = Timestamp::from_millis(replica.now_millis());
        let state = replica.snapshot();
        let Some(mut plan) = plan(&key, &state, now) else {
            return Ok(());
        };

        let chain = admission.chain(&state);
        chain
            .admit_plan(author(AUTOSCALER, &who), &mut plan.writes, false)
            .await?;
        match replica.commit_one(plan).await {
            // A controller has written the target, or another node has woken it.
            Err(error) if error.reason == Reason::Conflict => {}
            Err(error) => return Err(error),
            Ok(_) => break,
        }
    }
    let message = "New size: 1; reason: a connection waits for a pod";
    events.of("autoscaler").normal(&key, "SuccessfulRescale", message);
    Ok(())
}

fn plan(key: &Key, state: &Snapshot, now: Timestamp) -> Option<Plan> {
    let spec = state.get(key)?.field_value("spec");
    let spec = HorizontalPodAutoscalerSpec::new(&spec);
    let reference = spec.scale_target_ref();
    let target = Key::new(
        kinds::of_name(reference.kind()).ok()?.resource,
        &key.namespace,
        reference.name(),
    );

    let stored = state.get(&target)?;
    // All kinds that can be scaled have their replicas where a Deployment has.
    if spec.min_replicas() != 0 || DeploymentSpec::new(&stored.field_value("spec")).replicas() != 0 {
        return None;
    }

    let scale = Operation::Merge(json!({"spec": {"replicas": 1}}));
    let status = HorizontalPodAutoscalerStatus::builder()
        .desired_replicas(1)
        .last_scale_time(now.to_string());
    let status = Operation::MergeStatus(json!({"status": status.build()}));
    let writes = vec![
        Write::new(target, scale).expecting(stored.metadata.resource_version),
        Write::new(key.clone(), status),
    ];
    Some(Plan { writes })
}
