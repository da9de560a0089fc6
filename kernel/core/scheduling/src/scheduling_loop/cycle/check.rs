//! Checks a placement: its nodes must exist, and its victims must be allowed.
//!
//! Keeps the invariant P11 of `docs/internals/plugins.md`.
use crate::{
    mirror::{Mirror, nodes::NodeEntry, pods::Place},
    placement_error::PlacementError,
};
use sampan_sandbox::scheduler::{NodeId, Placement, Pod, Unplaced};

/// Returns an error if a placement names a node that does not exist, or a victim that is not allowed.
pub fn names(mirror: &Mirror, pods: &[Pod], placement: &Placement) -> Result<(), PlacementError> {
    for node in placement.nodes().filter(|node| *node != NodeId::NONE) {
        known(mirror, node)?;
    }
    for unplaced in placement.unplaced.iter().filter(|one| one.nominated() != NodeId::NONE) {
        known(mirror, unplaced.nominated())?;
        let pod = pods.get(unplaced.pod as usize).ok_or(PlacementError::UnknownPod)?;
        victims(mirror, pod, unplaced)?;
    }
    Ok(())
}

/// Returns whether a pod ends on a node, already or by this placement. A nomination for any other node is void.
pub fn gets_room(mirror: &Mirror, node: &NodeEntry, placement: &Placement) -> bool {
    let preempts = |one: &Unplaced| one.nominated() == node.wire.id() && !one.victims.is_empty();
    let mut pods = mirror.pods.on(&node.name).filter_map(|id| mirror.pods.get(id));
    placement.unplaced.iter().any(preempts) || pods.any(|pod| matches!(pod.place, Place::Bound { ending: true, .. }))
}

fn known(mirror: &Mirror, node: NodeId) -> Result<(), PlacementError> {
    match mirror.nodes.get(node) {
        Some(_) => Ok(()),
        None => Err(PlacementError::UnknownNode(node)),
    }
}

/// Checks that victims are bound to the nominated node, and have a lower priority than the pod that preempts them.
fn victims(mirror: &Mirror, pod: &Pod, unplaced: &Unplaced) -> Result<(), PlacementError> {
    let Some(info) = mirror.pods.get(pod.id()).map(|pod| &pod.info) else {
        return Ok(());
    };
    if !info.may_preempt && !unplaced.victims.is_empty() {
        return Err(PlacementError::MustNotPreempt(pod.id()));
    }
    let node = mirror.nodes.get(unplaced.nominated()).map(|node| &node.name);
    for id in unplaced.victims() {
        let there = mirror.pods.get(id).filter(|victim| match &victim.place {
            Place::Bound { node: on, .. } => Some(on) == node,
            Place::Waiting => false,
        });
        let Some(victim) = there else {
            return Err(PlacementError::VictimElsewhere(id));
        };
        if victim.info.priority >= info.priority {
            return Err(PlacementError::VictimNotLower(id));
        }
    }
    Ok(())
}
