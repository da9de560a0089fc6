//! `run`: creates a pod of one container, and attaches to it if asked.
use super::{
    attach::{NewContainerArgs, last_end, pair},
    create,
    write_args::{DryRun, WriteArgs},
};
use crate::{
    any_object::kind_of,
    remote::{End, Interrupts, pods},
    targets,
};
use anyhow::{Context, Result, anyhow, bail};
use clap::Args;
use sampan_api::{
    rpc::{self, PatchType},
    views::{Container, ObjectMeta, Pod},
};
use sampan_manifests::doc::Doc;
use sampan_output::terminal;
use sampan_patch::Patch;
use sampan_printers::age;
use sampan_session::{
    Global, Session, WriteOptions,
    failure::{self, ErrorTracker},
};
use sampan_system::{
    SIGPIPE, Signal,
    process::{self, Listener},
};
use serde_json::{Value, json};
use std::{io, process::ExitCode, time::Duration};

const EXAMPLES: &str = "Examples:
  sampan run web --image=nginx:1.28 --port=80 --expose
  sampan run -it --rm shell --image=busybox:1.37 --restart=Never -- sh
  sampan run web --image=nginx:1.28 --dry-run=client -o yaml";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct RunArgs {
    /// Name of the pod and of its container
    name: String,
    /// Arguments in place of the image's, after `--` if they have flags
    args: Vec<String>,
    /// Image of the container
    #[arg(long)]
    image: String,
    /// Use the arguments as the command, in place of the image's entrypoint
    #[arg(long)]
    command: bool,
    #[command(flatten)]
    container: NewContainerArgs,
    /// Keep stdin open after the first session
    #[arg(long)]
    leave_stdin_open: bool,
    /// Delete the pod when the session ends
    #[arg(long)]
    rm: bool,
    /// Restart policy of the pod
    #[arg(long, default_value = "Always", value_parser = ["Always", "OnFailure", "Never"])]
    restart: String,
    /// Labels of the pod, comma separated [default: run=NAME]
    #[arg(short = 'l', long)]
    labels: Option<String>,
    /// Annotation of the pod; can be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = pair)]
    annotations: Vec<(String, String)>,
    /// Port on which the container listens
    #[arg(long)]
    port: Option<u16>,
    /// Also create a ClusterIP service for the port
    #[arg(long, requires = "port")]
    expose: bool,
    /// Run the container in privileged mode
    #[arg(long)]
    privileged: bool,
    /// Patch of the generated pod
    #[arg(long, value_name = "JSON")]
    overrides: Option<String>,
    /// Type of that patch
    #[arg(long, value_name = "TYPE", default_value = "merge", value_parser = ["json", "merge", "strategic"])]
    override_type: String,
    /// Time to wait until the container runs
    #[arg(long, value_name = "TIME", default_value = "1m", value_parser = age::parse_duration)]
    pod_running_timeout: Duration,
    #[command(flatten)]
    write_flags: WriteArgs,
}

pub async fn run(args: RunArgs, global: &Global) -> Result<ExitCode> {
    let write_flags = &args.write_flags;
    let attaches = args.container.attaches();
    if args.rm && !attaches {
        bail!("--rm should only be used for attached containers");
    }
    if attaches && write_flags.dry_run != DryRun::None {
        bail!("--dry-run=[server|client] can't be used with attached containers options (--attach, --stdin, or --tty)");
    }
    let manifests = args.manifests()?;
    if attaches {
        return run_attached(&args, &manifests, &global.session()?).await;
    }
    let session = (!write_flags.on_client()).then(|| global.session()).transpose()?;
    for (at, manifest) in manifests.into_iter().enumerate() {
        if at > 0 && matches!(write_flags.output, Some(sampan_output::formats::Format::Yaml)) {
            println!("---");
        }
        match &session {
            Some(session) => write_flags.print_result(
                &create_one(&manifest, write_flags.on_server(), session).await?,
                "created",
            )?,
            None => create::print_only(manifest, global.given_namespace(), write_flags, "created")?,
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn run_attached(args: &RunArgs, manifests: &[Value], session: &Session) -> Result<ExitCode> {
    let mut interrupts = Interrupts::catch()?;
    // A closed pipe or terminal must not end this process before it has deleted the pod.
    if args.rm {
        process::ignore_sigpipe();
    }
    let catches_hangup = args.rm && !process::is_sighup_ignored();
    let mut hangup = catches_hangup.then(|| Listener::new(Signal::Hangup)).transpose()?;
    let mut created = Vec::new();
    let attached = async {
        for manifest in manifests {
            created.push(create_one(manifest, false, session).await?);
        }
        tokio::select! {
            end = attach(args, &created[0], session) => end.or_else(closed_pipe_as_signal),
            Some(()) = async { hangup.as_mut()?.recv().await } => Ok(End::Interrupted(Signal::Hangup as i32)),
            signal = interrupts.next() => Ok(End::Interrupted(signal)),
        }
    };
    let mut errors = ErrorTracker::default();
    let end = errors.note(attached.await);
    for doc in created.iter().filter(|_| args.rm) {
        if errors.note(delete(doc, session).await).is_some() && !args.container.quiet {
            terminal::note(&format!("{} \"{}\" deleted", doc.kind.singular, doc.name()));
        }
    }
    errors.finish()?;
    Ok(end.map_or(ExitCode::FAILURE, ExitCode::from))
}

/// Ends quietly if the reader of the output is gone, with the exit code of SIGPIPE.
fn closed_pipe_as_signal(error: anyhow::Error) -> Result<End> {
    match error.downcast_ref::<io::Error>().map(io::Error::kind) {
        Some(io::ErrorKind::BrokenPipe) => Ok(End::Interrupted(SIGPIPE)),
        _ => Err(error),
    }
}

/// Attaches to the pod, and says why its container has failed, if it has.
async fn attach(args: &RunArgs, pod: &Doc, session: &Session) -> Result<End> {
    let name = Container::new(pods::container(pod, None, true)?).name();
    let timeout = args.pod_running_timeout;
    let end = args.container.attach(pod, name, timeout, session).await?;
    let ended = pods::wait(pod, session, |pod| last_end(pod, name).is_some());
    if matches!(end, End::Exited(1..))
        && let Ok(Ok(pod)) = tokio::time::timeout(timeout, ended).await
        && let Some(state) = last_end(&pod, name)
    {
        let reason = state.reason();
        let message = state.message();
        let line = format!(
            "pod {}/{} terminated ({reason})\n{message}",
            pod.namespace(),
            pod.name()
        );
        terminal::note(terminal::printable(&line).trim_end());
    }
    Ok(end)
}

/// Creates an object without unknown fields, and returns it.
///
/// # Errors
/// As [`Session::create`].
pub async fn create_one(manifest: &Value, dry_run: bool, session: &Session) -> Result<Doc> {
    let unknown = rpc::FieldValidation::Strict;
    let written = session.create(manifest, WriteOptions { dry_run, unknown }).await?;
    written.warn();
    written.object.context("the server returned no object")
}

/// Deletes an object, unless it is gone.
///
/// # Errors
/// As [`Session::delete`].
pub async fn delete(doc: &Doc, session: &Session) -> Result<()> {
    let request = rpc::DeleteRequest::of(&doc.key(), doc.uid());
    match session.delete(request).await {
        Err(error) if !failure::is_not_found(&error) => Err(error),
        _ => Ok(()),
    }
}

impl RunArgs {
    /// Returns the pod, and then its Service if it gets one.
    fn manifests(&self) -> Result<Vec<Value>> {
        let labels = match &self.labels {
            Some(labels) => targets::pairs(labels)?.into(),
            None => json!({"run": self.name}),
        };
        let metadata = json!({"name": self.name, "labels": labels});
        let spec =
            json!({"containers": [self.container()?], "dnsPolicy": "ClusterFirst", "restartPolicy": self.restart});
        let mut pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec});
        for (key, value) in &self.annotations {
            pod[Pod::METADATA][ObjectMeta::ANNOTATIONS][key] = json!(value);
        }

        let mut manifests = vec![self.overridden(pod)?];
        if self.expose {
            let spec = json!({"selector": labels, "ports": [{"port": self.port, "targetPort": self.port}]});
            manifests.push(json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec}));
        }
        Ok(manifests)
    }

    fn container(&self) -> Result<Value> {
        let mut container = json!({"name": self.name, "image": self.image});
        self.container.apply(&mut container)?;
        if self.container.stdin && !self.leave_stdin_open {
            container[Container::STDIN_ONCE] = true.into();
        }
        if !self.args.is_empty() {
            let field = if self.command {
                Container::COMMAND
            } else {
                Container::ARGS
            };
            container[field] = json!(self.args);
        }
        if let Some(port) = self.port {
            container[Container::PORTS] = json!([{"containerPort": port}]);
        }
        if self.privileged {
            container[Container::SECURITY_CONTEXT] = json!({"privileged": true});
        }
        Ok(container)
    }

    fn overridden(&self, pod: Value) -> Result<Value> {
        let Some(patch) = &self.overrides else { return Ok(pod) };
        let of = match self.override_type.as_str() {
            "json" => PatchType::Json,
            "strategic" => PatchType::Strategic,
            _ => PatchType::Merge,
        };
        let kind = targets::kind("pods")?;
        let patched = Patch::read(of, patch.as_bytes()).and_then(|patch| patch.apply(kind, pod));
        let pod = patched.map_err(|error| anyhow!("--overrides: {}", error.message))?;
        if kind_of(&pod) != "Pod" || !pod[Pod::METADATA].is_object() {
            bail!("--overrides: the result is not a pod");
        }
        Ok(pod)
    }
}
