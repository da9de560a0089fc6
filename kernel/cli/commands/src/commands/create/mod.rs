//! `create`: creates objects from manifests, and common kinds from flags.
mod access;
pub(super) mod contents;
mod data;
pub(super) mod env_file;
mod ingress;
mod jobs;
mod name_hash;
mod quota;
mod registry;
mod scheduling;
mod service;

use super::{
    apply::write_each,
    write_args::{Validate, WriteArgs},
};
use crate::{any_object::METADATA, targets::TargetArgs};
use anyhow::{Result, bail};
use clap::{Args, Subcommand};
use data::{DataArgs, SecretArgs};
use ingress::IngressArgs;
use jobs::{CronJobArgs, JobArgs};
use quota::QuotaArgs;
use sampan_api::views::{Container, ObjectMeta};
use sampan_manifests::{doc::Doc, manifest::Files};
use sampan_session::{Global, Session, WriteOptions, failure::ErrorTracker};
use scheduling::{DisruptionBudgetArgs, PriorityClassArgs};
use serde_json::{Value, json};
use service::ServiceArgs;

const EXAMPLES: &str = "Examples:
  sampan create -f pod.yaml
  sampan create namespace team-a
  sampan create deployment web --image=web:1 --replicas=3 --port=8080
  sampan create configmap settings --from-literal=mode=fast --from-file=site.conf
  sampan create configmap settings --from-env-file=web.env
  sampan create secret generic login --from-literal=user=anna
  sampan create secret tls shop-tls --cert=shop.crt --key=shop.key
  sampan create service clusterip web --tcp=80:8080
  sampan create ingress shop --rule='shop.example/*=web:80,tls=shop-tls'
  sampan create job once --image=primes:1 -- primes 1000000
  sampan create deployment web --image=web:1 --dry-run=client -o yaml > web.yaml";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct CreateArgs {
    #[command(flatten)]
    files: Files,
    #[command(flatten)]
    validate: Validate,
    #[command(flatten)]
    write_flags: WriteArgs,
    #[command(subcommand)]
    what: Option<CreateCommand>,
}

#[derive(Debug, Subcommand)]
enum CreateCommand {
    /// Create a namespace with the specified name
    #[command(visible_alias = "ns")]
    Namespace(NamespaceArgs),
    /// Create a deployment with the specified name
    #[command(visible_alias = "deploy")]
    Deployment(DeploymentArgs),
    /// Create a config map from files, directories or literal values
    #[command(visible_alias = "cm")]
    Configmap(DataArgs),
    /// Create a secret using a specified subcommand
    #[command(after_help = "Example:\n  sampan create secret generic login --from-literal=user=anna")]
    Secret(SecretArgs),
    /// Create a job with the specified name
    Job(JobArgs),
    /// Create a cron job with the specified name
    #[command(visible_alias = "cj")]
    Cronjob(CronJobArgs),
    /// Create a quota with the specified name
    #[command(visible_alias = "resourcequota")]
    Quota(QuotaArgs),
    /// Create a service using a specified subcommand
    #[command(visible_alias = "svc")]
    #[command(after_help = "Example:\n  sampan create service clusterip web --tcp=80:8080")]
    Service(ServiceArgs),
    /// Create an ingress with the specified name
    #[command(visible_alias = "ing")]
    Ingress(IngressArgs),
    /// Create a service account with the specified name
    #[command(visible_alias = "sa")]
    Serviceaccount(ServiceAccountArgs),
    /// Request a token of a service account
    Token(access::TokenArgs),
    /// Create a role with the specified rule
    Role(access::RoleArgs),
    /// Create a cluster role with the specified rule
    Clusterrole(access::RoleArgs),
    /// Grant a role or a cluster role in a namespace
    Rolebinding(access::BindingArgs),
    /// Grant a cluster role in the whole cluster
    Clusterrolebinding(access::BindingArgs),
    /// Create a priority class with the specified name
    #[command(visible_alias = "pc")]
    Priorityclass(PriorityClassArgs),
    /// Create a pod disruption budget with the specified name
    #[command(visible_alias = "pdb")]
    Poddisruptionbudget(DisruptionBudgetArgs),
}

#[derive(Debug, Args)]
#[command(after_help = "Example:\n  sampan create namespace team-a")]
struct NamespaceArgs {
    /// Name of the namespace
    name: String,
    #[command(flatten)]
    write_flags: WriteArgs,
}

#[derive(Debug, Args)]
#[command(
    after_help = "Example:\n  sampan create deployment web --image=web:1 --replicas=3 --port=8080 -- /server --verbose"
)]
struct DeploymentArgs {
    /// Name of the deployment
    name: String,
    /// Image to run; repeat the flag for several containers in each pod
    #[arg(long, required = true)]
    image: Vec<String>,
    /// Number of replicas to create
    #[arg(short = 'r', long, default_value_t = 1)]
    replicas: u32,
    /// The containerPort that this deployment exposes
    #[arg(long)]
    port: Option<u16>,
    /// Command to run in place of the image's
    #[arg(last = true)]
    command: Vec<String>,
    #[command(flatten)]
    write_flags: WriteArgs,
}

#[derive(Debug, Args)]
#[command(after_help = "Example:\n  sampan create serviceaccount builder")]
struct ServiceAccountArgs {
    /// Name of the service account
    name: String,
    #[command(flatten)]
    write_flags: WriteArgs,
}

pub async fn run(args: CreateArgs, global: &Global) -> Result<()> {
    let Some(what) = args.what else {
        if args.files.filename.is_empty() {
            bail!("must specify -f FILE or the kind of the object: `sampan create --help` lists the kinds");
        }
        let session = &global.session()?;
        let options = args.validate.asked(&args.write_flags);
        let write = async |doc: &Doc| session.create(&doc.value, options).await;
        return write_each(&args.files, "created", &args.write_flags, session, write).await;
    };

    if args.files.recursive || !args.files.filename.is_empty() {
        bail!("cannot specify both -f and the kind of the object");
    }

    let (value, write_flags) = match what {
        CreateCommand::Job(JobArgs {
            name,
            from: Some(from),
            write_flags,
            ..
        }) => (
            jobs::from_cron_job(&name, &from, &global.session()?).await?,
            write_flags,
        ),
        CreateCommand::Token(_) if args.write_flags.on_client() || args.write_flags.on_server() => {
            bail!("a token has no dry run: leave out --dry-run");
        }
        CreateCommand::Token(token) => return access::token(&token, &global.session()?).await,
        what => what.manifest()?,
    };

    // As in kubectl, flags may also stand before the kind.
    let write_flags = write_flags.or(&args.write_flags);
    if write_flags.on_client() {
        // Needs neither a server nor a context.
        return print_only(value, global.given_namespace(), &write_flags, "created");
    }
    let session = global.session()?;
    let options = args.validate.asked(&write_flags);
    create(value, &session.namespace, options, &write_flags, "created", &session).await
}

impl CreateCommand {
    /// Returns the manifest of the object, and the output flags.
    fn manifest(self) -> Result<(Value, WriteArgs)> {
        Ok(match self {
            CreateCommand::Namespace(args) => (namespace(&args), args.write_flags),
            CreateCommand::Deployment(args) => (deployment(&args)?, args.write_flags),
            CreateCommand::Configmap(args) => (data::config_map(&args)?, args.write_flags),
            CreateCommand::Secret(args) => data::secret(args)?,
            CreateCommand::Job(args) => (jobs::job(&args), args.write_flags),
            CreateCommand::Cronjob(args) => (jobs::cron_job(&args), args.write_flags),
            CreateCommand::Quota(args) => (quota::quota(&args)?, args.write_flags),
            CreateCommand::Service(args) => service::service(args)?,
            CreateCommand::Ingress(args) => (ingress::ingress(&args)?, args.write_flags),
            CreateCommand::Serviceaccount(args) => (service_account(&args), args.write_flags),
            CreateCommand::Token(_) => bail!("a token has no manifest"),
            CreateCommand::Role(args) => (access::role("Role", &args)?, args.write_flags),
            CreateCommand::Clusterrole(args) => (access::role("ClusterRole", &args)?, args.write_flags),
            CreateCommand::Rolebinding(args) => (access::binding("RoleBinding", &args)?, args.write_flags),
            CreateCommand::Clusterrolebinding(args) => {
                (access::binding("ClusterRoleBinding", &args)?, args.write_flags)
            }
            CreateCommand::Priorityclass(args) => (scheduling::priority_class(&args), args.write_flags),
            CreateCommand::Poddisruptionbudget(args) => (scheduling::disruption_budget(&args)?, args.write_flags),
        })
    }
}

/// Creates an object and prints it, or only prints it with `--dry-run=client`.
///
/// # Errors
/// As [`Session::create`] and [`WriteArgs::say`].
pub async fn create(
    value: Value,
    namespace: &str,
    options: WriteOptions,
    write_flags: &WriteArgs,
    done: &str,
    session: &Session,
) -> Result<()> {
    if write_flags.on_client() {
        let namespace = session.namespace_given.then_some(namespace);
        return print_only(value, namespace, write_flags, done);
    }
    let doc = in_namespace(value, Some(namespace))?;
    let written = session.create(&doc.value, options).await?;
    written.warn();
    write_flags.print_result(written.object.as_ref().unwrap_or(&doc), done)
}

/// Creates an object for each of the named ones, in its namespace. `derive` returns the manifest.
///
/// # Errors
/// If one could not be read, derived or created. The others are created all the same.
pub async fn derived(
    args: Vec<String>,
    files: Files,
    write_flags: &WriteArgs,
    done: &str,
    session: &Session,
    derive: impl Fn(&Doc) -> Result<Value>,
) -> Result<()> {
    let selector = None;
    let which = TargetArgs { args, files, selector };
    let options = WriteOptions {
        dry_run: write_flags.on_server(),
        ..WriteOptions::default()
    };
    let mut errors = ErrorTracker::default();
    for doc in which.objects_or_manifests(session, &mut errors).await? {
        if let Some(value) = errors.note(derive(&doc)) {
            errors.note(create(value, doc.namespace(), options, write_flags, done, session).await);
        }
    }
    errors.finish()
}

/// Prints a manifest in place of creating the object. As in kubectl, it has a namespace only with `--namespace`.
pub(super) fn print_only(value: Value, namespace: Option<&str>, write_flags: &WriteArgs, done: &str) -> Result<()> {
    write_flags.print_result(&in_namespace(value, namespace)?, done)
}

/// Sets the namespace of an object, unless its kind has none.
fn in_namespace(value: Value, namespace: Option<&str>) -> Result<Doc> {
    let mut doc = Doc::new(value)?;
    if let Some(namespace) = namespace.filter(|_| doc.kind.namespaced) {
        doc.value[METADATA][ObjectMeta::NAMESPACE] = namespace.into();
    }
    Ok(doc)
}

fn namespace(args: &NamespaceArgs) -> Value {
    json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": args.name}})
}

fn deployment(args: &DeploymentArgs) -> Result<Value> {
    if args.image.len() > 1 && !args.command.is_empty() {
        bail!("cannot specify multiple --image flags and a command");
    }
    let mut containers = Vec::new();
    for image in &args.image {
        let mut container = json!({"name": container_name(image), "image": image});
        if let Some(port) = args.port {
            container[Container::PORTS] = json!([{"containerPort": port}]);
        }
        if !args.command.is_empty() {
            container[Container::COMMAND] = json!(args.command);
        }
        containers.push(container);
    }
    let labels = json!({"app": args.name});
    Ok(
        json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": args.name, "labels": labels},
        "spec": {"replicas": args.replicas, "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": {"containers": containers}}}}),
    )
}

fn service_account(args: &ServiceAccountArgs) -> Value {
    json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": args.name}})
}

/// Derives a container's name from the last part of the image's name.
fn container_name(image: &str) -> String {
    let last = image.rsplit('/').next().unwrap_or(image);
    let last = last.split(['@', ':']).next().unwrap_or(last).to_lowercase();
    let name: String = last
        .chars()
        .map(|c| if c.is_ascii_alphanumeric() { c } else { '-' })
        .take(63)
        .collect();
    match name.trim_matches('-') {
        "" => "main".to_owned(),
        name => name.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::{Cli, Command};
    use clap::Parser;
    use sampan_output::formats::Format;

    #[test]
    fn flags_may_stand_before_the_kind() {
        let line = "sampan create -n team --dry-run=client -o name configmap x --from-literal=a=1";
        let cli = Cli::try_parse_from(line.split_whitespace()).unwrap_or_else(|error| panic!("{error}"));
        let Command::Create(args) = cli.command else {
            panic!("{line}");
        };
        let (value, write_flags) = args.what.unwrap().manifest().unwrap();
        let write_flags = write_flags.or(&args.write_flags);
        assert!(
            write_flags.on_client() && write_flags.output == Some(Format::Name),
            "{write_flags:?}"
        );
        let doc = in_namespace(value, cli.global.given_namespace()).unwrap();
        assert_eq!((doc.namespace(), doc.name()), ("team", "x"));
    }

    #[test]
    fn by_hand_is_as_from_a_manifest() {
        let args = DeploymentArgs {
            name: "web".into(),
            image: vec!["example.com/team/web_server:1".into()],
            replicas: 3,
            port: Some(80),
            command: vec![],
            write_flags: WriteArgs::default(),
        };
        let value = deployment(&args).unwrap();
        assert_eq!(value["spec"]["template"]["spec"]["containers"][0]["name"], "web-server");
        assert!(sampan_kinds::validate::manifest(value.to_string().as_bytes()).is_ok());
        let args = ServiceAccountArgs {
            name: "builder".into(),
            write_flags: WriteArgs::default(),
        };
        assert!(sampan_kinds::validate::manifest(service_account(&args).to_string().as_bytes()).is_ok());
    }
}
