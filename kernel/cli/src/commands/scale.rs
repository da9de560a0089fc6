//! `scale`: sets the number of replicas.
use super::write_args::WriteArgs;
use crate::targets::TargetArgs;
use anyhow::{Result, anyhow, bail};
use clap::Args;
use sampan_api::rpc;
use sampan_manifests::doc::Doc;
use sampan_session::{Session, failure::ErrorTracker};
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

/// Scales a custom object through its subresource, since only the definition says which field has the replicas.
async fn scale_custom(args: &ScaleArgs, doc: &Doc, session: &Session) -> Result<()> {
    let (key, subresource) = (Some(rpc::Key::from(&doc.key())), "scale".to_owned());
    let get = rpc::GetRequest {
        key: key.clone(),
        subresource: subresource.clone(),
        ..Default::default()
    };
    let scale = session
        .retry(|| async { session.objects().get(get.clone()).await })
        .await?;
    let now = scale.object()?.field_value("spec")["replicas"].as_i64().unwrap_or(0);
    if let Some(wanted) = args.current_replicas.filter(|wanted| *wanted != now) {
        bail!(
            "expected replicas to be {wanted}, was {now}: {} is not scaled",
            doc.full_name()
        );
    }
    if args.write_flags.on_client() {
        return args.write_flags.print_result(doc, "scaled");
    }
    let patch = rpc::PatchRequest {
        key,
        subresource,
        patch: json!({"spec": {"replicas": args.replicas}}).to_string().into(),
        expect: args.current_replicas.map_or(0, |_| scale.revision),
        dry_run: args.write_flags.on_server(),
        ..Default::default()
    };
    session.once(session.objects().patch(patch)).await?;
    args.write_flags.print_result(&session.get(&doc.key()).await?, "scaled")
}

pub async fn run(args: ScaleArgs, session: &Session) -> Result<()> {
    args.which.check_names(false, args.all)?;
    let mut errors = ErrorTracker::default();
    for doc in args
        .which
        .objects(session, &args.which.scope(false), args.all, &mut errors)
        .await?
    {
        if sampan_manifests::custom_kinds::is_custom(doc.kind) {
            errors.note(scale_custom(&args, &doc, session).await);
            continue;
        }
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
