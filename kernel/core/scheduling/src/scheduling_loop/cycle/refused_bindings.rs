//! Separates mistakes of a plugin from changes that it could not know yet, when the state machine refuses its bindings.
//!
//! The mirror still has the state that the plugin decided on, and the bindings of the same answer that were committed.
//! If the mirror excludes the node, too, the plugin had been told why.
use crate::{
    fallback,
    mirror::pods::PodEntry,
    pod_spec::{PodState, resources::Demand},
    refusal,
    scheduling_loop::SchedulingLoop,
};
use sampan_api::{ApiError, Reason};
use sampan_sandbox::{CallError, scheduler::PodId};
use std::collections::HashMap;

impl SchedulingLoop {
    /// Returns the plugin's mistake in a refused plan, which binds a pod or a group. `None` if it made none.
    pub(super) fn mistake(&self, places: &[(PodId, String)], error: &ApiError) -> Option<String> {
        if self.instances.active.is_none() || error.reason != Reason::Conflict {
            return None;
        }

        let mirror = &self.mirror;
        let state = self.replica.snapshot();
        let waits = |pod: &PodEntry| {
            let now = state.get(&pod.key).map(|now| PodState::of(&now));
            now.is_some_and(|now| now.node.is_empty() && !now.deleting && !now.finished)
        };

        // The pods of a group are on their nodes together.
        let mut requested: HashMap<&str, Demand> = HashMap::new();
        for (id, name) in places {
            let pod = mirror.pods.get(*id).filter(|pod| waits(pod))?;
            let class = &mirror.classes.get(pod.class)?.wire;
            let node = mirror.nodes.get(mirror.nodes.number(name)?)?;
            let used = requested.entry(name).or_insert_with(|| node.requested.clone());
            let rules = fallback::untolerated_rule(class, node, &mirror.symbols).into_iter();
            let mut rules = rules.chain(fallback::short(class, node, used));
            if let Some(rule) = rules.next() {
                let reason = refusal::reason(&rule, &mirror.symbols);
                let pod = pod.key.path();
                return Some(format!(
                    "it chose the node {name} for {pod}, although it had been told: {reason}"
                ));
            }
            used.count(class, true);
        }
        None
    }

    /// Counts the mistakes in an answer as one failure of the active plugin.
    pub(super) fn reject(&mut self, mistakes: &[String]) {
        let Some(first) = mistakes.first() else { return };
        let error = CallError::Invalid(match mistakes.len() - 1 {
            0 => first.clone(),
            more => format!("{first}; and {more} more such bindings"),
        });
        self.distribute_changes();
        self.instances
            .reject_decisions(mistakes.len(), &error, super::make(&self.mirror));
    }
}
