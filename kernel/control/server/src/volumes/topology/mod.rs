//! Volume topology for every scheduler plugin: the nodes that a pod's claims allow become part of its node affinity.
//!
//! The plan that binds a pod also reserves its volumes, at the revisions that were read. So two pods never take the same
//! free volume, send a new claim to two nodes, or share a ReadWriteOncePod claim.
mod csi;
mod demand;

use demand::{ClaimError, MAX_NODES, VolumeDemand, VolumeError};
use sampan_api::{
    Key, Object, Write, storage,
    views::{NodeSelectorTerm, PodSpec},
};
use sampan_sandbox::scheduler::MAX_LABELS;
use sampan_scheduling::{Reservation, VolumeTopology};
use sampan_state::{Snapshot, merge_patch};
use serde_json::{Value, json};
use std::error::Error;

const RESOURCES: [&str; 7] = [
    storage::CLAIMS,
    storage::VOLUMES,
    storage::CLASSES,
    storage::CSI_DRIVERS,
    storage::CSI_NODES,
    storage::ATTACHMENTS,
    csi::CAPACITIES,
];

/// Kubernetes' rules for claims, volumes, classes and CSI drivers.
pub struct VolumeRules;

impl VolumeTopology for VolumeRules {
    fn resources(&self) -> &[&str] {
        &RESOURCES
    }

    fn restrict(&self, pod: &Object, state: &Snapshot) -> Result<Option<Object>, Box<dyn Error>> {
        Ok(allowed_nodes(pod, state)?.map(|nodes| restricted(pod, &nodes)))
    }

    fn reserve(&self, pod: &Object, node: &str, state: &Snapshot, writes: &mut Vec<Write>) -> Reservation {
        let (Ok(demand), Some(node)) = (VolumeDemand::of(pod, state), state.get(&Key::new("nodes", "", node))) else {
            return Reservation::Failed;
        };
        let Some(more) = demand.reserve(&node, writes) else {
            return Reservation::Failed;
        };
        writes.extend(more);
        if demand.awaits_provisioner() {
            Reservation::Provisioning
        } else {
            Reservation::Complete
        }
    }

    fn victims(&self, pod: &Object, state: &Snapshot) -> Vec<Key> {
        let demand = VolumeDemand::of(pod, state);
        demand.iter().flat_map(VolumeDemand::victims).cloned().collect()
    }

    fn expects_volume(&self, pod: &Object, state: &Snapshot) -> bool {
        use ClaimError::{Ending, Provisioning, Unbound};
        let why = VolumeDemand::of(pod, state).err();
        matches!(why, Some(VolumeError::Claim(_, Ending(_) | Provisioning | Unbound)))
    }

    fn note(&self, pod: &Object, state: &Snapshot) -> Option<String> {
        const SHOWN: usize = 5;
        let nodes = allowed_nodes(pod, state).ok()??;
        if nodes.len() == MAX_NODES {
            return Some(format!(
                "Only the first {MAX_NODES} nodes with room for its volumes were tried."
            ));
        }
        let shown = nodes[..nodes.len().min(SHOWN)].join(", ");
        let more = if nodes.len() > SHOWN { ", …" } else { "" };
        Some(format!("Its volumes allow only the node(s) {shown}{more}."))
    }
}

/// Returns the nodes that the volumes of a pod allow; `None` stands for all.
pub(crate) fn allowed_nodes(pod: &Object, state: &Snapshot) -> Result<Option<Vec<String>>, VolumeError> {
    VolumeDemand::of(pod, state)?.nodes(state)
}

/// Returns a pod whose required node affinity allows no other nodes than these.
fn restricted(pod: &Object, nodes: &[String]) -> Object {
    let mut spec = pod.field_value("spec");
    let affinity = PodSpec::new(&spec).affinity().node_affinity();
    let own = affinity
        .required_during_scheduling_ignored_during_execution()
        .node_selector_terms();

    let mut terms = Vec::new();
    for term in own.json().as_array().map_or(&[Value::Null][..], Vec::as_slice) {
        let term = NodeSelectorTerm::new(term);
        // An empty term matches no node.
        for names in nodes.chunks(MAX_LABELS).filter(|_| *term.json() != json!({})) {
            let mut fields = term.match_fields().as_slice().to_vec();
            fields.push(json!({"key": "metadata.name", "operator": "In", "values": names}));
            terms.push(json!({"matchExpressions": term.match_expressions().json(), "matchFields": fields}));
        }
    }

    let affinity = json!({"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": terms}});
    merge_patch(&mut spec, &json!({"affinity": {"nodeAffinity": affinity}}));
    pod.clone().with_field("spec", &spec)
}
