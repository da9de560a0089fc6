//! `volume backup schedule` and `volume backup now`.
use super::{
    controller::{self, Waiting},
    repository::{self, Access, PASSWORD, RepositoryArgs},
};
use crate::commands::write_args::word;
use anyhow::{Context, Result, anyhow, bail, ensure};
use backup_model::{API_VERSION, SCHEDULES};
use clap::{ArgGroup, Args, ValueEnum, value_parser};
use cron_schedule::{Schedule, TimeZone};
use sampan_api::{Key, LabelSelector, rpc::Selection, storage};
use sampan_manifests::doc::{Doc, list, number, text};
use sampan_output::terminal;
use sampan_printers::age;
use sampan_session::{Session, WriteOptions, failure::ErrorTracker};
use serde_json::{Value, json};
use std::{collections::BTreeSet, time::Duration};

#[derive(Debug, Args)]
#[command(
    group(ArgGroup::new("selection").required(true).args(["claims", "selector", "all"])),
    mut_arg("repository", |arg| arg.required(true)),
    after_help = "The command sets all settings of the schedule, so repeat it to change one.

Examples:
  openssl rand -hex 32 > backup.key
  sampan volume backup schedule nightly --all -A -r s3:https://s3.example.com/volumes \\
      --key-file backup.key --env-file s3.env --keep-daily 7 --keep-monthly 6
  sampan volume backup schedule db data-db-0 -r s3:https://s3.example.com/volumes \\
      --key-file backup.key --env-file s3.env --schedule '0 * * * *' --keep-last 48 \\
      --before 'PGPASSWORD=$POSTGRES_PASSWORD pg_dumpall -h $POD_IP -U postgres -f $PGDATA/dump.sql'"
)]
pub struct ScheduleArgs {
    /// The name of the BackupSchedule
    name: String,
    /// The names of PersistentVolumeClaims
    claims: Vec<String>,
    /// Back up the claims with these labels, also later ones
    #[arg(short = 'l', long)]
    selector: Option<String>,
    /// Back up all claims of the namespace, also later ones
    #[arg(long)]
    all: bool,
    /// Set the schedule in each namespace that has a selected claim now
    #[arg(short = 'A', long, conflicts_with = "claims")]
    all_namespaces: bool,
    /// The times, as in a CronJob
    #[arg(long, value_name = "CRON", default_value = "0 3 * * *", value_parser = schedule)]
    schedule: String,
    /// The zone of the times
    #[arg(long, value_name = "ZONE", default_value = "UTC", value_parser = zone)]
    time_zone: String,
    /// Command for `sh` that runs first, in a copy of the application's container; POD_IP is the application's address
    #[arg(long, value_name = "COMMAND")]
    before: Option<String>,
    /// The container that is copied [default: the first that mounts the claim]
    #[arg(short = 'c', long, requires = "before")]
    container: Option<String>,
    /// Whether restic reads a snapshot of the volume
    #[arg(long, value_name = "WHEN", default_value = "auto")]
    use_snapshot: UseSnapshot,
    /// The time after which a backup counts as failed
    #[arg(long, value_name = "TIME", default_value = "12h", value_parser = age::parse_duration)]
    deadline: Duration,
    /// Return without waiting for the first backup
    #[arg(long)]
    no_wait: bool,
    #[command(flatten)]
    keep: Retention,
    #[command(flatten)]
    repository: RepositoryArgs,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum UseSnapshot {
    Auto,
    Always,
    Never,
}

#[derive(Debug, Args)]
#[command(next_help_heading = "Retention (without these, all backups are kept)")]
struct Retention {
    /// Keep the last N backups
    #[arg(long = "keep-last", value_name = "N", value_parser = value_parser!(u32).range(1..))]
    last: Option<u32>,
    /// Keep one backup for each of the last N hours that have any
    #[arg(long = "keep-hourly", value_name = "N", value_parser = value_parser!(u32).range(1..))]
    hourly: Option<u32>,
    /// The same for days
    #[arg(long = "keep-daily", value_name = "N", value_parser = value_parser!(u32).range(1..))]
    daily: Option<u32>,
    /// The same for weeks
    #[arg(long = "keep-weekly", value_name = "N", value_parser = value_parser!(u32).range(1..))]
    weekly: Option<u32>,
    /// The same for months
    #[arg(long = "keep-monthly", value_name = "N", value_parser = value_parser!(u32).range(1..))]
    monthly: Option<u32>,
    /// The same for years
    #[arg(long = "keep-yearly", value_name = "N", value_parser = value_parser!(u32).range(1..))]
    yearly: Option<u32>,
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  sampan volume backup now nightly")]
pub struct NowArgs {
    /// The name of a BackupSchedule
    name: String,
    /// Return without waiting for the backups
    #[arg(long)]
    no_wait: bool,
}

fn schedule(text: &str) -> Result<String, cron_schedule::ParseError> {
    text.parse::<Schedule>().map(|_| text.to_owned())
}

fn zone(text: &str) -> Result<String, &'static str> {
    TimeZone::named(text)
        .map(|_| text.to_owned())
        .ok_or("expected a zone such as UTC or Europe/Berlin")
}

impl ScheduleArgs {
    fn claim_names(&self) -> impl Iterator<Item = &str> {
        self.claims.iter().map(|name| name.strip_prefix("pvc/").unwrap_or(name))
    }

    fn manifest(&self, namespace: &str, repository: &Value) -> Result<Value> {
        let Retention {
            last,
            hourly,
            daily,
            weekly,
            monthly,
            yearly,
        } = self.keep;
        let keep = [
            ("last", last),
            ("hourly", hourly),
            ("daily", daily),
            ("weekly", weekly),
            ("monthly", monthly),
            ("yearly", yearly),
        ];
        let keep: Value = keep
            .into_iter()
            .filter_map(|(unit, count)| Some((unit, count?)))
            .collect();
        let mut spec = json!({"schedule": self.schedule, "timeZone": self.time_zone, "repository": repository, "keep": keep,
            "useSnapshot": format!("{:?}", self.use_snapshot), "timeoutSeconds": self.deadline.as_secs(), "requestTime": request_time()});
        if self.claims.is_empty() {
            let selector = LabelSelector::parse(self.selector.as_deref().unwrap_or_default());
            spec["selector"] = selector.map_err(|error| anyhow!(error.message))?.to_json();
        } else {
            spec["claimNames"] = self.claim_names().collect();
        }
        if let Some(command) = &self.before {
            spec["before"] = json!({"command": command, "container": self.container.as_deref().unwrap_or_default()});
        }
        Ok(
            json!({"apiVersion": API_VERSION, "kind": "BackupSchedule", "metadata": {"name": self.name, "namespace": namespace}, "spec": spec}),
        )
    }

    /// Returns the namespaces that have selected claims.
    async fn namespaces(&self, session: &Session) -> Result<BTreeSet<String>> {
        let scope = if self.all_namespaces { "" } else { &session.namespace };
        let selection =
            Selection::within(storage::CLAIMS, scope).with_labels(self.selector.clone().unwrap_or_default());
        let claims = session.list(&selection).await?.objects;
        if let Some(name) = self
            .claim_names()
            .find(|name| !claims.iter().any(|claim| claim.name() == *name))
        {
            bail!("the namespace {scope} has no claim {name}: `sampan volume ls -A` lists all");
        }
        ensure!(
            !claims.is_empty(),
            "no claim is selected: `sampan get pvc -A --show-labels` lists all"
        );
        Ok(claims.iter().map(|claim| claim.namespace().to_owned()).collect())
    }
}

fn request_time() -> String {
    jiff::Timestamp::now().to_string()
}

pub async fn set(args: &ScheduleArgs, session: &Session) -> Result<()> {
    ensure!(
        sampan_api::is_name(&args.name),
        "{:?} is no valid name: use lower-case letters, digits and '-'",
        args.name
    );
    ensure!(!args.deadline.is_zero(), "--deadline must be at least a second");
    let (secret, mut all) = (format!("backup-{}", args.name), Vec::new());
    let namespaces = args.namespaces(session).await?;
    args.repository.check_login(namespaces.len(), session).await?;
    for namespace in namespaces {
        let access = args.repository.access(&namespace, &namespace, &secret)?;
        repository::check_namespace(&namespace, &access.repository, session).await?;
        check_secret(&args.name, &namespace, &access, session).await?;
        all.push((
            args.manifest(&namespace, &access.repository)?,
            access.secret.unwrap_or_default(),
        ));
    }
    controller::install(session).await?;
    let mut schedules = Vec::new();
    for (manifest, of_secret) in all {
        // `apply` would repeat the password in an annotation.
        match session.find(&Doc::new(of_secret.clone())?.key()).await? {
            Some(_) => session.replace(&of_secret, WriteOptions::default()).await?,
            None => session.create(&of_secret, WriteOptions::default()).await?,
        };
        let written = session.apply(&manifest, WriteOptions::default()).await?;
        written.warn();
        let schedule = written.object.context("the server has returned no schedule")?;
        controller::adopt_secret(&schedule, &secret, session).await?;
        println!(
            "{} {} in {}",
            schedule.full_name(),
            word(written.outcome),
            schedule.namespace()
        );
        schedules.push(schedule);
    }
    let mut errors = ErrorTracker::default();
    for schedule in schedules.iter().filter(|_| !args.no_wait) {
        errors.note(follow(schedule, session).await);
    }
    errors.finish()
}

/// Checks that a schedule's Secret may be written: it is not another's, and does not have the only copy of a password in use.
async fn check_secret(name: &str, namespace: &str, access: &Access, session: &Session) -> Result<()> {
    let secret = text(&access.repository, "/secretName");
    let differs = async |name: &str| -> Result<bool> {
        let stored = session.find(&Key::new("secrets", namespace, name)).await?;
        Ok(stored
            .zip(access.secret.as_ref())
            .is_some_and(|(stored, new)| stored.at("/data")[PASSWORD] != new["data"][PASSWORD]))
    };
    let schedules = controller::schedules(namespace, session).await?;
    ensure!(
        schedules.iter().any(|schedule| schedule.name() == name) || !differs(secret).await?,
        "the namespace {namespace} has a Secret {secret} of its own: give the schedule another name"
    );
    for schedule in &schedules {
        let has_saved = list(&schedule.value, "/status/claims")
            .iter()
            .any(|record| !text(record, "/lastBackup").is_empty());
        let shares = has_saved && *schedule.at("/spec/repository/url") == access.repository["url"];
        ensure!(
            !shares || !differs(schedule.text("/spec/repository/secretName")).await?,
            "the backups of {namespace}/{} are encrypted with another key: give that key, or another --repository",
            schedule.name()
        );
    }
    Ok(())
}

pub async fn now(args: &NowArgs, session: &Session) -> Result<()> {
    let schedules = controller::schedules(&session.namespace, session).await?;
    let schedule = schedules
        .iter()
        .find(|schedule| schedule.name() == args.name)
        .with_context(|| {
            let (namespace, name) = (&session.namespace, &args.name);
            format!("the namespace {namespace} has no BackupSchedule {name}: `sampan get backupschedules -A` lists all")
        })?;
    controller::install(session).await?;
    let written = session
        .merge(&schedule.key(), &json!({"spec": {"requestTime": request_time()}}), 0)
        .await?;
    let schedule = written.object.context("the server has returned no schedule")?;
    if args.no_wait {
        println!("{} started", schedule.full_name());
        return Ok(());
    }
    follow(&schedule, session).await
}

/// Waits until each claim has had a backup with this generation of a schedule, and prints the results.
async fn follow(written: &Doc, session: &Session) -> Result<()> {
    let (generation, namespace) = (number(&written.value, "/metadata/generation"), written.namespace());
    let mut waiting = Waiting::new("waiting for the backups; they go on if you interrupt this command");
    let schedule = loop {
        let schedule = session.get(&Key::new(SCHEDULES, namespace, written.name())).await?;
        let mut records = list(&schedule.value, "/status/claims").iter();
        let message = match records.find(|record| number(record, "/generation") < generation) {
            _ if number(schedule.condition("Ready"), "/observedGeneration") < generation => String::new(),
            _ if schedule.condition("Ready")["reason"] == "InvalidSchedule" => break schedule,
            Some(record) => format!("{namespace}/{}: {}", text(record, "/name"), text(record, "/progress")),
            None => break schedule,
        };
        waiting.pause(&message).await;
    };
    drop(waiting);
    let records = list(&schedule.value, "/status/claims");
    for record in records {
        println!(
            "{namespace}/{}: {}",
            text(record, "/name"),
            terminal::printable(text(record, "/message"))
        );
    }
    let failed = records.iter().filter(|record| number(record, "/failures") > 0).count();
    ensure!(
        failed == 0,
        "{failed} of {} backups in {namespace} have failed: the schedule stays, and tries again",
        records.len()
    );
    let ready = schedule.condition("Ready");
    ensure!(
        ready["status"] == "True",
        "{}",
        terminal::printable(text(ready, "/message"))
    );
    if records.is_empty() {
        terminal::note("no selected claim has a volume yet: each is backed up once it has one");
    }
    Ok(())
}
