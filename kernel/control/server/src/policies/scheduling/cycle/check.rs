//! Checks a placement: its nodes must exist, and its victims must be allowed.
//!
//! Keeps the invariant P11 of `docs/plugins.md`.
use crate::policies::scheduling::mirror::{Mirror, pods::Place};
use sampan_sandbox::scheduler::{Placement, Pod, Unplaced};

/// Returns an error if a placement names a node that does not exist, or a victim that is not allowed.
pub fn names(mirror: &Mirror, pods: &[Pod], placement: &Placement) -> Result<(), String> {
    for node in placement.nodes.iter().filter(|node| **node != 0) {
        known(mirror, *node)?;
    }
    for unplaced in placement.unplaced.iter().filter(|one| one.nominated != 0) {
        known(mirror, unplaced.nominated)?;
        let pod = pods
            .get(unplaced.pod as usize)
            .ok_or("it names a pod beyond the last")?;
        victims(mirror, pod, unplaced)?;
    }
    Ok(())
}

fn known(mirror: &Mirror, node: u32) -> Result<(), String> {
    match mirror.nodes.get(node) {
        Some(_) => Ok(()),
        None => Err(format!("it chose node number {node}, which does not exist")),
    }
}

/// Checks that victims are bound to the nominated node, and have a lower priority than the pod that preempts them.
fn victims(mirror: &Mirror, pod: &Pod, unplaced: &Unplaced) -> Result<(), String> {
    let Some(info) = mirror.pods.get(pod.id).map(|pod| &pod.info) else {
        return Ok(());
    };
    if !info.may_preempt && !unplaced.victims.is_empty() {
        return Err(format!(
            "it preempts others for pod number {}, which must not preempt",
            pod.id
        ));
    }
    let node = mirror.nodes.get(unplaced.nominated).map(|node| &node.name);
    for id in &unplaced.victims {
        let there = mirror.pods.get(*id).filter(|victim| match &victim.place {
            Place::Bound { node: on, .. } => Some(on) == node,
            Place::Waiting => false,
        });
        let Some(victim) = there else {
            return Err(format!("it preempts pod number {id}, which is not on that node"));
        };
        if victim.info.priority >= info.priority {
            return Err(format!("it preempts pod number {id}, which has no lower priority"));
        }
    }
    Ok(())
}
