//! The agent's main loop: takes desired state and reports, and emits actions and statuses, one pod at a time.
//!
//! `objects` takes the pods' objects, `admitting` decides on new pods and on resizes, `reports` takes the results of actions, and
//! `status` sends the statuses.
mod admitting;
mod objects;
mod reports;
mod status;

use super::{
    admission::allocation::{self, PendingResizes},
    fetching::source_watches::SourceWatches,
    pod_entry::PodEntry,
    resources::{devices, pinning},
    sandbox::addresses,
};
use crate::{
    clock::{self, Offsets},
    node::{Node, event::AgentEvent},
    pod::network_policies::{self, Policy},
    reconcile::{self, Action, Deletion, Desired, Hold, Millis, PodEvent, Report, Role, Sandbox, StopCause},
    runtime,
};
use k8s_openapi::api::core::v1::Pod;
use sampan_api::{Object, views::PodSpec};
use sampan_client::{NodeEvent, ObjectReference};
use sampan_network::ReadyUids;
use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
    time::Duration,
};
use tokio::sync::{mpsc, oneshot};

/// Starts an action of a pod: on this machine, or in a simulation.
pub type PerformAction = fn(&Arc<Node>, &PodEntry, Action);

/// All pods of this node.
pub struct PodController {
    node: Arc<Node>,
    perform_action: PerformAction,
    inputs: mpsc::UnboundedReceiver<AgentEvent>,
    pods: HashMap<String, PodEntry>,
    /// The `wake_at` of each pod that has one, with its uid, so that an input does not visit all pods.
    timers: BTreeSet<(Millis, String)>,
    endpoints: ReadyUids,
    sources: SourceWatches,
    resizes: PendingResizes,
    /// The uids of the critical pods that wait, each with those of the pods that it has preempted.
    preemptors: Vec<(String, Vec<String>)>,
    /// See [`AgentEvent::Node`].
    stored_node: Option<Box<Object>>,
    /// The offsets of the clock that the statuses and tokens were made with.
    offsets: Offsets,
    /// True once the servers have listed all pods of this node.
    is_synced: bool,
    /// The NetworkPolicies that this node cannot enforce. `None` until a server has listed them.
    unenforced: Option<Vec<Policy>>,
    /// New pods that wait for the list of pods, since the list tells which CPUs are free.
    unadmitted: HashMap<String, Pod>,
    /// The node is stopping all its pods.
    is_shutting_down: bool,
    /// Notified when no pod is left up to that stage of the shutdown.
    when_empty: Option<(usize, oneshot::Sender<()>)>,
}

impl PodController {
    pub fn new(
        node: Arc<Node>,
        inputs: mpsc::UnboundedReceiver<AgentEvent>,
        pods: HashMap<String, PodEntry>,
        perform_action: PerformAction,
    ) -> Self {
        PodController {
            offsets: node.clock.offsets(),
            unenforced: (!node.config.rootless || node.is_simulated).then(Vec::new),
            node,
            perform_action,
            inputs,
            pods,
            timers: BTreeSet::new(),
            endpoints: ReadyUids::default(),
            sources: SourceWatches::default(),
            resizes: PendingResizes::default(),
            preemptors: Vec::new(),
            stored_node: None,
            is_synced: false,
            unadmitted: HashMap::new(),
            is_shutting_down: false,
            when_empty: None,
        }
    }

    /// Runs until all senders of inputs are gone.
    pub async fn run(mut self) {
        self.sync_all();
        self.node.stored_objects.remove_unused();

        loop {
            let now = self.node.clock.now();
            let wake = self.timers.first().map(|(at, _)| *at);
            let wait = Duration::from_millis(wake.map_or(Millis::MAX, |at| at.saturating_sub(now)));
            let input = tokio::time::timeout(wait.min(clock::CHECK_INTERVAL), self.inputs.recv()).await;

            self.follow_clocks();
            match input {
                Ok(Some(input)) => self.take(input),
                Ok(None) => return,
                Err(_) => {}
            }

            // Timers are also checked after an input, so that a stream of inputs cannot delay probes.
            let now = self.node.clock.now();
            if wake.is_some_and(|at| at <= now) {
                let due = self.timers.iter().take_while(|(at, _)| *at <= now);
                let due: Vec<String> = due.map(|(_, uid)| uid.clone()).collect();
                due.iter().for_each(|uid| self.sync_pod(uid));
            }

            self.grant_resizes();
            self.start_preemptors();

            let periods = &self.node.config.shutdown_grace;
            let is_over = |stage: usize| self.pods.values().all(|entry| periods.stage_of(&entry.desired) > stage);
            if let Some((_, done)) = self.when_empty.take_if(|(stage, _)| is_over(*stage)) {
                let _ = done.send(());
            }
        }
    }

    /// Corrects the times in the statuses and checks the tokens, if this machine's clock or the server's was set.
    fn follow_clocks(&mut self) {
        let offsets = self.node.clock.offsets();
        if std::mem::replace(&mut self.offsets, offsets) != offsets {
            self.pods.values_mut().for_each(|entry| entry.actual.volumes.expedite());
            self.sync_all();
        }
    }

    fn take(&mut self, input: AgentEvent) {
        match input {
            AgentEvent::Change(change) => self.change(change),
            AgentEvent::Node(node) => self.stored_node = node,
            AgentEvent::Report { uid, report } => self.apply_report(&uid, report),
            AgentEvent::ShimConnected { uid, link } => {
                if let Some(entry) = self.pods.get_mut(&uid) {
                    entry.link = Some(link);
                }
            }
            AgentEvent::ShimEvent { uid, event } => self.on_shim_event(&uid, event),
            AgentEvent::Endpoints(endpoints) => {
                let before = std::mem::replace(&mut self.endpoints, endpoints);
                let changed = before.differences(&self.endpoints);
                changed.iter().for_each(|uid| self.sync_pod(uid));
            }
            AgentEvent::Policies(policies) => {
                self.unenforced = Some(policies);
                self.sync_all();
            }
            AgentEvent::SourceChanged(key) => {
                for uid in self.sources.pods_of(&key) {
                    self.apply_report(&uid, Report::SourceChanged);
                }
            }
            AgentEvent::TrustChanged => {
                for uid in Vec::from_iter(self.pods.keys().cloned()) {
                    self.apply_report(&uid, Report::TrustChanged);
                }
            }
            AgentEvent::DevicesChanged => self.sync_users_of_devices(),
            AgentEvent::List(reply) => {
                let copy = |entry: &PodEntry| (entry.desired.clone(), entry.actual.clone());
                let _ = reply.send(self.pods.values().map(copy).collect());
            }
            AgentEvent::Shutdown { cause, stage, done } => {
                self.when_empty = Some((stage, done));
                self.shut_down(cause, stage);
            }
        }
    }

    fn sync_users_of_devices(&mut self) {
        let all = self.pods.iter();
        let users = all.filter(|(_, entry)| devices::are_used(&self.node, &entry.desired));
        for uid in Vec::from_iter(users.map(|(uid, _)| uid.clone())) {
            self.sync_pod(&uid);
        }
    }

    /// Stops the pods up to a stage of the shutdown.
    fn shut_down(&mut self, cause: StopCause, stage: usize) {
        self.is_shutting_down = true;

        let now = self.node.clock.now();
        for uid in Vec::from_iter(self.pods.keys().cloned()) {
            let periods = &self.node.config.shutdown_grace;
            if let Some(entry) = self.pods.get_mut(&uid)
                && periods.stage_of(&entry.desired) <= stage
            {
                entry.actual.shut_down(cause, periods.grace_of(&entry.desired), now);
            }
            self.sync_pod(&uid);
        }
    }

    fn sync_all(&mut self) {
        let all: Vec<String> = self.pods.keys().cloned().collect();
        all.iter().for_each(|uid| self.sync_pod(uid));
    }

    /// Decides whether a pod must not run for now.
    fn update_hold(&mut self, uid: &str) {
        let Some(entry) = self.pods.get_mut(uid) else { return };
        let hold = match self
            .unenforced
            .as_ref()
            .filter(|_| self.is_synced || !entry.needs_server)
        {
            Some(policies) => network_policies::restricting(policies, &entry.desired.pod)
                .map(|name| Hold::NetworkPolicy(name.to_owned())),
            None => entry.needs_server.then_some(Hold::Server),
        };
        let event = entry.actual.set_hold(hold);
        self.perform(uid, Vec::from_iter(event.map(Action::Event)));
    }

    /// Reconciles one pod, and reports its status.
    fn sync_pod(&mut self, uid: &str) {
        self.update_hold(uid);
        let now = self.node.clock.now();
        let Some(entry) = self.pods.get_mut(uid) else { return };
        let _span = entry.span.clone().entered();

        entry.actual.wall = self.offsets.wall;
        entry.actual.max_restart_delay = self.node.config.max_restart_delay.map(|most| most.as_secs() * 1000);
        entry.actual.watch_delay = self.node.plane.watch_counts().delay_ms();
        entry.actual.set_endpoint(self.endpoints.contains(uid), now);
        entry.actual.is_asleep = self.node.keepers.is_asleep(uid);
        let accepted = || accepted_connections(&self.node, &entry.desired);
        entry.actual.count_connections(&entry.desired, now, accepted);

        let was_absent = matches!(entry.actual.sandbox, Sandbox::Absent { .. });
        let step = reconcile::reconcile(&entry.desired, &mut entry.actual, now);
        entry
            .trace
            .begin(&self.node.config.tracer, &entry.desired, &entry.actual, &step.actions);
        if was_absent && entry.actual.sandbox == Sandbox::Removed {
            // A sandbox that has failed leaves the pod its addresses.
            sampan_tasks::spawn(addresses::release(self.node.clone(), uid.to_owned()));
        }

        entry.fails_at = entry
            .fails_at
            .filter(|at| now < *at && entry.desired.deletion == Deletion::No);
        let wake_at = step.wake_at.or(entry.fails_at).filter(|_| !entry.actual.forgotten);
        if let Some(at) = std::mem::replace(&mut entry.wake_at, wake_at) {
            self.timers.remove(&(at, uid.to_owned()));
        }
        self.timers.extend(wake_at.map(|at| (at, uid.to_owned())));

        entry.update_weight(&self.node);
        if !allocation::holds_room(entry) {
            self.resizes.remove(entry);
            self.resizes.may_fit = true;
            if !self.is_shutting_down {
                pinning::release(&self.node, uid);
            }
        }

        match &entry.actual.stop {
            None => self.sources.add(&self.node, &entry.desired),
            Some(stop) => {
                self.sources.remove(&self.node, uid);
                // The next boot starts the pod again, maybe without servers.
                if stop.cause != StopCause::HostShutdown {
                    self.node.stored_objects.remove_pod(uid);
                }
            }
        }

        self.show(uid, now);
        self.perform(uid, step.actions);

        let took = Duration::from_millis(self.node.clock.now().saturating_sub(now));
        self.node.counters.pod_syncs.lock().add(took);
        if self.pods.get(uid).is_some_and(|entry| entry.actual.forgotten) {
            self.pods.remove(uid);
        }
    }

    fn perform(&mut self, uid: &str, actions: Vec<Action>) {
        let Some(entry) = self.pods.get(uid) else { return };
        let now = self.offsets.wall.of(self.node.clock.now());
        for action in actions {
            tracing::debug!(?action);
            match action {
                Action::Event(event) => self.node.writer.event(node_event(&entry.desired, event, now)),
                action => (self.perform_action)(&self.node, entry, action),
            }
        }
    }
}

/// A dormant pod has no network namespace that counts its connections, so its responses count.
fn accepted_connections(node: &Node, desired: &Desired) -> Option<u64> {
    if !desired.is_dormant {
        return runtime::accepted_connections(&node.shim_dir(&desired.uid));
    }
    let file = node.request_counts(&desired.uid, &desired.containers.first()?.name);
    Some(sampan_wasm::RequestCounts::read(&file)?.responses().iter().sum())
}

fn node_event(desired: &Desired, event: PodEvent, at: Millis) -> NodeEvent {
    let container = event.container.and_then(|index| desired.containers.get(index));
    let field_path = container.map(|spec| {
        let list = match spec.role {
            Role::Init | Role::Sidecar => PodSpec::INIT_CONTAINERS.name,
            Role::Main => PodSpec::CONTAINERS.name,
            Role::Ephemeral => PodSpec::EPHEMERAL_CONTAINERS.name,
        };
        format!("spec.{list}{{{}}}", spec.name)
    });

    NodeEvent {
        about: ObjectReference::pod(&desired.namespace, &desired.name, &desired.uid),
        field_path: field_path.unwrap_or_default(),
        warning: event.warning,
        reason: event.reason.into(),
        message: event.message,
        at,
    }
}
