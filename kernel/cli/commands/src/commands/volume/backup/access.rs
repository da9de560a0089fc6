//! The way of one command to the backups of a claim: by its flags, or else as the claim's schedule has it.
use super::{
    controller,
    repository::{RepositoryArgs, SourceClaim},
};
use crate::any_object::metadata_of;
use anyhow::{Context, Result, bail, ensure};
use backup_model::{
    CLUSTER_SCHEDULES, NAMESPACE, SCHEDULES, derived_name,
    views::{BackupSchedule, ClaimRecord, RepositorySettings},
};
use sampan_api::Key;
use sampan_manifests::doc::Doc;
use sampan_output::terminal;
use sampan_session::{Session, failure};
use serde_json::{Value, json};

#[derive(Default)]
pub struct Access {
    /// The field `repository` of the controller's kinds.
    pub repository: Value,
    /// The namespace with the repository's Secret, in which restic runs.
    pub home: String,
    /// That Secret, unless it exists.
    pub secret: Option<Value>,
    cluster_schedule: Option<String>,
    /// Only the controller can run restic for this user, who knows nothing of the repository but its URL.
    pub is_closed: bool,
}

impl Access {
    pub async fn to(source: &SourceClaim, flags: &RepositoryArgs, session: &Session) -> Result<Self> {
        let is_administrator = controller::is_administrator(session).await?;
        let access = if flags.repository.is_some() {
            let home = if is_administrator {
                NAMESPACE
            } else {
                &session.namespace
            };
            let name = format!(
                "{}-restore",
                derived_name(&source.claim, &rand::random::<u64>().to_string())
            );
            let (repository, secret) = flags.with_secret(Some(&source.namespace), home, &name)?;
            Access {
                repository,
                home: home.to_owned(),
                secret: Some(secret),
                ..Access::default()
            }
        } else {
            ensure!(
                source.namespace == session.namespace,
                "the backups of another namespace need --repository and --key-file"
            );
            Self::of_schedule(&source.claim, flags, is_administrator, session).await?
        };

        let runs_here = access.home == session.namespace;
        check_namespace(
            &session.namespace,
            if runs_here { &access.repository } else { &Value::Null },
            session,
        )
        .await?;
        if access.home == NAMESPACE && access.secret.is_some() {
            controller::create_namespace(session).await?;
        }
        Ok(access)
    }

    async fn of_schedule(
        claim: &str,
        flags: &RepositoryArgs,
        is_administrator: bool,
        session: &Session,
    ) -> Result<Self> {
        let schedule = schedule_of(claim, flags.of_schedule.as_deref(), is_administrator, session).await?;
        let spec = BackupSchedule::new(&schedule.value).spec();
        let name = if schedule.namespace().is_empty() {
            schedule.name()
        } else {
            spec.cluster_schedule().unwrap_or_default()
        };
        if name.is_empty() {
            let repository = flags.with_overrides(spec.repository().json().clone());
            return Ok(Access {
                repository,
                home: session.namespace.clone(),
                ..Access::default()
            });
        }

        let repository = if is_administrator {
            let of_cluster = session.get(&Key::new(CLUSTER_SCHEDULES, "", name)).await?;
            BackupSchedule::new(&of_cluster.value)
                .spec()
                .repository()
                .json()
                .clone()
        } else {
            json!({"url": url_of(&schedule)})
        };
        Ok(Access {
            repository,
            home: NAMESPACE.to_owned(),
            secret: None,
            cluster_schedule: Some(name.to_owned()),
            is_closed: !is_administrator,
        })
    }

    pub fn settings(&self) -> RepositorySettings<'_> {
        RepositorySettings::new(&self.repository)
    }

    /// Returns the fields by which a VolumeRestore has this access.
    pub fn fields(&self) -> Value {
        match &self.cluster_schedule {
            Some(name) => json!({"clusterSchedule": name}),
            None => json!({"repository": self.repository, "hasPermit": self.home == NAMESPACE}),
        }
    }
}

fn url_of(schedule: &Doc) -> &str {
    let schedule = BackupSchedule::new(&schedule.value);
    schedule.status().url().unwrap_or(schedule.spec().repository().url())
}

fn record_of<'a>(claim: &str, schedule: &'a Doc) -> Option<ClaimRecord<'a>> {
    let records = BackupSchedule::new(&schedule.value).status().claims();
    records.iter().find(|record| record.name() == claim)
}

/// Returns a BackupSchedule of the claim or of its namespace, or else a ClusterBackupSchedule for all namespaces.
async fn schedule_of(claim: &str, wanted: Option<&str>, is_administrator: bool, session: &Session) -> Result<Doc> {
    let namespace = &session.namespace;
    let mut all = controller::list(SCHEDULES, namespace, session).await?;
    let is_wanted = |schedule: &Doc| wanted.is_none_or(|name| schedule.name() == name);
    all.retain(is_wanted);
    let covers = |schedule: &Doc| {
        let named = BackupSchedule::new(&schedule.value).spec().claim_names();
        record_of(claim, schedule).is_some() || named.contains(claim)
    };
    if all.iter().any(covers) {
        all.retain(covers);
    }
    if all.is_empty() && is_administrator {
        all = controller::list(CLUSTER_SCHEDULES, "", session).await?;
        all.retain(|schedule| BackupSchedule::new(&schedule.value).spec().namespace().is_none() && is_wanted(schedule));
    }

    let last_time = |schedule: &&Doc| record_of(claim, schedule).map(|record| record.last_backup_time().to_owned());
    let Some(latest) = all.iter().max_by_key(last_time) else {
        match wanted {
            Some(name) => {
                bail!("there is no BackupSchedule {name}: `sampan get backupschedules -n {namespace}` lists them")
            }
            None => bail!("the namespace {namespace} has no BackupSchedule: give --repository and --key-file"),
        }
    };
    if let Some(other) = all.iter().find(|other| url_of(other) != url_of(latest)) {
        let used = latest.name();
        let other = other.name();
        terminal::note(&format!(
            "{namespace}/{claim}: using the repository of the schedule {used}; `--of-schedule {other}` has another"
        ));
    }
    Ok(latest.clone())
}

/// Checks that a namespace exists, and admits restic's pods for a repository unless that is null.
pub async fn check_namespace(name: &str, repository: &Value, session: &Session) -> Result<()> {
    let namespace = match session.find(&Key::new("namespaces", "", name)).await {
        Err(error) if failure::is_forbidden(&error) => return Ok(()),
        found => {
            found?.with_context(|| format!("there is no namespace {name}: `sampan create namespace {name}` adds it"))?
        }
    };
    let level = metadata_of(&namespace.value)
        .labels()
        .get("pod-security.kubernetes.io/enforce");
    let is_restricted = level == Some("restricted");
    ensure!(
        !is_restricted || repository.is_null() || RepositorySettings::new(repository).run_as_user().is_some(),
        "the namespace {name} admits no pod that runs as root: name the owner of the files with --user"
    );
    Ok(())
}
