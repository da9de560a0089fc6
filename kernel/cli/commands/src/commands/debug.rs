//! `debug`: adds an ephemeral container to a pod, or creates a changed copy of a pod, or a pod that examines a node.
mod copy;
mod profile;

use super::{attach::NewContainerArgs, run};
use crate::{
    any_object::{SPEC, remove_field},
    remote::pods,
};
use anyhow::{Context, Result, bail};
use clap::Args;
use profile::ProfileArgs;
use sampan_api::{
    rpc,
    views::{Container, EphemeralContainer, Pod, PodSpec},
};
use sampan_manifests::{doc::Doc, manifest::Files};
use sampan_output::terminal;
use sampan_session::Session;
use serde_json::{Value, json};
use std::{io::IsTerminal, process::ExitCode, time::Duration};

const EXAMPLES: &str = "Examples:
  sampan debug -it web-0 --image=busybox:1.37 --target=nginx     # sees the processes of nginx
  sampan debug -it web-0 --copy-to=web-debug -c nginx -- sh      # a copy with another command
  sampan debug web-0 --copy-to=web-debug --set-image='*=web:debug'
  sampan debug -it node/n1 --image=busybox:1.37                  # the node's files are in /host";

/// Time after which `debug` says that the new container has no status yet.
const HINT_DELAY: Duration = Duration::from_secs(10);

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct DebugArgs {
    /// The pod or the node to examine
    #[arg(value_name = "POD | node/NAME")]
    object: Option<String>,
    /// The program of the debug container and its arguments
    #[arg(last = true)]
    command: Vec<String>,
    #[command(flatten)]
    files: Files,
    /// Image of the debug container
    #[arg(long)]
    image: Option<String>,
    /// Name of the debug container
    #[arg(short = 'c', long)]
    container: Option<String>,
    /// Pass what follows `--` as arguments to the image's entrypoint
    #[arg(long)]
    arguments_only: bool,
    /// Let the ephemeral container see the processes of this container
    #[arg(long, value_name = "CONTAINER", conflicts_with = "copy_to")]
    target: Option<String>,
    #[command(flatten)]
    new: NewContainerArgs,
    #[command(flatten)]
    profile: ProfileArgs,
    #[command(flatten)]
    copy: copy::CopyArgs,
}

pub async fn run(args: DebugArgs, session: &Session) -> Result<ExitCode> {
    if args.image.is_none() && args.copy.copy_to.is_none() {
        bail!("you must specify --image when not using --copy-to");
    }
    let object = pods::named(args.object.as_deref(), &args.files, session).await?;
    let (pod, container) = match (object.kind.kind, &args.copy.copy_to) {
        ("Pod", None) => add_ephemeral(&args, &object, session).await?,
        ("Pod", Some(name)) => copy::create(&args, &object, name, session).await?,
        ("Node", None) if args.target.is_none() => create_on_node(&args, object.name(), session).await?,
        ("Node", _) => bail!("--copy-to and --target are only for pods"),
        _ => bail!("{} is not supported by debug: name a pod or a node", object.full_name()),
    };
    if !args.new.attaches() {
        return Ok(ExitCode::SUCCESS);
    }
    let reported = pods::wait(&pod, session, |pod| pods::status(pod, &container).is_object());
    let reported = tokio::time::timeout(HINT_DELAY, reported).await.ok().transpose()?;
    if reported.is_none() {
        args.note(&format!(
            "Waiting for a node to report container {container}. The pod may have no node, or its agent may be down \
             or too old for ephemeral containers: see `sampan get nodes`."
        ));
    }
    let pod = reported.unwrap_or(pod);
    Ok(args.new.attach(&pod, &container, Duration::MAX, session).await?.into())
}

/// Adds an ephemeral container, and returns the pod and the container's name.
async fn add_ephemeral(args: &DebugArgs, pod: &Doc, session: &Session) -> Result<(Doc, String)> {
    pods::check_active(pod, "add a container to")?;

    let name = args.container_name();
    let mut container = json!({"name": name});
    if let Some(target) = &args.target {
        container[EphemeralContainer::TARGET_CONTAINER_NAME] = json!(target);
        args.note(&format!("Targeting container \"{target}\"."));
    }
    args.profile.apply_in_pod(&mut container);
    args.configure(&mut container)?;

    let path = format!("/{SPEC}/{}", PodSpec::EPHEMERAL_CONTAINERS);
    let operation = if Pod::new(&pod.value).spec().ephemeral_containers().is_empty() {
        json!({"op": "add", "path": path, "value": [container]})
    } else {
        json!({"op": "add", "path": format!("{path}/-"), "value": container})
    };
    let request = rpc::PatchRequest {
        key: Some((&pod.key()).into()),
        r#type: rpc::PatchType::Json.into(),
        patch: json!([operation]).to_string().into(),
        subresource: "ephemeralcontainers".to_owned(),
        ..rpc::PatchRequest::default()
    };
    let written = session.patch(request).await?;
    written.warn();
    Ok((written.object.context("the server returned no object")?, name))
}

/// Creates a pod on a node, and returns it and its container's name.
async fn create_on_node(args: &DebugArgs, node: &str, session: &Session) -> Result<(Doc, String)> {
    let name = args.container.clone().unwrap_or_else(|| "debugger".to_owned());
    let mut spec = json!({"nodeName": node, "restartPolicy": "Never", "tolerations": [{"operator": "Exists"}]});
    let mut container = json!({"name": name});
    args.profile.apply_on_node(&mut spec, &mut container);
    args.configure(&mut container)?;
    spec[PodSpec::CONTAINERS] = json!([container]);

    let pod = format!("node-debugger-{node}-{}", suffix());
    args.note(&format!(
        "Creating debugging pod {pod} with container {name} on node {node}."
    ));
    let manifest = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": pod}, "spec": spec});
    Ok((run::create_one(&manifest, false, session).await?, name))
}

/// Returns five random characters for a name.
fn suffix() -> String {
    format!("{:05x}", rand::random_range(0..1_u32 << 20))
}

impl DebugArgs {
    fn note(&self, line: &str) {
        if !self.new.quiet {
            terminal::note(line);
        }
    }

    fn container_name(&self) -> String {
        self.container.clone().unwrap_or_else(|| {
            let name = format!("debugger-{}", suffix());
            self.note(&format!("Defaulting debug container name to {name}."));
            name
        })
    }

    /// Sets the fields of the debug container that the flags stand for.
    fn configure(&self, container: &mut Value) -> Result<()> {
        self.new.apply(container)?;
        // A script on stdin runs to its end, and all its output is shown.
        if self.new.stdin && self.new.attaches() && !std::io::stdin().is_terminal() {
            container[Container::STDIN_ONCE] = true.into();
        }
        if let Some(image) = &self.image {
            container[Container::IMAGE] = json!(image);
        }
        if !self.command.is_empty() {
            remove_field(container, Container::ARGS);
            let field = if self.arguments_only {
                Container::ARGS
            } else {
                Container::COMMAND
            };
            container[field] = json!(self.command);
        }
        self.profile.customize(container)
    }
}

/// Adds an item to a list that may be missing.
fn push(list: &mut Value, item: Value) {
    match list.as_array_mut() {
        Some(items) => items.push(item),
        None => *list = json!([item]),
    }
}
