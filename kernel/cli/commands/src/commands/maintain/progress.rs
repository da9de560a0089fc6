//! Follows a Maintenance until it ends, fails or pauses. It outlasts the restart of any server, also of the only one.
use anyhow::{Context, Result};
use sampan_api::{
    Key, Reason,
    pod_model::well_known::MAINTENANCES,
    views::{Maintenance, MaintenanceMachine, MaintenanceStatus},
};
use sampan_manifests::doc::Doc;
use sampan_output::{progress, terminal};
use sampan_session::{Session, failure};
use std::{
    collections::HashSet,
    fmt,
    time::{Duration, Instant},
};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// A wait gets a line of its own after so long, for a log that shows no spinner.
const LONG_WAIT: Duration = Duration::from_secs(15);

/// The command that a Maintenance belongs to.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Verb {
    Maintain,
    Upgrade,
}

impl Verb {
    pub fn of(maintenance: &Doc) -> Self {
        if Maintenance::new(&maintenance.value).spec().task().files().is_empty() {
            Verb::Maintain
        } else {
            Verb::Upgrade
        }
    }
}

impl fmt::Display for Verb {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Verb::Maintain => "maintain",
            Verb::Upgrade => "upgrade",
        })
    }
}

pub fn key() -> Key {
    Key::new(MAINTENANCES, "", "default")
}

/// Passes a line for each phase to `say`, and returns the last state.
pub async fn follow(uid: &str, say: &dyn Fn(&str), session: &Session) -> Result<Doc> {
    let spinner = progress::spinner("");
    let followed = async {
        let mut said = HashSet::new();
        let mut say_once = |line: String| {
            if said.insert(line.clone()) {
                spinner.suspend(|| say(&line));
            }
        };

        let mut wait = (String::new(), Instant::now());
        loop {
            let awaited = match session.find(&key()).await {
                Err(error) if is_outage(&error) => "no server answers".to_owned(),
                found => {
                    let found = found?.filter(|found| found.uid() == uid);
                    let found = found.context("the Maintenance was deleted")?;
                    let maintenance = Maintenance::new(&found.value);
                    if maintenance.spec().cancelled() != Some(true) {
                        phases(maintenance).for_each(&mut say_once);
                    }
                    if has_stopped(maintenance) {
                        return Ok(found);
                    }
                    maintenance.status().message().replace(char::is_control, " ")
                }
            };

            if awaited != wait.0 {
                spinner.set_message(awaited.clone());
                wait = (awaited, Instant::now());
            } else if !awaited.is_empty() && wait.1.elapsed() > LONG_WAIT && !terminal::draws_progress() {
                say_once(format!("waiting: {awaited}"));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    let followed = followed.await;
    spinner.finish_and_clear();
    followed
}

/// A connection that breaks during a call ends it with `Internal`.
fn is_outage(error: &anyhow::Error) -> bool {
    let reason = failure::reason(error);
    failure::is_unreachable(error)
        || reason.is_none_or(|reason| matches!(reason, Reason::Unavailable | Reason::Timeout | Reason::Internal))
}

fn phases(maintenance: Maintenance<'_>) -> impl Iterator<Item = String> {
    let all = maintenance.spec().task().nodes().len();
    let machines = (1..).zip(maintenance.status().machines());
    machines.map(move |(number, machine)| {
        format!(
            "[{number}/{all}] {}: {}",
            machine.name(),
            machine.phase().to_lowercase()
        )
    })
}

/// Returns false while the controller has not yet seen a resumption or a cancellation.
fn has_stopped(maintenance: Maintenance<'_>) -> bool {
    let spec = maintenance.spec();
    let status = maintenance.status();
    match status.phase() {
        MaintenanceStatus::PHASE_SUCCEEDED | MaintenanceStatus::PHASE_CANCELLED => true,
        _ if spec.cancelled() == Some(true) => false,
        MaintenanceStatus::PHASE_PAUSED => spec.paused() == Some(true),
        MaintenanceStatus::PHASE_FAILED => status.attempt().unwrap_or_default() >= spec.attempt().unwrap_or_default(),
        _ => false,
    }
}

/// Prints the output of the machine that has failed to stderr.
pub fn print_output(status: MaintenanceStatus<'_>) {
    let failed = status.machines().iter().next_back();
    let failed = failed.filter(|machine: &MaintenanceMachine<'_>| !machine.output().is_empty());
    if let Some(machine) = failed {
        terminal::note(&format!(
            "The end of the output of {}, whose `journalctl -u sampan-maintenance` has all:",
            terminal::printable(machine.name())
        ));
        for line in machine.output().lines() {
            terminal::note(&format!("  {}", line.replace(char::is_control, " ")));
        }
    }
}
