//! Calls the shadow with the input of the active plugin, and compares their decisions.
use super::{PlacementRequest, PlacementResponse, check, make, note_victims};
use crate::{
    mirror::Mirror,
    refusal::{self, Preemption},
    scheduling_loop::SchedulingLoop,
};
use sampan_plugin_host::{DifferingDecision, Role, Side};
use sampan_sandbox::scheduler::{NodeId, Placement, Pod};
use std::time::{Duration, Instant};

impl SchedulingLoop {
    /// Calls the shadow, and records the decisions that differ.
    pub(super) fn compare_shadow(&mut self, question: &PlacementRequest, answer: &mut PlacementResponse, term: u64) {
        if self.instances.shadow.is_none() {
            return;
        }
        let (mirror, now) = (&self.mirror, self.replica.now_millis());
        let active = self.instances.active.as_ref().map(|running| running.member.clone());
        let (uncertain_pods, with_nominations, decided, took) = (
            &mut answer.uncertain_pods,
            &mut answer.with_nominations,
            &answer.placement,
            answer.took,
        );
        self.instances.ask(Role::Shadow, make(mirror), |running| {
            running.instance.sync(mirror)?;
            let started = Instant::now();
            let placed = running.instance.place(mirror, &question.pods, &question.groups)?;
            let mine = side(&placed, started.elapsed());
            check::names(mirror, &question.pods, &placed)?;
            *with_nominations |= note_victims(uncertain_pods, &placed);
            let mut comparison = running.member.comparison.lock();
            let comparison = comparison.against(active.as_ref(), term, now);
            comparison.sides(side(decided, took), mine);
            let pairs = decided.nodes.iter().zip(&placed.nodes);
            for (at, (pod, (theirs, mine))) in question.pods.iter().zip(pairs).enumerate() {
                if comparison.count(*theirs, *mine) {
                    let without = if *mine == 0 { &placed } else { decided };
                    let why = why(mirror, pod, at, without);
                    let nodes = [*theirs, *mine].map(NodeId);
                    comparison.remember(differing(mirror, pod, nodes, why, now));
                }
            }
            Ok(())
        });
    }
}

fn side(placed: &Placement, took: Duration) -> Side {
    Side {
        decisions: placed.nodes.len() as u64,
        preemptions: placed.unplaced.iter().filter(|one| !one.victims.is_empty()).count() as u64,
        took,
    }
}

fn differing(mirror: &Mirror, pod: &Pod, nodes: [NodeId; 2], why: String, at_ms: u64) -> DifferingDecision {
    let [active, candidate] = nodes.map(|node| mirror.nodes.name(node).unwrap_or_default());
    let key = mirror.pods.get(pod.id()).map(|pod| pod.key.clone());
    DifferingDecision {
        resource: "pods".to_owned(),
        namespace: key.as_ref().map(|key| key.namespace.to_string()).unwrap_or_default(),
        name: key.map(|key| key.name.to_string()).unwrap_or_default(),
        active,
        candidate,
        why,
        at_ms,
    }
}

/// Returns why a pod of a call was not placed; empty if it was.
fn why(mirror: &Mirror, pod: &Pod, at: usize, placed: &Placement) -> String {
    let Some(decision) = placed.unplaced.iter().find(|one| one.pod as usize == at) else {
        return String::new();
    };
    let preemption = Preemption {
        node: mirror.nodes.name(decision.nominated()),
        victims: decision.victims.len(),
        never: mirror.pods.get(pod.id()).is_some_and(|pod| !pod.info.may_preempt),
    };
    let why = placed.refusals.get(decision.refusal as usize);
    why.map_or_else(String::new, |why| refusal::text(why, &preemption, &mirror.symbols))
}
