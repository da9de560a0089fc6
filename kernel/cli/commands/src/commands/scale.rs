//! `scale`: sets the number of replicas.
use super::{
    plan::{self, Change},
    write_args::{DryRun, WriteArgs},
};
use crate::{any_object::SPEC, targets::TargetArgs};
use anyhow::{Result, anyhow, bail};
use clap::Args;
use sampan_api::{
    rpc::{self, write_request::Call},
    views::{Deployment, DeploymentSpec},
};
use sampan_manifests::doc::Doc;
use sampan_session::{
    Session,
    failure::{ErrorTracker, is_forbidden},
};
use serde_json::{Value, json};
use std::process::ExitCode;

const EXAMPLES: &str = "Examples:
  sampan scale deploy/web --replicas=3
  sampan scale rs/web-6d4cf56db6 --current-replicas=2 --replicas=0
  sampan scale deploy/web --replicas=30 --plan    # whether the pods would fit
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
    #[arg(long, help = plan::HELP, conflicts_with = "dry_run")]
    plan: bool,
    #[command(flatten)]
    write_flags: WriteArgs,
}

/// Returns the replicas of a built-in workload. All have them where a Deployment has.
fn replicas(workload: &Doc) -> i64 {
    Deployment::new(&workload.value).spec().replicas()
}

/// Fails if `--current-replicas` names another number.
fn check_current(args: &ScaleArgs, doc: &Doc, now: i64) -> Result<()> {
    match args.current_replicas {
        Some(wanted) if wanted != now => bail!(
            "expected replicas to be {wanted}, was {now}: {} is not scaled",
            doc.full_name()
        ),
        _ => Ok(()),
    }
}

fn patch_of_subresource(args: &ScaleArgs, doc: &Doc) -> rpc::PatchRequest {
    rpc::PatchRequest {
        key: Some(rpc::Key::from(&doc.key())),
        subresource: "scale".to_owned(),
        r#type: rpc::PatchType::Merge.into(),
        patch: json!({"spec": {"replicas": args.replicas}}).to_string().into(),
        ..Default::default()
    }
}

/// Returns the patch for a plan. A dry run checks `--current-replicas`, and tells whether the user may write the subresource.
async fn planned_patch(args: &ScaleArgs, doc: &Doc, session: &Session) -> Result<rpc::PatchRequest> {
    let mut patch = patch_of_subresource(args, doc);
    match write_subresource(args, doc, session).await {
        Err(error) if !doc.built_in_kind().is_empty() && is_forbidden(&error) => {
            check_current(args, doc, replicas(doc))?;
            patch.subresource.clear();
        }
        tried => tried?,
    }
    Ok(patch)
}

/// Scales through the subresource, with the verbs of kubectl: a role may allow scaling and no other change.
async fn write_subresource(args: &ScaleArgs, doc: &Doc, session: &Session) -> Result<()> {
    let is_sent = !args.write_flags.on_client();
    let dry_run = args.write_flags.on_server();
    let mut patch = rpc::PatchRequest {
        dry_run,
        ..patch_of_subresource(args, doc)
    };
    if args.current_replicas.is_none() {
        if is_sent {
            // Setting the number twice does no harm.
            session
                .retry(|| async { session.objects().patch(patch.clone()).await })
                .await?;
        }
        return Ok(());
    }

    let key = Some(rpc::Key::from(&doc.key()));
    let subresource = "scale".to_owned();
    let get = rpc::GetRequest {
        key: key.clone(),
        subresource: subresource.clone(),
        ..Default::default()
    };
    let found = session
        .retry(|| async { session.objects().get(get.clone()).await })
        .await?;
    let mut scale: Value = serde_json::from_slice(&found.json)?;
    check_current(args, doc, scale["spec"]["replicas"].as_i64().unwrap_or(0))?;
    if !is_sent {
        return Ok(());
    }

    // With its revision, either write fails if the object has changed since.
    scale["spec"]["replicas"] = args.replicas.into();
    patch.expect = found.revision;
    let replace = rpc::ReplaceRequest {
        key,
        subresource,
        json: scale.to_string().into(),
        dry_run,
        default_namespace: doc.namespace().to_owned(),
        ..Default::default()
    };
    match session.once(session.objects().replace(replace)).await {
        Err(error) if is_forbidden(&error) => {
            let patched = session.once(session.objects().patch(patch)).await;
            patched.map(drop)
        }
        replaced => replaced.map(drop),
    }
}

/// Scales a built-in kind with a patch of the object, for a role that does not name the subresource.
async fn write_object(args: &ScaleArgs, doc: &Doc, session: &Session) -> Result<()> {
    // A manifest does not have the current number.
    let current;
    let doc = if args.current_replicas.is_some() {
        current = session.get(&doc.key()).await?;
        &current
    } else {
        doc
    };
    check_current(args, doc, replicas(doc))?;
    let expect = args.current_replicas.map_or(0, |_| doc.revision());
    let patch = json!({"spec": {"replicas": args.replicas}});
    args.write_flags.merge(doc, &patch, expect, "scaled", session).await
}

async fn scale(args: &ScaleArgs, mut doc: Doc, session: &Session) -> Result<()> {
    let flags = &args.write_flags;
    let is_built_in = !doc.built_in_kind().is_empty();
    match write_subresource(args, &doc, session).await {
        Err(error) if is_built_in && is_forbidden(&error) => {
            let written = write_object(args, &doc, session).await;
            return written.map_err(|again| if is_forbidden(&again) { error } else { again });
        }
        written => written?,
    }

    if is_built_in && doc.value[SPEC].is_object() {
        doc.value[SPEC][DeploymentSpec::REPLICAS] = args.replicas.into();
    }
    if !flags.on_client() && !flags.on_server() && flags.output.is_some() {
        match session.get(&doc.key()).await {
            Err(error) if is_forbidden(&error) => {}
            stored => doc = stored?,
        }
    }
    flags.print_result(&doc, "scaled")
}

/// Returns the objects to scale. As in kubectl, those of files are not read from the server, which needs the right to `get`.
async fn objects(args: &ScaleArgs, session: &Session, errors: &mut ErrorTracker) -> Result<Vec<Doc>> {
    let which = &args.which;
    match which.manifests(session)? {
        Some(docs) => Ok(docs),
        None => which.objects(session, &which.scope(false), args.all, errors).await,
    }
}

pub async fn run(mut args: ScaleArgs, session: &Session) -> Result<ExitCode> {
    args.which.check_names(false, args.all)?;
    if args.plan {
        args.write_flags.dry_run = DryRun::Server;
    }
    let mut change = Change::default();
    let mut errors = ErrorTracker::default();
    for doc in objects(&args, session, &mut errors).await? {
        // The server knows whether a custom kind has the subresource.
        if !matches!(
            doc.built_in_kind(),
            "" | "Deployment" | "ReplicaSet" | "StatefulSet" | "ReplicationController"
        ) {
            errors.fail(&anyhow!(
                "cannot scale {}: only deployments, replica sets, stateful sets and replication controllers can be scaled",
                doc.full_name()
            ));
        } else if !args.plan {
            errors.note(scale(&args, doc, session).await);
        } else if let Some(patch) = errors.note(planned_patch(&args, &doc, session).await) {
            change.write(&doc.identity(), Call::Patch(patch)).done = Some("scaled");
        }
    }
    if args.plan {
        return change.show(args.write_flags.output.as_ref(), session, errors).await;
    }
    errors.finish().map(|()| ExitCode::SUCCESS)
}
