//! `rollout`: manages the rollout of deployments, stateful sets and daemon sets.
mod history;
mod promote;
mod set_status;
mod status;

pub use history::undo_patch;
pub use promote::promote_patch;
pub use status::verdict;

use super::write_args::WriteArgs;
use crate::targets::TargetArgs;
use anyhow::{Result, anyhow, bail};
use clap::{Args, Subcommand};
use sampan_api::views::Deployment;
use sampan_manifests::doc::Doc;
use sampan_printers::age;
use sampan_session::{Session, failure::ErrorTracker};
use serde_json::{Value, json};
use std::time::Duration;

const EXAMPLES: &str = "Examples:
  sampan rollout status deploy/web
  sampan rollout history deploy/web --revision=2
  sampan rollout undo deploy/web --to-revision=2
  sampan rollout promote deploy/web
  sampan rollout restart deploy/web
  sampan rollout pause deploy/web";

/// Annotation of the pod template that a restart sets, as in kubectl.
const RESTARTED_AT: &str = "kubectl.kubernetes.io/restartedAt";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct RolloutArgs {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Show the status of the rollout; fails if the release was stopped or has missed its deadline
    #[command(after_help = "Example:\n  sampan rollout status deploy/web --timeout=2m")]
    Status {
        #[command(flatten)]
        which: TargetArgs,
        /// Watch the status of the rollout until it's done
        #[arg(short = 'w', long, default_value_t = true, num_args = 0..=1, require_equals = true, default_missing_value = "true", action = clap::ArgAction::Set)]
        watch: bool,
        /// Time to wait before ending the watch; 0 means no limit
        #[arg(long, value_parser = age::parse_duration, default_value = "0s")]
        timeout: Duration,
        /// Pin to a specific revision, and fail once another one is the newest [default: the newest]
        #[arg(long, default_value_t = 0, hide_default_value = true)]
        revision: i64,
    },
    /// View rollout history
    #[command(after_help = "Example:\n  sampan rollout history deploy/web --revision=2")]
    History {
        #[command(flatten)]
        which: TargetArgs,
        /// See the pod template of the specified revision; 0 lists all revisions
        #[arg(long, default_value_t = 0)]
        revision: i64,
    },
    /// Undo a previous rollout
    #[command(after_help = "Example:\n  sampan rollout undo deploy/web --to-revision=2")]
    Undo {
        #[command(flatten)]
        which: TargetArgs,
        /// Revision to roll back to; 0 means the previous one
        #[arg(long, default_value_t = 0)]
        to_revision: i64,
        #[command(flatten)]
        write_flags: WriteArgs,
    },
    /// Roll out a deployment's current template in full, although it is on trial or was stopped
    #[command(after_help = "Example:\n  sampan rollout promote deploy/web")]
    Promote {
        #[command(flatten)]
        which: TargetArgs,
        #[command(flatten)]
        write_flags: WriteArgs,
    },
    /// Restart a workload: replace its pods one after the other
    #[command(after_help = "Example:\n  sampan rollout restart deploy/web")]
    Restart {
        #[command(flatten)]
        which: TargetArgs,
        #[command(flatten)]
        write_flags: WriteArgs,
    },
    /// Mark a deployment as paused: changes to it are not rolled out
    #[command(after_help = "Example:\n  sampan rollout pause deploy/web")]
    Pause {
        #[command(flatten)]
        which: TargetArgs,
        #[command(flatten)]
        write_flags: WriteArgs,
    },
    /// Resume a paused deployment
    #[command(after_help = "Example:\n  sampan rollout resume deploy/web")]
    Resume {
        #[command(flatten)]
        which: TargetArgs,
        #[command(flatten)]
        write_flags: WriteArgs,
    },
}

pub async fn run(args: RolloutArgs, session: &Session) -> Result<()> {
    let mut errors = ErrorTracker::default();
    let (Verb::Status { which, .. }
    | Verb::History { which, .. }
    | Verb::Undo { which, .. }
    | Verb::Promote { which, .. }
    | Verb::Restart { which, .. }
    | Verb::Pause { which, .. }
    | Verb::Resume { which, .. }) = &args.verb;
    let docs = workloads(which, session, &mut errors).await?;
    let read_at = tokio::time::Instant::now();
    for doc in &docs {
        errors.note(match &args.verb {
            Verb::Status {
                watch,
                timeout,
                revision,
                ..
            } => status::follow(doc, read_at, *watch, *timeout, *revision, session).await,
            Verb::History { revision, .. } => history::show(doc, *revision, session).await,
            Verb::Undo {
                to_revision,
                write_flags,
                ..
            } => history::undo(doc, *to_revision, write_flags, session).await,
            Verb::Promote { write_flags, .. } => promote::run(doc, write_flags, session).await,
            Verb::Restart { write_flags, .. } => restart(doc, write_flags, session).await,
            Verb::Pause { write_flags, .. } => pause(doc, true, write_flags, session).await,
            Verb::Resume { write_flags, .. } => pause(doc, false, write_flags, session).await,
        });
    }
    errors.finish()
}

/// Returns the named or selected objects, which must be of kinds with rollouts.
async fn workloads(which: &TargetArgs, session: &Session, errors: &mut ErrorTracker) -> Result<Vec<Doc>> {
    let docs = which.objects(session, &which.scope(false), true, errors).await?;
    if let Some(other) = docs
        .iter()
        .find(|doc| !matches!(doc.built_in_kind(), "Deployment" | "StatefulSet" | "DaemonSet"))
    {
        bail!(
            "{} does not support rollouts: only deployments, stateful sets and daemon sets do",
            other.full_name()
        );
    }
    Ok(docs)
}

fn is_paused(doc: &Doc) -> bool {
    Deployment::new(&doc.value).spec().paused()
}

async fn restart(doc: &Doc, write_flags: &WriteArgs, session: &Session) -> Result<()> {
    let patch = restart_patch(doc)?;
    write_flags.merge(doc, &patch, 0, "restarted", session).await
}

/// Returns the merge patch that restarts a workload.
pub fn restart_patch(doc: &Doc) -> Result<Value> {
    if is_paused(doc) {
        return Err(anyhow!(
            "can't restart paused {} (run `sampan rollout resume` first)",
            doc.full_name()
        ));
    }
    let now = jiff::Timestamp::now();
    let now = format!("{now:.0}");
    Ok(json!({"spec": {"template": {"metadata": {"annotations": {RESTARTED_AT: now}}}}}))
}

async fn pause(doc: &Doc, paused: bool, write_flags: &WriteArgs, session: &Session) -> Result<()> {
    if doc.kind.kind != "Deployment" {
        bail!(
            "{} cannot be paused or resumed: set its updateStrategy to OnDelete or RollingUpdate",
            doc.full_name()
        );
    }
    if is_paused(doc) == paused {
        let word = if paused { "already paused" } else { "not paused" };
        return Err(anyhow!("deployments.apps \"{}\" is {word}", doc.name()));
    }
    let value = if paused { Value::Bool(true) } else { Value::Null };
    let word = if paused { "paused" } else { "resumed" };
    let patch = json!({"spec": {"paused": value}});
    write_flags.merge(doc, &patch, 0, word, session).await
}
