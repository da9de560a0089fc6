//! The kinds of `metrics.k8s.io`. They are not stored: each request takes two samples of the nodes' counters.
use super::Reader;
use futures::future::{BoxFuture, join_all};
use sampan_api::{
    ApiError, Key, Object, Reason, Selection, kinds, rpc,
    time::Timestamp,
    views::{NodeMetrics, PodMetrics, PodSpec},
};
use serde_json::{Value, json};
use std::{collections::BTreeMap, sync::Arc, time::Duration};

const GROUP: &str = ".metrics.k8s.io";

/// Time between the two samples.
const WINDOW: Duration = Duration::from_millis(500);

/// Timeout of a node's answer.
const TIMEOUT: Duration = Duration::from_secs(3);

/// The source of the nodes' counters.
pub trait NodeCounters: Send + Sync {
    /// Takes a sample of a node's counters.
    fn counters<'a>(&'a self, node: &'a str) -> BoxFuture<'a, Result<rpc::UsageResponse, ApiError>>;
}

/// Two samples of a node, with their pods sorted by uid.
struct Samples {
    first: rpc::NodeUsage,
    second: rpc::NodeUsage,
}

/// Returns the stored resource whose objects a resource measures.
fn measured(resource: &str) -> Option<&str> {
    resource
        .strip_suffix(GROUP)
        .filter(|stored| matches!(*stored, "pods" | "nodes"))
}

impl Reader {
    pub(super) async fn get_metrics(&self, key: &Key) -> Result<rpc::Object, ApiError> {
        let of = Key::new(measured(&key.resource).unwrap_or_default(), &key.namespace, &key.name);
        let object = self.replica.snapshot().require(&of)?;
        let node = node_of(&object);
        let now = self.replica.now_millis();

        let samples = if node.is_empty() {
            None
        } else {
            Some(self.sample(&node).await?)
        };
        let metrics = samples.and_then(|samples| samples.metrics(&key.resource, &object, now));
        let message = || format!("{key} not found: nothing of it runs, or its node has no cgroups to measure it");
        metrics.ok_or_else(|| ApiError::new(Reason::NotFound, message()))
    }

    /// Lists the metrics of the selected objects, without those of nodes that do not answer. There are no pages.
    pub(super) async fn list_metrics(&self, selection: &Selection) -> Result<rpc::ListResponse, ApiError> {
        let stored = Selection {
            resource: measured(&selection.resource).unwrap_or_default().to_owned(),
            ..selection.clone()
        };
        let state = self.replica.snapshot();
        let objects: Vec<(String, Arc<Object>)> = state.list(&stored).map(|(_, one)| (node_of(&one), one)).collect();
        let revision = state.revision();
        drop(state);

        let mut nodes: Vec<&str> = objects.iter().map(|(node, _)| node.as_str()).collect();
        nodes.retain(|node| !node.is_empty());
        nodes.sort_unstable();
        nodes.dedup();
        let samples = join_all(nodes.iter().map(|node| self.sample(node)).collect::<Vec<_>>()).await;
        let samples: BTreeMap<_, _> = nodes.into_iter().zip(samples).collect();

        let now = self.replica.now_millis();
        let metrics = objects.iter().filter_map(|(node, object)| {
            let samples = samples.get(node.as_str())?.as_ref().ok()?;
            samples.metrics(&selection.resource, object, now)
        });
        Ok(rpc::ListResponse {
            revision,
            objects: metrics.collect(),
            ..rpc::ListResponse::default()
        })
    }

    async fn sample(&self, node: &str) -> Result<Samples, ApiError> {
        let first = self.counters(node).await?;
        tokio::time::sleep(WINDOW).await;
        let second = self.counters(node).await?;
        Ok(Samples { first, second })
    }

    async fn counters(&self, node: &str) -> Result<rpc::NodeUsage, ApiError> {
        let response = tokio::time::timeout(TIMEOUT, self.nodes.counters(node)).await;
        let late = |_| ApiError::unavailable(format!("node \"{node}\" did not answer within {TIMEOUT:?}"));
        let mut usage = response.map_err(late)??.nodes.pop().unwrap_or_default();
        usage.pods.sort_unstable_by(|a, b| a.uid.cmp(&b.uid));
        Ok(usage)
    }
}

/// Returns the name of a node, or of a pod's node; empty for a pod without one.
fn node_of(object: &Object) -> String {
    match object.kind.as_str() {
        "Node" => object.metadata.name.clone(),
        _ => PodSpec::new(&object.field_value("spec")).node_name().to_owned(),
    }
}

impl Samples {
    /// Returns the metrics of a pod or a node, if both samples have its figures.
    fn metrics(&self, resource: &str, of: &Object, now_ms: u64) -> Option<rpc::Object> {
        let namespace = &of.metadata.namespace;
        let name = &of.metadata.name;
        let mut metrics = Object::new(kinds::of_resource(resource)?, namespace, name);
        if of.kind == "Node" {
            let Samples { first, second } = self;
            metrics.set_field(
                NodeMetrics::USAGE.name,
                &self.usage(first.cpu_micros, second.cpu_micros, second.memory_bytes)?,
            );
        } else {
            metrics.set_field(PodMetrics::CONTAINERS.name, &self.containers(&of.metadata.uid)?);
        }

        let now = Timestamp::from_millis(now_ms);
        metrics.metadata.labels.clone_from(&of.metadata.labels);
        metrics.metadata.creation_timestamp = Some(now);
        metrics.set_field(PodMetrics::TIMESTAMP.name, &now);
        metrics.set_field(PodMetrics::WINDOW.name, &format!("{}ms", self.window_ms()));
        Some(rpc::Object::new(&Key::new(resource, namespace, name), &metrics))
    }

    fn containers(&self, uid: &str) -> Option<Vec<Value>> {
        let [before, now] = [&self.first, &self.second].map(|node| {
            let found = node.pods.binary_search_by(|pod| pod.uid.as_str().cmp(uid));
            node.pods.get(found.ok()?)
        });
        let one = |container: &rpc::ContainerUsage| {
            let earlier = before?.containers.iter().find(|known| known.name == container.name)?;
            let usage = self.usage(earlier.cpu_micros, container.cpu_micros, container.memory_bytes)?;
            Some(json!({"name": container.name, "usage": usage}))
        };
        now?.containers.iter().map(one).collect()
    }

    /// Returns the figures in the units of Kubernetes' metrics server.
    fn usage(&self, cpu_before: Option<u64>, cpu: Option<u64>, memory: Option<u64>) -> Option<Value> {
        // The counter of a container that was restarted has begun again.
        let micros = cpu?.saturating_sub(cpu_before?);
        let nanocores = micros.saturating_mul(1_000_000).checked_div(self.window_ms())?;
        Some(json!({"cpu": format!("{nanocores}n"), "memory": format!("{}Ki", memory? >> 10)}))
    }

    fn window_ms(&self) -> u64 {
        self.second.at_ms.saturating_sub(self.first.at_ms)
    }
}
