//! Where a volume is restored: its first pod is restic's, but the application has to be able to run there.
use crate::{
    nodes::{is_ready, node_of},
    steps::{CLAIMS, claimants, volume_of},
};
use backup_model::job;
use sampan_sdk::{
    Value,
    controller::{Key, Object, Query, Snapshot},
    serde_json::json,
    views::{NodeSpec, PodSpec, StatefulSetSpec, Volume},
};

pub const DEPLOYMENTS: &str = "deployments.apps";
pub const STATEFUL_SETS: &str = "statefulsets.apps";

/// The pods that need a claim.
struct Consumer {
    spec: Value,
    claims: Vec<String>,
}

/// Sends restic's pod to the wanted node, or else to that of the claim's old volume, or else to where its pods can run.
pub fn constrain(pod: &mut Value, wanted: Option<&str>, key: &Key, claim: Option<&Object>, snapshot: &dyn Snapshot) {
    let ready_node = |volume: Object| node_of(&volume).filter(|node| is_ready(node, snapshot));
    let old = claim.and_then(|claim| volume_of(claim, snapshot));
    let consumer = consumer(key, snapshot);
    let of_sibling = |name: &String| {
        ready_node(volume_of(
            &snapshot.get(&Key::new(CLAIMS, &key.namespace, name))?,
            snapshot,
        )?)
    };
    let node = wanted.map(str::to_owned).or_else(|| old.and_then(ready_node));
    let node = node.or_else(|| consumer.as_ref()?.claims.iter().find_map(of_sibling));

    let pinned = |node: &str| {
        let term = json!({"matchFields": [{"key": "metadata.name", "operator": "In", "values": [node]}]});
        json!({"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [term]}}})
    };
    if let Some(node) = node {
        // With `nodeName` no scheduler would select the node for the volume.
        pod[PodSpec::AFFINITY] = pinned(&node);
        pod[PodSpec::TOLERATIONS] = json!([{"operator": "Exists"}]);
    } else if let Some(consumer) = consumer {
        let spec = PodSpec::new(&consumer.spec);
        let own = json!({"nodeAffinity": spec.affinity().node_affinity().json()});
        let node = Some(spec.node_name()).filter(|node| is_ready(node, snapshot));
        pod[PodSpec::AFFINITY] = node.map_or(own, pinned);
        pod[PodSpec::NODE_SELECTOR] = spec.node_selector().json().clone();
        pod[PodSpec::TOLERATIONS] = spec.tolerations().json().clone();
    } else if all_nodes_have_taints(snapshot) {
        job::tolerate_taints(pod);
    }
}

fn all_nodes_have_taints(snapshot: &dyn Snapshot) -> bool {
    let nodes = snapshot.list(&Query::all("nodes").only(&["spec.taints"]));
    nodes.iter().all(|node| !NodeSpec::new(node.spec()).taints().is_empty())
}

/// Returns a pod that names a claim, or else the template of a workload that is scaled to zero.
fn consumer(key: &Key, snapshot: &dyn Snapshot) -> Option<Consumer> {
    let of_spec = |spec: PodSpec<'_>| {
        let sources = spec.volumes().iter().map(Volume::persistent_volume_claim);
        let names = sources
            .filter(|source| source.is_set())
            .map(|source| source.claim_name());
        Consumer {
            spec: spec.json().clone(),
            claims: names.map(str::to_owned).collect(),
        }
    };
    let ordinal = key.name.rsplit('-').next().unwrap_or_default();
    let of_workload = |workload: &Object| {
        // A Deployment has its template in the same field.
        let spec = StatefulSetSpec::new(workload.spec());
        let mut consumer = of_spec(spec.template().spec());
        let templates = spec.volume_claim_templates().iter();
        consumer
            .claims
            .extend(templates.map(|template| format!("{}-{}-{ordinal}", template.metadata().name(), workload.name())));
        consumer
    };

    if let Some(pod) = claimants(&key.namespace, &key.name, snapshot).first() {
        return Some(of_spec(PodSpec::new(pod.spec())));
    }
    let workloads =
        [DEPLOYMENTS, STATEFUL_SETS].map(|resource| snapshot.list(&Query::in_namespace(resource, &key.namespace)));
    workloads
        .iter()
        .flatten()
        .map(of_workload)
        .find(|consumer| consumer.claims.contains(&key.name))
}
