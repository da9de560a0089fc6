//! The controller `autoscaler`: sets the replicas of the targets of HorizontalPodAutoscalers, by Kubernetes' rules.
//!
//! The leader measures the pods, and the snapshot has its latest sample. Earlier decisions are in the autoscaler's
//! status. So the controller keeps nothing between calls, and another leader or plugin continues where it stopped.
mod behavior;
mod formats;
mod history;
mod metric;
mod pods;
mod quantity;
mod status;
mod target;
mod waking;
mod zero;

use behavior::Behavior;
use formats::{Sample, millis};
use metric::{Metric, Proposal};
use sampan_sdk::{
    Value,
    controller::{Access, Controller, Description, Key, Object, Plan, Predicate, Snapshot, Watch, description},
    pod_model::well_known,
    views::{HorizontalPodAutoscalerSpec, HorizontalPodAutoscalerStatus, MetricValueStatus},
};
use status::{ABLE, ACTIVE, Status};
use target::Target;

const AUTOSCALERS: &str = "horizontalpodautoscalers.autoscaling";

/// Time that the leader usually needs for a sample.
const SAMPLING_MS: u64 = 200;

/// The annotation with the interval of an autoscaler's samples, and its default.
const SAMPLE_SECONDS: (&str, u64) = (well_known::SAMPLE_SECONDS, 15);

/// First delay before the next look for a sample that is missing or late.
const RETRY_MS: u64 = 500;

/// A sample whose successor is later than this is not used.
const MAX_LATE_MS: u64 = 60_000;

#[derive(Default)]
pub struct Autoscaler;

impl Controller for Autoscaler {
    const TRACKS_READS: bool = false;

    fn describe() -> Description {
        let summary = "Sets the replicas of each HorizontalPodAutoscaler's target by the metrics of pods.";
        description("autoscaler", env!("CARGO_PKG_VERSION"), summary)
    }

    fn watches() -> Vec<Watch> {
        vec![
            // Services come first, since the kernel applies the selectors of the first resource.
            Watch::For(waking::SERVICES),
            Watch::Selected(waking::REVISIONS),
            Watch::For(AUTOSCALERS),
            Watch::For(waking::SLICES),
            Watch::For(waking::REVISIONS),
            Watch::For(target::DEPLOYMENTS),
            Watch::For(target::REPLICA_SETS),
            Watch::For(target::STATEFUL_SETS),
            Watch::For(target::CONTROLLERS),
        ]
    }

    fn predicates() -> Vec<Predicate> {
        waking::predicates()
    }

    fn access() -> Option<Access> {
        // A target may be of any custom kind.
        Some(Access {
            reads: &["*"],
            writes: &["*"],
        })
    }

    fn reconcile(&self, key: &Key, snapshot: &dyn Snapshot, now_ms: u64) -> Result<Plan, String> {
        let mut plan = Plan::default();
        match key.resource.as_str() {
            AUTOSCALERS => reconcile_autoscaler(key, snapshot, now_ms, &mut plan),
            waking::SERVICES => waking::reconcile_service(key, snapshot, &mut plan),
            waking::SLICES => waking::slice_changed(key, snapshot, &mut plan),
            waking::REVISIONS => waking::revision_changed(key, snapshot, &mut plan),
            _ => waking::workload_changed(key, snapshot, &mut plan),
        }
        Ok(plan)
    }
}

fn reconcile_autoscaler(key: &Key, snapshot: &dyn Snapshot, now_ms: u64, plan: &mut Plan) {
    let Some(autoscaler) = snapshot.get(key).filter(|autoscaler| !autoscaler.is_deleting()) else {
        return;
    };

    let sample = latest_sample(&autoscaler, snapshot, now_ms);
    let sample = sample.as_ref().map(Sample::new);
    let mut status = Status::of(&autoscaler, now_ms);
    let target = Target::of(&autoscaler, snapshot);
    waking::publish_labels(&autoscaler, target.as_ref().ok(), snapshot, plan);
    let is_idle = target.as_ref().is_ok_and(|target| zero::is_idle(&autoscaler, target));

    match target {
        Ok(target) => {
            if let Some(Rescale {
                replicas,
                reason,
                at_ms,
            }) = decide(&autoscaler, &target, sample, &mut status)
            {
                plan.patch(&target.object, target.patch(replicas));
                plan.normal(
                    &autoscaler,
                    "SuccessfulRescale",
                    format!("New size: {replicas}; reason: {reason}"),
                );
                status.history.record_change(replicas - target.replicas, at_ms);
                status.rescaled(target.replicas, replicas);
                zero::record(&autoscaler, replicas, &mut status);
            } else {
                zero::record(&autoscaler, target.replicas, &mut status);
            }
        }
        Err(cause) => status.fail(ABLE, "FailedGetScale", &cause),
    }
    status.write(plan);

    // A change of an idle autoscaler or of its target triggers the next call.
    if !is_idle {
        let due_ms = sample.map(|sample| millis(sample.next_ms()));
        let next = due_ms.and_then(|due_ms| (due_ms + SAMPLING_MS).checked_sub(now_ms));
        plan.requeue_after(
            key,
            next.filter(|delay| *delay > 0)
                .unwrap_or_else(|| retry_ms(&autoscaler, now_ms - due_ms.unwrap_or(0))),
        );
    }
}

/// Returns the delay before the next look for a sample. It doubles until the next one is due.
fn retry_ms(autoscaler: &Object, since_due_ms: u64) -> u64 {
    let (annotation, default) = SAMPLE_SECONDS;
    let seconds = autoscaler
        .annotation(annotation)
        .and_then(|text| text.parse::<u16>().ok());
    let interval_ms = seconds.map_or(default, u64::from).max(1) * 1000;
    let late_ms = since_due_ms % interval_ms;
    late_ms.max(RETRY_MS).min(interval_ms - late_ms + SAMPLING_MS)
}

/// Returns the leader's sample for this generation of the autoscaler. `docs/internals/autoscaling.md` has its format.
fn latest_sample(autoscaler: &Object, snapshot: &dyn Snapshot, now_ms: u64) -> Option<Value> {
    let name = format!("{}/metrics", autoscaler.name());
    let mut found = snapshot.get(&Key::new(AUTOSCALERS, &autoscaler.key.namespace, &name))?;
    let is_of_this = found.uid() == autoscaler.uid() && found.generation() == autoscaler.generation();
    let sample = found.json["sample"].take();
    (is_of_this && now_ms <= millis(Sample::new(&sample).next_ms()) + MAX_LATE_MS).then_some(sample)
}

/// A change of the target's replicas.
struct Rescale {
    replicas: i64,
    reason: String,
    /// The time from which scaling policies count it.
    at_ms: u64,
}

/// Returns the change that the target needs now, and records the reasons in the status.
fn decide(
    autoscaler: &Object,
    target: &Target<'_>,
    sample: Option<Sample<'_>>,
    status: &mut Status<'_>,
) -> Option<Rescale> {
    let behavior = Behavior::of(autoscaler);
    let current = target.replicas;
    if !autoscaler.has_condition(ABLE, "True") {
        status.set(ABLE, true, "SucceededGetScale", "the target exists");
        status.set_replicas(current, current);
    }
    if current == 0 && behavior.min > 0 {
        status.set_replicas(0, 0);
        status.clear_metrics();
        status.set(
            ACTIVE,
            false,
            "ScalingDisabled",
            "the target has 0 replicas: scale it up to resume autoscaling",
        );
        return None;
    }

    // A sample from before the last change shows the load of another number of pods.
    let sample = sample.filter(|sample| millis(sample.at_ms()) > status.history.last_change_ms())?;
    let at_ms = millis(sample.at_ms());
    status.set_replicas(current, current);
    if let Some(other) = sample.shared_with() {
        let cause = format!("the autoscaler \"{other}\" selects the same pods: delete one of the two");
        status.fail(ACTIVE, "AmbiguousSelector", &cause);
        return None;
    }

    let (replicas, reason) = if current > behavior.max {
        (
            behavior.max,
            "Current number of replicas above Spec.MaxReplicas".to_owned(),
        )
    } else if current < behavior.min {
        (
            behavior.min,
            "Current number of replicas below Spec.MinReplicas".to_owned(),
        )
    } else {
        let (recommended, metric) = recommend(autoscaler, target, sample, status)?;
        let recommended = recommended.max(zero::is_waking(autoscaler, target, at_ms).into());
        match behavior.apply(current, recommended, at_ms, status) {
            more if more > current => (more, format!("{metric} above target")),
            fewer => (fewer, "All metrics below target".to_owned()),
        }
    };
    (replicas != current).then_some(Rescale {
        replicas,
        reason,
        at_ms,
    })
}

/// Returns the highest number of replicas that a metric proposes, and the metric's name. While a metric is unknown, the
/// others cannot scale down.
fn recommend(
    autoscaler: &Object,
    target: &Target<'_>,
    sample: Sample<'_>,
    status: &mut Status<'_>,
) -> Option<(i64, String)> {
    let pods = target.pods();
    let tolerance = Behavior::of(autoscaler).tolerance();
    let specs = HorizontalPodAutoscalerSpec::new(autoscaler.spec()).metrics();
    let shown = HorizontalPodAutoscalerStatus::new(autoscaler.status()).current_metrics();

    let mut highest = None;
    let mut failure = None;
    status.clear_metrics();
    for (at, spec) in specs.iter().enumerate() {
        let metric = Metric::new(spec, sample, at, tolerance.clone());
        match metric.propose(target, &pods) {
            Ok(Proposal { replicas, current }) => {
                let current = current.build();
                let has_moved = shown
                    .get(at)
                    .is_none_or(|shown| metric.has_moved(shown, MetricValueStatus::new(&current)));
                status.add_metric(metric.status(current), has_moved);
                if highest.as_ref().is_none_or(|(most, _)| replicas > *most) {
                    highest = Some((replicas, metric.to_string()));
                }
            }
            Err(cause) => {
                let reason = metric.failure_reason();
                let cause = format!("cannot get {metric}: {cause}");
                status.add_failed_metric(&reason, &cause);
                failure.get_or_insert((reason, cause));
            }
        }
    }

    if let Some((reason, cause)) = failure
        && highest.as_ref().is_none_or(|(replicas, _)| *replicas < target.replicas)
    {
        status.set(ACTIVE, false, &reason, &cause);
        status.warn(
            "FailedComputeMetricsReplicas",
            "the replicas stay as they are while a metric is unknown",
        );
        return None;
    }

    let (replicas, metric) = highest?;
    status.set(
        ACTIVE,
        true,
        "ValidMetricFound",
        &format!("the replicas follow {metric}"),
    );
    Some((replicas, metric))
}

sampan_sdk::export_controller!(Autoscaler);

#[cfg(test)]
mod tests;
