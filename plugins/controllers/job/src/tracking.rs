//! Tracks the pods of Jobs: a finalizer keeps each pod until its result is counted in the Job's status.
//!
//! One plan counts a pod and removes its finalizer. So no pod is counted twice or forgotten, and the status needs no
//! list of pods that are being counted (`uncountedTerminatedPods`).
use crate::pod::{FINALIZER, JOB_NAME, JOB_UID};
use sampan_sdk::{
    controller::{Key, Object, Operation, Plan, Query, Snapshot},
    serde_json::json,
    time,
    views::{JobSpec, ObjectMeta, OwnerReference, Pod, PodCondition, PodSpec, PodStatus},
};
use workload::{ownership::Dependents, pods::is_live};

/// The fields to read of pods that are not counted.
pub const METADATA: &[&str] = &["metadata"];

/// The maximum number of pods that a plan creates, deletes or counts.
pub const MAX_BATCH: usize = 500;

pub fn is_tracked(pod: &Object) -> bool {
    pod.finalizers().contains(&FINALIZER)
}

/// Adds the finalizer to a pod.
pub fn track(plan: &mut Plan, pod: &Object) {
    let mut finalizers = pod.finalizers();
    finalizers.push(FINALIZER);
    plan.patch(pod, json!({"metadata": {"finalizers": finalizers}}));
}

/// Removes the finalizer from a pod that has it.
pub fn release(plan: &mut Plan, pod: &Object) {
    if is_tracked(pod) {
        plan.patch(pod, json!({"metadata": {"finalizers": other_finalizers(pod)}}));
    }
}

fn other_finalizers(pod: &Object) -> Vec<&str> {
    let mut finalizers = pod.finalizers();
    finalizers.retain(|finalizer| *finalizer != FINALIZER);
    finalizers
}

/// Returns the pods that a Job controls.
pub fn owned(job: &Object, fields: &'static [&'static str], snapshot: &dyn Snapshot) -> Vec<Object> {
    let mut pods = snapshot.list(&Query::owned("pods", job).only(fields));
    pods.retain(|pod| pod.controller() == Some(job.uid()));
    pods
}

/// Returns whether the selector of a Job matches the pods that it creates. If not, it would release and replace them without
/// end. The Jobs of older servers have no selector, or an unchecked one.
fn selects_own_pods(job: &Object) -> bool {
    let spec = JobSpec::new(job.spec());
    if spec.manual_selector() != Some(true) {
        return spec.selector().match_labels().get(JOB_UID) == Some(job.uid());
    }
    Object::new(Key::default(), 0, crate::pod::of(job, None, None)).matches(spec.selector().json())
}

/// Adopts and releases pods by the Job's selector, in an empty plan. Returns the Job's pods if there are no such changes.
pub fn claim(
    job: &Object,
    fields: &'static [&'static str],
    snapshot: &dyn Snapshot,
    plan: &mut Plan,
) -> Option<Vec<Object>> {
    if !selects_own_pods(job) {
        return Some(owned(job, fields, snapshot));
    }

    let dependents = Dependents {
        owner: job,
        resource: "pods",
        fields,
        may_adopt: &|pod| is_live(pod) || is_tracked(pod),
    };
    let pods = dependents.claim(snapshot, plan);
    if plan.writes.is_empty() {
        return pods;
    }

    for write in &mut plan.writes {
        let released = snapshot.get(&write.key).filter(|pod| pod.controller().is_some());
        if let (Operation::Patch(patch), Some(pod)) = (&mut write.operation, released) {
            patch[Pod::METADATA][ObjectMeta::FINALIZERS] = json!(other_finalizers(&pod));
        }
    }
    plan.requeue_after(&job.key, 0);
    None
}

/// Removes the finalizer from pods that no Job counts.
pub fn release_all(plan: &mut Plan, job: &Key, pods: &[Object]) {
    let mut tracked = pods.iter().filter(|pod| is_tracked(pod));
    tracked.by_ref().take(MAX_BATCH).for_each(|pod| release(plan, pod));
    if tracked.next().is_some() {
        plan.requeue_after(job, 0);
    }
}

/// Returns the pods with the finalizer that belonged to a former Job of this name. `uid` is that of the present one.
pub fn orphans(job: &Key, uid: Option<&str>, snapshot: &dyn Snapshot) -> Vec<Object> {
    let named = Query::in_namespace("pods", &job.namespace).matching_labels(&json!({JOB_NAME: job.name}));
    let mut pods = snapshot.list(&named.only(METADATA));
    pods.retain(|pod| {
        let is_former = |owner: OwnerReference<'_>| {
            owner.api_version() == "batch/v1"
                && owner.kind() == "Job"
                && owner.name() == job.name
                && Some(owner.uid()) != uid
        };
        is_tracked(pod) && pod.controller_ref().is_none_or(is_former)
    });
    pods
}

/// Returns whether no container of a pod runs or will run.
pub fn has_ended(pod: &Object) -> bool {
    // A pod that is deleted before it has a node keeps its phase.
    let has_node = !PodSpec::new(pod.spec()).node_name().is_empty();
    pod.is_finished() || (pod.is_deleting() && !has_node)
}

/// Returns when a pod ended, in milliseconds of Unix time: with its last container, or else when it became unready, was
/// deleted, or was created.
pub fn ended_ms(pod: &Object) -> u64 {
    let containers = PodStatus::new(pod.status()).container_statuses().iter();
    let ends: Option<Vec<u64>> = containers
        .map(|container| time::parse(container.state().terminated().finished_at()?))
        .collect();
    let unready = || {
        let ready = pod.condition("Ready").map(PodCondition::new);
        time::parse(
            ready
                .filter(|ready| ready.status() == "False")?
                .last_transition_time()?,
        )
    };
    let deleted = || {
        let due_ms = time::parse(pod.metadata().deletion_timestamp()?)?;
        let grace = pod.metadata().deletion_grace_period_seconds().unwrap_or(0);
        Some(due_ms.saturating_sub(u64::try_from(grace).unwrap_or(0).saturating_mul(1000)))
    };
    let last = ends.and_then(|ends| ends.into_iter().max());
    last.or_else(unready)
        .or_else(deleted)
        .unwrap_or_else(|| pod.created_ms())
}
