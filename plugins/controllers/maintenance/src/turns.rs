//! Chooses the next machine, and takes it through the phases of its turn. Each call makes one transition at most.
//!
//! Keeps the invariant M1 of `docs/internals/maintenance.md`.
use crate::{
    cordon,
    drain::{self, Drain},
    status::{Action, Machine, MachinePhase, Phase, Status, Step},
    workloads::{self, Count},
};
use sampan_sdk::{
    controller::{Key, Object, Plan, Snapshot},
    pod_model::well_known::SERVER_PROGRESS,
    time,
    views::{MaintenanceReport, MaintenanceSpec, NodeStatus},
};
use serde::Deserialize;
use serde_json::json;
use std::collections::BTreeSet;

const MEMBERS: &str = "members.sampan.dev";

/// The progress of the servers is not stored, so no change of it wakes the controller.
const POLL_MS: u64 = 500;

/// So many machines keep their output, since the size of an object is limited.
const KEPT_OUTPUTS: usize = 20;

/// What the leader knows about the servers.
#[derive(Deserialize)]
struct Servers {
    leader: String,
    behind: Vec<String>,
}

/// Why a machine stays in its phase.
enum Halt {
    Waits(String),
    Fails(String),
}

impl From<String> for Halt {
    fn from(why: String) -> Self {
        Halt::Waits(why)
    }
}

pub fn advance(object: &Object, snapshot: &dyn Snapshot, now_ms: u64) -> Result<Plan, String> {
    // The fork of a plan has no servers, and no machines that would answer.
    let Some(servers) = snapshot.get(&Key::new(SERVER_PROGRESS, "", "")) else {
        return Ok(Plan::default());
    };
    let mut turns = Turns {
        object,
        spec: MaintenanceSpec::checked(object.spec()).map_err(|error| error.to_string())?,
        status: Status::of(object)?,
        servers: Servers::deserialize(&servers.json).map_err(|error| error.to_string())?,
        snapshot,
        now_ms,
        plan: Plan::default(),
    };
    turns.advance();

    let Turns { status, mut plan, .. } = turns;
    if status.phase == Phase::Running {
        plan.requeue_after(&object.key, POLL_MS);
    }
    plan.patch_status(object, json!(status));
    Ok(plan)
}

struct Turns<'a> {
    object: &'a Object,
    spec: MaintenanceSpec<'a>,
    status: Status,
    servers: Servers,
    snapshot: &'a dyn Snapshot,
    now_ms: u64,
    plan: Plan,
}

impl Turns<'_> {
    fn advance(&mut self) {
        let attempt = self.spec.attempt().unwrap_or_default();
        let is_cancelled = self.spec.cancelled() == Some(true);
        match self.status.phase {
            Phase::Succeeded | Phase::Cancelled => {}
            _ if is_cancelled && !self.is_busy() => self.end(Phase::Cancelled),
            Phase::Failed if is_cancelled => {
                "the step still runs: `systemctl stop sampan-maintenance` on its machine ends it"
                    .clone_into(&mut self.status.message);
                self.plan.requeue_after(&self.object.key, POLL_MS);
            }
            Phase::Failed if attempt > self.status.attempt => self.resume(),
            Phase::Failed => {}
            _ if self.status.current().is_some() => self.continue_turn(),
            _ => self.begin_turn(),
        }
        self.status.attempt = attempt;
    }

    /// Returns whether a step runs, so that its node must stay cordoned. A late step of a machine that is away may never end.
    fn is_busy(&self) -> bool {
        let node = self.status.step.as_ref().map(|step| Key::new("nodes", "", &step.node));
        let node = node.and_then(|key| self.snapshot.get(&key));
        let is_lost = self.status.phase == Phase::Failed && node.is_none_or(|node| check_ready(&node).is_err());
        self.has_report(MaintenanceReport::PHASE_RUNNING) && !is_lost
    }

    fn has_report(&self, phase: &str) -> bool {
        self.status.report().is_some_and(|report| report.phase == phase)
    }

    fn end(&mut self, phase: Phase) {
        let done = self
            .status
            .machines
            .iter()
            .filter(|one| one.phase == MachinePhase::Done);
        let all = self.spec.task().nodes().len();
        self.status.message = format!("{} of {all} machines are done", done.count());
        self.status.phase = phase;
        self.status.step = None;
        self.status.workloads.clear();
    }

    /// Only a step that has failed is repeated. After a timeout the same step may still succeed.
    fn resume(&mut self) {
        let Some(mut phase) = self.status.current().map(|machine| machine.phase) else {
            return self.begin_turn();
        };
        if self.has_report(MaintenanceReport::PHASE_FAILED) {
            self.status.step = None;
        }
        // The operator may have uncordoned the node meanwhile.
        if phase == MachinePhase::Running && self.status.step.is_none() {
            phase = MachinePhase::Draining;
        }
        self.status.phase = Phase::Running;
        self.enter(phase);
    }

    /// The followers come first, then the leader, so that one election is enough. Nodes must not be newer than their servers.
    fn begin_turn(&mut self) {
        let done = BTreeSet::from_iter(self.status.machines.iter().map(|machine| machine.name.as_str()));
        let left = self.spec.task().nodes().iter().filter(|name| !done.contains(name));
        let Some(next) = left.min_by_key(|name| (!self.is_server(name), *name == self.servers.leader)) else {
            return self.end(Phase::Succeeded);
        };
        if self.spec.paused() == Some(true) {
            return self.end(Phase::Paused);
        }

        self.status.phase = Phase::Running;
        self.status.message.clear();
        self.status.workloads.clear();
        self.status.machines.push(Machine {
            name: next.to_owned(),
            output: String::new(),
            phase: MachinePhase::Waiting,
            since: time::format(self.now_ms),
        });
        for earlier in self.status.machines.iter_mut().rev().skip(KEPT_OUTPUTS) {
            earlier.output.clear();
        }
    }

    fn continue_turn(&mut self) {
        let Some(machine) = self.status.current() else { return };
        let name = machine.name.clone();
        let phase = machine.phase;
        let since_ms = time::parse(&machine.since).unwrap_or(self.now_ms);

        let node = self.snapshot.get(&Key::new("nodes", "", &name));
        let next = match (phase, &node) {
            (MachinePhase::Recovering | MachinePhase::Done, node) => self.recover(&name, node.as_ref()),
            // A machine that has left the cluster needs nothing more.
            (_, None) => Ok(MachinePhase::Recovering),
            (MachinePhase::Waiting, Some(node)) => self.wait(node),
            (MachinePhase::Draining, Some(node)) => self.drain(node, since_ms),
            (MachinePhase::Running, Some(node)) => self.step(node, Action::Run),
            (MachinePhase::Rebooting, Some(node)) => self.step(node, Action::Reboot),
            (MachinePhase::Installing, Some(node)) => self.step(node, Action::Install),
        };

        let timeout = self.spec.timeout_seconds();
        let is_late = self.now_ms.saturating_sub(since_ms) / 1000 >= timeout.unsigned_abs();
        match next {
            Ok(next) => {
                self.status.step = None;
                self.enter(next);
            }
            Err(Halt::Waits(why)) if is_late => {
                self.fail(format!("{name} is still {phase:?} after {timeout} s: {why}"))
            }
            Err(Halt::Waits(why)) => self.status.message = why,
            Err(Halt::Fails(why)) => self.fail(format!("{name} has failed: {why}")),
        }
    }

    fn enter(&mut self, phase: MachinePhase) {
        self.status.message.clear();
        if let Some(machine) = self.status.machines.last_mut() {
            machine.phase = phase;
            machine.since = time::format(self.now_ms);
        }
    }

    fn fail(&mut self, message: String) {
        self.keep_output();
        self.plan.warning(self.object, "MaintenanceFailed", message.clone());
        self.status.phase = Phase::Failed;
        self.status.message = message;
    }

    fn keep_output(&mut self) {
        let output = self.status.report().map(|report| report.output.clone());
        let output = output.filter(|output| !output.is_empty());
        if let Some((machine, output)) = self.status.machines.last_mut().zip(output) {
            machine.output = output;
        }
    }

    fn wait(&mut self, node: &Object) -> Result<MachinePhase, Halt> {
        if NodeStatus::new(node.status()).installation().is_empty() {
            return Err(Halt::Fails(
                "it does not run as the service of `sampan install`".to_owned(),
            ));
        }
        check_ready(node)?;
        self.check_servers(node.name())?;
        if !self.spec.task().files().is_empty() {
            return Ok(MachinePhase::Installing);
        }

        let pods = drain::pods_on(node, self.snapshot);
        drain::check_members(&pods, self.snapshot)?;
        self.status.workloads = workloads::of_pods(&pods, self.snapshot);
        Ok(MachinePhase::Draining)
    }

    fn drain(&mut self, node: &Object, since_ms: u64) -> Result<MachinePhase, Halt> {
        if !cordon::is_set(node) {
            cordon::set(node, &mut self.plan);
            return Err(Halt::Waits(String::new()));
        }
        let task = self.spec.task();
        let drain = Drain {
            node,
            task,
            workloads: &self.status.workloads,
            since_ms,
            now_ms: self.now_ms,
            snapshot: self.snapshot,
        };
        drain.advance(&mut self.plan)?;

        Ok(if task.command().is_empty() {
            MachinePhase::Rebooting
        } else {
            MachinePhase::Running
        })
    }

    /// Asks a machine for a step, and waits until that has succeeded and the node is ready.
    fn step(&mut self, node: &Object, action: Action) -> Result<MachinePhase, Halt> {
        let Some(report) = self.status.report().cloned() else {
            return Err(self.ask(node, action).into());
        };
        match report.phase.as_str() {
            MaintenanceReport::PHASE_SUCCEEDED => {}
            MaintenanceReport::PHASE_FAILED => return Err(Halt::Fails(report.message)),
            _ => return Err(unfinished(action).to_owned().into()),
        }

        // The condition of an earlier boot says nothing.
        if action == Action::Reboot && NodeStatus::new(node.status()).node_info().boot_id() != report.boot_id {
            return Err(unfinished(action).to_owned().into());
        }
        check_ready(node)?;
        self.keep_output();

        let reboots = action == Action::Run && self.spec.task().reboot() == Some(true);
        Ok(if reboots {
            MachinePhase::Rebooting
        } else {
            MachinePhase::Recovering
        })
    }

    /// Offers a step while the other servers are well. A step that its machine has not taken up can still be withdrawn.
    fn ask(&mut self, node: &Object, action: Action) -> String {
        if let Err(why) = self.check_servers(node.name()) {
            self.status.step = None;
            return why;
        }
        self.status.step.get_or_insert_with(|| Step {
            action,
            id: format!("{}-{}", self.object.uid(), self.object.revision),
            node: node.name().to_owned(),
        });
        "the machine has not begun: it may still run an earlier step".to_owned()
    }

    fn recover(&self, name: &str, node: Option<&Object>) -> Result<MachinePhase, Halt> {
        node.map_or(Ok(()), check_ready)?;
        if node.is_some_and(cordon::is_own) {
            return Err(Halt::Waits(String::new()));
        }
        self.check_servers(name)?;

        // Pods that need a node which stays cordoned will not come back.
        let stays_cordoned = node.is_some_and(cordon::is_set);
        for workload in &self.status.workloads {
            let count = Count::of(workload, self.snapshot);
            let is_back = count.is_restored() || (stays_cordoned && count.is_settled());
            if !is_back {
                return Err(count.describe(workload).into());
            }
        }
        Ok(MachinePhase::Done)
    }

    fn is_server(&self, name: &str) -> bool {
        self.snapshot.get(&Key::new(MEMBERS, "", name)).is_some()
    }

    /// Checks that all servers follow the leader, if this machine is one of them.
    fn check_servers(&self, name: &str) -> Result<(), String> {
        match self.servers.behind.first() {
            Some(other) if self.is_server(name) => Err(format!("server {other} is away or lags")),
            _ => Ok(()),
        }
    }
}

fn check_ready(node: &Object) -> Result<(), String> {
    if node.has_condition("Ready", "True") {
        return Ok(());
    }
    Err(format!("node {} is not ready", node.name()))
}

fn unfinished(action: Action) -> &'static str {
    match action {
        Action::Run => "the command has not ended",
        Action::Reboot => "the machine is not back",
        Action::Install => "the new version is not ready",
    }
}
