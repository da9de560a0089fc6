//! Checks that an answer fits its question. The scheduling loop checks that nodes and victims exist.
use super::{Explanation, Placement, Pod, PodGroup, Unplaced};
use crate::{InvalidAnswer, invalid};
use std::collections::HashSet;

/// Checks a placement against the requested pods. Returns what is wrong with it.
pub fn placement(pods: &[Pod], groups: &[PodGroup], placed: &Placement) -> Result<(), InvalidAnswer> {
    let asked = pods.len();
    let answered = placed.nodes.len();
    if answered > asked {
        return Err(invalid!("{answered} nodes for {asked} pods"));
    }
    if answered == 0 && asked > 0 {
        return Err(invalid!("no answer for any of {asked} pods"));
    }
    reasons(placed)?;
    groups.iter().try_for_each(|group| whole(group, placed))?;
    victims(&placed.unplaced)
}

/// Checks that each pod without a node has a reason, in order.
fn reasons(placed: &Placement) -> Result<(), InvalidAnswer> {
    let mut without = placed.nodes.iter().enumerate().filter(|(_, node)| **node == 0);
    for unplaced in &placed.unplaced {
        match without.next() {
            Some((pod, _)) if pod == unplaced.pod as usize => {}
            Some((pod, _)) => {
                return Err(invalid!(
                    "a reason for pod {} where pod {pod} has no node",
                    unplaced.pod
                ));
            }
            None => return Err(invalid!("a reason for pod {}, which has a node", unplaced.pod)),
        }
        if placed.refusals.get(unplaced.refusal as usize).is_none() {
            let number = unplaced.refusal;
            let all = placed.refusals.len();
            return Err(invalid!("refusal {number} of {all} for pod {}", unplaced.pod));
        }
    }
    match without.next() {
        Some((pod, _)) => Err(invalid!("pod {pod} has neither a node nor a reason")),
        None if placed.refusals.len() > placed.unplaced.len() => {
            let refusals = placed.refusals.len();
            let pods = placed.unplaced.len();
            Err(invalid!("{refusals} refusals for {pods} pods without a node"))
        }
        None => Ok(()),
    }
}

/// Checks that a group is answered as a whole, with enough places or none.
fn whole(group: &PodGroup, placed: &Placement) -> Result<(), InvalidAnswer> {
    let first = group.first as usize;
    let end = (group.first as usize).saturating_add(group.count as usize);
    let answered = placed.nodes.len();
    if answered <= first {
        return Ok(());
    }
    let members = placed.nodes.get(first..end);
    let members = members.ok_or_else(|| invalid!("the answer ends after {answered} pods, within a group"))?;
    let places = members.iter().filter(|node| **node != 0).count();
    if places > 0 && places < group.least as usize {
        let least = group.least;
        return Err(invalid!("{places} places for a group that needs {least}"));
    }
    Ok(())
}

/// Checks that no pod is a victim twice, and that victims make room on a nominated node.
fn victims(unplaced: &[Unplaced]) -> Result<(), InvalidAnswer> {
    let mut named = HashSet::new();
    for one in unplaced {
        if one.nominated == 0 && !one.victims.is_empty() {
            return Err(invalid!("victims for pod {} without a nominated node", one.pod));
        }
        if let Some(twice) = one.victims.iter().find(|victim| !named.insert(**victim)) {
            return Err(invalid!("pod {twice} is a victim twice"));
        }
    }
    Ok(())
}

/// Checks an explanation against the requested number of verdicts.
pub fn explanation(explained: &Explanation, most: u32) -> Result<(), InvalidAnswer> {
    let verdicts = explained.verdicts.len();
    if verdicts > most as usize {
        return Err(invalid!("{verdicts} verdicts where {most} were asked for"));
    }
    Ok(())
}
