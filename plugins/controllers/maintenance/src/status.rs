//! The status of a Maintenance, which is the controller's only memory.
use sampan_sdk::controller::Object;
use serde::{Deserialize, Serialize};

#[derive(Default, Deserialize, Serialize)]
#[serde(default)]
pub struct Status {
    pub attempt: i64,
    pub machines: Vec<Machine>,
    pub message: String,
    pub phase: Phase,
    #[serde(skip_serializing)]
    report: Option<Report>,
    pub step: Option<Step>,
    pub workloads: Vec<Workload>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub enum Phase {
    #[default]
    Running,
    Paused,
    Failed,
    Cancelled,
    Succeeded,
}

#[derive(Deserialize, Serialize)]
pub struct Machine {
    pub name: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub output: String,
    pub phase: MachinePhase,
    pub since: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub enum MachinePhase {
    Waiting,
    Draining,
    Running,
    Rebooting,
    Installing,
    Recovering,
    Done,
}

#[derive(Deserialize, Serialize)]
pub struct Step {
    pub action: Action,
    pub id: String,
    pub node: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub enum Action {
    Run,
    Reboot,
    Install,
}

/// A node writes it, so no value of its fields may make the status unreadable.
#[derive(Clone, Default, Deserialize)]
#[serde(default)]
pub struct Report {
    #[serde(rename = "bootID")]
    pub boot_id: String,
    pub message: String,
    pub output: String,
    pub phase: String,
    step: String,
}

#[derive(Deserialize, Serialize)]
pub struct Workload {
    pub kind: String,
    pub name: String,
    pub namespace: String,
    pub ready: usize,
    pub uid: String,
}

impl Status {
    pub fn of(maintenance: &Object) -> Result<Self, String> {
        let status = Option::<Status>::deserialize(maintenance.status());
        let status = status.map_err(|error| format!("cannot read the status: {error}"))?;
        Ok(status.unwrap_or_default())
    }

    /// Returns the machine that has its turn.
    pub fn current(&self) -> Option<&Machine> {
        let last = self.machines.last();
        last.filter(|machine| machine.phase != MachinePhase::Done)
    }

    /// Returns the report about the current step, once its machine has taken that up.
    pub fn report(&self) -> Option<&Report> {
        let step = self.step.as_ref()?;
        self.report.as_ref().filter(|report| report.step == step.id)
    }
}
