//! `set`: changes fields of the pods that an object creates, and the selector of a Service.
mod env;
mod image;
mod resources;
mod single;
mod variables;

use super::write_args::WriteArgs;
use crate::{
    any_object::{CRON_TEMPLATE_PATH, SPEC, TEMPLATE_PATH, below},
    targets::TargetArgs,
};
use anyhow::{Result, bail};
use clap::{Args, Subcommand};
use sampan_api::{
    rpc::{PatchRequest, PatchType, write_response::Outcome},
    views::{Container, PodSpec, PodTemplateSpec},
};
use sampan_manifests::{doc::Doc, manifest::Files};
use sampan_session::{Session, failure::ErrorTracker};
use serde_json::{Map, Value};

const EXAMPLES: &str = "Examples:
  sampan set image deploy/web web=web:2
  sampan set env deploy/web MODE=fast DEBUG-
  sampan set resources deploy/web --limits=cpu=500m,memory=256Mi";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct SetArgs {
    #[command(subcommand)]
    what: SetCommand,
}

#[derive(Debug, Subcommand)]
enum SetCommand {
    /// Update the images of containers
    Image(image::ImageArgs),
    /// Update or list the environment variables of containers
    Env(env::EnvArgs),
    /// Update the resource requests and limits of containers
    Resources(resources::ResourcesArgs),
    /// Set the selector of a service
    Selector(single::SelectorArgs),
    /// Update the service account of pods
    #[command(visible_alias = "sa")]
    Serviceaccount(single::ServiceAccountArgs),
}

pub async fn run(args: SetArgs, session: &Session) -> Result<()> {
    match args.what {
        SetCommand::Image(args) => image::run(args, session).await,
        SetCommand::Env(args) => env::run(args, session).await,
        SetCommand::Resources(args) => resources::run(args, session).await,
        SetCommand::Selector(args) => single::selector(args, session).await,
        SetCommand::Serviceaccount(args) => single::service_account(args, session).await,
    }
}

/// Flags that select objects, beside their names.
#[derive(Clone, Debug, Default, Args)]
struct Selected {
    #[command(flatten)]
    files: Files,
    /// Selector (label query) to filter on, as in app=web,tier!=db
    #[arg(short = 'l', long)]
    selector: Option<String>,
    /// Select all resources of the specified types
    #[arg(long, conflicts_with = "selector")]
    all: bool,
}

impl Selected {
    /// Returns the objects with these names, and those that the flags select.
    async fn objects(self, names: Vec<String>, session: &Session, errors: &mut ErrorTracker) -> Result<Vec<Doc>> {
        let which = TargetArgs {
            args: names,
            files: self.files,
            selector: self.selector,
        };
        which.check_names(false, self.all)?;
        which.objects(session, &which.scope(false), self.all, errors).await
    }
}

/// Splits arguments into names of resources and changes, which are the last ones and have a value or a `-` at the end.
fn split(mut args: Vec<String>) -> (Vec<String>, Vec<String>) {
    let is_change = |arg: &String| arg.contains('=') || arg.ends_with('-');
    let first = args.iter().position(is_change).unwrap_or(args.len());
    let changes = args.split_off(first);
    (args, changes)
}

/// Returns the fields that lead to an object's pod spec.
fn path(doc: &Doc) -> Result<Vec<&'static str>> {
    let has_spec = |template| {
        PodTemplateSpec::new(below(&doc.value, template))
            .spec()
            .json()
            .is_object()
    };
    match doc.built_in_kind() {
        "Pod" => Ok(vec![SPEC]),
        _ if has_spec(TEMPLATE_PATH) => Ok([TEMPLATE_PATH, &[SPEC]].concat()),
        _ if has_spec(CRON_TEMPLATE_PATH) => Ok([CRON_TEMPLATE_PATH, &[SPEC]].concat()),
        _ => bail!(
            "{} creates no pods: specify a workload, such as a deployment or a job",
            doc.full_name()
        ),
    }
}

/// Returns the containers of an object's pods, with the field of the pod spec in which each is.
fn containers(doc: &Doc) -> Result<Vec<(&'static str, Container<'_>)>> {
    let spec = PodSpec::new(below(&doc.value, &path(doc)?));
    let main = spec.containers().iter().map(|one| (PodSpec::CONTAINERS.name, one));
    let init = spec
        .init_containers()
        .iter()
        .map(|one| (PodSpec::INIT_CONTAINERS.name, one));
    Ok(main.chain(init).collect())
}

/// Returns whether a name matches a pattern, in which `*` stands for any text.
fn matches(pattern: &str, name: &str) -> bool {
    let mut parts = pattern.split('*');
    let Some(rest) = name.strip_prefix(parts.next().unwrap_or_default()) else {
        return false;
    };
    let Some(last) = parts.next_back() else {
        return rest.is_empty();
    };
    let rest = parts.try_fold(rest, |rest, part| Some(rest.split_once(part)?.1));
    rest.is_some_and(|rest| rest.ends_with(last))
}

/// Returns the part of a pod spec with changed containers.
fn changed_containers(changes: Vec<(&'static str, Value)>) -> Value {
    let mut spec = Map::new();
    for (field, container) in changes {
        if let Value::Array(containers) = spec.entry(field).or_insert_with(|| Value::Array(Vec::new())) {
            containers.push(container);
        }
    }
    Value::Object(spec)
}

/// Merges a change into the spec of an object's pods, and prints the result. As in kubectl, nothing is printed if the
/// object already was like that.
async fn merge(doc: &Doc, change: Value, done: &str, write_flags: &WriteArgs, session: &Session) -> Result<()> {
    let wrap = |value: Value, field: &&str| Value::Object(Map::from_iter([((*field).to_owned(), value)]));
    let patch = path(doc)?.iter().rev().fold(change, wrap);
    let request = PatchRequest {
        r#type: PatchType::Strategic.into(),
        patch: patch.to_string().into(),
        ..PatchRequest::default()
    };
    let written = write_flags.patch(doc, request, session).await?;
    written.warn();
    match written.outcome {
        Outcome::Unchanged => Ok(()),
        _ => write_flags.print_result(written.object.as_ref().unwrap_or(doc), done),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn changes_come_last() {
        let args = vec!["deploy".to_owned(), "web".to_owned(), "A=b".to_owned(), "C-".to_owned()];
        let (names, changes) = split(args);
        assert_eq!([names.join(" "), changes.join(" ")], ["deploy web", "A=b C-"]);
        assert_eq!(split(vec!["deploy/web".into()]).1, Vec::<String>::new());
    }

    #[test]
    fn a_pattern_may_have_any_text_in_it() {
        for pattern in ["*", "web", "w*", "*b", "w*b*", "*e*"] {
            assert!(matches(pattern, "web"), "{pattern}");
        }
        for pattern in ["", "we", "*x", "b*", "w*x*b"] {
            assert!(!matches(pattern, "web"), "{pattern}");
        }
        // A backtracking matcher would take exponential time here.
        assert!(!matches(&("*a".repeat(30) + "b"), &"a".repeat(63)));
    }

    #[test]
    fn pods_are_found_in_each_kind() {
        let of = |version: &str, kind: &str, spec: Value| -> Result<Vec<String>> {
            let doc = Doc::new(json!({"apiVersion": version, "kind": kind, "metadata": {"name": "a"}, "spec": spec}))?;
            let found = containers(&doc)?;
            Ok(found
                .iter()
                .map(|(field, one)| format!("{field} {:?}", one.name()))
                .collect())
        };
        let pod = json!({"containers": [{"name": "a"}], "initContainers": [{"name": "b"}]});
        let expected = ["containers \"a\"", "initContainers \"b\""];
        assert_eq!(of("v1", "Pod", pod.clone()).unwrap(), expected);
        assert_eq!(
            of("batch/v1", "Job", json!({"template": {"spec": pod}})).unwrap(),
            expected
        );
        assert!(
            of("v1", "Service", json!({}))
                .unwrap_err()
                .to_string()
                .contains("creates no pods")
        );
    }
}
