//! `volume restore`: chooses a backup, describes the claim for it, and follows the VolumeRestore.
use super::{
    controller::{self, Waiting},
    listing::{self, Backup},
    repository::{RepositoryArgs, Source},
};
use crate::commands::delete::in_background;
use anyhow::{Context, Result, bail, ensure};
use backup_model::{API_VERSION, POD_LABEL, RESTORES, derived_name, tags};
use clap::Args;
use sampan_api::{
    Key,
    rpc::Selection,
    storage::{self, PodClaim},
};
use sampan_manifests::doc::{Doc, entries, text};
use sampan_output::terminal;
use sampan_printers::Moment;
use sampan_session::{Session, failure};
use serde_json::{Value, json};

/// For so long after a claim was created anew, the user must say which one is to be restored.
const RECENT: jiff::SignedDuration = jiff::SignedDuration::from_hours(7 * 24);

#[derive(Debug, Args)]
#[command(
    after_help = "The backup goes into a new volume, which the claim gets when it is complete. Until then the pods of a new claim wait.
Without --repository, the command uses the settings of the claim's BackupSchedule.

Examples:
  sampan volume restore yesterday --from data-db-0 --backup 4f1a9c2e
  sampan volume restore data-db-0 --replace
  sampan volume restore data-db-0 -n shop -r s3:https://s3.example.com/volumes \\
      --key-file backup.key --env-file s3.env"
)]
pub struct RestoreArgs {
    /// The name of the claim that gets the data
    claim: String,
    /// The claim that was backed up [default: the same]
    #[arg(long, value_name = "[NAMESPACE/]CLAIM")]
    from: Option<String>,
    /// The backup, as `sampan volume backup ls` names it [default: the latest]
    #[arg(long, value_name = "ID")]
    backup: Option<String>,
    /// Give an existing claim the restored volume. Its old volume is kept, as Released
    #[arg(long)]
    replace: bool,
    /// The StorageClass of the claim [default: that of the existing claim, or else of the backup]
    #[arg(long)]
    class: Option<String>,
    /// The size of the claim [default: the larger of the existing claim's and the backup's]
    #[arg(long)]
    size: Option<String>,
    /// The node on which the volume is created
    #[arg(long)]
    node: Option<String>,
    /// Return once the restore has begun; `sampan get volumerestores` shows how far it is
    #[arg(long)]
    no_wait: bool,
    #[command(flatten)]
    repository: RepositoryArgs,
}

pub async fn restore(args: &RestoreArgs, session: &Session) -> Result<()> {
    let name = args.claim.strip_prefix("pvc/").unwrap_or(&args.claim);
    ensure!(
        sampan_api::is_name(name),
        "{name:?} is no name of a claim: give its namespace with -n"
    );
    let source = Source::parse(args.from.as_deref().unwrap_or(name), session)?;
    let secret = format!("{}-restore", derived_name(name, &rand::random::<u64>().to_string()));
    let access = args.repository.access_to(&source, &secret, session).await?;
    controller::install(session).await?;
    let earlier = session.find(&Key::new(RESTORES, &session.namespace, name)).await?;
    if let Some(running) = earlier.as_ref().filter(|earlier| !has_ended(earlier)) {
        let is_same = running.text("/spec/source") == source.path()
            && running
                .text("/spec/backup")
                .starts_with(args.backup.as_deref().unwrap_or_default());
        ensure!(
            is_same,
            "another restore into {name} runs: wait for it, or `sampan delete volumerestore {name}`"
        );
        terminal::note(&format!(
            "a restore into {name} runs already, with the settings that it began with"
        ));
        return follow(running, args, session).await;
    }
    let claim = session
        .find(&Key::new(storage::CLAIMS, &session.namespace, name))
        .await?;
    if let Some(claim) = &claim {
        check_claim(claim, args, session).await?;
    }
    let backups = listing::backups(&source, &args.repository, session).await?;
    let backup = choose(&backups, args.backup.as_deref(), &source)?;
    let mut spec = json!({"claimName": name, "claimTemplate": template(backup, claim.as_ref(), &source, args, session).await?,
        "repository": access.repository, "source": source.path(), "backup": backup.short_id()});
    let root = tags::value(&backup.tags, tags::ROOT).filter(|root| !root.starts_with("0:"));
    if let Some(root) = root.filter(|_| access.repository["runAsUser"].is_number()) {
        let root = terminal::printable(root);
        terminal::warn(&format!(
            "only root can give the top directory its owner and mode {root}: it is as in a new volume"
        ));
    }
    let replaced = claim
        .as_ref()
        .filter(|claim| args.replace || !claim.text("/spec/volumeName").is_empty());
    let optional = [
        ("replacesUid", replaced.map(Doc::uid)),
        ("root", tags::value(&backup.tags, tags::ROOT)),
        ("nodeName", args.node.as_deref()),
    ];
    for (field, value) in optional.into_iter().filter(|(_, value)| value.is_some()) {
        spec[field] = value.into();
    }
    if let Some(earlier) = earlier {
        session.delete(in_background(&earlier)).await?;
    }
    let manifest =
        json!({"apiVersion": API_VERSION, "kind": "VolumeRestore", "metadata": {"name": name}, "spec": spec});
    let restore = listing::create_with_secret(&manifest, access.secret.as_ref(), session).await?;
    let (id, time) = (backup.short_id(), backup.time());
    println!(
        "restoring the backup {id} of {}, taken at {time} ({} ago)",
        source.path(),
        Moment::now().since(&time)
    );
    follow(&restore, args, session).await
}

fn has_ended(restore: &Doc) -> bool {
    ["Succeeded", "Failed"].contains(&restore.text("/status/phase"))
}

/// Checks that an existing claim may get the restored volume.
async fn check_claim(claim: &Doc, args: &RestoreArgs, session: &Session) -> Result<()> {
    let (name, has_volume) = (claim.name(), !claim.text("/spec/volumeName").is_empty());
    ensure!(
        args.replace || claim.text("/status/phase") == "Pending",
        "the claim {name} exists: restore into another with `sampan volume restore NEW --from {name}`, or add --replace"
    );
    ensure!(
        has_volume || (args.class.is_none() && args.size.is_none()),
        "the claim {name} has its class and its size already: delete it to change them, since it has no data"
    );
    let pods = session
        .list(&Selection::within("pods", claim.namespace()))
        .await?
        .objects;
    let uses = |pod: &&Doc| {
        let claims = PodClaim::among(pod.at("/spec/volumes"), pod.namespace(), pod.name());
        let is_application =
            pod.at("/metadata/labels")[POD_LABEL].is_null() && pod.at("/metadata/deletionTimestamp").is_null();
        is_application && !pod.text("/spec/nodeName").is_empty() && claims.iter().any(|named| named.key == claim.key())
    };
    if let Some(pod) = pods.iter().find(uses) {
        bail!(
            "the pod {} uses the claim {name}: scale its workload to 0, or delete it",
            pod.name()
        );
    }
    Ok(())
}

fn choose<'a>(backups: &'a [Backup], wanted: Option<&str>, source: &Source) -> Result<&'a Backup> {
    let advice = format!("`sampan volume backup ls {}` lists them", source.path());
    if let Some(wanted) = wanted.filter(|wanted| *wanted != "latest") {
        let matching = Vec::from_iter(backups.iter().filter(|backup| backup.id.starts_with(wanted)));
        let [only] = matching[..] else {
            bail!(
                "{} backups have an id that begins with {wanted:?}: {advice}",
                matching.len()
            );
        };
        return Ok(only);
    }
    let latest = backups
        .last()
        .with_context(|| format!("{} has no backup", source.path()))?;
    let uid = |backup: &'a Backup| tags::value(&backup.tags, tags::CLAIM);
    // After a loss, the application may have started on an empty claim, which was then backed up.
    if let Some(other) = backups.iter().rfind(|backup| uid(backup) != uid(latest))
        && wanted.is_none()
        && jiff::Timestamp::now().duration_since(other.timestamp()) < RECENT
    {
        let (id, time) = (other.short_id(), other.time());
        bail!(
            "the claim was replaced or created anew after its backup {id} of {time}: choose between --backup {id} and --backup latest"
        );
    }
    Ok(latest)
}

/// Returns the metadata and the spec of the restored claim.
async fn template(
    backup: &Backup,
    claim: Option<&Doc>,
    source: &Source,
    args: &RestoreArgs,
    session: &Session,
) -> Result<Value> {
    let mut template = tags::claim(&backup.tags);
    // A copy must not look like a part of the original's release.
    if source.namespace != session.namespace || args.claim.trim_start_matches("pvc/") != source.claim {
        template["metadata"] = json!({});
    }
    let mut requests = template["spec"]["resources"]["requests"].take();
    if let Some(claim) = claim {
        let is_of_binding = |key: &str| key.starts_with("pv.kubernetes.io/") || key.starts_with("volume.");
        let annotations = entries(&claim.value, "/metadata/annotations").filter(|(key, _)| !is_of_binding(key));
        let annotations: Value = annotations.map(|(key, value)| (key, value.clone())).collect();
        let labels: Value = entries(&claim.value, "/metadata/labels")
            .map(|(key, value)| (key, value.clone()))
            .collect();
        template = json!({"metadata": {"labels": labels, "annotations": annotations},
            "spec": {"accessModes": claim.at("/spec/accessModes"), "storageClassName": claim.at("/spec/storageClassName")}});
        let own = claim.at("/spec/resources/requests");
        if storage::bytes(own) > storage::bytes(&requests) {
            requests = own.clone();
        }
    }
    if let Some(size) = &args.size {
        requests = json!({ "storage": size });
    }
    ensure!(
        storage::bytes(&requests).is_some_and(|bytes| bytes > 0),
        "the size of the claim is unknown: give one with --size, as in 10Gi"
    );
    template["spec"]["resources"] = json!({ "requests": requests });
    if let Some(class) = &args.class {
        template["spec"]["storageClassName"] = class.as_str().into();
    }
    let class = text(&template, "/spec/storageClassName");
    let lacks = async |resource, name| match session.find(&Key::new(resource, "", name)).await {
        Err(error) if failure::is_forbidden(&error) => Ok(false),
        found => found.map(|found| found.is_none()),
    };
    ensure!(
        !class.is_empty() && !lacks(storage::CLASSES, class).await?,
        "the cluster has no StorageClass {class:?}: choose one of `sampan get storageclasses` with --class"
    );
    if let Some(node) = &args.node {
        ensure!(!lacks("nodes", node).await?, "the cluster has no node {node}");
    }
    Ok(template)
}

async fn follow(restore: &Doc, args: &RestoreArgs, session: &Session) -> Result<()> {
    if args.no_wait {
        return Ok(());
    }
    let mut waiting = Waiting::new("the restore goes on if you interrupt this command");
    let ended = loop {
        let current = session.get(&restore.key()).await?;
        if has_ended(&current) {
            break current;
        }
        waiting.pause(current.text("/status/message")).await;
    };
    drop(waiting);
    let (name, message) = (ended.name(), terminal::printable(ended.text("/status/message")));
    if ended.text("/status/phase") != "Succeeded" {
        let claim = session
            .find(&Key::new(storage::CLAIMS, ended.namespace(), name))
            .await?;
        let is_new = claim.is_some_and(|claim| claim.text("/spec/volumeName").is_empty());
        let objects = format!(
            "volumerestore/{name}{}",
            if is_new { format!(" pvc/{name}") } else { String::new() }
        );
        let next = if message.contains("no space left") {
            format!("Run `sampan delete {objects}`, and repeat this command with a larger --size")
        } else {
            format!("Repeat this command, or give up with `sampan delete {objects}`")
        };
        bail!("{message}\nThe claim {name} has not got the data. {next}");
    }
    session.delete(in_background(&ended)).await?;
    println!("persistentvolumeclaim/{name} {message}");
    if let Some(volume) = ended.at("/status/previousVolumeName").as_str() {
        println!(
            "Its previous volume is kept. To erase that: sampan patch pv {volume} -p '{{\"spec\": {{\"persistentVolumeReclaimPolicy\": \"Delete\"}}}}'"
        );
    }
    Ok(())
}
