//! `describe`: shows objects in detail, with their events.
mod related;

use crate::targets::{self, Scope, TargetArgs};
use anyhow::Result;
use clap::Args;
use related::Reader;
use sampan_manifests::doc::Doc;
use sampan_output::{describe::Related, terminal};
use sampan_printers::Moment;
use sampan_session::{
    Session,
    failure::{self, ErrorTracker},
};

const EXAMPLES: &str = "Examples:
  sampan describe deploy/web
  sampan describe pod web-6d4c      # all pods with this name prefix
  sampan describe pods -l app=web
  sampan describe node";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct DescribeArgs {
    #[command(flatten)]
    which: TargetArgs,
    /// Describe the requested objects across all namespaces
    #[arg(short = 'A', long)]
    all_namespaces: bool,
    /// Display events related to the described object
    #[arg(long, default_value_t = true, num_args = 0..=1, require_equals = true, default_missing_value = "true", action = clap::ArgAction::Set)]
    show_events: bool,
}

pub async fn run(args: DescribeArgs, session: &Session) -> Result<()> {
    args.which.check_names(args.all_namespaces, false)?;
    let scope = args.which.scope(args.all_namespaces);
    scope.check()?;

    let mut errors = ErrorTracker::default();
    let mut docs = Vec::new();
    let targets = args.which.targets(session)?;
    let is_in_namespace = !args.all_namespaces && targets.iter().any(|(target, _)| target.kind.namespaced);
    for (target, namespace) in targets {
        match &target.name {
            Some(name) => match session.get(&targets::key(target.kind, &namespace, name)).await {
                Ok(doc) => docs.push(doc),
                Err(error) if failure::is_not_found(&error) => {
                    let mut alike = Scope::default().list(target.kind, session).await?;
                    alike.retain(|doc| doc.name().starts_with(name.as_str()));
                    if alike.is_empty() {
                        errors.fail(&error);
                    }
                    docs.extend(alike);
                }
                Err(error) => errors.fail(&error),
            },
            None => docs.extend(scope.list(target.kind, session).await?),
        }
    }
    if docs.is_empty() && !errors.failed() {
        terminal::note_no_resources(is_in_namespace.then_some(session.namespace.as_str()));
    }

    let mut reader = Reader::new(session, docs.len());
    for (index, doc) in docs.iter().enumerate() {
        if index > 0 {
            println!("\n");
        }
        let related = reader.related(doc, args.show_events).await?;
        let shown = doc.clone().with_policy_annotation();
        print!("{}", sampan_output::describe::describe(&shown, &related, Moment::now()));
    }
    errors.finish()
}

/// Gets the related objects of a single object.
pub async fn related(doc: &Doc, events: bool, session: &Session) -> Result<Related> {
    Reader::new(session, 1).related(doc, events).await
}
