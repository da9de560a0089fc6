//! `volume restore`: chooses a backup, describes the claim for it, and follows the VolumeRestore.
use super::{
    access::Access,
    choice::{check_latest, check_other, choose, lacks_history},
    controller::{self, Waiting},
    listing::{self, Backup},
    repository::{RepositoryArgs, SourceClaim},
};
use crate::{
    any_object::{METADATA, SPEC},
    commands::delete::in_background,
};
use anyhow::{Result, bail, ensure};
use backup_model::{
    API_VERSION, POD_LABEL, RESTORES, permit, tags,
    views::{VolumeRestore, VolumeRestoreSpec},
};
use clap::Args;
use sampan_api::{
    Key,
    rpc::Selection,
    storage::{self, PodClaim},
    views::{List, ObjectMeta, PersistentVolumeClaim, PersistentVolumeClaimSpec, Pod, VolumeResourceRequirements},
};
use sampan_manifests::doc::Doc;
use sampan_output::terminal;
use sampan_printers::Moment;
use sampan_session::{Session, failure};
use serde_json::{Value, json};

#[derive(Clone, Debug, Args)]
#[command(
    after_help = "The backup goes into a new volume, which the claim gets when it is complete. Until then the pods of a new claim wait.
Without --repository, the command uses the settings of the claim's BackupSchedule.

Examples:
  sampan volume restore yesterday --from data-db-0 --backup 4f1a9c2e
  sampan volume restore data-db-0 --replace
  sampan volume restore --lost-node n2
  sampan volume restore data-db-0 -n shop -r s3:https://s3.example.com/volumes \\
      --key-file backup.key --env-file s3.env"
)]
pub struct RestoreArgs {
    /// The name of the claim that gets the data
    #[arg(required_unless_present = "lost_node")]
    pub(super) claim: Option<String>,
    /// Restore all claims whose volumes were on this node, which has left the cluster, from their last backups
    #[arg(long, value_name = "NODE", conflicts_with_all = ["claim", "from", "backup", "size", "no_wait"])]
    pub(super) lost_node: Option<String>,
    /// With --lost-node: do not ask after showing the ages of the backups
    #[arg(short = 'y', long, requires = "lost_node")]
    pub(super) yes: bool,
    /// The claim that was backed up [default: the same]
    #[arg(long, value_name = "[NAMESPACE/]CLAIM")]
    from: Option<String>,
    /// The backup, as `sampan volume backup ls` names it [default: the latest]
    #[arg(long, value_name = "ID")]
    backup: Option<String>,
    /// Give an existing claim the restored volume. Its old volume is kept, as Released
    #[arg(long)]
    pub(super) replace: bool,
    /// The StorageClass of the claim [default: that of the existing claim, or else of the backup]
    #[arg(long)]
    class: Option<String>,
    /// The size of the claim [default: the larger of the existing claim's and the backup's]
    #[arg(long)]
    size: Option<String>,
    /// The node on which the volume is created [default: that of the old volume, or else one where the claim's pods can run]
    #[arg(long)]
    node: Option<String>,
    /// Return once the restore has begun; `sampan get volumerestores` shows how far it is
    #[arg(long)]
    no_wait: bool,
    #[command(flatten)]
    repository: RepositoryArgs,
}

impl RestoreArgs {
    fn name(&self) -> &str {
        let name = self.claim.as_deref().unwrap_or_default();
        name.strip_prefix("pvc/").unwrap_or(name)
    }

    fn source(&self, session: &Session) -> Result<SourceClaim> {
        SourceClaim::parse(self.from.as_deref().unwrap_or(self.name()), session)
    }

    /// Returns this restore as a command that can be pasted, without --backup.
    fn typed(&self, session: &Session) -> String {
        let values = [
            ("--from", &self.from),
            ("--class", &self.class),
            ("--size", &self.size),
            ("--node", &self.node),
        ];
        let typed = |(flag, value): (&str, &Option<String>)| {
            Some(format!(" {flag} {}", shlex::try_quote(value.as_ref()?).ok()?))
        };
        let values: String = values.into_iter().filter_map(typed).collect();
        let replace = if self.replace { " --replace" } else { "" };
        format!(
            "sampan volume restore {} -n {}{replace}{values}{}",
            self.name(),
            session.namespace,
            self.repository.typed()
        )
    }
}

/// A restore that has passed all checks, and has not begun.
pub(super) struct Prepared {
    pub backup: Backup,
    source: SourceClaim,
    access: Access,
    spec: Value,
}

pub(super) async fn run(args: &RestoreArgs, session: &Session) -> Result<()> {
    let name = args.name();
    ensure!(
        sampan_api::is_name(name),
        "{name:?} is no name of a claim: give its namespace with -n"
    );
    if let Some(running) = running(args, session).await? {
        terminal::note(&format!(
            "a restore into {name} runs already, with the settings that it began with"
        ));
        return follow(&running, args, session).await;
    }

    let prepared = prepare(args, session).await?;
    carry_out(prepared, args, session).await
}

/// Returns the same restore, if it runs already.
pub(super) async fn running(args: &RestoreArgs, session: &Session) -> Result<Option<Doc>> {
    let name = args.name();
    let namespace = &session.namespace;
    let all = controller::list(RESTORES, namespace, session).await?;
    let Some(running) = all
        .into_iter()
        .find(|restore| restore.name() == name && !has_ended(restore))
    else {
        return Ok(None);
    };

    let spec = VolumeRestore::new(&running.value).spec();
    let is_same = spec.source() == args.source(session)?.path()
        && spec.backup().starts_with(args.backup.as_deref().unwrap_or_default());
    ensure!(
        is_same,
        "another restore into {name} runs: wait for it, or `sampan delete volumerestore {name} -n {namespace}`"
    );
    Ok(Some(running))
}

pub(super) async fn prepare(args: &RestoreArgs, session: &Session) -> Result<Prepared> {
    let name = args.name();
    let source = args.source(session)?;
    let access = Access::to(&source, &args.repository, session).await?;
    let claim = session
        .find(&Key::new(storage::CLAIMS, &session.namespace, name))
        .await?;
    if let Some(claim) = &claim {
        check_claim(claim, args, session).await?;
    }

    let backup = chosen_backup(claim.as_ref(), &source, &access, args, session).await?;

    let root = tags::value(&backup.tags, tags::ROOT);
    if let Some(root) = root.filter(|root| !root.starts_with("0:") && access.settings().run_as_user().is_some()) {
        let root = terminal::printable(root);
        terminal::warn(&format!(
            "only root can give the top directory its owner and mode {root}: it is as in a new volume"
        ));
    }

    let mut spec = access.fields();
    spec["claimTemplate"] = template(&backup, claim.as_ref(), &source, args, session).await?;
    let replaced = claim.as_ref().filter(|claim| args.replace || has_volume(claim));
    let path = source.path();
    let fields = [
        ("claimName", Some(name)),
        ("source", Some(&path)),
        ("backup", Some(backup.short_id())),
        ("replacesUid", replaced.map(Doc::uid)),
        ("root", root),
        ("nodeName", args.node.as_deref()),
    ];
    for (field, value) in fields.into_iter().filter(|(_, value)| value.is_some()) {
        spec[field] = value.into();
    }

    Ok(Prepared {
        backup,
        source,
        access,
        spec,
    })
}

/// Returns the backup that the flags name, or else the latest.
async fn chosen_backup(
    claim: Option<&Doc>,
    source: &SourceClaim,
    access: &Access,
    args: &RestoreArgs,
    session: &Session,
) -> Result<Backup> {
    let mut backups = listing::backups(source, access, session).await?;
    // The lost node held the present claim, so the backups of earlier claims with its name do not count.
    let is_of_claim = |backup: &Backup| tags::value(&backup.tags, tags::CLAIM) == claim.map(Doc::uid);
    if args.lost_node.is_some() && backups.iter().any(is_of_claim) {
        backups.retain(is_of_claim);
    }

    let list = format!(
        "sampan volume backup ls {} -n {}{}",
        source.path(),
        session.namespace,
        args.repository.typed()
    );
    let backup = choose(&backups, args.backup.as_deref(), &list, &args.typed(session))?;
    if args.backup.is_none() {
        check_unasked(&backups, source, access, args, session).await?;
    }
    Ok(backup.clone())
}

fn has_volume(claim: &Doc) -> bool {
    !PersistentVolumeClaim::new(&claim.value).spec().volume_name().is_empty()
}

/// Fails if the cluster knows a reason why the user may not want the latest of these backups.
async fn check_unasked(
    backups: &[Backup],
    source: &SourceClaim,
    access: &Access,
    args: &RestoreArgs,
    session: &Session,
) -> Result<()> {
    let typed = args.typed(session);
    if args.lost_node.is_none() && args.repository.repository.is_none() {
        for (url, remembered) in listing::remembered_by_repository(source, session).await? {
            if url == access.settings().url() {
                check_latest(backups, &remembered, &typed)?;
            } else if args.repository.of_schedule.is_none() {
                check_other(&remembered, &typed)?;
            }
        }
    }

    ensure!(
        !lacks_history(backups) || !listing::has_hidden_backups(source, access, session).await?,
        "the claim was created anew, and only an administrator can restore its earlier backups. For the latest, run \
         `{typed} --backup latest`"
    );
    Ok(())
}

pub(super) async fn carry_out(prepared: Prepared, args: &RestoreArgs, session: &Session) -> Result<()> {
    let Prepared {
        backup,
        source,
        access,
        spec,
    } = prepared;
    let name = args.name();

    controller::install(session).await?;
    if let Some(earlier) = session.find(&Key::new(RESTORES, &session.namespace, name)).await? {
        session.delete(in_background(&earlier)).await?;
    }

    let needs_permit = VolumeRestoreSpec::new(&spec).has_permit();
    let manifest =
        json!({"apiVersion": API_VERSION, "kind": "VolumeRestore", "metadata": {"name": name}, "spec": spec});
    let restore =
        controller::create_with_secret(&manifest, access.secret.as_ref().filter(|_| !needs_permit), session).await?;
    if needs_permit {
        let permit = permit(restore.namespace(), name, restore.uid());
        controller::create_with_secret(&permit, access.secret.as_ref(), session).await?;
    }

    let id = backup.short_id();
    let time = backup.time();
    println!(
        "restoring the backup {id} of {}, taken at {time} ({} ago)",
        source.path(),
        Moment::now().since(&time)
    );
    follow(&restore, args, session).await
}

fn has_ended(restore: &Doc) -> bool {
    matches!(
        VolumeRestore::new(&restore.value).status().phase(),
        "Succeeded" | "Failed"
    )
}

/// Checks that an existing claim may get the restored volume.
async fn check_claim(claim: &Doc, args: &RestoreArgs, session: &Session) -> Result<()> {
    let name = claim.name();
    let backup = args.backup.as_ref().and_then(|id| shlex::try_quote(id).ok());
    let backup = backup.map(|id| format!(" --backup {id}")).unwrap_or_default();
    ensure!(
        args.replace || PersistentVolumeClaim::new(&claim.value).status().phase() == "Pending",
        "the claim {name} exists: add --replace, or restore into another with `{}{backup}`",
        RestoreArgs {
            claim: Some(format!("{name}-restored")),
            from: Some(args.source(session)?.path()),
            ..args.clone()
        }
        .typed(session)
    );
    ensure!(
        has_volume(claim) || (args.class.is_none() && args.size.is_none()),
        "the claim {name} has its class and its size already: delete it to change them, since it has no data"
    );

    let pods = session
        .list(&Selection::within("pods", claim.namespace()))
        .await?
        .objects;
    let uses = |pod: &&Doc| {
        let view = Pod::new(&pod.value);
        let claims = PodClaim::among(view.spec().volumes().json(), pod.namespace(), pod.name());
        let metadata = view.metadata();
        let is_application =
            !metadata.labels().contains_key(POD_LABEL) && !metadata.has(ObjectMeta::DELETION_TIMESTAMP);
        let node = view.spec().node_name();
        is_application
            && !node.is_empty()
            && args.lost_node.as_deref() != Some(node)
            && claims.iter().any(|named| named.key == claim.key())
    };
    if let Some(pod) = pods.iter().find(uses) {
        bail!(
            "the pod {} in {} uses the claim {name}: scale its workload to 0, or delete it",
            pod.name(),
            pod.namespace()
        );
    }
    Ok(())
}

/// Returns the metadata and the spec of the restored claim.
async fn template(
    backup: &Backup,
    claim: Option<&Doc>,
    source: &SourceClaim,
    args: &RestoreArgs,
    session: &Session,
) -> Result<Value> {
    let mut template = tags::claim(&backup.tags);
    // A copy must not look like a part of the original's release.
    if source.namespace != session.namespace || args.name() != source.claim {
        template[METADATA] = json!({});
    }

    let resources = &mut template[SPEC][PersistentVolumeClaimSpec::RESOURCES];
    let mut requests = resources[VolumeResourceRequirements::REQUESTS].take();
    if let Some(claim) = claim.map(|claim| PersistentVolumeClaim::new(&claim.value)) {
        template = template_of(claim);
        let own = claim.spec().resources().requests().json();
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
    template[SPEC][PersistentVolumeClaimSpec::RESOURCES] = json!({ "requests": requests });

    if let Some(class) = &args.class {
        template[SPEC][PersistentVolumeClaimSpec::STORAGE_CLASS_NAME] = class.as_str().into();
    }
    let class = PersistentVolumeClaim::new(&template)
        .spec()
        .storage_class_name()
        .unwrap_or_default();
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

/// Returns what a claim keeps when it gets another volume, apart from its size.
fn template_of(claim: PersistentVolumeClaim<'_>) -> Value {
    let metadata = claim.metadata();
    let is_of_binding = |key: &str| key.starts_with("pv.kubernetes.io/") || key.starts_with("volume.");
    let annotations = Value::from_iter(metadata.annotations().iter().filter(|(key, _)| !is_of_binding(key)));
    let labels = Value::from_iter(metadata.labels().iter());

    // With its managers, Helm and other appliers go on as before.
    let managers = List::<&Value>::new(metadata.managed_fields()).iter();
    let managers = Vec::from_iter(managers.filter(|entry| entry["subresource"].is_null()));

    json!({
        "metadata": {"labels": labels, "annotations": annotations, "managedFields": managers},
        "spec": {"accessModes": claim.spec().access_modes().json(), "storageClassName": claim.spec().storage_class_name()},
    })
}

async fn until_ended(restore: &Doc, session: &Session) -> Result<Doc> {
    let mut waiting = Waiting::new("the restore goes on if you interrupt this command");
    loop {
        let current = session.get(&restore.key()).await?;
        if has_ended(&current) {
            return Ok(current);
        }
        waiting
            .pause(VolumeRestore::new(&current.value).status().message())
            .await;
    }
}

pub(super) async fn follow(restore: &Doc, args: &RestoreArgs, session: &Session) -> Result<()> {
    if args.no_wait {
        return Ok(());
    }

    let ended = controller::explain(restore, session, until_ended(restore, session)).await?;
    let name = ended.name();
    let status = VolumeRestore::new(&ended.value).status();
    let message = terminal::printable(status.message());
    if status.phase() != "Succeeded" {
        let claim = session
            .find(&Key::new(storage::CLAIMS, ended.namespace(), name))
            .await?;
        let is_new = claim.is_some_and(|claim| !has_volume(&claim));
        let objects = format!(
            "volumerestore/{name}{} -n {}",
            if is_new { format!(" pvc/{name}") } else { String::new() },
            ended.namespace()
        );
        let next = if message.contains("no space left") {
            format!("Run `sampan delete {objects}`, and repeat this command with a larger --size")
        } else if message.contains("no matching ID") {
            format!(
                "The backup is gone from the bucket: choose another with --backup, or give up with `sampan delete {objects}`"
            )
        } else {
            format!("Repeat this command, or give up with `sampan delete {objects}`")
        };
        bail!("{message}\nThe claim {name} has not got the data. {next}");
    }

    session.delete(in_background(&ended)).await?;
    println!("persistentvolumeclaim/{name} {message}");
    let owners = terminal::printable(status.changed_owners());
    if !owners.is_empty() {
        terminal::warn(&format!(
            "the files of {owners} now have the owner and group of --user. An administrator's restore with --repository keeps them"
        ));
    }
    if let Some(volume) = status.previous_volume_name().filter(|_| args.lost_node.is_none()) {
        println!(
            "Its previous volume is kept. To erase that: sampan patch pv {volume} -p '{{\"spec\": {{\"persistentVolumeReclaimPolicy\": \"Delete\"}}}}'"
        );
    }
    Ok(())
}
