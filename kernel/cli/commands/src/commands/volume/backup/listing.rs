//! Lists the backups of a claim. restic runs in a Job for that, so the client needs neither restic nor a way to the repository.
use super::{
    access::Access,
    controller::{self, Waiting},
    repository::{RepositoryArgs, SourceClaim},
};
use crate::{
    any_object::{METADATA, SPEC},
    commands::delete::in_background,
};
use anyhow::{Context, Result, bail};
use backup_model::{
    REPOSITORIES, derived_name,
    job::{self, Repository, State},
    memory::Memory,
    repository_name, tags,
    views::BackupRepository,
};
use clap::Args;
use sampan_api::{
    Key,
    rpc::{LogsRequest, Selection},
    views::{JobSpec, ObjectMeta},
};
use sampan_manifests::{doc::Doc, json::pretty};
use sampan_output::{Table, formats::Format, terminal};
use sampan_printers::Moment;
use sampan_session::Session;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::time::{Duration, Instant};

/// The output goes to a file first, so that no warning of restic gets into its line.
const SCRIPT: &str = "must_exist\nrestic --no-lock snapshots --json >/tmp/list\ncat /tmp/list\n";

/// The seconds after which the Job of an interrupted command ends, and after which it is then deleted.
const JOB_SECONDS: u32 = 600;

/// The time in which the Job must get its pod.
const POD_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, Args)]
#[command(
    after_help = "Without --repository, the command uses the settings of the claim's BackupSchedule.

Examples:
  sampan volume backup ls data-db-0
  sampan volume backup ls shop/data-db-0 -r s3:https://s3.example.com/volumes \\
      --key-file backup.key --env-file s3.env"
)]
pub struct ListArgs {
    /// The claim that was backed up; it need not exist
    #[arg(value_name = "[NAMESPACE/]CLAIM")]
    claim: String,
    /// Output format: json or yaml
    #[arg(short = 'o', long, value_name = "FORMAT")]
    output: Option<String>,
    #[command(flatten)]
    repository: RepositoryArgs,
}

/// A snapshot of restic.
#[derive(Clone, Deserialize, Serialize)]
pub struct Backup {
    pub id: String,
    time: String,
    #[serde(default)]
    pub tags: Vec<String>,
}

impl Backup {
    pub fn short_id(&self) -> &str {
        self.id.get(..8).unwrap_or(&self.id)
    }

    pub fn timestamp(&self) -> jiff::Timestamp {
        self.time.parse().unwrap_or_default()
    }

    pub fn time(&self) -> String {
        format!("{:.0}", self.timestamp())
    }

    /// Returns whether the files are of one moment. Backups without the tag of an attempt do not say.
    pub fn files(&self) -> &'static str {
        match tags::value(&self.tags, tags::ATTEMPT) {
            _ if self.tags.iter().any(|tag| tag == tags::LIVE) => "live",
            Some(_) => "one moment",
            None => "<unknown>",
        }
    }
}

pub async fn print(args: &ListArgs, session: &Session) -> Result<()> {
    let format = args.output.as_deref().map_or(Ok(Format::Table), Format::parse)?;
    if !matches!(format, Format::Table | Format::Json | Format::Yaml) {
        bail!("unsupported output format: use json or yaml");
    }
    let source = SourceClaim::parse(&args.claim, session)?;
    let access = Access::to(&source, &args.repository, session).await?;
    let backups = backups(&source, &access, session).await?;
    if has_hidden_backups(&source, &access, session).await? {
        terminal::note("the bucket has earlier backups, which an administrator can list and restore");
    }

    let list = json!({"kind": "BackupList", "items": backups});
    match format {
        Format::Json => println!("{}", pretty(&list)),
        Format::Yaml => print!("{}", sampan_manifests::yaml::to_text(&list)?),
        _ => {
            let mut table = Table::new(["BACKUP", "TIME", "AGE", "SCHEDULE", "FILES", "CLAIM UID"]);
            for backup in &backups {
                let tag = |prefix| terminal::printable(tags::value(&backup.tags, prefix).unwrap_or("<none>"));
                let id = terminal::printable(backup.short_id());
                let age = Moment::now().since(&backup.time());
                table.row([
                    id,
                    backup.time(),
                    age,
                    tag(tags::SCHEDULE),
                    backup.files().to_owned(),
                    tag(tags::CLAIM),
                ]);
            }
            print!("{}", table.to_text(true));
        }
    }
    Ok(())
}

/// Returns the backups of a claim, the oldest first.
pub async fn backups(source: &SourceClaim, access: &Access, session: &Session) -> Result<Vec<Backup>> {
    if access.is_closed {
        return Ok(remembered(&memory(source, access, session).await?));
    }

    // The Secret goes with the Job, and a restore needs its own afterwards.
    let name = format!(
        "{}-list",
        derived_name(&source.claim, &rand::random::<u64>().to_string())
    );
    let mut repository = json_view::read::<Repository>(&access.repository)?;
    let mut secret = access.secret.clone();
    if let Some(secret) = &mut secret {
        secret[METADATA][ObjectMeta::NAME] = name.as_str().into();
        repository.secret_name.clone_from(&name);
    }

    let mut pod = repository.pod(&source.path(), SCRIPT, &[]);
    let quotas = session
        .list(&Selection::within("resourcequotas", &access.home))
        .await?
        .objects;
    job::meet_quotas(&mut pod, quotas.iter().map(|quota| &quota.value));
    job::tolerate_taints(&mut pod);
    let mut manifest = job::once(&name, "list", pod);
    manifest[METADATA][ObjectMeta::NAMESPACE] = access.home.as_str().into();
    manifest[SPEC][JobSpec::ACTIVE_DEADLINE_SECONDS] = JOB_SECONDS.into();
    manifest[SPEC][JobSpec::TTL_SECONDS_AFTER_FINISHED] = JOB_SECONDS.into();

    let job = controller::create_with_secret(&manifest, secret.as_ref(), session).await?;
    let output = sampan_health::explain(&[job.key()], session, output(&job, session)).await;
    session.delete(in_background(&job)).await?;
    let output = output.with_context(|| format!("cannot read the backups in {}/{}", repository.url, source.path()))?;

    let line = output.lines().rfind(|line| line.starts_with('[') || *line == "null");
    let backups = serde_json::from_str::<Option<Vec<Backup>>>(line.unwrap_or_default());
    let mut backups = backups.context("restic has printed no list")?.unwrap_or_default();
    backups.sort_by_key(Backup::timestamp);
    Ok(backups)
}

async fn memory(source: &SourceClaim, access: &Access, session: &Session) -> Result<Memory> {
    let name = repository_name(access.settings().url(), &source.claim);
    let repository = session.find(&Key::new(REPOSITORIES, &source.namespace, &name)).await?;
    let repository = repository.with_context(|| {
        format!(
            "the cluster knows no backups of {}: an administrator may find some",
            source.path()
        )
    })?;
    Ok(Memory::of(&repository.value)?)
}

/// Returns whether the repository has backups that [`backups`] does not show to this user.
pub async fn has_hidden_backups(source: &SourceClaim, access: &Access, session: &Session) -> Result<bool> {
    Ok(access.is_closed && memory(source, access, session).await?.has_earlier_backups)
}

/// Returns the URL of each BackupRepository of a claim, with the backups that it remembers.
pub async fn remembered_by_repository(source: &SourceClaim, session: &Session) -> Result<Vec<(String, Vec<Backup>)>> {
    let all = controller::list(REPOSITORIES, &source.namespace, session).await?;
    let repositories = all.iter().map(|one| BackupRepository::new(&one.value));
    let own = repositories.filter(|one| one.spec().claim_name() == source.claim);
    own.map(|one| Ok((one.spec().url().to_owned(), remembered(&Memory::of(one.json())?))))
        .collect()
}

/// Returns the backups that a BackupRepository remembers, for a user who cannot run restic with the login.
fn remembered(memory: &Memory) -> Vec<Backup> {
    let backups = memory.backups.iter().map(|saved| {
        let own = [
            (tags::CLAIM, &saved.claim_uid),
            (tags::SCHEDULE, &saved.schedule),
            (tags::SERIES, &saved.series),
            (tags::ROOT, &saved.root),
        ];
        let own = own
            .into_iter()
            .filter(|(_, value)| !value.is_empty())
            .map(|(prefix, value)| format!("{prefix}{value}"));
        let manner = (saved.kibibytes > 0).then(|| if saved.is_live { tags::LIVE } else { tags::ATTEMPT }.to_owned());
        Backup {
            id: saved.id.clone(),
            time: saved.time.clone(),
            tags: own.chain(manner).chain(memory.claim_tags.iter().cloned()).collect(),
        }
    });
    backups.collect()
}

/// Waits for the end of a Job, and returns its log.
async fn output(job: &Doc, session: &Session) -> Result<String> {
    let mut waiting = Waiting::new("reading the repository");
    let began = Instant::now();
    let of_job = Selection::within("pods", job.namespace()).with_labels(format!("job-name={}", job.name()));

    let pod = loop {
        let pod = session.list(&of_job).await?.objects.pop();
        match (
            job::state(
                &session.get(&job.key()).await?.value,
                pod.as_ref().map(|pod| &pod.value),
            ),
            pod,
        ) {
            (State::Succeeded(_), Some(pod)) => break pod,
            (State::Failed(cause), _) if cause.contains("repository does not exist") => {
                bail!("there are none: check the namespace and the name of the claim, and the URL")
            }
            (State::Failed(cause), _) if cause.contains("wrong password") => {
                bail!("they are encrypted with another key")
            }
            (State::Failed(cause), _) => bail!("{cause}"),
            (_, None) if began.elapsed() > POD_TIMEOUT => bail!(
                "restic's pod is refused: `sampan events -n {}` says why",
                job.namespace()
            ),
            (State::Waiting(cause), _) if cause.contains("Image") || cause.starts_with("CreateContainer") => {
                bail!("restic's pod does not start: {cause}")
            }
            _ => waiting.pause("").await,
        }
    };

    let request = LogsRequest {
        namespace: pod.namespace().to_owned(),
        pod: pod.name().to_owned(),
        container: job::CONTAINER.to_owned(),
        ..LogsRequest::default()
    };

    let mut log = session.logs(request).await?;
    let mut bytes = Vec::new();
    while let Some(chunk) = log.next().await? {
        bytes.extend(chunk);
    }
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}
