//! Takes the samples of one autoscaler: reads each metric from its pods or its adapter, and turns counters into rates.
use super::{
    ExtensionClient, ReadError, Reading, SampleStore,
    adapter::{self, Adapter},
    custom_target::CustomTarget,
    exposition::SeriesSum,
    measures_only_its_target, metric_spec,
    scrape::scrape,
    usage::UsageCache,
};
use crate::node_clients::NodeClients;
use futures::future::join_all;
use sampan_api::{
    ApiError, Key, LabelSelector, Object, Reason, Selection, dormant, kinds,
    views::{CrossVersionObjectReference, DeploymentSpec, HorizontalPodAutoscalerSpec, MetricSpec, PodStatus},
};
use sampan_kinds::horizontal_pod_autoscaler::{has_pods, is_custom, sample_seconds};
use serde::Serialize;
use serde_json::json;
use std::{
    collections::{BTreeMap, HashMap},
    hash::{BuildHasher, RandomState},
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::sync::Semaphore;

/// With this label set to `true`, a pod reports external metrics to autoscalers.
const EXPORTERS: &str = "sampan.dev/external-metrics=true";

/// Stands for a pod in the values of an adapter's `Object` or `External` metric, which controllers add up.
const OF_ADAPTER: &str = "adapter";

/// Concurrent requests to pods for one autoscaler.
const MAX_SCRAPES: usize = 32;

/// Pods that have not been scraped after this time have no value in the sample.
const SCRAPES_TIMEOUT: Duration = Duration::from_secs(10);

type Pods = Result<Vec<Arc<Object>>, ApiError>;

/// The values of one metric in a sample.
#[derive(Default, Serialize)]
struct Measured {
    /// Thousandths of the metric's unit, by the uids of pods.
    pods: BTreeMap<String, i64>,
    /// The cause of the first missing value.
    problem: Option<String>,
    /// The readings, for the rates of the next sample.
    #[serde(skip)]
    readings: HashMap<String, Reading>,
}

struct Sampler<'a> {
    nodes: &'a NodeClients,
    extensions: &'a dyn ExtensionClient,
    usage: &'a UsageCache,
    spec: HorizontalPodAutoscalerSpec<'a>,
    namespace: &'a str,
    scrapes: Semaphore,
    started: Instant,
}

/// Publishes samples until the future is dropped.
pub async fn run(
    nodes: &NodeClients,
    extensions: &dyn ExtensionClient,
    store: &SampleStore,
    usage: &UsageCache,
    key: Key,
    autoscaler: Arc<Object>,
) {
    let spec = autoscaler.field_value("spec");
    let spec = HorizontalPodAutoscalerSpec::new(&spec);
    let metrics = spec.metrics();
    let Some(seconds) = sample_seconds(&autoscaler.metadata).filter(|_| metrics.json().is_array()) else {
        return;
    };
    let sampler = Sampler {
        nodes,
        extensions,
        usage,
        spec,
        namespace: &key.namespace,
        scrapes: Semaphore::new(MAX_SCRAPES),
        started: Instant::now(),
    };

    let mut at_ms = nodes.replica.now_millis();
    // The controller polls until the first sample, so that comes at once if there is no rate to wait for.
    let mut since_ms = sampler.has_nothing_to_measure().then_some(at_ms);
    let mut measured: Vec<Measured> = metrics.iter().map(|_| Measured::default()).collect();
    let interval_ms = seconds * 1000;
    let own_offset_ms = RandomState::new().hash_one(&key) % interval_ms;

    loop {
        let adapted = sampler.count_adapted();
        // KEDA keeps idle workloads at 0 replicas, and each request to it may cost one to a paid service.
        if adapted > 0 && spec.min_replicas() != 0 && sampler.has_no_replicas() {
            store.remove(&key);
            tokio::time::sleep(Duration::from_millis(interval_ms)).await;
            at_ms = nodes.replica.now_millis();
            continue;
        }

        let pods = sampler.pods_of(spec.scale_target_ref());
        let shared_with = store.select(
            &key,
            pods.iter().flatten().map(|pod| pod.metadata.name.clone()).collect(),
        );
        let each = metrics.iter().zip(measured);
        measured = join_all(each.map(|(metric, before)| sampler.measure(metric, &pods, before, at_ms))).await;

        // Samples are due at multiples of the interval, so that autoscalers share the calls of nodes. A rate over less
        // than a third of the interval would be imprecise. Requests to adapters share nothing, and are spread over the interval.
        let offset_ms = if adapted == metrics.len() { own_offset_ms } else { 0 };
        let now_ms = nodes.replica.now_millis();
        let next_ms = (now_ms + interval_ms / 3 + offset_ms).next_multiple_of(interval_ms) - offset_ms;
        // The first readings only start the rates.
        if let Some(since_ms) = since_ms {
            let sample = json!({"sinceMs": since_ms, "atMs": at_ms, "nextMs": next_ms, "sharedWith": shared_with,
                "metrics": measured});
            store.publish(&key, &autoscaler, &sample);
        }

        tokio::time::sleep(Duration::from_millis(next_ms - now_ms)).await;
        (since_ms, at_ms) = (Some(at_ms), next_ms);
    }
}

impl Sampler<'_> {
    fn has_nothing_to_measure(&self) -> bool {
        self.spec.min_replicas() == 0 && measures_only_its_target(self.spec) && self.has_no_replicas()
    }

    fn has_no_replicas(&self) -> bool {
        let reference = self.spec.scale_target_ref();
        // All built-in kinds that can be scaled have their replicas where a Deployment has.
        let is_empty = |target: Arc<Object>| DeploymentSpec::new(&target.field_value("spec")).replicas() == 0;
        !is_custom(reference.json()) && self.object(reference).is_ok_and(is_empty)
    }

    /// Returns the number of metrics that have an adapter.
    fn count_adapted(&self) -> usize {
        self.spec
            .metrics()
            .iter()
            .filter_map(|metric| self.adapter(metric))
            .count()
    }

    fn adapter(&self, metric: MetricSpec<'_>) -> Option<Adapter> {
        Adapter::of(metric, &self.nodes.replica.snapshot())
    }

    /// The metrics that pods report keep working when an adapter is installed for others.
    async fn measure(&self, metric: MetricSpec<'_>, of_target: &Pods, before: Measured, at_ms: u64) -> Measured {
        let of_pods = self.measure_pods(metric, of_target, before, at_ms);
        let Some(adapter) = self.adapter(metric) else {
            return of_pods.await;
        };
        let of_adapter = self.ask(&adapter, metric, of_target);
        let reported = |measured: Measured| Some(measured).filter(|measured| !measured.readings.is_empty());
        let measured = if metric.type_() == "External" {
            // Exporters come first, since KEDA answers an unknown metric as it does a failure.
            match reported(of_pods.await) {
                Some(measured) => Ok(measured),
                None => of_adapter.await,
            }
        } else {
            match of_adapter.await {
                Err(error) if error.reason == Reason::NotFound => reported(of_pods.await).ok_or(error),
                answer => answer,
            }
        };
        measured.unwrap_or_else(|error| Measured {
            problem: Some(error.message),
            ..Measured::default()
        })
    }

    async fn ask(&self, adapter: &Adapter, metric: MetricSpec<'_>, of_target: &Pods) -> Result<Measured, ApiError> {
        let selector = self.selector_of(self.spec.scale_target_ref())?.unwrap_or_default();
        let target = adapter::target(metric, self.namespace, &selector, &self.nodes.replica.snapshot())?;
        let values = adapter.read(self.extensions, &target).await?;
        let pods = if metric.type_() == "Pods" {
            let by_name: HashMap<String, i64> = values.into_iter().collect();
            let pods = of_target.iter().flatten().map(|pod| &pod.metadata);
            pods.filter_map(|pod| Some((pod.uid.clone(), *by_name.get(&pod.name)?)))
                .collect()
        } else {
            let sum = values.iter().fold(0_i64, |sum, (_, value)| sum.saturating_add(*value));
            BTreeMap::from([(OF_ADAPTER.to_owned(), sum)])
        };
        Ok(Measured {
            pods,
            ..Measured::default()
        })
    }

    async fn measure_pods(&self, metric: MetricSpec<'_>, of_target: &Pods, before: Measured, at_ms: u64) -> Measured {
        let mut measured = Measured::default();
        let is_external = metric.type_() == "External";
        let described = metric.object().described_object();
        let pods = match metric.type_() {
            "External" => LabelSelector::parse(EXPORTERS).map(|labels| self.selected(labels)),
            "Object" if has_pods(described.json()) => self.pods_of(described),
            "Object" => Err(ApiError::bad_request(
                "an object of this kind needs an adapter that serves custom.metrics.k8s.io",
            )),
            _ => of_target.clone(),
        };
        let mut pods = pods.unwrap_or_else(|error| {
            measured.problem = Some(error.message);
            Vec::new()
        });
        pods.retain(|pod| {
            pod.metadata.deletion_timestamp.is_none() && PodStatus::new(&pod.field_value("status")).phase() == "Running"
        });

        let readings = join_all(pods.iter().map(|pod| self.read(metric, pod, at_ms))).await;
        for (pod, reading) in pods.iter().zip(readings) {
            let uid = &pod.metadata.uid;
            let value = reading.and_then(|reading| {
                measured.readings.insert(uid.clone(), reading);
                thousandths(reading, before.readings.get(uid)).ok_or(ReadError::NoRate)
            });
            match value {
                Ok(value) => drop(measured.pods.insert(uid.clone(), value)),
                // Each exporter has only some of the external metrics.
                Err(ReadError::NoSeries) if is_external => {}
                Err(error) => {
                    measured
                        .problem
                        .get_or_insert_with(|| format!("pod {}: {error}", pod.metadata.name));
                }
            }
        }

        if is_external && measured.pods.is_empty() && measured.problem.is_none() {
            measured.problem = Some(format!(
                "no running pod with the label {EXPORTERS} reports it, and no APIService serves external.metrics.k8s.io"
            ));
        }
        measured
    }

    async fn read(&self, metric: MetricSpec<'_>, pod: &Object, at_ms: u64) -> Result<Reading, ReadError> {
        if let Some((resource, container)) = metric_spec::resource(metric) {
            return self.usage.read(self.nodes, pod, resource, container, at_ms).await;
        }

        // A sleeper has no load, and a scrape would wake it. Other types of metrics are not about the pod itself.
        let may_sleep = metric.type_() == "Pods" && dormant::has_handler(&pod.metadata);
        if may_sleep && self.usage.is_asleep(self.nodes, pod, at_ms).await {
            return Ok(Reading::Gauge(0.0));
        }

        let mut sum = SeriesSum::new(
            metric_spec::identifier(metric).name(),
            metric_spec::series_selector(metric)?,
        );
        let permit = tokio::time::timeout(SCRAPES_TIMEOUT, self.scrapes.acquire()).await;
        let _permit = permit.map_err(|_| ReadError::Timeout("the pods before it".to_owned()))?;
        // Boxed, since most pods of a large target only wait for a permit.
        Box::pin(scrape(self.nodes, pod, &mut sum)).await?;
        sum.finish(self.started.elapsed().as_millis() as u64)
    }

    /// Returns the pod that a reference names, or the pods that its object selects.
    fn pods_of(&self, reference: CrossVersionObjectReference<'_>) -> Pods {
        if reference.kind() == "Pod" && !is_custom(reference.json()) {
            return Ok(vec![self.object(reference)?]);
        }
        let labels = self.selector_of(reference)?;
        Ok(labels.map(|labels| self.selected(labels)).unwrap_or_default())
    }

    fn selector_of(&self, reference: CrossVersionObjectReference<'_>) -> Result<Option<LabelSelector>, ApiError> {
        if is_custom(reference.json()) {
            let target = CustomTarget::of(reference, self.namespace, &self.nodes.replica.snapshot())?;
            return Ok(Some(target.selector));
        }
        self.object(reference).map(|object| LabelSelector::of(&object))
    }

    fn object(&self, reference: CrossVersionObjectReference<'_>) -> Result<Arc<Object>, ApiError> {
        let key = Key::new(
            kinds::of_name(reference.kind())?.resource,
            self.namespace,
            reference.name(),
        );
        self.nodes.replica.snapshot().require(&key)
    }

    fn selected(&self, labels: LabelSelector) -> Vec<Arc<Object>> {
        let selection = Selection {
            namespace: self.namespace.to_owned(),
            labels,
            ..Selection::of("pods")
        };
        self.nodes
            .replica
            .snapshot()
            .list(&selection)
            .map(|(_, pod)| pod)
            .collect()
    }
}

/// Returns a gauge's value or a counter's increase per second; `None` for a counter that is new or was reset.
fn thousandths(reading: Reading, before: Option<&Reading>) -> Option<i64> {
    let value = match (reading, before) {
        (Reading::Gauge(value), _) => value,
        (
            Reading::Counter { total, at_ms },
            Some(&Reading::Counter {
                total: earlier,
                at_ms: since_ms,
            }),
        ) if total >= earlier && at_ms > since_ms => (total - earlier) * 1000.0 / (at_ms - since_ms) as f64,
        _ => return None,
    };
    Some((value * 1000.0).round() as i64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_counter_has_a_rate_unless_it_or_its_clock_started_again() {
        let counter = |total, at_ms| Reading::Counter { total, at_ms };
        let before = counter(10.0, 5000);
        assert_eq!(thousandths(counter(13.0, 20_000), Some(&before)), Some(200));
        assert_eq!(thousandths(counter(13.0, 20_000), None), None);
        assert_eq!(thousandths(counter(1.0, 20_000), Some(&before)), None);
        assert_eq!(thousandths(counter(13.0, 5000), Some(&before)), None);
        assert_eq!(thousandths(Reading::Gauge(1.5), None), Some(1500));
    }
}
