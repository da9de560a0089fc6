//! Volume topology for every scheduler plugin: the nodes that a pod's claims allow become part of its node affinity.
//!
//! The plan that binds a pod also reserves its volumes, at the revisions that were read. So two pods never take the same
//! free volume, send a new claim to two nodes, or share a ReadWriteOncePod claim.
mod csi;
mod demand;

use super::SchedulingLoop;
use crate::{
    mirror::Mirror,
    pod_spec::{LimitExceeded, PodInfo, PodState},
};
use demand::{ClaimError, MAX_NODES, VolumeDemand, VolumeError};
use sampan_api::{
    Key, Object, Write,
    storage::{self, PodClaim},
};
use sampan_sandbox::scheduler::{MAX_LABELS, PodId};
use sampan_state::{Snapshot, merge_patch};
use serde_json::{Value, json};
use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
};

pub const RESOURCES: [&str; 7] = [
    storage::CLAIMS,
    storage::VOLUMES,
    storage::CLASSES,
    storage::CSI_DRIVERS,
    storage::CSI_NODES,
    storage::ATTACHMENTS,
    csi::CAPACITIES,
];

#[derive(Clone, Copy, PartialEq)]
pub enum Reservation {
    Complete,
    /// The pods are bound once a provisioner or populator has delivered.
    Provisioning,
    Failed,
}

/// The waiting pods that have claims.
#[derive(Debug, Default)]
pub struct Claimants {
    pods: HashMap<Key, (Arc<Object>, Vec<PodClaim>)>,
    /// The claims that have changed, or that a changed pod uses.
    stale_claims: BTreeSet<Key>,
    /// True after a change that may concern any claim.
    all_stale: bool,
}

impl Claimants {
    /// Notes a waiting pod, or that it waits no longer. Returns whether it waits and has claims.
    pub fn track(&mut self, key: &Key, waiting: Option<&Object>) -> bool {
        let claims = waiting.map(PodClaim::of).unwrap_or_default();
        let has_claims = !claims.is_empty();
        if let Some(pod) = waiting.filter(|_| has_claims) {
            self.pods.insert(key.clone(), (Arc::new(pod.clone()), claims));
        } else if !self.pods.is_empty() {
            self.pods.remove(key);
        }
        has_claims
    }

    pub fn changed(&mut self, key: &Key, object: &Object, gone: bool) {
        if self.pods.is_empty() {
            return;
        }
        match &*key.resource {
            storage::CLAIMS => self.stale_claims.extend([key.clone()]),
            "pods" => {
                let claims = PodClaim::of(object);
                // Its volumes no longer count against the limit of its node.
                self.all_stale |= !claims.is_empty() && (gone || PodState::of(object).finished);
                self.stale_claims.extend(claims.into_iter().map(|claim| claim.key));
            }
            other => self.all_stale |= other == "nodes" || RESOURCES.contains(&other),
        }
    }

    /// Returns the pods that must be read again, in the order of their last changes.
    pub fn take_stale(&mut self) -> Vec<(Key, Arc<Object>)> {
        let (all, stale) = (
            std::mem::take(&mut self.all_stale),
            std::mem::take(&mut self.stale_claims),
        );
        let pods = self
            .pods
            .iter()
            .filter(|(_, (_, claims))| all || claims.iter().any(|claim| stale.contains(&claim.key)));
        let mut pods: Vec<_> = pods.map(|(key, (pod, _))| (key.clone(), pod.clone())).collect();
        pods.sort_by_key(|(_, pod)| pod.metadata.resource_version);
        pods
    }
}

/// As [`Mirror::read`], for a pod with claims. It is refused while no node can have its volumes.
pub fn read(mirror: &mut Mirror, pod: &Object, state: &Snapshot) -> Arc<PodInfo> {
    match allowed_nodes(pod, state) {
        Ok(None) => mirror.read(pod),
        Ok(Some(nodes)) => mirror.read(&restricted(pod, &nodes)),
        Err(why) => Arc::new(PodInfo {
            refused: Some(LimitExceeded(why.to_string())),
            ..PodInfo::clone(&mirror.read(pod))
        }),
    }
}

fn allowed_nodes(pod: &Object, state: &Snapshot) -> Result<Option<Vec<String>>, VolumeError> {
    VolumeDemand::of(pod, state)?.nodes(state)
}

/// Returns a pod whose required node affinity allows no other nodes than these.
fn restricted(pod: &Object, nodes: &[String]) -> Object {
    const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";
    let mut spec = pod.field_value("spec");
    let own = spec["affinity"]["nodeAffinity"][REQUIRED]["nodeSelectorTerms"].as_array();
    let mut terms = Vec::new();
    for term in own.map_or(&[Value::Null][..], Vec::as_slice) {
        // An empty term matches no node.
        for names in nodes.chunks(MAX_LABELS).filter(|_| *term != json!({})) {
            let mut fields = term["matchFields"].as_array().cloned().unwrap_or_default();
            fields.push(json!({"key": "metadata.name", "operator": "In", "values": names}));
            terms.push(json!({"matchExpressions": term["matchExpressions"], "matchFields": fields}));
        }
    }
    merge_patch(
        &mut spec,
        &json!({"affinity": {"nodeAffinity": {REQUIRED: {"nodeSelectorTerms": terms}}}}),
    );
    pod.clone().with_field("spec", &spec)
}

impl SchedulingLoop {
    fn claimant(&self, id: PodId) -> Option<&Object> {
        let (pod, _) = self.claimants.pods.get(&self.mirror.pods.get(id)?.key)?;
        Some(pod)
    }

    fn demand(&self, id: PodId) -> Option<Result<VolumeDemand, VolumeError>> {
        Some(VolumeDemand::of(self.claimant(id)?, &self.replica.snapshot()))
    }

    /// Returns the pods that a pod must preempt for its ReadWriteOncePod claims, if there are any.
    pub(super) fn victims_for_claims(&self, id: PodId) -> Option<Vec<PodId>> {
        let demand = self.demand(id)?.ok()?;
        let victims = BTreeSet::from_iter(demand.victims().filter_map(|key| self.mirror.pods.number(key)));
        (!victims.is_empty()).then(|| Vec::from_iter(victims))
    }

    /// Returns whether a pod waits for a volume that is being created or released, and so keeps its nomination.
    pub(super) fn expects_volume(&self, id: PodId) -> bool {
        use ClaimError::{Ending, Provisioning, Unbound};
        let why = self.demand(id).and_then(Result::err);
        matches!(why, Some(VolumeError::Claim(_, Ending(_) | Provisioning | Unbound)))
    }

    /// Returns the writes that reserve the volumes of pods on their nodes.
    pub(super) fn reserve_volumes(&self, places: &[(PodId, String)]) -> (Vec<Write>, Reservation) {
        let (mut writes, mut waits) = (Vec::new(), false);
        let mut pods = places.iter().filter_map(|(id, node)| Some((self.claimant(*id)?, node)));
        let is_reserved = pods.all(|(pod, node)| {
            let state = self.replica.snapshot();
            let found = VolumeDemand::of(pod, &state)
                .ok()
                .zip(state.get(&Key::new("nodes", "", node)));
            waits |= found.as_ref().is_some_and(|(demand, _)| demand.awaits_provisioner());
            let more = found.and_then(|(demand, node)| demand.reserve(&node, &writes));
            more.map(|more| writes.extend(more)).is_some()
        });
        match (is_reserved, waits) {
            (true, false) => (writes, Reservation::Complete),
            (true, true) => (writes, Reservation::Provisioning),
            (false, _) => (writes, Reservation::Failed),
        }
    }

    /// Returns what a pod's volumes add to the reasons why it waits.
    pub(super) fn volume_note(&self, id: PodId) -> String {
        const SHOWN: usize = 5;
        let Some(Ok(Some(nodes))) = self
            .claimant(id)
            .map(|pod| allowed_nodes(pod, &self.replica.snapshot()))
        else {
            return String::new();
        };
        if nodes.len() == MAX_NODES {
            return format!(" Only the first {MAX_NODES} nodes with room for its volumes were tried.");
        }
        let more = if nodes.len() > SHOWN { ", …" } else { "" };
        format!(
            " Its volumes allow only the node(s) {}{more}.",
            nodes[..nodes.len().min(SHOWN)].join(", ")
        )
    }
}
