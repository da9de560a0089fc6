//! `scale`: sets the number of replicas.
use super::write_args::WriteArgs;
use crate::{failure::ErrorTracker, session::Session, targets::TargetArgs};
use anyhow::{Result, anyhow};
use clap::Args;
use serde_json::json;

const EXAMPLES: &str = "Examples:
  sampan scale deploy/web --replicas=3
  sampan scale rs/web-6d4cf56db6 --current-replicas=2 --replicas=0
  sampan scale deploy --all --replicas=1";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct ScaleArgs {
    #[command(flatten)]
    which: TargetArgs,
    /// The new desired number of replicas
    #[arg(long)]
    replicas: u32,
    /// Precondition for the current size: only scale a resource with this number of replicas
    #[arg(long)]
    current_replicas: Option<i64>,
    /// Select all resources of the specified types
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    write_flags: WriteArgs,
}

pub async fn run(args: ScaleArgs, session: &Session) -> Result<()> {
    args.which.check_names(false, args.all)?;
    let mut errors = ErrorTracker::default();
    for doc in args
        .which
        .objects(session, &args.which.scope(false), args.all, &mut errors)
        .await?
    {
        if !matches!(
            doc.kind.kind,
            "Deployment" | "ReplicaSet" | "StatefulSet" | "ReplicationController"
        ) {
            errors.fail(&anyhow!(
                "cannot scale {}: only deployments, replica sets, stateful sets and replication controllers can be scaled",
                doc.full_name()
            ));
            continue;
        }
        let now = doc.at("/spec/replicas").as_i64().unwrap_or(1);
        if args.current_replicas.is_some_and(|expected| expected != now) {
            let wanted = args.current_replicas.unwrap_or_default();
            errors.fail(&anyhow!(
                "expected replicas to be {wanted}, was {now}: {} is not scaled",
                doc.full_name()
            ));
            continue;
        }
        // With --current-replicas, the update must fail if the object has changed since.
        let expect = args.current_replicas.map_or(0, |_| doc.revision());
        let patch = json!({"spec": {"replicas": args.replicas}});
        errors.note(args.write_flags.merge(&doc, &patch, expect, "scaled", session).await);
    }
    errors.finish()
}
