//! The loss of the majority of the servers.
use super::finding::Finding;
use crate::planning::{nodes::is_node_ready, simulation::Simulation};
use sampan_api::Key;
use sampan_replica::peers;

pub fn effect(run: &Simulation<'_>) -> Option<Finding> {
    let real = &run.trace.base;
    let mut voters = peers::members(real);
    voters.retain(|member| run.voters.contains(&member.id));
    let is_lost = |name: &String| run.steps.lost_nodes.contains(name);
    let is_down = |name: &String| real.get(&Key::new("nodes", "", name)).is_some() && !is_node_ready(name, real);
    let left = voters
        .iter()
        .filter(|member| !is_lost(&member.name) && !is_down(&member.name))
        .count();
    let lost = voters
        .iter()
        .find(|member| is_lost(&member.name))
        .filter(|_| left * 2 <= voters.len())?;
    let what = format!("NO MAJORITY, with {left} of {} servers left", voters.len());
    let why = "running pods go on, but nothing is written, and no pod is replaced until servers return";
    Some(Finding::harm(&Key::new("nodes", "", &lost.name), "NoQuorum", what).because(why))
}
