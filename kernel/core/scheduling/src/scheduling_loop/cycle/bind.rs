//! Commits decisions: bindings and preemptions as plans of one Raft entry, and handles the result of each.
//!
//! Keeps the invariant P12 of `docs/internals/plugins.md`.
use super::{PlacementRequest, PlacementResponse, check, failure_bisector::Unit, starvation};
use crate::{
    mirror::Mirror,
    pod_spec::pod_state,
    refusal,
    scheduling_loop::{SchedulingLoop, metrics, volumes::Reservation},
};
use sampan_api::{
    ApiError, Operation, Plan, Reason, Revision, Write,
    plan::Binding,
    pod_model::conditions,
    time::Timestamp,
    views::{PodCondition, PodStatus},
};
use sampan_plugin_host::reconcile_span;
use sampan_sandbox::scheduler::{NodeId, PodId, Unplaced};
use sampan_state::Committed;
use serde_json::{Value, json};
use std::{collections::HashSet, time::Instant};

/// The purpose of a plan.
#[derive(Debug)]
enum Step {
    /// Binds pods, each to its node. The pods of a group are one plan: all of them are bound, or none.
    Bind(Vec<(PodId, String)>),
    /// Makes room for a pod on a node by deleting other pods.
    Preempt(PodId, String, Vec<PodId>),
    /// Writes why a pod waits.
    Wait(PodId),
    /// Writes a status; the result does not matter.
    Report,
}

/// The plans of one Raft entry, and the purpose of each.
#[derive(Default)]
struct Batch {
    plans: Vec<Plan>,
    steps: Vec<Step>,
}

impl Batch {
    fn push(&mut self, plan: Plan, step: Step) {
        self.plans.push(plan);
        self.steps.push(step);
    }
}

impl SchedulingLoop {
    pub(super) fn commit_placement(&mut self, question: &PlacementRequest, answer: PlacementResponse, term: u64) {
        let now = self.replica.now();
        let Batch { plans, steps } = self.plan_placement(question, &answer, now);

        let committed = self.commit(term, plans);
        let results = count_results(&steps, committed.as_deref().unwrap_or_default(), &answer);
        metrics::attempted(&self.slot, results, answer.took, self.replica.now() - now);

        let mut mistakes = Vec::new();
        match committed {
            Ok(results) => {
                for (step, result) in steps.into_iter().zip(results) {
                    mistakes.extend(self.settle(step, result.map(|committed| committed.revision)));
                }
            }
            Err(error) => self.put_all_back(&steps, &error),
        }
        self.mirror
            .mark_uncertain(&answer.uncertain_pods, answer.with_nominations);
        self.reject(&mistakes);

        let cluster_events = self.mirror.take_cluster_events();
        self.queue.wake(cluster_events);
    }

    /// Turns the plugin's answer into plans, unit by unit.
    fn plan_placement(&mut self, question: &PlacementRequest, answer: &PlacementResponse, now: Instant) -> Batch {
        let mut batch = Batch::default();
        let mut groups = HashSet::new();
        let mut unplaced = answer.placement.unplaced.iter().peekable();
        let mut first = 0;

        for unit in &question.call.units {
            let nodes = answer.placement.nodes.get(first..first + unit.pods.len());
            first += unit.pods.len();
            let Some(nodes) = nodes else {
                // The plugin has not answered for these yet.
                unit.pods.iter().for_each(|id| self.queue.again(*id));
                continue;
            };

            let places = places(&self.mirror, unit, nodes);
            // A second write of a group's status would conflict with the first.
            let phase_write = self.group_phase_write(unit, !places.is_empty());
            let phase_write = phase_write.filter(|write| groups.insert((write.key.clone(), places.is_empty())));
            if !places.is_empty() {
                self.plan_placed(places, phase_write, &answer.policy, &mut batch);
            } else if let Some(write) = phase_write {
                batch.push(Plan::from(write), Step::Report);
            }

            while let Some(one) = unplaced.next_if(|one| (one.pod as usize) < first) {
                let Some(pod) = question.pods.get(one.pod as usize) else {
                    continue;
                };
                for (plan, step) in self.unplaced(pod.id(), one, answer, now) {
                    batch.push(plan, step);
                }
            }
        }
        batch
    }

    /// Binds the pods of a unit that have nodes, or postpones them until they have their volumes.
    fn plan_placed(
        &mut self,
        places: Vec<(PodId, String)>,
        phase_write: Option<Write>,
        policy: &str,
        batch: &mut Batch,
    ) {
        let (mut writes, reservation) = self.reserve_volumes(&places);
        if reservation == Reservation::Complete {
            let mut plan = self.binding(&places, policy);
            plan.writes.append(&mut writes);
            plan.writes.extend(phase_write);
            return batch.push(plan, Step::Bind(places));
        }

        let postpone = |(id, node)| self.postpone(id, node, reservation, &mut writes);
        for (plan, step) in places.into_iter().filter_map(postpone) {
            batch.push(plan, step);
        }

        // Pods of a group that share a new claim follow the first one to its node at the next attempt.
        if !writes.is_empty() {
            batch.push(Plan::from(writes), Step::Report);
        }
    }

    /// Handles a pod that has a node, but not its volumes. Adds its nomination to `writes`, or returns its preemption.
    fn postpone(&mut self, id: PodId, node: String, why: Reservation, writes: &mut Vec<Write>) -> Option<(Plan, Step)> {
        self.retry_later(id, &node);
        if why == Reservation::Provisioning {
            writes.extend(self.waiting(id, "it waits for a volume", json!({ "nominatedNodeName": node })));
            self.mirror.nominate(id, Some(&node), 0);
        }
        let victims = self.victims_for_claims(id)?;
        let plan = self.preemption(id, &node, &victims, "it preempts the user of a ReadWriteOncePod claim")?;
        Some((plan, Step::Preempt(id, node, victims)))
    }

    fn binding(&self, places: &[(PodId, String)], policy: &str) -> Plan {
        let write = |(id, node): &(PodId, String)| {
            let binding = Binding {
                node: node.clone(),
                policy: policy.to_owned(),
            };
            let pod = self.mirror.pods.get(*id)?;
            Some(Write::new(pod.key.clone(), Operation::Bind(binding)))
        };
        Plan {
            writes: places.iter().filter_map(write).collect(),
        }
    }

    /// Handles a pod that was not placed: parks it, writes the reason to its status, and preempts other pods if the
    /// plugin decided so.
    fn unplaced(
        &mut self,
        id: PodId,
        decision: &Unplaced,
        answer: &PlacementResponse,
        now: Instant,
    ) -> Vec<(Plan, Step)> {
        let Some(why) = answer.placement.refusals.get(decision.refusal as usize) else {
            return Vec::new();
        };
        let node = self
            .mirror
            .nodes
            .get(decision.nominated())
            .filter(|node| check::gets_room(&self.mirror, node, &answer.placement))
            .map(|node| node.name.to_string());
        let preemption = refusal::Preemption {
            node: node.clone(),
            victims: decision.victims.len(),
            never: self.mirror.pods.get(id).is_some_and(|pod| !pod.info.may_preempt),
        };

        self.unplaced_pods.insert(id, &why.turned_down, now);
        let message = match self.unplaced_pods.starved.get(&id) {
            Some(note) => format!("{} {note}", refusal::summary(why, &self.mirror.symbols)),
            None => self.refusal_message(why, &preemption, &answer.policy) + &self.volume_note(id),
        };
        self.queue.park(id, self.wake_events(why, &answer.policy), now);

        let mut steps = self.end_nominations(id, node.as_deref());
        // The users of its claims go first: the room that they leave may spare the plugin's victims.
        let victims = self.victims_for_claims(id);
        let victims = victims.unwrap_or_else(|| decision.victims().collect());
        let plan = match (node, victims.is_empty()) {
            (Some(node), false) => self
                .preemption(id, &node, &victims, &message)
                .map(|plan| (plan, Step::Preempt(id, node, victims))),
            (node, _) => {
                let changed = self
                    .mirror
                    .pods
                    .get(id)
                    .is_some_and(|pod| pod.nominated.as_deref() != node.as_deref());
                if changed {
                    self.mirror.nominate(id, node.as_deref(), 0);
                }
                self.unschedulable(id, node.as_deref(), &message)
                    .map(|plan| (plan, Step::Wait(id)))
            }
        };
        steps.extend(plan);
        steps
    }

    /// Emits the event of why a pod waits, and returns the plan that writes it; `None` if the pod's status says so already.
    pub(super) fn unschedulable(&self, id: PodId, node: Option<&str>, message: &str) -> Option<Plan> {
        let key = &self.mirror.pods.get(id)?.key;
        let _span = reconcile_span(&self.slot, key, None);
        tracing::debug!(why = message, "the pod waits");
        self.events.warning_once(key, "FailedScheduling", message);

        let pod = self.replica.snapshot().get(key)?;
        let status = pod.field_value("status");
        // The timeout of a pod group puts its own words before the message.
        let is_reported = conditions::find(&status, "PodScheduled").is_some_and(|known| {
            known[PodCondition::OBSERVED_GENERATION] == pod.metadata.generation
                && known[PodCondition::MESSAGE]
                    .as_str()
                    .is_some_and(|known| known.ends_with(message))
        });
        if is_reported && status[PodStatus::NOMINATED_NODE_NAME].as_str() == node {
            return None;
        }

        self.waiting(id, message, json!({ "nominatedNodeName": node }))
            .map(Plan::from)
    }

    /// Returns the write that sets the condition `PodScheduled` to `False`, and the fields of `patch`. It fails if the pod changes
    /// before it. `None` if the pod is gone or bound.
    pub(super) fn waiting(&self, id: PodId, message: &str, mut patch: Value) -> Option<Write> {
        let key = &self.mirror.pods.get(id)?.key;
        let pod = self.replica.snapshot().get(key);
        let pod = pod.filter(|pod| pod_state::PodState::of(pod).node.is_empty())?;
        let status = pod.field_value("status");
        let generation = pod.metadata.generation;

        let waiting = json!({"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": message,
            "observedGeneration": generation, "lastTransitionTime": Timestamp::from_millis(self.replica.now_millis())});
        let mut all = conditions::all(&status).to_vec();
        conditions::set(&mut all, waiting);

        patch[PodStatus::CONDITIONS] = all.into();
        patch[PodStatus::PHASE] = status[PodStatus::PHASE].as_str().unwrap_or("Pending").into();
        patch[PodStatus::OBSERVED_GENERATION] = generation.into();
        let write = Write::new(key.clone(), Operation::MergeStatus(json!({ "status": patch })));
        Some(write.expecting(pod.metadata.resource_version))
    }

    /// Handles the result of one plan. Returns the plugin's mistake if that is why it was refused.
    fn settle(&mut self, step: Step, result: Result<Revision, ApiError>) -> Option<String> {
        match (step, result) {
            (Step::Bind(places), Ok(at)) => {
                let start = pod_state::seconds(self.replica.now_millis());
                for (id, node) in places {
                    if let Some((failures, waited)) = self.queue.history(id) {
                        metrics::bound(failures, waited);
                    }
                    self.queue.placed(id);
                    self.unplaced_pods.remove(id);
                    if let Some(pod) = self.mirror.pods.get(id) {
                        let _span = reconcile_span(&self.slot, &pod.key, None);
                        tracing::debug!(node, "bound the pod");
                        let path = pod.key.path();
                        let message = format!("Successfully assigned {path} to {node}");
                        self.events.normal(&pod.key, "Scheduled", &message);
                    }
                    self.mirror.bound(id, &node, start, at);
                }
            }
            (Step::Bind(places), Err(error)) => {
                let mistake = self.mistake(&places, &error);
                for (id, node) in places {
                    self.refused(id, &node, &error);
                }
                return mistake;
            }
            (Step::Preempt(id, node, victims), Ok(at)) => {
                metrics::preempted(victims.len());
                self.preempted(id, &node, &victims, at);
            }
            (Step::Preempt(id, node, _), Err(error)) => self.refused(id, &node, &error),
            // The pod has changed: its next attempt writes the reason.
            (Step::Wait(id), Err(error)) if error.reason == Reason::Conflict => {
                self.queue.back_off(id, self.replica.now())
            }
            (Step::Wait(_) | Step::Report, _) => {}
        }

        None
    }

    /// Handles a decision that admission or the state machine refused.
    fn refused(&mut self, id: PodId, node: &str, error: &ApiError) {
        let Some(pod) = self.mirror.pods.get(id) else { return };
        let _span = reconcile_span(&self.slot, &pod.key, None);
        tracing::debug!(pod = %pod.key, node, %error, "a decision was refused");
        // A deleted pod leaves the queue with its deletion event.
        if error.reason != Reason::NotFound {
            self.events.warning_once(&pod.key, "FailedScheduling", &error.message);
        }
        self.retry_later(id, node);
    }

    /// Retries a pod that did not get its node. A plugin that insists on a node without room starves the pod.
    fn retry_later(&mut self, id: PodId, node: &str) {
        let mirror = &self.mirror;
        let now = self.replica.now();
        let node = mirror.nodes.number(node).and_then(|node| mirror.nodes.get(node));
        let chosen = mirror.waiting(id).zip(node);
        if chosen.is_some_and(|(pod, node)| !starvation::has_room(mirror, &pod, node)) {
            self.unplaced_pods.insert(id, &[], now);
        }
        self.queue.back_off(id, now);
    }

    /// Puts all pods back into the queue: nothing was committed.
    fn put_all_back(&mut self, steps: &[Step], error: &ApiError) {
        tracing::warn!(%error, steps = steps.len(), "decisions could not be committed");
        for step in steps {
            match step {
                Step::Bind(places) => {
                    for (id, _) in places {
                        self.queue.back_off(*id, self.replica.now());
                    }
                }
                Step::Preempt(id, ..) => self.queue.back_off(*id, self.replica.now()),
                Step::Wait(_) | Step::Report => {}
            }
        }
    }

    /// Ends the nominations that the plugin's answer ends: those of pods with a lower priority on that node.
    fn end_nominations(&mut self, id: PodId, node: Option<&str>) -> Vec<(Plan, Step)> {
        let Some(node) = node else { return Vec::new() };
        let Some(priority) = self.mirror.pods.get(id).map(|pod| pod.info.priority) else {
            return Vec::new();
        };
        let awaited: Vec<PodId> = self.mirror.pods.nominated_for(node).collect();
        let mut steps = Vec::new();
        for other in awaited.into_iter().filter(|other| *other != id) {
            let Some(pod) = self.mirror.pods.get(other).filter(|pod| pod.info.priority < priority) else {
                continue;
            };
            let none = Operation::MergeStatus(json!({"status": {"nominatedNodeName": null}}));
            steps.push((Plan::from(Write::new(pod.key.clone(), none)), Step::Report));
            self.mirror.nominate(other, None, 0);
            self.queue.again(other);
        }
        steps
    }
}

/// Returns the numbers of pods by Kubernetes' names for the result of an attempt. A step without a result has failed.
fn count_results(
    steps: &[Step],
    results: &[Result<Committed, ApiError>],
    answer: &PlacementResponse,
) -> [(&'static str, usize); 3] {
    let mut bound = 0;
    let mut refused = 0;
    for (at, step) in steps.iter().enumerate() {
        match (step, results.get(at)) {
            (Step::Bind(places), Some(Ok(_))) => bound += places.len(),
            (Step::Bind(places), _) => refused += places.len(),
            _ => {}
        }
    }
    let unplaced = answer.placement.unplaced.len();
    [("scheduled", bound), ("unschedulable", unplaced), ("error", refused)]
}

/// Returns the pods of a unit that were placed, with the names of their nodes.
fn places(mirror: &Mirror, unit: &Unit, nodes: &[u32]) -> Vec<(PodId, String)> {
    let placed = unit.pods.iter().zip(nodes);
    let named = placed.filter_map(|(id, node)| Some((*id, mirror.nodes.name(NodeId(*node))?)));
    named.collect()
}
