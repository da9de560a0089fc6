//! `cordon` and `uncordon`.
use super::{
    plan::{Change, PlanFlags},
    write_args::{DryRun, WriteArgs},
};
use crate::targets::{self, Scope, kind};
use anyhow::{Result, bail};
use clap::Args;
use sampan_api::{
    pod_model::well_known::MAINTENANCE_CORDON,
    rpc::{self, write_request::Call},
    views::Node,
};
use sampan_manifests::doc::Doc;
use sampan_session::{Session, failure::ErrorTracker};
use serde_json::{Value, json};
use std::process::ExitCode;

const EXAMPLES: &str = "Examples:
  sampan cordon n1
  sampan uncordon n1
  sampan cordon -l disk=old";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct CordonArgs {
    /// Names of the nodes
    #[arg(value_name = "NODE")]
    nodes: Vec<String>,
    /// Selector (label query) of the nodes
    #[arg(short = 'l', long)]
    selector: Option<String>,
    /// Dry-run strategy
    #[arg(long, value_enum, default_value_t, num_args = 0..=1, default_missing_value = "client", require_equals = true)]
    dry_run: DryRun,
    #[command(flatten)]
    planning: PlanFlags,
}

pub async fn run(args: CordonArgs, cordoned: bool, session: &Session) -> Result<ExitCode> {
    let mut errors = ErrorTracker::default();
    let nodes = nodes(&args.nodes, args.selector.as_deref(), session, &mut errors).await?;
    if args.planning.plan {
        return change(&nodes, cordoned)
            .show(args.planning.output.as_ref(), session, errors)
            .await;
    }
    for node in &nodes {
        errors.note(set(node, cordoned, args.dry_run, session).await);
    }
    errors.finish().map(|()| ExitCode::SUCCESS)
}

/// Returns the steps that mark nodes as unschedulable or schedulable.
pub fn change(nodes: &[Doc], cordoned: bool) -> Change<'static> {
    let mut change = Change::default();
    for node in nodes {
        let request = rpc::PatchRequest {
            key: Some((&node.key()).into()),
            r#type: rpc::PatchType::Merge.into(),
            patch: patch(cordoned).to_string().into(),
            ..rpc::PatchRequest::default()
        };
        change.write(&node.key(), Call::Patch(request)).done = Some(word(cordoned));
    }
    change
}

/// It also makes a cordon of `sampan maintain` the user's own, which stays.
pub fn patch(cordoned: bool) -> Value {
    json!({"metadata": {"labels": {MAINTENANCE_CORDON: null}}, "spec": {"unschedulable": cordoned.then_some(true)}})
}

pub fn word(cordoned: bool) -> &'static str {
    if cordoned { "cordoned" } else { "uncordoned" }
}

/// Returns the nodes that are named or selected.
pub async fn nodes(
    names: &[String],
    selector: Option<&str>,
    session: &Session,
    errors: &mut ErrorTracker,
) -> Result<Vec<Doc>> {
    let kind = kind("node")?;
    match (names, targets::selector(selector)) {
        ([], "") => bail!("must specify a node or a selector (-l)"),
        ([], labels) => {
            let scope = Scope {
                labels: labels.to_owned(),
                ..Scope::default()
            };
            scope.check()?;
            scope.list(kind, session).await
        }
        (names, "") => {
            let mut docs = Vec::new();
            for name in names {
                let name = name
                    .strip_prefix("node/")
                    .or_else(|| name.strip_prefix("nodes/"))
                    .unwrap_or(name);
                docs.extend(errors.note(session.get(&targets::key(kind, "", name)).await));
            }
            Ok(docs)
        }
        _ => bail!("cannot specify both a node name and a selector (-l)"),
    }
}

/// Marks a node as unschedulable or schedulable, and prints the result.
pub async fn set(node: &Doc, cordoned: bool, dry_run: DryRun, session: &Session) -> Result<()> {
    let word = word(cordoned);
    let is_temporary = node.metadata().labels().get(MAINTENANCE_CORDON).is_some();
    if Node::new(&node.value).spec().unschedulable() == cordoned && !is_temporary {
        println!("{} already {word}", node.full_name());
        return Ok(());
    }
    let write_flags = WriteArgs { dry_run, output: None };
    write_flags.merge(node, &patch(cordoned), 0, word, session).await
}
