//! `volume backup schedule`: writes a schedule and its Secret.
use super::{
    access::check_namespace,
    controller, now,
    repository::{RepositoryArgs, password_in},
};
use crate::{
    any_object::{METADATA, kind_of, metadata_of},
    commands::{delete::in_background, write_args::word},
};
use anyhow::{Context, Result, anyhow, bail, ensure};
use backup_model::{
    API_VERSION, CLUSTER_SCHEDULES, NAMESPACE, SCHEDULES, delegating_spec,
    views::{BackupSchedule, BackupScheduleSpec},
};
use clap::{ArgGroup, Args, ValueEnum, value_parser};
use cron_schedule::{Schedule, TimeZone};
use sampan_api::{
    Key, LabelSelector,
    rpc::Selection,
    storage,
    views::{ObjectMeta, Secret},
};
use sampan_manifests::doc::Doc;
use sampan_printers::age;
use sampan_session::{Session, WriteOptions};
use serde_json::{Value, json};
use std::{collections::BTreeSet, time::Duration};

#[derive(Debug, Args)]
#[command(
    group(ArgGroup::new("selection").required(true).args(["claims", "selector", "all"])),
    mut_arg("repository", |arg| arg.required(true)),
    mut_arg("of_schedule", |arg| arg.hide(true)),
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
    /// Back up the selected claims of all namespaces, also of later ones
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
    /// With `never`, restic reads the files in use, and a backup may mix several moments
    #[arg(long, value_name = "WHEN", default_value = "auto")]
    use_snapshot: UseSnapshot,
    /// The longest time for which a claim's pods are paused, so that its backup is of one moment
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = age::parse_duration)]
    max_pause: Duration,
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

    fn spec(&self, repository: &Value) -> Result<Value> {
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
            "useSnapshot": format!("{:?}", self.use_snapshot), "timeoutSeconds": self.deadline.as_secs(), "maxPauseSeconds": self.max_pause.as_secs(),
            "requestTime": now::request_time()});

        if self.claims.is_empty() {
            let selector = LabelSelector::parse(self.selector.as_deref().unwrap_or_default());
            spec["selector"] = selector.map_err(|error| anyhow!(error.message))?.to_json();
        } else {
            spec["claimNames"] = self.claim_names().collect();
        }
        if let Some(command) = &self.before {
            spec["before"] = json!({"command": command, "container": self.container.as_deref().unwrap_or_default()});
        }
        Ok(spec)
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
            !claims.is_empty() || (self.all && self.all_namespaces),
            "no claim is selected: `sampan get pvc -A --show-labels` lists all"
        );
        let namespaces = claims
            .iter()
            .map(Doc::namespace)
            .filter(|namespace| *namespace != NAMESPACE);
        Ok(namespaces.map(str::to_owned).collect())
    }

    /// Returns the object with the settings, and its Secret. An administrator's are out of the reach of tenants.
    async fn manifests(&self, session: &Session) -> Result<(Value, Value)> {
        let name = &self.name;
        let namespace = &session.namespace;
        if !controller::is_administrator(session).await? {
            ensure!(
                !self.all_namespaces,
                "only an administrator can set a schedule for all namespaces: leave out -A"
            );
            let (repository, secret) = self
                .repository
                .with_secret(Some(namespace), namespace, &secret_name(name))?;
            check_namespace(namespace, &repository, session).await?;
            return Ok((
                manifest("BackupSchedule", namespace, name, self.spec(&repository)?),
                secret,
            ));
        }

        let only = (!self.all_namespaces).then_some(namespace.as_str());
        let own_name = only.map_or_else(|| name.clone(), |only| format!("{name}.in.{only}"));
        let (repository, secret) = self.repository.with_secret(only, NAMESPACE, &own_name)?;
        let mut spec = self.spec(&repository)?;
        if let Some(only) = only {
            spec["namespace"] = only.into();
            spec["scheduleName"] = name.as_str().into();
        }
        Ok((manifest("ClusterBackupSchedule", "", &own_name, spec), secret))
    }
}

fn manifest(kind: &str, namespace: &str, name: &str, spec: Value) -> Value {
    let mut manifest = json!({"apiVersion": API_VERSION, "kind": kind, "metadata": {"name": name}, "spec": spec});
    if !namespace.is_empty() {
        manifest[METADATA][ObjectMeta::NAMESPACE] = namespace.into();
    }
    manifest
}

fn spec_of(schedule: &Doc) -> BackupScheduleSpec<'_> {
    BackupSchedule::new(&schedule.value).spec()
}

/// Returns the name of the Secret of a schedule that has its own.
fn secret_name(schedule: &str) -> String {
    format!("backup-{schedule}")
}

pub async fn set(args: &ScheduleArgs, session: &Session) -> Result<()> {
    let name = &args.name;
    ensure!(
        sampan_api::is_name(name),
        "{name:?} is no valid name: use lower-case letters, digits and '-'"
    );
    ensure!(!args.deadline.is_zero(), "--deadline must be at least a second");
    ensure!(
        (1..=600).contains(&args.max_pause.as_secs()),
        "--max-pause must be between 1s and 10m"
    );

    let mut namespaces = args.namespaces(session).await?;
    let (settings, secret) = args.manifests(session).await?;
    let scope = if args.all_namespaces { "" } else { &session.namespace };
    let existing = controller::list(SCHEDULES, scope, session).await?;
    check_name(args, &settings, &secret, &existing, session).await?;
    check_key(&settings, &secret, &existing, session).await?;

    controller::install(session).await?;
    let settings = write_with_secret(&settings, &secret, session).await?;
    let schedules = if settings.namespace().is_empty() {
        let url = spec_of(&settings).repository().url();
        let is_earlier = |schedule: &&Doc| schedule.name() == name && spec_of(schedule).repository().url() == url;
        let earlier = existing.iter().filter(is_earlier);
        namespaces.extend(earlier.map(|schedule| schedule.namespace().to_owned()));
        delegate(&settings, name, &namespaces, session).await?
    } else {
        vec![settings]
    };

    if args.no_wait {
        return Ok(());
    }
    now::follow_all(&schedules, session).await
}

async fn write_with_secret(manifest: &Value, secret: &Value, session: &Session) -> Result<Doc> {
    // `apply` would repeat the password in an annotation.
    let key = Doc::new(secret.clone())?.key();
    match session.find(&key).await? {
        Some(_) => session.replace(secret, WriteOptions::default()).await?,
        None => session.create(secret, WriteOptions::default()).await?,
    };

    let written = session.apply(manifest, WriteOptions::default()).await?;
    written.warn();
    let object = written.object.context("the server has returned no schedule")?;
    controller::adopt_secret(&object, &key, session).await?;

    let spec = spec_of(&object);
    let name = spec.schedule_name().map_or_else(
        || object.full_name(),
        |name| format!("backupschedule.{}/{name}", backup_model::GROUP),
    );
    let namespace = [object.namespace(), spec.namespace().unwrap_or_default()].concat();
    let place = if namespace.is_empty() {
        "all namespaces"
    } else {
        &namespace
    };
    println!("{name} {} in {place}", word(written.outcome));
    Ok(object)
}

/// Writes the BackupSchedules of a ClusterBackupSchedule. One that had a login of its own loses that.
async fn delegate(settings: &Doc, name: &str, namespaces: &BTreeSet<String>, session: &Session) -> Result<Vec<Doc>> {
    let mut schedules = Vec::new();
    for namespace in namespaces {
        let manifest = manifest("BackupSchedule", namespace, name, delegating_spec(&settings.value));
        let written = session.apply(&manifest, WriteOptions::default()).await?;
        let schedule = written.object.context("the server has returned no schedule")?;

        let secret = session
            .find(&Key::new("secrets", namespace, &secret_name(name)))
            .await?;
        let is_own = |secret: &Doc| {
            let owner = metadata_of(&secret.value).owner_references().first();
            owner.is_some_and(|owner| owner.uid() == schedule.uid())
        };
        if let Some(secret) = secret.filter(is_own) {
            session.delete(in_background(&secret)).await?;
        }
        schedules.push(schedule);
    }
    Ok(schedules)
}

/// Checks that the command overwrites neither a schedule of a wider scope, nor another's Secret.
async fn check_name(
    args: &ScheduleArgs,
    settings: &Value,
    secret: &Value,
    existing: &[Doc],
    session: &Session,
) -> Result<()> {
    let name = &args.name;
    let Some(earlier) = existing.iter().find(|schedule| schedule.name() == name) else {
        let key = Doc::new(secret.clone())?.key();
        ensure!(
            &*key.namespace == NAMESPACE
                || session
                    .find(&key)
                    .await?
                    .is_none_or(|stored| Secret::new(&stored.value).data() == Secret::new(secret).data()),
            "the namespace {} has a Secret {} of its own: give the schedule another name",
            key.namespace,
            key.name
        );
        return Ok(());
    };

    let owner = spec_of(earlier).cluster_schedule().unwrap_or_default();
    ensure!(
        args.all_namespaces
            || owner.is_empty()
            || (kind_of(settings) == "ClusterBackupSchedule" && metadata_of(settings).name() == owner),
        "the schedule {name} has its settings from an administrator's ClusterBackupSchedule {owner}: give yours another name"
    );
    Ok(())
}

/// Checks that the new key opens the backups that schedules have saved at the same URL, as far as the user can read their keys.
async fn check_key(settings: &Value, secret: &Value, existing: &[Doc], session: &Session) -> Result<()> {
    let url = BackupSchedule::new(settings).spec().repository().url();

    // A key that fails at a repository may be the mistake that the user corrects.
    let has_wrong_key = |schedule: &Doc| {
        let status = BackupSchedule::new(&schedule.value).status();
        let mut records = status.claims().iter();
        status.url() == Some(url) && records.any(|record| record.message().contains("wrong password"))
    };
    if existing.iter().any(has_wrong_key) {
        return Ok(());
    }

    let has_saved = |schedule: &&Doc| {
        let records = BackupSchedule::new(&schedule.value).status().claims();
        records.iter().any(|record| !record.last_backup().is_empty())
    };
    for schedule in existing.iter().filter(has_saved) {
        let namespace = schedule.namespace();
        let name = schedule.name();
        let (holder, home) = match spec_of(schedule).cluster_schedule().unwrap_or_default() {
            "" => (Some(schedule.clone()), namespace),
            _ if kind_of(settings) == "BackupSchedule" => continue,
            owner => (session.find(&Key::new(CLUSTER_SCHEDULES, "", owner)).await?, NAMESPACE),
        };
        let Some(holder) = holder.filter(|holder| spec_of(holder).repository().url() == url) else {
            continue;
        };

        let key = Key::new("secrets", home, spec_of(&holder).repository().secret_name());
        let stored = session.find(&key).await?;
        ensure!(
            stored.is_none_or(|stored| password_in(&stored.value, namespace) == password_in(secret, namespace)),
            "the backups of {namespace}/{name} are encrypted with another key: give that key, or another --repository"
        );
    }
    Ok(())
}
