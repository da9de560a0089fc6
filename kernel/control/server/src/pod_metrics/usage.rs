//! Reads the processor time and memory of pods from their nodes, with one call of a node for all autoscalers.
use super::{ReadError, Reading, TIMEOUT};
use crate::node_clients::NodeClients;
use parking_lot::Mutex;
use sampan_api::{
    Object,
    pod_model::containers,
    rpc,
    views::{Container, PodSpec},
};
use std::{collections::HashMap, sync::Arc};
use tokio::sync::OnceCell;

type Response = Arc<OnceCell<Result<rpc::NodeUsage, ReadError>>>;

/// The time of the latest sample, and the responses for it by node.
#[derive(Default)]
pub struct UsageCache(Mutex<(u64, HashMap<String, Response>)>);

impl UsageCache {
    pub fn clear(&self) {
        *self.0.lock() = Default::default();
    }

    fn response(&self, node: &str, at_ms: u64) -> Response {
        let (latest_ms, responses) = &mut *self.0.lock();
        // Samplers that start within one second share the responses, too.
        if at_ms / 1000 != *latest_ms / 1000 {
            *latest_ms = at_ms;
            responses.clear();
        }
        responses.entry(node.to_owned()).or_default().clone()
    }

    /// Returns whether a pod's node says that it sleeps.
    pub(super) async fn is_asleep(&self, nodes: &NodeClients, pod: &Object, at_ms: u64) -> bool {
        let (node, _) = placement(pod);
        let response = self.response(&node, at_ms);
        let usage = response.get_or_init(|| fetch(nodes, &node)).await;
        let is_it = |known: &rpc::PodUsage| known.asleep && known.uid == pod.metadata.uid;
        usage.as_ref().is_ok_and(|node| node.pods.iter().any(is_it))
    }

    /// Reads `cpu` in seconds or `memory` in bytes, of one container or of all containers and sidecars.
    pub(super) async fn read(
        &self,
        nodes: &NodeClients,
        pod: &Object,
        resource: &str,
        only: Option<&str>,
        at_ms: u64,
    ) -> Result<Reading, ReadError> {
        let (node, containers) = placement(pod);
        let response = self.response(&node, at_ms);
        let node = response
            .get_or_init(|| fetch(nodes, &node))
            .await
            .as_ref()
            .map_err(Clone::clone)?;

        let running = node.pods.iter().find(|known| known.uid == pod.metadata.uid);
        let mut sum = 0.0;
        for name in only.map_or(containers, |name| vec![name.to_owned()]) {
            let container = running.and_then(|pod| pod.containers.iter().find(|known| known.name == name));
            let container = container.ok_or(ReadError::NoContainer(name))?;
            let value = if resource == "cpu" {
                container.cpu_micros
            } else {
                container.memory_bytes
            };
            sum += value.ok_or(ReadError::NoCgroup)? as f64;
        }

        Ok(match resource {
            "cpu" => Reading::Counter {
                total: sum / 1e6,
                at_ms: node.at_ms,
            },
            _ => Reading::Gauge(sum),
        })
    }
}

/// Returns the name of a pod's node, and those of its containers and sidecars.
fn placement(pod: &Object) -> (String, Vec<String>) {
    let spec = pod.field_value("spec");
    let names = containers::long_running(&spec).map(|container| Container::new(container).name());
    (
        PodSpec::new(&spec).node_name().to_owned(),
        names.map(str::to_owned).collect(),
    )
}

async fn fetch(nodes: &NodeClients, name: &str) -> Result<rpc::NodeUsage, ReadError> {
    let mut node = nodes.node_named(name)?;
    let call = node.client.usage(rpc::UsageRequest {
        node: name.to_owned(),
        details: false,
    });
    let response = tokio::time::timeout(TIMEOUT, call).await;
    let response = response.map_err(|_| ReadError::Timeout(format!("node \"{name}\"")))?;
    let mut response = response.map_err(|status| node.explain(status))?.into_inner();
    Ok(response.nodes.pop().unwrap_or_default())
}
