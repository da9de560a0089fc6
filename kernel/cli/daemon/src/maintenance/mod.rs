//! This machine's part in a Maintenance: it takes up the step that the controller offers it, and reports on that.
//!
//! A step may restart this process, so it runs in a unit of its own (`unit`), as the command `__maintain` (`runner`, `upgrade`).
//! The two processes share only the step's `record` on disk.
//!
//! Keeps the invariants M4 and M5 of `docs/internals/maintenance.md`.
mod output;
mod record;
mod runner;
mod service;
mod unit;
mod upgrade;

pub use runner::{MaintainArgs, run};
pub use service::Service;
pub(crate) use unit::remove as remove_unit;

use anyhow::{Context, Result, bail, ensure};
use record::{Outcome, Record, Records, Stage};
use runner::Task;
use sampan_agent::{Agent, boot_id};
use sampan_api::{
    Key, Object, Operation, Write,
    pod_model::{conditions, well_known::MAINTENANCES},
    rpc, version,
    views::{Maintenance, MaintenanceFile, MaintenanceReport, MaintenanceStatus, MaintenanceStep, NodeStatus},
};
use sampan_client::WatchEvent;
use sampan_images::{Platform, Prepared};
use serde_json::{Value, json};
use std::time::{Duration, Instant};
use tokio::sync::mpsc;
use upgrade::Upgrade;

/// Delay between two passes while a step concerns this machine.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Interval at which the unit of an open step is started, in case that somebody has stopped it.
const START_INTERVAL: Duration = Duration::from_secs(10);

/// A binary counts as healthy once its node has been ready for so long.
const SETTLING_TIME: Duration = Duration::from_secs(3);

/// The name of the file in the image that carries it.
const FILE_IN_IMAGE: &str = "file";

/// Takes part in each Maintenance, as the node `name`. It never returns.
pub async fn follow(service: &Service, agent: &Agent, name: &str, has_server: bool) {
    agent.registered().await;
    let mut machine = Machine {
        service,
        agent,
        name,
        has_server,
        records: Records::of(&service.data),
        claim: None,
        started: None,
        ready_since: None,
    };

    let (changes, mut changed) = mpsc::channel(1);
    let fields = ["status.phase", "status.step"].map(str::to_owned).to_vec();
    let selection = rpc::Selection::of(MAINTENANCES);
    let watch = sampan_client::watch_projected(agent.plane().clone(), selection, fields, false, changes);
    let work = async {
        let mut last_error = String::new();
        loop {
            let passed = machine.pass().await;
            if let Some(error) = passed.as_ref().err().map(|error| format!("{error:#}"))
                && error != last_error
            {
                tracing::info!("maintenance waits: {error}");
                last_error = error;
            }
            if passed.unwrap_or(true) {
                tokio::time::sleep(POLL_INTERVAL).await;
            } else {
                while changed.recv().await.is_some_and(|events| !concern(&events, name)) {}
            }
        }
    };
    let _: ((), ()) = tokio::join!(watch, work);
}

fn concern(events: &[WatchEvent], node: &str) -> bool {
    let has_step = |object: &Object| MaintenanceStatus::new(&object.field_value("status")).step().node() == node;
    (events.iter()).any(|event| matches!(event, WatchEvent::Applied(object) if has_step(object)))
}

struct Machine<'a> {
    service: &'a Service,
    agent: &'a Agent,
    name: &'a str,
    has_server: bool,
    records: Records,
    claim: Option<Claim>,
    /// When this process has last started the unit of the open step.
    started: Option<Instant>,
    ready_since: Option<Instant>,
}

/// A step that this process has taken up.
struct Claim {
    step: String,
    /// Why it could not be recorded.
    failure: Option<String>,
}

impl Machine<'_> {
    /// Returns whether there is more to do.
    async fn pass(&mut self) -> Result<bool> {
        // An open step goes on even without its Maintenance, since an upgrade must not stop halfway.
        let open = self.records.open()?;
        if let Some(record) = &open {
            self.attend(record).await?;
        }

        let key = Key::new(MAINTENANCES, "", "default");
        let Some(object) = self.agent.plane().get(&key).await? else {
            return Ok(open.is_some());
        };
        let value = object.to_value();
        let maintenance = Maintenance::checked(&value)?;
        let status = maintenance.status();
        if status.step().node() != self.name {
            return Ok(open.is_some());
        }

        let Some(report) = self.next_report(maintenance, open.is_some()).await else {
            return Ok(open.is_some());
        };
        let is_running = MaintenanceReport::new(&report).phase() == MaintenanceReport::PHASE_RUNNING;
        if *status.report().json() != report {
            let write = Write::new(key, Operation::MergeStatus(json!({"status": {"report": report}})));
            let plane = self.agent.plane();
            plane.commit(write.expecting(object.metadata.resource_version)).await?;
        }
        Ok(is_running || open.is_some())
    }

    /// Returns the report on this machine's step. The first is the claim: the step is recorded, and thus runs, only after the
    /// servers have accepted that, which they do not if the step was withdrawn meanwhile.
    async fn next_report(&mut self, maintenance: Maintenance<'_>, has_open_step: bool) -> Option<Value> {
        let status = maintenance.status();
        let id = status.step().id();
        let record = self.records.get(id);
        if record.exists() {
            return Some(report(id, record.outcome(), &record.output()));
        }

        if status.report().step() != id {
            let is_wanted =
                status.phase() == MaintenanceStatus::PHASE_RUNNING && maintenance.spec().cancelled() != Some(true);
            if !is_wanted || has_open_step {
                return None;
            }
            self.claim = Some(Claim {
                step: id.to_owned(),
                failure: None,
            });
            return Some(report(id, None, ""));
        }
        if status.report().phase() != MaintenanceReport::PHASE_RUNNING {
            return None;
        }

        let failure = match self.claim.take().filter(|claim| claim.step == id) {
            None => Some("the service has stopped before it could begin".to_owned()),
            Some(Claim { failure: None, .. }) => {
                let recorded = self.record(maintenance, &record).await;
                recorded.err().map(|error| format!("{error:#}"))
            }
            Some(Claim { failure, .. }) => failure,
        };
        self.claim = failure.clone().map(|failure| Claim {
            step: id.to_owned(),
            failure: Some(failure),
        });
        Some(report(id, failure.map(Outcome::Failed), ""))
    }

    /// Records a step. What it does comes from the spec, which no controller can write.
    async fn record(&mut self, maintenance: Maintenance<'_>, record: &Record) -> Result<()> {
        let task = maintenance.spec().task();
        ensure!(task.nodes().contains(self.name), "the task does not name this node");
        self.records.prune()?;
        record.create()?;

        let task = match maintenance.status().step().action() {
            MaintenanceStep::ACTION_RUN if !task.command().is_empty() => Task::Run {
                command: task.command().iter().map(str::to_owned).collect(),
            },
            MaintenanceStep::ACTION_REBOOT if task.reboot() == Some(true) => Task::Reboot { boot_id: boot_id() },
            MaintenanceStep::ACTION_INSTALL => Task::Install(self.stage_upgrade(maintenance, record).await?),
            other => bail!("the task has no step {other}"),
        };
        self.started = None;
        record.commit(&task)
    }

    async fn stage_upgrade(&self, maintenance: Maintenance<'_>, record: &Record) -> Result<Upgrade> {
        let architecture = Platform::here().architecture;
        let format = self.service.format();
        let mut files = maintenance.spec().task().files().iter();
        let file = files.find(|file| file.architecture() == architecture && file.format() == format);
        let file = file.with_context(|| format!("no file has the format {format} for {architecture}"))?;

        let prepared = self.agent.images().prepare(&file.image().parse()?).await?;
        let Prepared::Container { lowers, .. } = &prepared else {
            bail!("the image {} carries no file", file.image());
        };
        let source = lowers.first().context("the image has no layer")?.join(FILE_IN_IMAGE);

        let upgrade = Upgrade {
            program: self.service.program.clone(),
            config_file: self.service.config_file.clone(),
            is_package: format == MaintenanceFile::FORMAT_PACKAGE,
            may_raise_level: self.has_server && file.level() > i64::from(sampan_api::FEATURE_LEVEL),
            // The way back must fit into the same phase.
            start_seconds: (maintenance.spec().timeout_seconds().unsigned_abs() / 3).clamp(10, 300),
        };
        let digest = file.digest().parse()?;
        let record = record.clone();
        sampan_tasks::spawn_blocking(move || upgrade.stage(&source, digest, &record).map(|()| upgrade)).await?
    }

    /// Keeps the unit of an open step running, and cleans up after it.
    async fn attend(&mut self, record: &Record) -> Result<()> {
        let task: Task = record.task()?;
        if record.outcome().is_some() {
            unit::remove().await?;
            if let Task::Install(upgrade) = &task {
                upgrade.clean_up(record)?;
            }
            return record.close();
        }

        if self.started.is_none_or(|at| at.elapsed() > START_INTERVAL) {
            self.started = Some(Instant::now());
            let runner = match &task {
                Task::Install(upgrade) => upgrade.previous(),
                _ => self.service.program.clone(),
            };
            let started = unit::start(&runner, record.dir()).await;
            if let Err(error) = started
                && record.stage()? == Stage::New
            {
                return record.finish(&Outcome::Failed(format!("{error:#}")));
            }
        }
        if matches!(task, Task::Install(_)) && self.has_settled().await? {
            upgrade::attest(record)?;
        }
        Ok(())
    }

    /// Returns whether the servers have known this version's node as ready for a while.
    async fn has_settled(&mut self) -> Result<bool> {
        let since = self.ready_since.take().unwrap_or_else(Instant::now);
        let node = self.agent.plane().get(&Key::new("nodes", "", self.name)).await?;
        let status = node.map(|node| node.field_value("status")).unwrap_or_default();
        let is_own = NodeStatus::new(&status).node_info().kubelet_version() == version::kubernetes();

        self.ready_since = (is_own && conditions::is_true(&status, "Ready")).then_some(since);
        Ok(self.ready_since.is_some_and(|since| since.elapsed() >= SETTLING_TIME))
    }
}

/// It has each field, so that nothing of an earlier report survives the merge.
fn report(step: &str, outcome: Option<Outcome>, output: &str) -> Value {
    let (phase, message) = match outcome {
        None => (MaintenanceReport::PHASE_RUNNING, String::new()),
        Some(Outcome::Succeeded) => (MaintenanceReport::PHASE_SUCCEEDED, String::new()),
        Some(Outcome::Failed(why)) => (MaintenanceReport::PHASE_FAILED, why),
    };
    json!({"step": step, "phase": phase, "message": message, "output": output, "bootID": boot_id()})
}
