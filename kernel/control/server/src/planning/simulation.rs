//! Runs a fork until nothing is left to do: first the loops, then the nodes, then the steps that wait, and then time passes.
use super::{
    budget::{Budget, HORIZON},
    fork::{Blueprint, ForkedServer},
    nodes::{IdealNodes, is_node_ready},
    steps::Steps,
    trace::Trace,
    workloads,
};
use crate::{
    loops::{kept_objects, owned_hosts, quota_status, system_objects},
    plugins::supervisor::stepped::is_unbound,
};
use sampan_api::{ApiError, Key, Object, Revision, Selection, rpc, storage, views::PersistentVolumeClaimStatus};
use sampan_auth::pki::Identity;
use sampan_replica::{Batch, Fork, leader_loop::LeaderLoop, origin, peers};
use sampan_state::{Event, EventKind, Snapshot, Store};
use std::{sync::Arc, time::Duration};

/// The time after which workloads that lack pods try again. Their real controllers have backed off, for up to a minute.
const RETRY_DELAY: Duration = Duration::from_secs(30);

/// The native loops of the leader that change what users have written. The others keep credentials, or call other machines.
const NATIVE_LOOPS: [LeaderLoop; 5] = [
    sampan_custom::cleanup::LOOP,
    system_objects::LOOP,
    quota_status::LOOP,
    owned_hosts::LOOP,
    kept_objects::TOKEN_REMOVAL,
];

pub struct Simulation<'a> {
    pub server: ForkedServer,
    pub trace: Trace,
    pub nodes: IdealNodes,
    pub steps: Steps,
    /// True if the cluster had no work under way, so that nothing would happen without the steps.
    pub was_settled: bool,
    /// True if pods waited for a node or workloads for pods before the steps.
    pub has_rivals: bool,
    /// The ids of the real servers that vote.
    voters: Vec<u64>,
    /// The limit that has ended the run.
    pub incomplete: Option<String>,
    budget: &'a Budget,
    /// The revision up to which the native loops have seen the changes.
    native_revision: Revision,
}

/// The loss of the majority of the servers.
pub struct LostMajority {
    /// A lost server.
    pub server: String,
    pub left: usize,
    pub voters: usize,
}

impl<'a> Simulation<'a> {
    pub fn start(blueprint: &Blueprint, store: &Store, budget: &'a Budget) -> Result<Self, ApiError> {
        Ok(Simulation {
            server: blueprint.fork(store, budget, true)?,
            trace: Trace::new(store.snapshot()),
            nodes: IdealNodes::default(),
            steps: Steps::default(),
            was_settled: true,
            has_rivals: false,
            voters: blueprint.replica.status().voters,
            incomplete: None,
            budget,
            native_revision: store.revision(),
        })
    }

    pub fn state(&self) -> Snapshot {
        self.server.fork.replica.snapshot()
    }

    pub fn lost_majority(&self) -> Option<LostMajority> {
        let lost_nodes = &self.steps.lost_nodes;
        if lost_nodes.is_empty() {
            return None;
        }

        let real = &self.trace.base;
        let mut voters = peers::members(real);
        voters.retain(|member| self.voters.contains(&member.id));
        let is_down = |name: &str| real.get(&Key::new("nodes", "", name)).is_some() && !is_node_ready(name, real);
        let left = voters
            .iter()
            .filter(|member| !lost_nodes.contains(&member.name) && !is_down(&member.name));
        let left = left.count();

        let lost = voters.iter().find(|member| lost_nodes.contains(&member.name))?;
        (left * 2 <= voters.len()).then(|| LostMajority {
            server: lost.name.clone(),
            left,
            voters: voters.len(),
        })
    }

    pub fn run(mut self, who: &Identity, steps: &[rpc::PlanStep]) -> Self {
        self.steps = Steps::new(who, steps);
        let unsettled = unsettled(&self.trace.base);
        self.was_settled = unsettled.is_empty();
        let lacks_pods = |object: &Object| object.kind == "Pod" || workloads::lacks_pods(object);
        self.has_rivals = unsettled
            .iter()
            .any(|(_, object)| object.metadata.deletion_timestamp.is_none() && lacks_pods(object));
        unsettled
            .iter()
            .for_each(|(key, object)| self.trace.note_waiting(key, object));

        let is_terminating = |(_, object): &(Key, Arc<Object>)| object.metadata.deletion_timestamp.is_some();
        let (terminating, mut retried): (Vec<_>, Vec<_>) = unsettled.into_iter().partition(is_terminating);
        // Only the schedulers get the waiting pods. Their controllers would take them for changes, and try again too early.
        if retried.extract_if(.., |(key, _)| key.resource == "pods").count() > 0 {
            self.server.policies.start_scheduling();
        }
        self.remind_of(terminating);
        self.incomplete = self.until_rest(retried).err();
        self
    }

    /// `retried` are the workloads that lack pods, and the claims without a volume. The change comes before their next attempt.
    fn until_rest(&mut self, mut retried: Vec<(Key, Arc<Object>)>) -> Result<(), String> {
        let replica = self.server.fork.replica.clone();
        let horizon = replica.now() + HORIZON;
        let retry_at = replica.now() + RETRY_DELAY;
        let mut is_at_rest = false;
        loop {
            let mut has_acted = false;
            while self.steps.next(&self.server, &self.trace.base, self.budget, is_at_rest) {
                (has_acted, is_at_rest) = (true, false);
                self.follow()?;
            }
            // A caller without rights must not keep the server's only turn.
            if self.steps.are_all_refused() {
                return Ok(());
            }
            // Without a leader no loop runs.
            if has_acted && self.lost_majority().is_some() {
                return Ok(());
            }

            if is_at_rest && !has_acted {
                let others = self
                    .nodes
                    .due()
                    .into_iter()
                    .chain((!retried.is_empty()).then_some(retry_at));
                let due = others.chain(self.server.policies.due()).min();
                let Some(due) = due.filter(|due| *due <= horizon) else {
                    return Ok(());
                };
                self.server.fork.advance(due.saturating_duration_since(replica.now()));
                if due >= retry_at {
                    let state = self.state();
                    let current = retried
                        .drain(..)
                        .filter_map(|(key, _)| Some((key.clone(), state.get(&key)?)));
                    self.remind_of(current.collect());
                }
            }

            is_at_rest = !self.step_loops()? && !self.nodes.act(&replica);
            self.follow()?;
        }
    }

    /// Gives each loop one turn, and returns whether any had something to do.
    fn step_loops(&mut self) -> Result<bool, String> {
        let mut has_acted = false;
        for index in 0..self.server.policies.count() {
            if self.server.policies.step(index) {
                has_acted = true;
                self.follow()?;
            }
        }

        let state = self.state();
        let replica = &self.server.fork.replica;
        let since = std::mem::replace(&mut self.native_revision, state.revision());
        for native in NATIVE_LOOPS {
            let changed = native.changed(Some(since), &state);
            let plans = (!changed.is_empty()).then(|| (native.plans)(&state, &changed));
            let commit = || replica.commit_blocking_in(Fork::TERM, plans.and_then(Result::ok).unwrap_or_default());
            // A refused plan changes nothing, as in the real loop.
            let _ = origin::blocking_scope(origin::of_component(native.name), commit);
        }
        self.follow()?;
        Ok(has_acted || self.state().revision() > state.revision())
    }

    /// Passes the latest changes and Events to all who follow them, and checks the budget.
    pub fn follow(&mut self) -> Result<(), String> {
        while let Some(changes) = self.server.fork.take_changes() {
            let state = self.state();
            self.trace.note_changes(&changes.events, &state);
            self.nodes.note(&changes.events, self.server.fork.replica.now());
            self.server.policies.handle_changes(&changes);
            let removes_node = |event: &Arc<Event>| event.kind == EventKind::Deleted && event.key.resource == "nodes";
            if changes.events.iter().any(removes_node) {
                // This key starts the timer of the collector of pods, which deletes the ended pods of a missing node.
                let key = Key::new("namespaces", "", sampan_api::DEFAULT_NAMESPACE);
                self.remind_of(Vec::from_iter(state.get(&key).map(|object| (key, object))));
            }
        }
        self.server
            .events
            .try_iter()
            .for_each(|event| self.trace.note_event(*event));
        self.budget.check(self.trace.written_bytes)
    }

    /// Queues objects as if they had changed. The real loops have them in their queues, for a retry or a timer.
    fn remind_of(&mut self, objects: Vec<(Key, Arc<Object>)>) {
        let revision = self.state().revision();
        let unchanged = |(key, object): (Key, Arc<Object>)| {
            Arc::new(Event {
                kind: EventKind::Modified,
                revision: object.metadata.resource_version,
                key,
                previous: Some(object.clone()),
                object,
                cause: Default::default(),
            })
        };
        let events: Vec<Arc<Event>> = objects.into_iter().map(unchanged).collect();
        self.nodes.note(&events, self.server.fork.replica.now());
        self.server.policies.handle_changes(&Batch { events, revision });
    }
}

/// Returns the objects that wait for something: a change may give it to them without touching them.
fn unsettled(state: &Snapshot) -> Vec<(Key, Arc<Object>)> {
    let waits = |key: &Key, object: &Object| match &*key.resource {
        _ if object.metadata.deletion_timestamp.is_some() => true,
        "pods" => is_unbound(key, object) && workloads::is_running(object),
        storage::CLAIMS => PersistentVolumeClaimStatus::new(&object.field_value("status")).phase() == "Pending",
        "namespaces" => false,
        _ => workloads::is_unfinished(object),
    };
    let mut found = Vec::new();
    for resource in ["namespaces", "pods", storage::CLAIMS]
        .into_iter()
        .chain(workloads::RESOURCES)
    {
        found.extend(
            state
                .list(&Selection::of(resource))
                .filter(|(key, object)| waits(key, object)),
        );
    }
    found
}
