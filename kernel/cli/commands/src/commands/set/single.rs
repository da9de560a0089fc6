//! `set selector` and `set serviceaccount`, whose last argument is the new value.
use super::{Selected, merge};
use crate::{commands::write_args::WriteArgs, targets};
use anyhow::{Context, Result, bail};
use clap::Args;
use sampan_api::views::Service;
use sampan_manifests::doc::Doc;
use sampan_session::{Session, failure::ErrorTracker};
use serde_json::{Map, Value, json};

#[derive(Debug, Args)]
#[command(after_help = "Example:\n  sampan set selector service web app=web,tier=front")]
pub struct SelectorArgs {
    /// Services as TYPE NAME… or TYPE/NAME…, then the labels of the pods
    #[arg(required = true, value_name = "TYPE[/NAME] KEY=VALUE,KEY=VALUE")]
    args: Vec<String>,
    #[command(flatten)]
    selected: Selected,
    /// Only update the service if this is its current resource version; 0 means no check
    #[arg(long, value_name = "REVISION", default_value_t = 0)]
    resource_version: u64,
    #[command(flatten)]
    write_flags: WriteArgs,
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  sampan set serviceaccount deploy/web builder
  sampan set sa deployments --all default")]
pub struct ServiceAccountArgs {
    /// Resources as TYPE NAME… or TYPE/NAME…, then the name of the service account
    #[arg(required = true, value_name = "TYPE[/NAME] NAME")]
    args: Vec<String>,
    #[command(flatten)]
    selected: Selected,
    #[command(flatten)]
    write_flags: WriteArgs,
}

pub async fn selector(mut args: SelectorArgs, session: &Session) -> Result<()> {
    let labels = args.args.pop().context("the labels of the pods are missing")?;
    let labels = targets::pairs(&labels)?;
    let mut errors = ErrorTracker::default();
    for doc in args.selected.objects(args.args, session, &mut errors).await? {
        errors.note(select(&doc, &labels, args.resource_version, &args.write_flags, session).await);
    }
    errors.finish()
}

async fn select(
    doc: &Doc,
    labels: &Map<String, Value>,
    expect: u64,
    write_flags: &WriteArgs,
    session: &Session,
) -> Result<()> {
    if doc.built_in_kind() != "Service" {
        bail!(
            "cannot set the selector of {}: only services can change theirs",
            doc.full_name()
        );
    }

    let old = Service::new(&doc.value).spec().selector();
    let mut selector: Map<String, Value> = old.keys().map(|key| (key.to_owned(), Value::Null)).collect();
    selector.extend(labels.clone());
    let patch = json!({"spec": {"selector": selector}});
    write_flags
        .merge(doc, &patch, expect, "selector updated", session)
        .await
}

pub async fn service_account(mut args: ServiceAccountArgs, session: &Session) -> Result<()> {
    let name = args.args.pop().context("the name of the service account is missing")?;
    let mut errors = ErrorTracker::default();
    for doc in args.selected.objects(args.args, session, &mut errors).await? {
        let change = json!({"serviceAccountName": name});
        errors.note(merge(&doc, change, "serviceaccount updated", &args.write_flags, session).await);
    }
    errors.finish()
}
