//! The leader samples the metrics that HorizontalPodAutoscalers name, and controllers read the samples from their
//! snapshot.
//!
//! Samples stay in the leader's memory: they are outdated within seconds, and a new leader takes its own. Without
//! autoscalers that need samples, no timer runs and no node is called.
mod adapter;
pub mod custom_target;
mod exposition;
mod metric_spec;
mod sampler;
mod scrape;
mod store;
mod usage;

pub use adapter::ExtensionClient;
pub use store::SampleStore;

use crate::node_clients::NodeClients;
use futures::{
    StreamExt,
    future::{AbortHandle, abortable},
    stream::FuturesUnordered,
};
use sampan_api::{
    ApiError, Key, Object, Selection,
    views::{HorizontalPodAutoscalerSpec, HorizontalPodAutoscalerStatus},
};
use sampan_kinds::horizontal_pod_autoscaler::sample_seconds;
use sampan_replica::leads;
use std::{collections::HashMap, sync::Arc, time::Duration};
use tokio_util::sync::CancellationToken;
use usage::UsageCache;

const AUTOSCALERS: &str = "horizontalpodautoscalers.autoscaling";

const SCALED_TO_ZERO: &str = "ScaledToZero";

/// Timeout for a node or a pod.
const TIMEOUT: Duration = Duration::from_secs(3);

/// Delay before the autoscalers are listed again.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// A value of a metric of one pod.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Reading {
    Gauge(f64),
    /// `at_ms` is by a monotonic clock, which is the same for all readings of the pod.
    Counter {
        total: f64,
        at_ms: u64,
    },
}

/// Why a pod has no value.
#[derive(Clone, Debug, thiserror::Error)]
enum ReadError {
    #[error("{}", .0.message)]
    Node(#[from] ApiError),
    #[error("{0} did not answer within {seconds} s", seconds = TIMEOUT.as_secs())]
    Timeout(String),
    #[error("it has no running container \"{0}\"")]
    NoContainer(String),
    #[error("its node cannot measure containers, which needs root and cgroups")]
    NoCgroup,
    #[error("the port of its metrics is unknown: set its number in the annotation prometheus.io/port")]
    NoPort,
    #[error("only plain HTTP is supported: remove the annotation prometheus.io/scheme")]
    Scheme,
    #[error("the request for its metrics failed: {0}")]
    Http(String),
    #[error("its metrics are larger than {} MiB", exposition::MAX_BYTES >> 20)]
    TooLarge,
    #[error("a line of the metric is not in Prometheus' text format, or its value is not finite")]
    Malformed,
    #[error("it reports no series with this name and these labels")]
    NoSeries,
    #[error("a rate needs two samples in a row: wait for the next one")]
    NoRate,
}

/// Samples the metrics of all autoscalers while this member leads, until the server closes.
pub async fn run(
    nodes: Arc<NodeClients>,
    extensions: impl ExtensionClient,
    samples: Arc<SampleStore>,
    closing: CancellationToken,
) {
    let mut leadership = nodes.replica.leadership();
    while let Some(Some(term)) = closing.run_until_cancelled(leads(&mut leadership)).await {
        let lost = async { drop(leadership.wait_for(|now| *now != Some(term)).await) };
        tokio::select! {
            () = closing.cancelled() => return,
            () = lost => {}
            () = follow(&nodes, &extensions, &samples) => {}
        }
        samples.clear();
        closing.run_until_cancelled(tokio::time::sleep(RETRY_DELAY)).await;
    }
}

/// Runs one sampler for each autoscaler that is not idle. Returns when changes were missed.
async fn follow(nodes: &NodeClients, extensions: &dyn ExtensionClient, samples: &SampleStore) {
    let state = nodes.replica.snapshot();
    let Ok(mut changes) = nodes.replica.watch_only(state.revision(), vec![AUTOSCALERS.to_owned()]) else {
        return;
    };
    let mut changed: Vec<Key> = state.list(&Selection::of(AUTOSCALERS)).map(|(key, _)| key).collect();
    drop(state);

    let usage = UsageCache::default();
    // The samplers share this task, so that thousands of them take one thread at most.
    let mut samplers = FuturesUnordered::new();
    let mut running: HashMap<Key, (Arc<Object>, AbortHandle)> = HashMap::new();
    loop {
        for key in changed.drain(..) {
            let autoscaler = nodes.replica.snapshot().get(&key);
            let autoscaler = autoscaler.filter(|autoscaler| !is_idle(autoscaler));
            if autoscaler.as_deref().map(version) == running.get(&key).map(|(known, _)| version(known)) {
                continue;
            }
            if let Some((_, sampler)) = running.remove(&key) {
                sampler.abort();
                samples.remove(&key);
                usage.clear();
            }
            if let Some(autoscaler) = autoscaler {
                let (sampler, handle) = abortable(sampler::run(
                    nodes,
                    extensions,
                    samples,
                    &usage,
                    key.clone(),
                    autoscaler.clone(),
                ));
                samplers.push(sampler);
                running.insert(key, (autoscaler, handle));
            }
        }

        tokio::select! {
            batch = changes.next() => match batch {
                Some(batch) => changed.extend(batch.events.iter().map(|event| event.key.clone())),
                None => return,
            },
            Some(_) = samplers.next() => {}
        }
    }
}

/// Returns the parts of an autoscaler whose change needs a new sampler.
fn version(autoscaler: &Object) -> (&str, i64, Option<u64>) {
    (
        &autoscaler.metadata.uid,
        autoscaler.metadata.generation,
        sample_seconds(&autoscaler.metadata),
    )
}

/// Returns true if no sample can change anything: the controller has settled at zero replicas, and all metrics are those of the
/// target's own pods. A first replica changes the status. The controller `autoscaler` waits for no sample in this state.
fn is_idle(autoscaler: &Object) -> bool {
    if !autoscaler.may_mention("status", SCALED_TO_ZERO) {
        return false;
    }

    let status = autoscaler.field_value("status");
    let status = HorizontalPodAutoscalerStatus::new(&status);
    let holds = |kind: &str| {
        let found = status.conditions().iter().find(|one| one.type_() == kind);
        found.filter(|one| one.status() == "True")
    };
    // A count that is missing is not known to be zero.
    status.json()[HorizontalPodAutoscalerStatus::CURRENT_REPLICAS] == 0
        && status.json()[HorizontalPodAutoscalerStatus::DESIRED_REPLICAS] == 0
        && holds(SCALED_TO_ZERO).is_some()
        && holds("AbleToScale").is_some()
        && holds("ScalingActive")
            .is_some_and(|active| active.observed_generation() == Some(autoscaler.metadata.generation))
        && measures_only_its_target(HorizontalPodAutoscalerSpec::new(&autoscaler.field_value("spec")))
}

fn measures_only_its_target(spec: HorizontalPodAutoscalerSpec<'_>) -> bool {
    !spec
        .metrics()
        .iter()
        .any(|metric| matches!(metric.type_(), "Object" | "External"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_an_autoscaler_that_has_settled_at_zero_needs_no_samples() {
        let conditions = ["AbleToScale", "ScalingActive", SCALED_TO_ZERO]
            .map(|kind| json!({"type": kind, "status": "True", "observedGeneration": 2}));
        let idle = json!({"apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler",
            "metadata": {"name": "a", "generation": 2}, "spec": {"metrics": [{"type": "Resource"}]},
            "status": {"currentReplicas": 0, "desiredReplicas": 0, "conditions": conditions}});
        assert!(is_idle(&Object::from_value(&idle).unwrap()));
        for (path, value) in [
            ("/metadata/generation", json!(3)),
            ("/spec/metrics/0/type", json!("External")),
            ("/status/currentReplicas", json!(1)),
            ("/status/desiredReplicas", json!(1)),
            ("/status/conditions/0/status", json!("False")),
            ("/status/conditions/1/status", json!("False")),
            ("/status/conditions/2/status", json!("False")),
        ] {
            let mut changed = idle.clone();
            *changed.pointer_mut(path).unwrap() = value;
            assert!(!is_idle(&Object::from_value(&changed).unwrap()), "{path}");
        }
    }
}
