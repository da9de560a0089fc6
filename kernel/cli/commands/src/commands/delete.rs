//! `delete`: deletes objects, and waits until they are gone.
use super::{
    plan::{self, Change},
    write_args::DryRun,
};
use crate::{
    targets::{self, Scope, Target, TargetArgs},
    time_limit::within,
};
use anyhow::{Result, bail};
use clap::{Args, ValueEnum};
use sampan_api::rpc::{self, write_request::Call, write_response::Outcome};
use sampan_health::TimedOut;
use sampan_manifests::doc::{Doc, typed};
use sampan_output::{
    formats::{Format, merged},
    progress, terminal,
};
use sampan_printers::age;
use sampan_session::{
    ContextSelection, Session, WatchEvent,
    failure::{self, ErrorTracker},
};
use std::{path::PathBuf, process::ExitCode, time::Duration};

const EXAMPLES: &str = "Examples:
  sampan delete -f web.yaml
  sampan delete deploy/web
  sampan delete pods -l app=web
  sampan delete namespace shop --plan    # what would go with it
  sampan delete pod stuck --grace-period=0 --force
  sampan delete jobs --all --wait=false";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct DeleteArgs {
    #[command(flatten)]
    pub which: TargetArgs,
    /// Directory with a kustomization.yaml, whose objects are deleted
    #[arg(short = 'k', long, value_name = "DIRECTORY", conflicts_with_all = ["filename", "recursive", "args"])]
    kustomize: Option<PathBuf>,
    /// Select objects across all namespaces
    #[arg(short = 'A', long)]
    all_namespaces: bool,
    /// Delete all resources of the specified types
    #[arg(long)]
    all: bool,
    /// Selector (field query) to filter on, as in status.phase=Failed
    #[arg(long)]
    field_selector: Option<String>,
    /// Deletion cascading strategy for the dependents, such as the pods of a replica set
    #[arg(long, value_enum, default_value = "background")]
    cascade: Cascade,
    /// Seconds given to a pod to terminate gracefully; -1 means its own terminationGracePeriodSeconds
    #[arg(long, value_name = "SECONDS", allow_negative_numbers = true, default_value_t = -1)]
    grace_period: i64,
    /// Remove the object at once, without confirmation that the pod has terminated on its node
    #[arg(long)]
    force: bool,
    /// Signal the pod for immediate shutdown (same as --grace-period=1)
    #[arg(long, conflicts_with = "grace_period")]
    now: bool,
    /// Wait for the resources to be gone before returning
    #[arg(long, default_value_t = true, num_args = 0..=1, require_equals = true, default_missing_value = "true", action = clap::ArgAction::Set)]
    wait: bool,
    /// Time to wait before giving up; 0 means no limit
    #[arg(long, value_parser = age::parse_duration, default_value = "0s")]
    timeout: Duration,
    /// Treat "resource not found" as a successful delete
    #[arg(long)]
    ignore_not_found: bool,
    /// Dry-run strategy
    #[arg(long, value_enum, default_value_t, num_args = 0..=1, default_missing_value = "client", require_equals = true)]
    dry_run: DryRun,
    #[arg(long, help = plan::HELP, conflicts_with_all = ["dry_run", "contexts", "all_contexts"])]
    pub plan: bool,
    /// Output format: name; with --plan yaml, json or jsonpath=…
    #[arg(short = 'o', long, value_name = "FORMAT", value_parser = Format::parse)]
    output: Option<Format>,
    #[command(flatten)]
    pub contexts: ContextSelection,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Cascade {
    /// Delete the object, then its dependents
    Background,
    /// Delete the dependents first
    Foreground,
    /// Keep the dependents
    Orphan,
}

pub async fn run(args: &DeleteArgs, session: &Session) -> Result<()> {
    let grace = args.grace()?;
    if args.output.as_ref().is_some_and(|format| *format != Format::Name) {
        bail!("without --plan, the only output format is -o name");
    }

    let mut errors = ErrorTracker::default();
    let (docs, unknown) = select(args, session, &mut errors).await?;
    if args.force && args.dry_run == DryRun::None && docs.iter().any(|doc| doc.built_in_kind() == "Pod") {
        terminal::warn(
            "Immediate deletion does not wait for confirmation that the running resource has been terminated. \
             The resource may continue to run on the cluster indefinitely.",
        );
    }

    let mut going = Vec::new();
    for doc in docs {
        if let Some(outcome) = errors.note(args.delete(&doc, grace, session).await).flatten() {
            args.print_result(&doc);
            if args.dry_run == DryRun::None && (outcome == Outcome::Deleting || args.cascade == Cascade::Foreground) {
                going.push(doc);
            }
        }
    }
    unknown.iter().for_each(|error| errors.fail(error));

    if args.wait && !args.force {
        let current = std::cell::Cell::new(0);
        let all = async {
            for (at, doc) in going.iter().enumerate() {
                current.set(at);
                let spinner = progress::spinner(&format!("deleting {}", doc.full_name()));
                match until_gone(doc, session).await {
                    // As in kubectl, a user who may only delete does not wait.
                    Err(error) if failure::is_forbidden(&error) => {}
                    waited => waited?,
                }
                spinner.finish_and_clear();
            }
            Ok::<_, anyhow::Error>(())
        };
        let left = || Vec::from_iter(going[current.get()..].iter().map(Doc::key));
        let Ok(waited) = within(args.timeout, sampan_health::explain_changing(&left, session, all)).await else {
            return Err(TimedOut::of(&left(), session).await.error(format!(
                "timed out waiting for the deletion after {:?}; it continues in the background",
                args.timeout
            )));
        };
        waited?;
    }
    errors.finish()
}

pub async fn plan(args: &DeleteArgs, session: &Session) -> Result<ExitCode> {
    let grace = args.grace()?;
    let mut change = Change::default();
    let mut errors = ErrorTracker::default();
    let (docs, unknown) = select(args, session, &mut errors).await?;
    for doc in &docs {
        change.write(&doc.identity(), Call::Delete(args.request(doc, grace)));
    }
    unknown.iter().for_each(|error| errors.fail(error));
    change.show(args.output.as_ref(), session, errors).await
}

/// Returns the request that deletes this very object, and afterwards its dependents.
pub fn in_background(doc: &Doc) -> rpc::DeleteRequest {
    rpc::DeleteRequest {
        propagation: rpc::Propagation::Background.into(),
        ..rpc::DeleteRequest::of(&doc.key(), doc.uid())
    }
}

/// Returns the objects in the order of their deletion, and an error for each manifest of an unknown kind.
async fn select(
    args: &DeleteArgs,
    session: &Session,
    errors: &mut ErrorTracker,
) -> Result<(Vec<Doc>, Vec<anyhow::Error>)> {
    args.which.check_names(args.all_namespaces, false)?;
    let scope = Scope {
        fields: targets::selector(args.field_selector.as_deref()).to_owned(),
        ..args.which.scope(args.all_namespaces)
    };
    if args.all && !scope.labels.is_empty() {
        bail!("cannot set --all and a selector at the same time");
    }
    let (targets, unknown) = args.targets(session)?;
    let mut docs = objects(args, targets, session, &scope, errors).await?;
    if docs.is_empty() && unknown.is_empty() && !errors.failed() && merged::is_active() {
        terminal::note("nothing to delete");
    }
    // Definitions go last: deleting one deletes its objects, whose own deletion would then fail.
    docs.sort_by_key(|doc| sampan_manifests::custom_kinds::is_definition(&doc.value));
    Ok((docs, unknown))
}

async fn objects(
    args: &DeleteArgs,
    targets: Vec<NamespacedTarget>,
    session: &Session,
    scope: &Scope,
    errors: &mut ErrorTracker,
) -> Result<Vec<Doc>> {
    scope.check()?;

    let mut docs = Vec::new();
    for (target, namespace) in targets {
        match &target.name {
            Some(_) if args.by_selector() => bail!("name cannot be provided when a selector is specified"),
            Some(name) => match session.get(&targets::key(target.kind, &namespace, name)).await {
                Ok(doc) => docs.push(doc),
                // The right to delete is enough.
                Err(error) if failure::is_forbidden(&error) => docs.push(targets::stub(target.kind, &namespace, name)),
                Err(error) if args.ignore_not_found && failure::is_not_found(&error) => {}
                Err(error) if docs.is_empty() && failure::is_unreachable(&error) => return Err(error),
                Err(error) => errors.fail(&error),
            },
            None if args.by_selector() => {
                docs.extend(scope.list(target.kind, session).await?);
            }
            None => bail!(
                "must specify which {}: a name, a selector (-l) or --all",
                target.kind.plural
            ),
        }
    }
    Ok(docs)
}

/// A target and its namespace.
type NamespacedTarget = (Target, String);

impl DeleteArgs {
    /// Returns the targets with their namespaces, and an error for each manifest of an unknown kind.
    fn targets(&self, session: &Session) -> Result<(Vec<NamespacedTarget>, Vec<anyhow::Error>)> {
        let manifests = match &self.kustomize {
            Some(directory) => sampan_manifests::kustomize::build(directory)?,
            None if self.which.files.filename.is_empty() || !self.which.args.is_empty() => {
                return Ok((self.which.targets(session)?, Vec::new()));
            }
            None => self.which.files.read()?,
        };
        let mut named = Vec::new();
        let mut unknown = Vec::new();
        for manifest in manifests {
            let doc = match manifest.doc() {
                Ok(doc) => doc,
                Err(error) => {
                    unknown.push(error.into());
                    continue;
                }
            };
            let target = Target::of_manifest(&manifest, &doc)?;
            named.push((target, targets::namespace_of(&manifest, &doc, session)?));
        }
        Ok((named, unknown))
    }

    fn grace(&self) -> Result<Option<u32>> {
        Ok(match (self.grace_period, self.now, self.force) {
            (_, true, _) => Some(1),
            (0, _, false) => {
                terminal::warn("--grace-period=0 without --force means --grace-period=1");
                Some(1)
            }
            (1.., _, true) => bail!("--force and --grace-period greater than 0 cannot be specified together"),
            (_, _, true) => Some(0),
            (-1, ..) => None,
            (seconds, ..) => match u32::try_from(seconds) {
                Ok(seconds) => Some(seconds),
                Err(_) => bail!("invalid --grace-period {seconds}: must be 0 or more seconds, or -1 for the pod's own"),
            },
        })
    }

    fn request(&self, doc: &Doc, grace: Option<u32>) -> rpc::DeleteRequest {
        let propagation = match self.cascade {
            Cascade::Background => rpc::Propagation::Background,
            Cascade::Foreground => rpc::Propagation::Foreground,
            Cascade::Orphan => rpc::Propagation::Orphan,
        };
        rpc::DeleteRequest {
            propagation: propagation.into(),
            grace_period_seconds: grace,
            dry_run: self.dry_run == DryRun::Server,
            ..rpc::DeleteRequest::of(&doc.key(), doc.uid())
        }
    }

    async fn delete(&self, doc: &Doc, grace: Option<u32>, session: &Session) -> Result<Option<Outcome>> {
        if self.dry_run == DryRun::Client {
            return Ok(Some(Outcome::Deleted));
        }
        match session.delete(self.request(doc, grace)).await {
            Ok(written) => {
                written.warn();
                Ok(Some(written.outcome))
            }
            // Another client has deleted it since.
            Err(error) if failure::is_not_found(&error) && (self.ignore_not_found || self.by_selector()) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Reports whether the objects are selected rather than named.
    fn by_selector(&self) -> bool {
        let selectors = [&self.which.selector, &self.field_selector];
        let selects = |flag: &&Option<String>| !targets::selector(flag.as_deref()).is_empty();
        self.all || selectors.iter().any(selects)
    }

    fn print_result(&self, doc: &Doc) {
        if self.output.is_some() {
            println!("{}", merged::name(&doc.full_name()));
            return;
        }
        let suffix = self.dry_run.suffix();
        let force = if self.force { "force " } else { "" };
        let context = terminal::context_prefix();
        println!("{context}{} \"{}\" {force}deleted{suffix}", typed(doc.kind), doc.name());
    }
}

/// Waits until an object is gone; a new object of the same name does not count.
pub async fn until_gone(doc: &Doc, session: &Session) -> Result<()> {
    let mut watcher = session.watch_object(&doc.key(), 0);
    let mut there = false;
    loop {
        match watcher.next().await? {
            WatchEvent::Added(seen) | WatchEvent::Modified(seen) if seen.uid() == doc.uid() => there = true,
            WatchEvent::Deleted(seen) if seen.uid() == doc.uid() => return Ok(()),
            WatchEvent::Synced(_) if !there => return Ok(()),
            WatchEvent::Restarted => there = false,
            _ => {}
        }
    }
}
