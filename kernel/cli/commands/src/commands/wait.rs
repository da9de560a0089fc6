//! `wait`: waits until objects meet a condition, or are deleted.
use super::federation;
use crate::{
    any_object::{STATUS, metadata_of},
    targets::{self, Target, TargetArgs},
};
use anyhow::{Context, Result, bail};
use clap::Args;
use sampan_api::{Key, views::DeploymentStatus};
use sampan_health::TimedOut;
use sampan_manifests::doc::Doc;
use sampan_output::progress;
use sampan_printers::{age, jsonpath};
use sampan_session::{
    Session, WatchEvent,
    failure::{self, ErrorTracker},
};
use std::{
    slice,
    time::{Duration, Instant},
};

/// The most objects whose timeout is given with its causes.
const MAX_EXPLAINED: usize = 10;

const EXAMPLES: &str = "Examples:
  sampan wait --for=condition=Available deploy/web --timeout=60s
  sampan wait --for=condition=Complete job --all
  sampan wait --for=delete pod/web-0
  sampan wait --for=jsonpath='{.status.phase}'=Running pod/web-0
  sampan wait --for=create configmap/settings";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct WaitArgs {
    #[command(flatten)]
    which: TargetArgs,
    /// Condition to wait on: condition=NAME[=VALUE], jsonpath={PATH}[=VALUE], create or delete
    #[arg(long = "for", value_name = "WHAT", value_parser = Goal::parse)]
    goal: Goal,
    /// Time to wait before giving up; 0 means check once and don't wait
    #[arg(long, value_parser = age::parse_duration, default_value = "30s")]
    timeout: Duration,
    /// Select all resources of the specified types
    #[arg(long)]
    all: bool,
    /// Select resources across all namespaces
    #[arg(short = 'A', long)]
    all_namespaces: bool,
}

/// Condition to wait on.
#[derive(Clone, Debug, PartialEq)]
enum Goal {
    Condition(String, String),
    /// `None`: any value except null.
    Path(jsonpath::Path, Option<String>),
    Create,
    Delete,
}

impl Goal {
    fn parse(text: &str) -> Result<Self> {
        let known = "expected condition=NAME[=VALUE], jsonpath={PATH}[=VALUE], create or delete";
        if let Some(rest) = text.strip_prefix("condition=") {
            let (name, value) = rest.split_once('=').unwrap_or((rest, "True"));
            if name.is_empty() {
                bail!("\"{text}\" has no condition name: {known}");
            }
            return Ok(Goal::Condition(name.to_owned(), value.to_owned()));
        }
        if let Some(rest) = text.strip_prefix("jsonpath=") {
            let end = rest
                .find('}')
                .with_context(|| format!("\"{text}\" has no path in braces: {known}"))?;
            let path = jsonpath::Path::parse(&rest[..=end])?;
            let value = &rest[end + 1..];
            return match value.strip_prefix('=') {
                Some(value) => Ok(Goal::Path(path, Some(value.trim_matches(['"', '\'']).to_owned()))),
                None if value.is_empty() => Ok(Goal::Path(path, None)),
                None => bail!("\"{text}\" has unexpected text after the path: {known}"),
            };
        }
        match text {
            "create" => Ok(Goal::Create),
            "delete" => Ok(Goal::Delete),
            _ => bail!("cannot wait for \"{text}\": {known}"),
        }
    }

    /// Reports whether an existing object meets the condition.
    fn reached(&self, doc: &Doc) -> bool {
        match self {
            Goal::Condition(name, value) => {
                // Any kind may have these fields, and then has them where a Deployment does.
                let status = &doc.value[STATUS];
                let generation = metadata_of(&doc.value).generation();
                let observed = status[DeploymentStatus::OBSERVED_GENERATION].as_i64();
                let is_stale = observed.is_some_and(|observed| observed < generation);

                let conditions = DeploymentStatus::new(status).conditions().iter();
                let mut named = conditions.filter(|one| one.type_().eq_ignore_ascii_case(name));
                !is_stale && named.any(|one| one.status().eq_ignore_ascii_case(value))
            }
            Goal::Path(path, value) => {
                let found = path.find(&doc.value);
                match value {
                    None => found.iter().any(|value| !value.is_null()),
                    Some(wanted) => !found.is_empty() && found.iter().all(|value| jsonpath::show(value) == *wanted),
                }
            }
            Goal::Create => true,
            Goal::Delete => false,
        }
    }
}

pub async fn run(args: WaitArgs, session: &Session) -> Result<()> {
    args.which.check_names(args.all_namespaces, args.all)?;
    let scope = args.which.scope(args.all_namespaces);
    scope.check()?;

    let mut waited: Vec<(Target, String)> = Vec::new();
    for (target, namespace) in args.which.targets(session)? {
        if target.name.is_some() {
            waited.push((target, namespace));
            continue;
        }
        if !args.all && scope.labels.is_empty() {
            bail!(
                "must specify which {}: a name, a selector (-l) or --all",
                target.kind.plural
            );
        }
        let found = scope.list(target.kind, session).await?;
        let named = |doc: Doc| (Target::named(doc.kind, doc.name()), doc.namespace().to_owned());
        waited.extend(found.into_iter().map(named));
    }

    if waited.is_empty() {
        if args.goal == Goal::Delete {
            return Ok(());
        }
        bail!("no matching resources found");
    }

    // The timeout is for all objects together.
    let began = Instant::now();
    let mut errors = ErrorTracker::default();
    let mut timeouts = 0;
    for (target, namespace) in &waited {
        let name = target.name.as_deref().unwrap_or_default();
        let keys = [targets::key(target.kind, namespace, name)];
        let plural = target.kind.plural;

        let spinner = progress::spinner(&format!("waiting for {plural}/{name}"));
        let left = args.timeout.saturating_sub(began.elapsed());
        let result = is_met_within(&args.goal, &keys[0], left, session).await;
        spinner.finish_and_clear();

        match result {
            Ok(true) => println!("{}/{name} condition met", sampan_manifests::doc::typed(target.kind)),
            Ok(false) => {
                timeouts += 1;
                let explained: &[_] = if timeouts <= MAX_EXPLAINED { &keys } else { &[] };
                let late = TimedOut::of(explained, session).await;
                errors.fail(&late.error(format!("timed out waiting for the condition on {plural}/{name}")));
            }
            Err(error) => errors.fail(&error),
        }
    }
    errors.finish()
}

async fn is_met_within(goal: &Goal, key: &Key, limit: Duration, session: &Session) -> Result<bool> {
    if limit.is_zero() {
        return once(goal, key, session).await;
    }
    let waiting = sampan_health::explain(slice::from_ref(key), session, until(goal, key, session));
    match tokio::time::timeout(limit, waiting).await {
        Ok(result) => result.map(|()| true),
        Err(_) => Ok(false),
    }
}

async fn is_met(goal: &Goal, doc: &Doc, session: &Session) -> bool {
    let is_condition = matches!(goal, Goal::Condition(..));
    goal.reached(doc) && !(is_condition && federation::is_behind_its_objects(doc, session).await)
}

async fn once(goal: &Goal, key: &Key, session: &Session) -> Result<bool> {
    match session.get(key).await {
        Ok(doc) => Ok(is_met(goal, &doc, session).await),
        Err(error) if failure::is_not_found(&error) && *goal == Goal::Delete => Ok(true),
        Err(error) if failure::is_not_found(&error) && *goal == Goal::Create => Ok(false),
        Err(error) => Err(error),
    }
}

async fn until(goal: &Goal, key: &Key, session: &Session) -> Result<()> {
    let mut watcher = session.watch_object(key, 0);
    let mut there = false;
    loop {
        match watcher.next().await? {
            WatchEvent::Added(doc) | WatchEvent::Modified(doc) => {
                there = true;
                if is_met(goal, &doc, session).await {
                    return Ok(());
                }
            }
            WatchEvent::Deleted(_) if *goal == Goal::Delete => return Ok(()),
            WatchEvent::Deleted(_) => there = false,
            WatchEvent::Synced(_) if !there => match goal {
                Goal::Delete => return Ok(()),
                Goal::Create => {}
                // As in kubectl, a missing object is an error.
                _ => return Err(sampan_api::ApiError::not_found(key).into()),
            },
            WatchEvent::Synced(_) => {}
            WatchEvent::Restarted => there = false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn deployment() -> Doc {
        Doc::new(json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web", "generation": 2},
            "status": {"observedGeneration": 2, "replicas": 3, "conditions": [{"type": "Available", "status": "True"}]}}))
        .unwrap()
    }

    #[test]
    fn goals() {
        let reached = |text: &str| Goal::parse(text).unwrap().reached(&deployment());
        for goal in [
            "condition=Available",
            "condition=available=true",
            "jsonpath={.status.replicas}=3",
            "jsonpath={.status.replicas}",
            "create",
        ] {
            assert!(reached(goal), "{goal}");
        }
        for goal in [
            "condition=Progressing",
            "condition=Available=False",
            "jsonpath={.status.replicas}=4",
            "jsonpath={.x}=1",
            "delete",
        ] {
            assert!(!reached(goal), "{goal}");
        }
        for wrong in ["", "ready", "condition=", "jsonpath=.x", "jsonpath={.x}y"] {
            assert!(Goal::parse(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_condition_of_an_older_generation_does_not_count() {
        let mut doc = deployment();
        doc.value["metadata"]["generation"] = 3.into();
        assert!(!Goal::parse("condition=Available").unwrap().reached(&doc));
    }
}
