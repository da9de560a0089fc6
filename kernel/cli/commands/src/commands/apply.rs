//! `apply` and `replace`.
mod prune;
pub mod recreate;
mod server_side;

pub use server_side::ServerSideArgs;

use super::{
    delete::in_background,
    plan::{self, Change},
    write_args::{Validate, WriteArgs, word},
};
use crate::{
    any_object::{METADATA, metadata_of, to_text_map},
    targets,
};
use anyhow::{Result, anyhow, bail};
use clap::Args;
use prune::Pruning;
use sampan_api::{
    Key, LabelSelector, Reason,
    rpc::{write_request::Call, write_response::Outcome},
    views::ObjectMeta,
};
use sampan_manifests::{
    custom_kinds,
    doc::Doc,
    manifest::{Files, Manifest},
};
use sampan_output::terminal;
use sampan_session::{
    ContextSelection, Session, WriteOptions, Written,
    failure::{self, ErrorTracker},
};
use std::{collections::BTreeSet, path::PathBuf, process::ExitCode};

const APPLY_EXAMPLES: &str = "Examples:
  sampan apply -f web.yaml
  sampan apply -f manifests/ -R
  sampan apply -k overlays/test
  sampan apply -f web.yaml --contexts east,west
  sampan apply -f web.yaml --server-side --field-manager=ci
  cat web.yaml | sampan apply -f -
  sampan apply -f web.yaml --dry-run=server -o yaml
  sampan apply -f web.yaml --plan                  # what would happen to pods, Services and data
  sampan apply -f manifests/ --prune -l app=web    # and delete what is no longer in them";

const REPLACE_EXAMPLES: &str = "Examples:
  sampan replace -f web.yaml
  sampan get deploy/web -o yaml | sed 's/:1.27/:1.28/' | sampan replace -f -";

#[derive(Debug, Args)]
#[command(after_help = APPLY_EXAMPLES)]
pub struct ApplyArgs {
    #[command(flatten)]
    pub files: Files,
    /// Directory with a kustomization.yaml to build and apply
    #[arg(short = 'k', long, value_name = "DIRECTORY", conflicts_with_all = ["filename", "recursive"])]
    kustomize: Option<PathBuf>,
    /// Selector (label query) to filter on, as in app=web,tier!=db
    #[arg(short = 'l', long)]
    selector: Option<String>,
    /// Delete the objects that earlier applies created and that are no longer in the manifests; needs -l or --all
    #[arg(long)]
    prune: bool,
    /// With --prune: consider all objects in the namespaces of the manifests
    #[arg(long, conflicts_with = "selector", requires = "prune")]
    all: bool,
    /// Kind to prune in place of the default ones, as in core/v1/ConfigMap; can be repeated
    #[arg(long, value_name = "GROUP/VERSION/KIND", requires = "prune")]
    prune_allowlist: Vec<String>,
    /// Delete an object and create it again if an immutable field differs
    #[arg(long)]
    force: bool,
    #[arg(long, help = plan::HELP, conflicts_with_all = ["dry_run", "contexts", "all_contexts"])]
    pub plan: bool,
    #[command(flatten)]
    mode: ServerSideArgs,
    #[command(flatten)]
    validate: Validate,
    #[command(flatten)]
    write_flags: WriteArgs,
    #[command(flatten)]
    pub contexts: ContextSelection,
}

#[derive(Debug, Args)]
#[command(after_help = REPLACE_EXAMPLES)]
pub struct ReplaceArgs {
    #[command(flatten)]
    files: Files,
    #[command(flatten)]
    validate: Validate,
    #[command(flatten)]
    write_flags: WriteArgs,
}

/// A checked manifest that is ready to be sent.
pub struct Ready {
    pub manifest: Manifest,
    pub doc: Doc,
}

/// The manifests of a command.
#[derive(Default)]
pub struct Sorted {
    pub ready: Vec<Ready>,
    /// An error for each object of an unknown kind.
    pub unknown: Vec<anyhow::Error>,
    /// Objects of manifests that the selector leaves out.
    unselected: BTreeSet<Key>,
}

/// Reads all manifests before the first is sent, so that a malformed third file leaves nothing half applied.
///
/// # Errors
/// The first manifest that is malformed, or that no file is given.
fn read_files(files: &Files) -> Result<Vec<Manifest>> {
    if files.filename.is_empty() {
        bail!("must specify one of -f FILE, -f DIRECTORY or -f - for stdin");
    }
    Ok(files.read()?)
}

/// Selects manifests by their labels, and separates those of unknown kinds. The others get their namespaces.
///
/// # Errors
/// If the selector is malformed, or a namespace contradicts `--namespace`.
pub fn sort(mut manifests: Vec<Manifest>, selector: Option<&str>, session: &Session) -> Result<Sorted> {
    let selector = LabelSelector::parse(selector.unwrap_or_default()).map_err(|error| anyhow!(error.message))?;
    let mut sorted = Sorted::default();
    // Definitions are written before their objects.
    manifests.sort_by_key(|manifest| !custom_kinds::is_definition(&manifest.value));
    for manifest in manifests {
        if !selector.matches(&to_text_map(metadata_of(&manifest.value).labels())) {
            let key = |doc: Doc| match doc.namespace() {
                "" if doc.kind.namespaced => Key {
                    namespace: session.namespace.as_str().into(),
                    ..doc.identity()
                },
                _ => doc.identity(),
            };
            sorted.unselected.extend(manifest.doc().ok().map(key));
            continue;
        }

        let mut doc = match manifest.doc() {
            Ok(doc) => doc,
            Err(error) => {
                sorted.unknown.push(error.into());
                continue;
            }
        };

        let namespace = targets::namespace_of(&manifest, &doc, session)?;
        // The server rejects metadata that is not a map, and names the field.
        if doc.kind.namespaced && doc.value[METADATA].is_object() {
            doc.value[METADATA][ObjectMeta::NAMESPACE] = namespace.into();
        }
        sorted.ready.push(Ready { manifest, doc });
    }
    Ok(sorted)
}

/// Returns the result of the write with this index.
///
/// # Errors
/// If the first one finds that no server can be reached, which ends the command.
fn with_server(index: usize, result: Result<Written>) -> Result<Result<Written>> {
    match result {
        Err(error) if index == 0 && failure::is_unreachable(&error) => Err(error),
        result => Ok(result),
    }
}

/// Prints the result of a write, and warnings and errors with their position in the manifest.
fn conclude(
    ready: &Ready,
    result: Result<Written>,
    done: Option<&str>,
    write_flags: &WriteArgs,
    errors: &mut ErrorTracker,
) {
    match result {
        Ok(written) => {
            written.warnings.iter().for_each(|warning| ready.manifest.warn(warning));
            let doc = written.object.as_ref().unwrap_or(&ready.doc);
            errors.note(write_flags.print_result(doc, done.unwrap_or(word(written.outcome))));
        }
        Err(error) => errors.fail(&failure::locate(&ready.manifest, error)),
    }
}

/// The result of a client-side dry run.
fn untried(doc: &Doc, outcome: Outcome) -> Written {
    Written {
        object: Some(doc.clone()),
        outcome,
        warnings: Vec::new(),
    }
}

pub async fn run(args: &ApplyArgs, session: &Session) -> Result<()> {
    let (sorted, pruning) = args.read(session)?;
    let mut errors = ErrorTracker::default();
    let mut applied = BTreeSet::new();
    for (index, ready) in sorted.ready.iter().enumerate() {
        let result = with_server(index, args.apply(ready, session).await)?;
        let is_conflict = result.as_ref().err().and_then(failure::reason) == Some(Reason::Conflict);
        let done = args.mode.server_side.then_some("serverside-applied");
        conclude(ready, result, done, &args.write_flags, &mut errors);
        // An outdated revision in the manifest causes a conflict, too, and the advice does not apply to it.
        if args.mode.server_side && is_conflict && ready.doc.revision() == 0 {
            terminal::note(server_side::CONFLICT_ADVICE);
        }
        applied.insert(ready.doc.identity());
    }
    sorted.unknown.iter().for_each(|error| errors.fail(error));
    match pruning {
        // An object whose apply failed could be missing from the applied ones, and would be pruned.
        Some(_) if errors.failed() => terminal::warn("nothing is pruned because of the errors above"),
        Some(pruning) => {
            for doc in pruning.find(&applied, &sorted.unselected, session, &mut errors).await {
                errors.note(prune::delete(&doc, &args.write_flags, session).await);
            }
        }
        None => {}
    }
    errors.finish()
}

pub async fn plan(args: &ApplyArgs, session: &Session) -> Result<ExitCode> {
    let (sorted, pruning) = args.read(session)?;
    let mut change = Change::default();
    let mut errors = ErrorTracker::default();
    let options = args.validate.asked(&args.write_flags);
    for Ready { manifest, doc } in &sorted.ready {
        if args.force
            && let Some(deletion) = recreate::needed_deletion(doc, options, session).await?
        {
            change.write(&doc.identity(), Call::Delete(deletion)).waits = true;
        }
        change
            .write(&doc.identity(), args.mode.call(doc, options, session))
            .manifest = Some(manifest);
    }
    sorted.unknown.iter().for_each(|error| errors.fail(error));
    if let Some(pruning) = pruning.filter(|_| !errors.failed()) {
        let applied = sorted.ready.iter().map(|ready| ready.doc.identity()).collect();
        for doc in pruning.find(&applied, &sorted.unselected, session, &mut errors).await {
            change.write(&doc.identity(), Call::Delete(in_background(&doc))).done = Some("pruned");
        }
    }
    change.show(args.write_flags.output.as_ref(), session, errors).await
}

impl ApplyArgs {
    /// Checks the flags, and reads the manifests.
    fn read(&self, session: &Session) -> Result<(Sorted, Option<Pruning>)> {
        self.check()?;
        let labels = targets::selector(self.selector.as_deref());
        let pruning = if self.prune {
            Some(Pruning::new(&self.prune_allowlist, labels)?)
        } else {
            None
        };
        let manifests = match &self.kustomize {
            Some(directory) => sampan_manifests::kustomize::build(directory)?,
            None => read_files(&self.files)?,
        };
        let sorted = sort(manifests, self.selector.as_deref(), session)?;
        if self.prune && sorted.ready.is_empty() && sorted.unknown.is_empty() {
            bail!("no objects passed to apply: no manifest has the labels \"{labels}\", so nothing is pruned");
        }
        Ok((sorted, pruning))
    }

    /// Refuses flags that contradict each other, by kubectl's rules, or that cannot be honoured.
    fn check(&self) -> Result<()> {
        self.mode.check(self.validate.asked(&self.write_flags).unknown)?;
        if self.mode.server_side && (self.force || self.prune || self.write_flags.on_client()) {
            bail!("--server-side cannot be used with --force, --prune or --dry-run=client");
        }
        if self.force && self.prune {
            bail!("--force cannot be used with --prune");
        }
        if self.force && self.write_flags.on_server() {
            bail!("--force cannot be used with --dry-run=server");
        }
        if self.prune && !self.all && targets::selector(self.selector.as_deref()).is_empty() {
            bail!("--prune needs a selector (-l), or --all to consider all objects in the namespaces of the manifests");
        }
        Ok(())
    }

    async fn apply(&self, ready: &Ready, session: &Session) -> Result<Written> {
        if self.write_flags.on_client() {
            ready.manifest.check_texts()?;
            return would_apply(&ready.doc, session).await;
        }
        let options = self.validate.asked(&self.write_flags);
        match self.mode.apply(&ready.doc, options, session).await {
            Err(error) if self.force && recreate::would_help(&error) => {
                recreate::recreate(&ready.doc, options, session).await
            }
            result => result,
        }
    }
}

async fn would_apply(doc: &Doc, session: &Session) -> Result<Written> {
    let outcome = session
        .find(&doc.key())
        .await?
        .map_or(Outcome::Created, |_| Outcome::Configured);
    Ok(untried(doc, outcome))
}

/// Replaces an object. A custom one needs a revision, so a manifest without one gets the current one, as in kubectl.
async fn replace_one(doc: &Doc, options: WriteOptions, session: &Session) -> Result<Written> {
    let mut value = doc.value.clone();
    if custom_kinds::is_custom(doc.kind) && doc.revision() == 0 && !doc.name().is_empty() {
        value[METADATA][ObjectMeta::RESOURCE_VERSION] = session.get(&doc.key()).await?.revision().to_string().into();
    }
    session.replace(&value, options).await
}

pub async fn replace(args: ReplaceArgs, session: &Session) -> Result<()> {
    let options = args.validate.asked(&args.write_flags);
    let write = async |doc: &Doc| replace_one(doc, options, session).await;
    write_each(&args.files, "replaced", &args.write_flags, session, write).await
}

/// Writes the objects of the files, unless it is a dry run on the client, and prints each as `done`.
pub async fn write_each(
    files: &Files,
    done: &str,
    write_flags: &WriteArgs,
    session: &Session,
    write: impl AsyncFn(&Doc) -> Result<Written>,
) -> Result<()> {
    let mut errors = ErrorTracker::default();
    let sorted = sort(read_files(files)?, None, session)?;
    for (index, ready) in sorted.ready.iter().enumerate() {
        let result = if write_flags.on_client() {
            Ok(untried(&ready.doc, Outcome::Unspecified))
        } else {
            write(&ready.doc).await
        };
        conclude(ready, with_server(index, result)?, Some(done), write_flags, &mut errors);
    }
    sorted.unknown.iter().for_each(|error| errors.fail(error));
    errors.finish()
}
