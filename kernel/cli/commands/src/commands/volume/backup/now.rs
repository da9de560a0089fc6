//! `volume backup now`: starts the backups of schedules, and waits for their results.
use super::controller::{self, Waiting};
use crate::any_object::metadata_of;
use anyhow::{Context, Result, anyhow, bail, ensure};
use backup_model::{
    REPOSITORIES, SCHEDULES,
    views::{BackupRepository, BackupSchedule, ClaimRecord},
};
use clap::Args;
use sampan_api::views::Condition;
use sampan_manifests::doc::Doc;
use sampan_output::terminal;
use sampan_session::{Session, failure::ErrorTracker};
use serde_json::json;

#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  sampan volume backup now nightly\n  sampan volume backup now -A")]
pub struct NowArgs {
    /// The name of a BackupSchedule [default: all]
    name: Option<String>,
    /// Start the schedules of all namespaces
    #[arg(short = 'A', long)]
    all_namespaces: bool,
    /// Return without waiting for the backups
    #[arg(long)]
    no_wait: bool,
}

pub fn request_time() -> String {
    jiff::Timestamp::now().to_string()
}

pub async fn run(args: &NowArgs, session: &Session) -> Result<()> {
    let scope = if args.all_namespaces { "" } else { &session.namespace };
    let mut schedules = controller::list(SCHEDULES, scope, session).await?;
    schedules.retain(|schedule| args.name.as_ref().is_none_or(|name| schedule.name() == name));
    if schedules.is_empty() {
        let place = if scope.is_empty() {
            "the cluster".to_owned()
        } else {
            format!("the namespace {scope}")
        };
        let name = args.name.as_ref().map(|name| format!(" {name}")).unwrap_or_default();
        bail!("{place} has no BackupSchedule{name}: `sampan get backupschedules -A` lists all");
    }

    controller::install(session).await?;
    let mut started = Vec::new();
    for schedule in &schedules {
        let written = session
            .merge(&schedule.key(), &json!({"spec": {"requestTime": request_time()}}), 0)
            .await?;
        started.push(written.object.context("the server has returned no schedule")?);
    }
    if args.no_wait {
        started
            .iter()
            .for_each(|schedule| println!("{} started in {}", schedule.full_name(), schedule.namespace()));
        return Ok(());
    }
    follow_all(&started, session).await
}

/// Waits until each claim has had a backup with these generations of some schedules, and prints the results.
pub async fn follow_all(schedules: &[Doc], session: &Session) -> Result<()> {
    let mut errors = ErrorTracker::default();
    for written in schedules {
        let ended = controller::explain(written, session, wait(written, session));
        errors.note(async { report(&ended.await?, session).await }.await);
    }
    errors.finish()
}

/// Returns a schedule once its backups and their cleanups have ended.
async fn wait(written: &Doc, session: &Session) -> Result<Doc> {
    let generation = metadata_of(&written.value).generation();
    let namespace = written.namespace();
    let mut waiting = Waiting::new("waiting for the backups; they go on if you interrupt this command");
    let mut done: Vec<String> = Vec::new();
    loop {
        let schedule = session.get(&written.key()).await?;
        let records = BackupSchedule::new(&schedule.value).status().claims();
        // The next backup of a claim may begin before the others have ended.
        let is_idle = |record: &ClaimRecord<'_>| record.generation() >= generation && record.progress().is_empty();
        done.extend(records.iter().filter(is_idle).map(|record| record.uid().to_owned()));
        done.sort();
        done.dedup();

        let ready = Condition::new(schedule.condition("Ready"));
        let pending = records
            .iter()
            .find(|record| !done.iter().any(|uid| record.uid() == uid));
        let message = match pending {
            _ if ready.observed_generation() < generation => String::new(),
            _ if ready.reason() == "InvalidSchedule" => return Ok(schedule),
            Some(record) => format!("{namespace}/{}: {}", record.name(), record.progress()),
            None => return Ok(schedule),
        };
        waiting.pause(&message).await;
    }
}

async fn report(schedule: &Doc, session: &Session) -> Result<()> {
    let status = BackupSchedule::new(&schedule.value).status();
    let records = status.claims();
    let namespace = schedule.namespace();
    for record in records {
        println!(
            "{namespace}/{}: {}",
            record.name(),
            terminal::printable(record.message())
        );
    }

    let failed = records.iter().filter(|record| record.failures() > 0).count();
    ensure!(
        failed == 0,
        "{failed} of {} backups in {namespace} have failed: the schedule stays, and tries again",
        records.len()
    );
    let ready = Condition::new(schedule.condition("Ready"));
    ensure!(ready.status() == "True", "{}", terminal::printable(ready.message()));
    if records.is_empty() {
        terminal::note("no selected claim has a volume yet: each is backed up once it has one");
    }

    let repositories = controller::list(REPOSITORIES, namespace, session).await?;
    let is_own = |repository: &&Doc| {
        let spec = BackupRepository::new(&repository.value).spec();
        status.url() == Some(spec.url()) && records.iter().any(|record| record.name() == spec.claim_name())
    };
    let mut errors = ErrorTracker::default();
    for ready in repositories
        .iter()
        .filter(is_own)
        .map(|repository| Condition::new(repository.condition("Ready")))
    {
        let message = terminal::printable(ready.message());
        match ready.reason() {
            "CleanupFailed" => terminal::warn(&format!("{message}. The cleanup is repeated, without another backup")),
            _ if ready.status() == "False" => errors.fail(&anyhow!(message)),
            _ => {}
        }
    }
    errors.finish()
}
