//! Explains a pod without a node when the change takes nodes away. The scheduler does not know that this is the user's purpose, so
//! its remedy would undo the change.
use crate::{
    planning::{nodes::is_node_ready, simulation::Simulation},
    volumes::topology::allowed_nodes,
};
use sampan_api::{
    Key, Object, Selection,
    storage::{self, PodClaim},
    views::{NodeSpec, PersistentVolumeClaimSpec, PersistentVolumeSpec},
};
use sampan_state::{Snapshot, node_of};
use std::{collections::BTreeSet, sync::Arc};

/// The nodes that a change takes away from new pods.
pub struct Withdrawn {
    /// Drained, cordoned or tainted.
    closed: BTreeSet<String>,
    /// Lost or deleted.
    gone: BTreeSet<String>,
    has_other_nodes: bool,
}

/// Why a pod has no node, with the next step.
pub enum Cause {
    /// Its volume is on a node that will return.
    Paused(String),
    NoNode(String),
}

fn is_cordoned(node: &Object) -> bool {
    NodeSpec::new(&node.field_value("spec")).unschedulable()
}

fn count_taints(node: &Object) -> usize {
    NodeSpec::new(&node.field_value("spec")).taints().iter().count()
}

impl Withdrawn {
    pub fn of(run: &Simulation<'_>, state: &Snapshot) -> Self {
        let trace = &run.trace;
        let deleted = trace.deleted.keys().filter(|key| key.resource == "nodes");
        let deleted = deleted.map(|key| key.name.to_string());
        let gone = BTreeSet::from_iter(deleted.chain(run.steps.lost_nodes.iter().cloned()));

        // The drain of a node that is cordoned already writes only pods.
        let touched = trace.written.iter().filter_map(|key| match &*key.resource {
            "nodes" => Some(key.name.to_string()),
            "pods" => node_of(&*trace.base.get(key)?),
            _ => None,
        });
        let is_closed = |name: &String| {
            let key = Key::new("nodes", "", name);
            let versions = trace.base.get(&key).zip(state.get(&key));
            versions.is_some_and(|(before, after)| is_cordoned(&after) || count_taints(&after) > count_taints(&before))
        };
        let mut closed = BTreeSet::from_iter(touched);
        closed.retain(|name| !gone.contains(name) && is_closed(name));

        let is_other = |name: &str| !closed.contains(name) && !gone.contains(name) && is_node_ready(name, state);
        let has_other_nodes = state.list(&Selection::of("nodes")).any(|(key, _)| is_other(&key.name));
        Withdrawn {
            closed,
            gone,
            has_other_nodes,
        }
    }

    /// `refusal` is the scheduler's message for the pod.
    pub fn explain(&self, pod: &Object, refusal: &str, state: &Snapshot) -> Cause {
        if self.closed.is_empty() && self.gone.is_empty() {
            return Cause::NoNode(refusal.to_owned());
        }
        if let Some(cause) = self.held_by_volume(pod, state) {
            return cause;
        }

        Cause::NoNode(match (self.has_other_nodes, self.gone.is_empty()) {
            (true, _) => format!(
                "{} Remedy: make another node fit, or add one with `sampan join`",
                summary(refusal)
            ),
            (false, true) => {
                "no other node is ready: add one with `sampan join`, or accept the outage until the node is back"
                    .to_owned()
            }
            (false, false) => "no other node is ready: add one with `sampan join`".to_owned(),
        })
    }

    fn held_by_volume(&self, pod: &Object, state: &Snapshot) -> Option<Cause> {
        let (claim, volume) = PodClaim::of(pod).into_iter().find_map(|claim| {
            let volume = local_volume(&claim.key, state)?;
            Some((claim.key.name, volume))
        })?;
        // A deleted node is not among the allowed ones.
        let own = volume.metadata.labels.get(storage::NODE_LABEL);
        let nodes = match own {
            Some(node) => vec![node.clone()],
            None => allowed_nodes(pod, state).ok()??,
        };
        let is_withdrawn = |node: &String| self.closed.contains(node) || self.gone.contains(node);
        let node = nodes.first().filter(|_| nodes.iter().all(is_withdrawn))?;

        let place = format!("its volume {claim} is on {node}");
        if self.gone.contains(node) {
            return Some(Cause::NoNode(format!(
                "{place}, which is gone: only a backup brings it back"
            )));
        }
        let how = if own.is_some() {
            " with `sampan volume move`"
        } else {
            ""
        };
        Some(Cause::Paused(format!(
            "{place}: move it{how}, or accept the outage until the node is back"
        )))
    }
}

/// Returns the volume of a claim, if only some nodes reach it.
fn local_volume(claim: &Key, state: &Snapshot) -> Option<Arc<Object>> {
    let spec = state.get(claim)?.field_value("spec");
    let name = PersistentVolumeClaimSpec::new(&spec).volume_name();
    let volume = state.get(&Key::new(storage::VOLUMES, "", name))?;
    let has_affinity = PersistentVolumeSpec::new(&volume.field_value("spec"))
        .node_affinity()
        .is_set();
    let is_local = has_affinity || volume.metadata.labels.contains_key(storage::NODE_LABEL);
    (is_local && !storage::is_remote(&volume)).then_some(volume)
}

/// Returns the sentence of the scheduler's message that has the rules which exclude nodes.
fn summary(refusal: &str) -> &str {
    let ends = [" preemption: ", " Remedy: "]
        .into_iter()
        .filter_map(|next| refusal.find(next));
    &refusal[..ends.min().unwrap_or(refusal.len())]
}
