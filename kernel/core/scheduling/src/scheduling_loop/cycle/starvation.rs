//! Detects starvation: the active plugin leaves a pod waiting that the last good plugin would place.
//!
//! A check asks both plugins about a few waiting pods, on the same state. A pod that starves in two checks in a row
//! rolls the active plugin back. The last good plugin may know fewer rules than the active one, so its choice counts only
//! if the kernel can confirm it.
use super::{check, failure_bisector::Call, make, note_victims};
use crate::{
    fallback,
    mirror::{Mirror, nodes::NodeEntry},
    scheduling_loop::SchedulingLoop,
};
use sampan_api::{
    Key,
    plugin::{self, HOLDS_PODS},
};
use sampan_plugin_host::{BUILTIN, LoadedPlugin};
use sampan_sandbox::{
    CallError,
    scheduler::{ClassId, MAX_PODS, Pod, PodGroup, PodId},
};
use sampan_state::Snapshot;
use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

/// Limits of a check: the pods that it looks at, the pods that it asks plugins about, and the time after which it takes
/// no further pod.
const MAX_VISITED: usize = 4096;
const MAX_ASKED: usize = 8;
const MAX_DURATION: Duration = Duration::from_millis(100);

/// Maximum number of pods that get an event of a rollback.
const MAX_EVENTS: usize = 256;

/// The built-in plugin that has all of Kubernetes' rules.
const REFERENCE: &str = "scheduler";

/// The plugins that a check compares.
struct Plugins {
    active: LoadedPlugin,
    last_good: String,
    /// True if the last good plugin is known to keep the rules between pods, which the kernel cannot confirm.
    knows_all_rules: bool,
}

impl SchedulingLoop {
    /// Returns when the next check is due; `None` while no pod waits or the slot has no last good plugin.
    pub(crate) fn starvation_check_due(&self) -> Option<Instant> {
        self.unplaced_pods.due().filter(|_| self.instances.has_last_good())
    }

    /// Checks for starvation if that is due.
    pub(crate) fn check_starvation(&mut self, term: u64) {
        // The bisector relies on the order of its calls.
        let due = self.starvation_check_due().filter(|_| self.bisector.is_empty());
        if due.is_none_or(|due| due > self.replica.now()) {
            return;
        }
        let started = Instant::now();
        let began = self.replica.now();
        let before: Vec<PodId> = std::mem::take(&mut self.unplaced_pods.starved).into_keys().collect();
        if let Some(plugins) = self.plugins_to_compare() {
            let again = before
                .iter()
                .find_map(|id| Some((*id, self.starves(*id, &plugins, term)?)));
            match again {
                Some((id, node)) => self.roll_back_starving(&plugins, id, &node, &before),
                None => self.find_starved(&plugins, started, term),
            }
        }
        // Another attempt replaces the message that names the plugin.
        for id in before {
            self.queue.skip_backoff(id);
        }
        self.unplaced_pods.checked(began, self.replica.now());
    }

    /// Returns `None` if the active plugin is not checked.
    fn plugins_to_compare(&self) -> Option<Plugins> {
        let active = self.instances.active.as_ref()?.plugin.clone();
        let last_good = self.instances.last_good()?;
        let state = self.replica.snapshot();
        let is_exempt = is_annotated(&state, &active, HOLDS_PODS, "true") || is_reference(&state, &active);
        (!is_exempt).then(|| Plugins {
            active,
            knows_all_rules: is_reference(&state, &last_good),
            last_good: last_good.name,
        })
    }

    /// Checks the next waiting pods, one of each class.
    fn find_starved(&mut self, plugins: &Plugins, started: Instant, term: u64) {
        let mut seen = BTreeSet::new();
        let mut asked = 0;
        let visits = self.unplaced_pods.ids().len().min(MAX_VISITED);
        for _ in 0..visits {
            let Some(id) = self.unplaced_pods.advance() else { return };
            let Some(pod) = self.candidate(id, plugins) else {
                continue;
            };
            if !seen.insert((pod.class(), pod.pinned())) {
                continue;
            }
            // In a full cluster no plugin is called.
            if self.mirror.nodes.all().any(|node| has_room(&self.mirror, &pod, node)) {
                self.starves(id, plugins, term);
                asked += 1;
            }
            if asked == MAX_ASKED || started.elapsed() > MAX_DURATION {
                return;
            }
        }
    }

    /// Returns a pod as plugins receive it, if the answer of the last good plugin about it can be relied on.
    fn candidate(&self, id: PodId, plugins: &Plugins) -> Option<Pod> {
        let entry = self.mirror.pods.get(id)?;
        let class = &self.mirror.classes.get(entry.class)?.wire;
        let waits = self.unplaced_pods.contains(id) && self.queue.waits_for_retry(id);
        let is_known =
            plugins.knows_all_rules || (fallback::knows(class) && !self.unplaced_pods.meets_anti_affinity(id));
        self.mirror.waiting(id).filter(|_| waits && is_known)
    }

    /// Returns the node that the last good plugin finds for a pod, if the active one then still finds none. The pod is
    /// marked as starved in that case.
    fn starves(&mut self, id: PodId, plugins: &Plugins, term: u64) -> Option<String> {
        let decides = self.instances.active.as_ref().map(|running| &running.plugin);
        // An earlier call of this check may have failed.
        if decides != Some(&plugins.active) || !self.bisector.is_empty() {
            return None;
        }
        let pod = self.candidate(id, plugins)?;
        let call = self.call_for(pod)?;
        let node = self.node_of_last_good(pod, &call)?;
        let active = &plugins.active.name;
        let last_good = &plugins.last_good;
        let note = format!(
            "The plugin {active} leaves this pod waiting, but the last good plugin {last_good} would place it on {node}. \
             If this persists, {active} is rolled back. {}.",
            remedy(active)
        );
        // The refusal may be outdated, so this is a real attempt. Another refusal inserts the pod again.
        self.unplaced_pods.remove(id);
        self.unplaced_pods.starved.insert(id, note);
        self.schedule(call, term);
        if self.candidate(id, plugins).is_none() {
            self.unplaced_pods.starved.remove(&id);
            self.queue.skip_backoff(id);
            return None;
        }
        Some(node)
    }

    /// Returns the call that places a pod, first of its group if it has one. `None` for a group of unequal pods or with rules
    /// between pods: a correct plugin may miss the one arrangement in which they fit.
    fn call_for(&self, pod: Pod) -> Option<Call> {
        let mirror = &self.mirror;
        let first = 0;
        let Some(group) = &mirror.pods.get(pod.id())?.info.group else {
            return Some(Call::new(&[pod.id()], &[]));
        };
        let mut pods = vec![pod.id()];
        pods.extend(
            self.queue
                .members(group)
                .filter(|id| *id != pod.id())
                .take(MAX_PODS - 1),
        );
        let missing = mirror.groups.least(group).saturating_sub(mirror.pods.bound_of(group));
        let count = pods.len() as u32;
        let least = missing.max(1);
        let is_equal =
            |&id: &PodId| self.queue.waits_for_retry(id) && mirror.waiting(id) == Some(Pod { id: id.0, ..pod });
        let is_plain = fallback::knows(&mirror.classes.get(pod.class())?.wire) && pods.iter().all(is_equal);
        (is_plain && least <= count).then(|| Call::new(&pods, &[PodGroup { first, count, least }]))
    }

    /// Returns the node on which the last good plugin would place a pod without preemption, if it has room.
    fn node_of_last_good(&mut self, pod: Pod, call: &Call) -> Option<String> {
        self.mirror.choose_labels_for(call.pods());
        self.distribute_changes();
        let mirror = &self.mirror;
        let pods: Vec<Pod> = call.pods().filter_map(|id| mirror.waiting(id)).collect();
        let chosen = self.instances.ask_last_good(make(mirror), |instance| {
            let placed = instance.place(mirror, &pods, &call.groups())?;
            check::names(mirror, &pods, &placed)?;
            // Nothing of the answer is committed.
            let mut uncertain_pods = call.pods().collect();
            let with_nominations =
                note_victims(&mut uncertain_pods, &placed) || call.pods().any(|id| mirror.is_nominated(id));
            instance.add_pending(&mirror.uncertain(&uncertain_pods, with_nominations));
            Ok(placed.nodes().next())
        });
        let node = mirror.nodes.get(chosen.flatten()?)?;
        has_room(mirror, &pod, node).then(|| node.name.to_string())
    }

    /// Rolls back the active plugin because of one pod, and tells the waiting pods of the starved classes.
    fn roll_back_starving(&mut self, plugins: &Plugins, id: PodId, node: &str, starved: &[PodId]) {
        let pods = &self.mirror.pods;
        let active = &plugins.active.name;
        let last_good = &plugins.last_good;
        let classes: BTreeSet<ClassId> = starved.iter().filter_map(|id| Some(pods.get(*id)?.class)).collect();
        let path = pods.get(id).map(|pod| pod.key.path()).unwrap_or_default();
        let why = format!(
            "it left {path} waiting, which {last_good} would place on {node}. {}",
            remedy(active)
        );
        let message = format!("the plugin {active} is rolled back to {last_good}: {why}");
        let waiting = self.unplaced_pods.ids().filter_map(|id| pods.get(id));
        for pod in waiting.filter(|pod| classes.contains(&pod.class)).take(MAX_EVENTS) {
            self.events.warning(&pod.key, "SchedulerRolledBack", &message);
        }
        self.exclude_plugin(&plugins.active, &CallError::Invalid(why), &[]);
    }
}

/// Returns whether the kernel's rules allow a node for a pod. A node that is cordoned or not ready does not count,
/// since a policy may keep all pods off such nodes.
pub fn has_room(mirror: &Mirror, pod: &Pod, node: &NodeEntry) -> bool {
    let class = mirror.classes.get(pod.class());
    node.wire.ready
        && !node.wire.unschedulable
        && class.is_some_and(|class| fallback::fits(mirror, pod, &class.wire, node))
}

fn remedy(name: &str) -> String {
    format!("If it holds pods back on purpose: sampan annotate plugin {name} {HOLDS_PODS}=true")
}

fn is_reference(state: &Snapshot, plugin: &LoadedPlugin) -> bool {
    let name = plugin.name.strip_suffix(plugin::PREVIOUS_SUFFIX);
    name.unwrap_or(&plugin.name) == REFERENCE && is_annotated(state, plugin, BUILTIN, &plugin.digest)
}

fn is_annotated(state: &Snapshot, plugin: &LoadedPlugin, annotation: &str, value: &str) -> bool {
    let object = state.get(&Key::new(plugin::RESOURCE, "", &plugin.name));
    object.is_some_and(|object| {
        object
            .metadata
            .annotations
            .get(annotation)
            .is_some_and(|found| found == value)
    })
}
