//! A scheduling cycle: calls the plugin for waiting pods, checks its answer, and commits its decisions.
mod bind;
mod check;
pub mod failure_bisector;
mod pod_groups;
mod preemption;
mod refused_bindings;
mod shadow;
mod starvation;

use super::{Instance, SchedulingLoop, unplaced_pods::UnplacedPods};
use crate::{
    fallback,
    mirror::{Mirror, pods::NO_POD},
    queue::GroupRequirements,
};
use failure_bisector::{BisectResult, Call, Unit};
use sampan_api::{Key, Plan, Reason, plugin};
use sampan_plugin_host::{LoadedPlugin, Role};
use sampan_sandbox::{
    CallError,
    scheduler::{ClassId, MAX_PODS, NodeId, Placement, Pod, PodGroup, PodId},
};
use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

/// The policy name in bindings of the built-in scheduler.
const BUILT_IN: &str = "built-in";

/// A call of a plugin.
struct PlacementRequest {
    call: Call,
    pods: Vec<Pod>,
    groups: Vec<PodGroup>,
}

/// The answer of a plugin, and the pods of which plugins may have a wrong view after this call.
struct PlacementResponse {
    placement: Placement,
    policy: String,
    /// How long the call took.
    took: Duration,
    uncertain_pods: BTreeSet<PodId>,
    /// Whether a pod was nominated, which affects budgets and nominations.
    with_nominations: bool,
}

impl SchedulingLoop {
    /// Places pods, and commits the decisions.
    pub(super) fn schedule(&mut self, call: Call, term: u64) {
        let pods: Vec<Pod> = call.pods().filter_map(|id| self.mirror.waiting(id)).collect();
        let groups = call.groups();
        self.mirror.choose_labels_for(call.pods());
        let question = PlacementRequest { call, pods, groups };
        self.distribute_changes();
        let Some(mut answer) = self.ask(&question) else { return };
        self.compare_shadow(&question, &mut answer, term);
        self.commit_placement(&question, answer, term);
    }

    /// Calls the active plugin, or the built-in scheduler if there is none. `None` if the plugin failed; the bisector
    /// then searches for the cause.
    fn ask(&mut self, question: &PlacementRequest) -> Option<PlacementResponse> {
        let PlacementRequest { pods, groups, .. } = question;
        let mirror = &self.mirror;
        let asked = self.instances.ask_once(Role::Active, |running| {
            running.instance.sync(mirror)?;
            let started = Instant::now();
            let placed = running.instance.place(mirror, pods, groups);
            let took = started.elapsed();
            let placement = placed?;
            check::names(mirror, pods, &placement)?;
            Ok((placement, running.plugin.digest.clone(), took))
        });

        let (placement, policy, took) = match asked {
            Some(Ok(placed)) => {
                if let Some(recorder) = &mut self.recorder {
                    recorder.place(mirror, pods, groups, &placed.0, placed.2);
                }
                placed
            }
            Some(Err((plugin, error))) => {
                self.failed(question.call.clone(), plugin, &error);
                return None;
            }
            // Pods that the built-in scheduler places are counted in the mirror when they are bound.
            None => {
                let started = Instant::now();
                let placement = fallback::place(mirror, pods, groups);
                (placement, BUILT_IN.to_owned(), started.elapsed())
            }
        };

        let mut answer = PlacementResponse {
            placement,
            policy,
            took,
            uncertain_pods: pods.iter().map(Pod::id).collect(),
            with_nominations: pods.iter().any(|pod| self.mirror.is_nominated(pod.id())),
        };
        answer.with_nominations |= note_victims(&mut answer.uncertain_pods, &answer.placement);
        Some(answer)
    }

    /// Handles a call in which the active plugin failed.
    fn failed(&mut self, call: Call, plugin: LoadedPlugin, error: &CallError) {
        tracing::warn!(plugin = plugin.name, %error, pods = call.pods().count(), "a policy failed");
        let all: Vec<PodId> = call.pods().collect();
        if call.half_of == 0 && !call.is_repetition {
            // Without this event, a failure that does not recur would show only in the log.
            let about = Key::new(plugin::RESOURCE, "", &plugin.name);
            self.events.warning(&about, "PluginFailed", &error.to_string());
        }
        match self.bisector.failed(call) {
            BisectResult::Open => self.instances.restart(Role::Active, plugin, make(&self.mirror)),
            BisectResult::Policy => self.exclude_plugin(&plugin, error, &all),
            BisectResult::Unit(unit) => self.isolate(&plugin, error, unit),
        }
    }

    /// Puts aside a pod or group that makes the plugin fail, unless the plugin fails on another one, too.
    fn isolate(&mut self, plugin: &LoadedPlugin, error: &CallError, unit: Unit) {
        self.instances.restart(Role::Active, plugin.clone(), make(&self.mirror));
        let fails = self.fails_over_another(&unit);
        if fails || self.bisector.poisoned() {
            self.exclude_plugin(plugin, error, &unit.pods);
            return;
        }
        for id in unit.pods {
            self.queue.hold(id);
            if let Some(pod) = self.mirror.pods.get(id) {
                let who = match pod.info.group {
                    Some(_) => "this pod's group",
                    None => "this pod",
                };
                let message = format!(
                    "the plugin {} fails on {who}: {error}. It waits until it changes or another plugin is activated.",
                    plugin.name
                );
                self.events.warning_once(&pod.key, "FailedScheduling", &message);
            }
        }
    }

    /// Returns whether the active plugin also fails on a pod of another class, or on an empty call if there is no other
    /// class.
    fn fails_over_another(&mut self, unit: &Unit) -> bool {
        let mirror = &self.mirror;
        let class = |id: &PodId| mirror.pods.get(*id).map(|pod| pod.class);
        let suspected: BTreeSet<ClassId> = unit.pods.iter().filter_map(class).collect();
        let other = mirror
            .classes
            .numbers()
            .filter(|class| !suspected.contains(class))
            .min();
        let pods = Vec::from_iter(other.map(|class| Pod::new(NO_POD, class, NodeId::NONE)));
        let asked = self.instances.ask_once(Role::Active, |running| {
            let placed = running.instance.place(mirror, &pods, &[])?;
            check::names(mirror, &pods, &placed)?;
            // This was only a test: nothing of the answer is committed.
            let mut uncertain_pods = BTreeSet::from([NO_POD]);
            let with_nominations = note_victims(&mut uncertain_pods, &placed);
            running
                .instance
                .add_pending(&mirror.uncertain(&uncertain_pods, with_nominations));
            Ok(())
        });
        matches!(asked, Some(Err(_)))
    }

    /// Replaces the active plugin by the last good one, and retries the pods that it failed on.
    fn exclude_plugin(&mut self, plugin: &LoadedPlugin, error: &CallError, pods: &[PodId]) {
        self.instances
            .exclude_plugin(Role::Active, plugin.clone(), error, make(&self.mirror));
        pods.iter().for_each(|id| self.queue.again(*id));
        self.retry_all();
    }

    /// Records events for the pods of incomplete groups.
    pub(super) fn report_incomplete(&mut self, incomplete: &[(PodId, u32)]) {
        for (id, there) in incomplete {
            let Some(pod) = self.mirror.pods.get(*id) else { continue };
            let Some(group) = &pod.info.group else { continue };
            let name = &group.name;
            let least = self.mirror.groups.least(group);
            let message = if least.saturating_sub(self.mirror.pods.bound_of(group)) as usize > MAX_PODS {
                format!(
                    "its pod group {name} needs {least} pods at once, and the limit is {MAX_PODS}. Remedy: split it."
                )
            } else {
                format!(
                    "its pod group {name} has {there} pods, and at least {least} must be scheduled together. Remedy: create the others."
                )
            };
            self.events.warning_once(&pod.key, "FailedScheduling", &message);
        }
    }

    /// Returns whether a pod of a unit exceeds the contract's limits or waits for a claim. If so, the pods get an event
    /// and a plan with their condition, and are held until they or their claims change.
    fn is_refused(&mut self, unit: &Unit, reports: &mut Vec<(PodId, Plan)>) -> bool {
        let refused = |id: &PodId| {
            let of_spec = self.mirror.pods.get(*id)?.info.refused.clone();
            of_spec.or_else(|| self.mirror.check_pod_labels(*id).err())
        };
        let over_limit = || self.mirror.check_label_limit(unit.pods.iter().copied()).err();
        let Some(why) = unit.pods.iter().find_map(refused).or_else(over_limit) else {
            return false;
        };
        let expects = |id: &PodId| self.mirror.is_nominated(*id) && self.expects_volume(*id);
        let keeps_nodes = unit.pods.iter().any(expects);
        for id in &unit.pods {
            self.queue.hold(*id);
            let node = self.mirror.pods.get(*id).and_then(|pod| pod.nominated.as_deref());
            let node = node.filter(|_| keeps_nodes);
            let report = self.unschedulable(*id, node, &format!("it cannot be scheduled: {why}"));
            reports.extend(report.map(|plan| (*id, plan)));
        }
        true
    }

    /// Retries all pods at once, ignoring earlier results, because the active plugin or its configuration has changed.
    pub(super) fn retry_all(&mut self) {
        for id in self.bisector.clear() {
            self.queue.again(id);
        }
        self.queue.retry_all();
        self.unplaced_pods = UnplacedPods::default();
    }

    /// Returns the next call: first the suspected pods, separately, then the others in their order.
    pub(super) fn next_call(&mut self) -> Option<Call> {
        while let Some(mut call) = self.bisector.next() {
            for unit in &mut call.units {
                unit.pods.retain(|id| self.queue.contains(*id));
            }
            call.units.retain(|unit| !unit.pods.is_empty());
            if !call.units.is_empty() {
                return Some(call);
            }
        }

        let mirror = &self.mirror;
        let needs = |group: &_| GroupRequirements {
            bound: mirror.pods.bound_of(group),
            least: mirror.groups.least(group),
            timeout: mirror.groups.timeout(group),
        };
        let taken = self.queue.take(super::BATCH, self.replica.now(), needs);
        self.report_incomplete(&taken.incomplete);

        let mut call = Call::new(&taken.pods, &taken.groups);
        let mut reports = Vec::new();
        call.units.retain(|unit| !self.is_refused(unit, &mut reports));
        while call.units.len() > 1 && self.mirror.check_label_limit(call.pods()).is_err() {
            let later = call.units.drain(call.units.len() / 2..);
            later.flat_map(|unit| unit.pods).for_each(|id| self.queue.again(id));
        }

        if let Some(term) = self.term.filter(|_| !reports.is_empty()) {
            let (ids, plans): (Vec<PodId>, Vec<Plan>) = reports.into_iter().unzip();
            // If this fails, the events still have the reason.
            let results = self.commit(term, plans).unwrap_or_default();
            for (id, result) in ids.into_iter().zip(results) {
                // The pod has changed: its next attempt writes the reason.
                if result.is_err_and(|error| error.reason == Reason::Conflict) {
                    self.queue.back_off(id, self.replica.now());
                }
            }
        }
        (!call.units.is_empty()).then_some(call)
    }
}

/// Returns a function that creates instances in sync with the mirror.
pub(super) fn make(mirror: &Mirror) -> impl FnMut(&LoadedPlugin) -> Result<Instance, CallError> {
    |plugin| Instance::make(plugin, mirror)
}

/// Adds the victims of a placement. Returns whether any pod was nominated.
fn note_victims(uncertain_pods: &mut BTreeSet<PodId>, placement: &Placement) -> bool {
    let victims = placement.unplaced.iter().flat_map(|unplaced| unplaced.victims());
    uncertain_pods.extend(victims);
    placement.unplaced.iter().any(|unplaced| unplaced.nominated != 0)
}
