//! The agent's main loop: takes desired state and reports, and emits actions and statuses, one pod at a time.
use super::{
    actions,
    admission::{
        self,
        allocation::{self, PendingResizes},
    },
    fetching::source_watches::SourceWatches,
    pod_entry::{PodEntry, key},
    resources::{devices, pinning},
    sandbox::addresses,
};
use crate::{
    clock::{self, Offsets},
    node::{Node, event::AgentEvent, record::PodRecord, view::PodView},
    pod::network_policies::{self, Policy},
    reconcile::{
        self, Action, Actual, Deletion, Desired, Hold, Millis, PodEvent, Report, Role, Sandbox, State, StopCause,
    },
    runtime::{self, ShimClient},
};
use k8s_openapi::api::core::v1::{ContainerStatus, Pod, PodStatus};
use sampan_api::{Object, key::is_uid, kinds};
use sampan_client::{NodeEvent, ObjectReference, WatchEvent};
use sampan_network::ReadyUids;
use std::{
    collections::{BTreeSet, HashMap, HashSet},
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
    /// Whether the node stops all its pods.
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
            AgentEvent::DevicesChanged => {
                let with_devices = self
                    .pods
                    .iter()
                    .filter(|(_, entry)| devices::are_used(&self.node, &entry.desired));
                for uid in Vec::from_iter(with_devices.map(|(uid, _)| uid.clone())) {
                    self.sync_pod(&uid);
                }
            }
            AgentEvent::List(reply) => {
                let pods = self
                    .pods
                    .values()
                    .map(|entry| (entry.desired.clone(), entry.actual.clone()));
                let _ = reply.send(pods.collect());
            }
            AgentEvent::Shutdown { cause, stage, done } => {
                (self.is_shutting_down, self.when_empty) = (true, Some((stage, done)));
                let now = self.node.clock.now();
                let all: Vec<String> = self.pods.keys().cloned().collect();
                for uid in &all {
                    let periods = &self.node.config.shutdown_grace;
                    if let Some(entry) = self.pods.get_mut(uid)
                        && periods.stage_of(&entry.desired) <= stage
                    {
                        entry.actual.shut_down(cause, periods.grace_of(&entry.desired), now);
                    }
                    self.sync_pod(uid);
                }
            }
        }
    }

    fn change(&mut self, change: WatchEvent) {
        match change {
            WatchEvent::Applied(object) => match object.typed::<Pod>() {
                Ok(pod) => self.seen(pod),
                Err(error) => tracing::warn!(pod = object.metadata.name, %error, "invalid pod"),
            },
            WatchEvent::Deleted(object) => self.gone(&object.metadata.uid),
            WatchEvent::Synced(uids) => self.synced(&uids),
        }
    }

    fn seen(&mut self, pod: Pod) {
        let desired = Desired::compact(pod);
        let uid = desired.uid.clone();
        // The uid and the containers' names become file names.
        if !is_uid(&uid) || !desired.containers.iter().all(|spec| is_uid(&spec.name)) {
            let _span = desired.span().entered();
            return tracing::warn!(uid, "invalid pod uid or container name");
        }
        let now = self.node.clock.now();
        match self.pods.get_mut(&uid) {
            Some(entry) => {
                let names = |desired: &Desired| desired.containers.iter().map(|c| c.name.clone()).collect::<Vec<_>>();
                // The containers of a pod never change, but ephemeral ones are added.
                if names(&desired).starts_with(&names(&entry.desired)) && entry.desired.deletion != Deletion::Gone {
                    let count = desired.containers.len();
                    entry.actual.containers.resize_with(count, Default::default);
                    let (before, after) = (&entry.desired.pod.metadata, &desired.pod.metadata);
                    if before.labels != after.labels || before.annotations != after.annotations {
                        entry.actual.volumes.expedite();
                    }
                    // After a restore the pod has the status that it had in the snapshot.
                    let is_restored = revision(&desired) < revision(&entry.desired);
                    if is_restored || was_marked_not_ready(&desired, entry.shown.as_ref()) {
                        entry.shown = None;
                    }
                    if let Some(cause) = self.resizes.update(entry, desired, &self.node.config.resources) {
                        self.node.warn(&uid, None, "ResizeInfeasible", cause);
                    }
                    self.grant_resizes();
                }
            }
            None if self.is_shutting_down || desired.is_kept_by_finalizers() => return,
            None => {
                // The pod may have run here before, if the node's directory was lost or its pods were stopped with it.
                let status = desired.pod.status.as_ref().filter(|status| status.start_time.is_some());
                let mut entry = if let Some(status) = status {
                    let granted = allocation::last_granted(&desired, status);
                    let actual = reconcile::restore(&granted, status, Vec::new(), false, now);
                    let mut entry = PodEntry::new(granted, actual, None);
                    pinning::readmit(&self.node, &entry);
                    self.resizes.update(&mut entry, desired, &self.node.config.resources);
                    entry
                } else if !self.is_synced && self.node.pinning.is_some() {
                    self.unadmitted.insert(uid, Arc::unwrap_or_clone(desired.pod));
                    return;
                } else {
                    let mut actual = self.admit(&desired, now);
                    self.preempt_for(&desired, &mut actual);
                    let fails_at = actual
                        .terminal
                        .is_some()
                        .then(|| now + admission::failure_delay(&desired, &self.pods));
                    PodEntry {
                        fails_at,
                        ..PodEntry::new(desired, actual, None)
                    }
                };
                entry.needs_server = self.unenforced.is_none();
                self.pods.insert(uid.clone(), entry);
            }
        }
        self.sync_pod(&uid);
    }

    fn grant_resizes(&mut self) {
        // Pods that are not listed yet, or that stop with the node, need their room again.
        if !self.is_synced || self.is_shutting_down {
            return;
        }
        for (uid, cause) in self
            .resizes
            .grant(&self.node.identity.status["allocatable"], &mut self.pods)
        {
            let event = cause.map(|cause| Action::Event(PodEvent::warning(None, "ResizeDeferred", cause)));
            self.perform(&uid, Vec::from_iter(event));
            self.sync_pod(&uid);
        }
    }

    /// Returns the state of a new pod, which is rejected if it cannot run here.
    fn admit(&self, desired: &Desired, now: Millis) -> Actual {
        let warn = |reason: &str, message: String| {
            let mut event = node_event(desired, PodEvent::warning(None, "", message), self.offsets.wall.of(now));
            event.reason = reason.to_owned().into();
            self.node.writer.event(event);
        };
        let stored = self
            .stored_node
            .as_deref()
            .filter(|_| !admission::is_scheduled(desired));
        let refusal = admission::refusal(desired, &self.node, stored, &self.pods).or_else(|| {
            let refusal = pinning::admit(&self.node, desired, &self.pods).err()?;
            Some(admission::Refusal {
                reason: refusal.reason().to_owned(),
                message: refusal.to_string(),
            })
        });
        let Some(refusal) = refusal else {
            if let Some(message) = stored.and_then(|stored| admission::missing_resource(desired, &self.node, stored)) {
                warn("MissingResource", message);
            }
            return Actual::new(desired, now);
        };
        let (reason, message) = (refusal.reason, refusal.message);
        warn(&reason, message.clone());
        Actual::refused(desired, &reason, format!("Pod was rejected: {message}"), now)
    }

    /// Stops the pods whose room a new one needs, and holds that back.
    fn preempt_for(&mut self, desired: &Desired, actual: &mut Actual) {
        let may_preempt = actual.terminal.is_none() && !admission::is_scheduled(desired);
        let Some(stored) = self.stored_node.as_deref().filter(|_| may_preempt) else {
            return;
        };
        let victims = admission::victims(desired, &self.node, stored, &self.pods);
        if !victims.is_empty() {
            victims.iter().for_each(|uid| self.apply_report(uid, Report::Preempted));
            actual.sandbox = Sandbox::Absent {
                not_before: Millis::MAX,
            };
            self.preemptors.push((desired.uid.clone(), victims));
        }
    }

    fn start_preemptors(&mut self) {
        let runs = |uid: &String| self.pods.get(uid).is_some_and(|entry| entry.actual.is_alive());
        let free = Vec::from_iter(self.preemptors.extract_if(.., |(_, victims)| !victims.iter().any(runs)));
        for (uid, _) in free {
            if let Some(Sandbox::Absent { not_before }) = self.pods.get_mut(&uid).map(|entry| &mut entry.actual.sandbox)
            {
                *not_before = 0;
                self.sync_pod(&uid);
            }
        }
    }

    fn gone(&mut self, uid: &str) {
        if let Some(entry) = self.pods.get_mut(uid) {
            entry.desired.deletion = Deletion::Gone;
            self.sync_pod(uid);
        }
    }

    fn synced(&mut self, uids: &HashSet<String>) {
        self.is_synced = true;
        let all: Vec<String> = self.pods.keys().cloned().collect();
        for uid in all {
            if !uids.contains(&uid) {
                self.gone(&uid);
            } else if let Some(entry) = self.pods.get_mut(&uid)
                && (entry.desired.pod.status != entry.shown || entry.needs_server)
            {
                // A status that was sent while the control plane was unreachable may be lost.
                entry.shown = None;
                self.sync_pod(&uid);
            }
        }
        let listed = std::mem::take(&mut self.unadmitted)
            .into_iter()
            .filter(|(uid, _)| uids.contains(uid));
        listed.for_each(|(_, pod)| self.seen(pod));
    }

    fn on_shim_event(&mut self, uid: &str, event: runtime::ShimEvent) {
        let Some(entry) = self.pods.get_mut(uid) else { return };
        let to_agent = |wall| self.offsets.wall.to_agent(wall, self.node.clock.now());
        let loss = actions::loss_of(&entry.desired, &event);
        let report = match event {
            runtime::ShimEvent::Activity => return self.sync_pod(uid),
            runtime::ShimEvent::Closed => {
                entry.link = None;
                match entry.actual.sandbox {
                    Sandbox::Ready => Report::SandboxLost,
                    _ => return,
                }
            }
            runtime::ShimEvent::Event(event) => match actions::report_of(&entry.desired, &event, to_agent) {
                Some(report) => report,
                None => return,
            },
        };
        let exited = match report {
            Report::Exited { index, .. } => Some(index),
            _ => None,
        };
        for report in loss.into_iter().chain([report]) {
            self.apply_report(uid, report);
        }
        if let Some((entry, index)) = self.pods.get(uid).zip(exited)
            && entry.actual.stop.is_none()
            && reconcile::has_finished(&entry.desired, &entry.actual, index)
        {
            // Nothing reads the writable layer any more. What cannot be removed now goes with the sandbox.
            let layer = self.node.rootfs_dir(uid).join(&entry.desired.containers[index].name);
            sampan_tasks::spawn_blocking(move || std::fs::remove_dir_all(layer));
        }
    }

    fn apply_report(&mut self, uid: &str, report: Report) {
        let now = self.node.clock.now();
        if let Some(entry) = self.pods.get_mut(uid) {
            let _span = entry.span.clone().entered();
            tracing::debug!(?report);
            let report = match report {
                report if self.node.is_simulated => report,
                // The end of its shim or keeper came before this report.
                Report::SandboxReady { .. } if entry.link.as_ref().is_none_or(ShimClient::is_closed) => {
                    Report::SandboxLost
                }
                report => report,
            };
            // A shim repeats its reports when the agent connects again.
            if let Report::Exited { index, attempt, exit } = &report
                && let Some((spec, actual)) = entry
                    .desired
                    .containers
                    .get(*index)
                    .zip(entry.actual.containers.get(*index))
                && actual.attempt == *attempt
                && actual.state.is_alive()
            {
                self.node.counters.container_end(spec.role, exit);
            }
            entry.trace.end(&report);
            let actions = reconcile::apply_report(&entry.desired, &mut entry.actual, report, now);
            self.perform(uid, actions);
            self.sync_pod(uid);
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

    /// Sends the pod's status if it changed.
    fn show(&mut self, uid: &str, now: Millis) {
        let Some(entry) = self.pods.get_mut(uid) else { return };
        if entry.actual.awaited_replacement(now).is_some() {
            return;
        }
        let desired = &entry.desired;
        let mut status = reconcile::status(desired, &mut entry.actual, &self.node.node_address.texts(), now);
        devices::add_health(&self.node, desired, &mut status);
        if entry.shown.as_ref() == Some(&status) || entry.fails_at.is_some() {
            return;
        }
        let before = entry.shown.as_ref().and_then(|shown| shown.phase.as_deref());
        if before == Some("Pending") && status.phase.as_deref() == Some("Running") {
            let took = Duration::from_millis(now.saturating_sub(entry.actual.start_time.unwrap_or(now)));
            self.node.counters.pod_starts.lock().add(took);
        }
        if is_ready(&status) && std::mem::take(&mut entry.may_be_avoided) {
            addresses::set_starting(&self.node, uid, false);
        }
        self.node
            .views
            .set(&desired.namespace, &desired.name, PodView::new(desired, &entry.actual));
        let manifests = self.node.images.used_by(uid).iter().map(ToString::to_string).collect();
        let pod = Pod {
            status: Some(status.clone()),
            ..(*desired.pod).clone()
        };
        let images = entry
            .actual
            .containers
            .iter()
            .map(|one| one.spec_image.clone())
            .collect();
        let record = PodRecord { pod, manifests, images };
        self.node.records.write(self.node.pod_dir(uid), record);
        if desired.deletion != Deletion::Gone {
            let phase = |status: &PodStatus| status.phase.clone();
            let pending = entry
                .shown
                .as_ref()
                .is_none_or(|shown| phase(shown).as_deref() == Some("Pending"));
            // The state of a starting container will change in a moment.
            let starting = entry
                .actual
                .containers
                .iter()
                .any(|container| matches!(container.state, State::Starting(_)));
            let urgent = !(starting || pending && phase(&status).as_deref() == Some("Pending"));
            if let Some(kind) = kinds::of_resource("pods") {
                let mut object = Object::new(kind, &desired.namespace, &desired.name).with_field("status", &status);
                object.metadata.uid = uid.to_owned();
                object.metadata.resource_version = revision(desired);
                self.node.writer.status(key(desired), object, urgent);
            }
        }
        // A clone has no spare capacity.
        entry.shown = Some(status.clone());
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

fn revision(desired: &Desired) -> u64 {
    let seen = desired.pod.metadata.resource_version.as_deref();
    seen.and_then(|seen| seen.parse().ok()).unwrap_or(0)
}

/// Returns the status and the reason of the condition `Ready`.
fn ready(status: &PodStatus) -> Option<(&str, Option<&str>)> {
    let found = status.conditions.iter().flatten().find(|one| one.type_ == "Ready")?;
    Some((found.status.as_str(), found.reason.as_deref()))
}

fn is_ready(status: &PodStatus) -> bool {
    matches!(ready(status), Some(("True", _)))
}

/// Returns whether another writer has marked the pod as not ready, such as the control plane when it considered this node
/// dead. The agent then sends the status again.
fn was_marked_not_ready(desired: &Desired, shown: Option<&PodStatus>) -> bool {
    let Some(stored) = &desired.pod.status else {
        return false;
    };
    // An earlier status of this agent, which the watch may still deliver, has a container that is not ready.
    let has_ready_containers = |list: &[ContainerStatus]| list.iter().all(|container| container.ready);
    let is_contradicted = |shown: &PodStatus| {
        is_ready(shown) && !is_ready(stored) && stored.container_statuses.as_deref().is_some_and(has_ready_containers)
    };
    matches!(ready(stored), Some((_, Some("NodeNotReady")))) || shown.is_some_and(is_contradicted)
}

fn node_event(desired: &Desired, event: PodEvent, at: Millis) -> NodeEvent {
    let container = event.container.and_then(|index| desired.containers.get(index));
    let field_path = container.map(|spec| {
        let list = match spec.role {
            Role::Init | Role::Sidecar => "initContainers",
            Role::Main => "containers",
            Role::Ephemeral => "ephemeralContainers",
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
