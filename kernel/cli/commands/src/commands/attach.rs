//! `attach`: connects to the first process of a container. `run` and `debug` do the same with their new containers.
use super::pod_start::PodStart;
use crate::remote::{Connection, DetachKeys, End, Streams, pods};
use anyhow::{Result, bail};
use clap::Args;
use sampan_api::{
    Reason, rpc,
    views::{Container, ContainerStateTerminated, ContainerStatus, EnvVar, Pod},
};
use sampan_manifests::{doc::Doc, manifest::Files};
use sampan_output::terminal;
use sampan_printers::age;
use sampan_session::{Session, failure};
use serde_json::{Value, json};
use std::{io::Write, process::ExitCode, time::Duration};

const EXAMPLES: &str = "Examples:
  sampan attach web-0                  # the output from now on
  sampan attach -it shell -c main      # Ctrl-P Ctrl-Q detaches";

const DETACH_KEYS: &str = "ctrl-p,ctrl-q";

/// Time in which the status of a pod shows the end of a container.
const STATUS_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct AttachArgs {
    /// A pod, or a resource with pods as TYPE/NAME
    #[arg(value_name = "POD | TYPE/NAME")]
    target: String,
    #[command(flatten)]
    session: SessionArgs,
    /// Key sequence that detaches from the container without stopping it
    #[arg(long, value_name = "KEYS", default_value = DETACH_KEYS)]
    detach_keys: DetachKeys,
}

/// Flags of `attach` and `exec`.
#[derive(Debug, Args)]
pub struct SessionArgs {
    /// Container name; without it, the one in the annotation kubectl.kubernetes.io/default-container, or the first
    #[arg(short = 'c', long)]
    pub container: Option<String>,
    /// Pass stdin to the container
    #[arg(short = 'i', long)]
    pub stdin: bool,
    /// Stdin is a terminal
    #[arg(short = 't', long)]
    pub tty: bool,
    /// Print only the output of the remote process
    #[arg(short = 'q', long)]
    pub quiet: bool,
    /// Time to wait until a pod of TYPE/NAME runs
    #[arg(long, value_name = "TIME", default_value = "1m", value_parser = age::parse_duration)]
    pub pod_running_timeout: Duration,
}

impl SessionArgs {
    /// Returns the pod that an object stands for.
    pub(super) async fn pod_of(&self, object: Doc, session: &Session) -> Result<Doc> {
        let start = PodStart {
            timeout: self.pod_running_timeout,
            is_quiet: self.quiet,
        };
        start.pod_of(object, session).await
    }
}

pub async fn run(args: AttachArgs, session: &Session) -> Result<ExitCode> {
    let flags = &args.session;
    let named = pods::named(Some(&args.target), &Files::default(), session).await?;
    let pod = flags.pod_of(named, session).await?;
    pods::check_active(&pod, "attach a container in")?;

    let container = Container::new(pods::container(&pod, flags.container.as_deref(), flags.quiet)?);
    let name = container.name();
    if flags.tty && !container.tty() && !flags.quiet {
        terminal::note(&format!("Unable to use a TTY - container {name} did not allocate one"));
    }

    let streams = Streams {
        detach_keys: args.detach_keys,
        ..Streams::standard(flags.stdin, container.tty(), flags.quiet)?
    };
    let hints = streams.tty && !flags.quiet;
    let connection = Connection::open(&pod, name, process(false), streams, session).await?;
    if hints {
        terminal::note("If you don't see a command prompt, try pressing enter.");
    }
    Ok(stay(connection, &pod, name, hints, session).await?.into())
}

fn process(replay: bool) -> rpc::exec_start::Process {
    rpc::exec_start::Process::Attach(rpc::ExecAttach { replay })
}

/// Stays attached until the session ends.
async fn stay(connection: Connection, pod: &Doc, container: &str, hints: bool, session: &Session) -> Result<End> {
    let end = connection.run(session).await?;
    if hints && end == End::Detached {
        let command = format!(
            "sampan attach {} -c {container} -n {} -i -t",
            pod.name(),
            pod.namespace()
        );
        terminal::note(&format!("\nSession ended, resume using '{command}' command"));
    }
    Ok(end)
}

/// Flags of `run` and `debug`: the new container, and how to attach to it.
#[derive(Debug, Args)]
pub struct NewContainerArgs {
    /// When the image is pulled
    #[arg(long, value_name = "POLICY", value_parser = ["Always", "IfNotPresent", "Never"])]
    image_pull_policy: Option<String>,
    /// Environment variable of the container; can be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = pair)]
    env: Vec<(String, String)>,
    /// Keep the container's stdin open, and attach to it
    #[arg(short = 'i', long)]
    pub stdin: bool,
    /// Give the container a terminal
    #[arg(short = 't', long)]
    tty: bool,
    /// Wait for the container and attach to it [default: true with --stdin]
    #[arg(long, num_args = 0..=1, default_missing_value = "true", require_equals = true)]
    attach: Option<bool>,
    /// Key sequence that detaches from the container without stopping it
    #[arg(long, value_name = "KEYS", default_value = DETACH_KEYS)]
    detach_keys: DetachKeys,
    /// Print only the output of the container
    #[arg(short = 'q', long)]
    pub quiet: bool,
}

/// Parses `KEY=VALUE`.
///
/// # Errors
/// If there is no key.
pub fn pair(text: &str) -> Result<(String, String), String> {
    let pair = text.split_once('=').filter(|(key, _)| !key.is_empty());
    let (key, value) = pair.ok_or("expected KEY=VALUE")?;
    Ok((key.to_owned(), value.to_owned()))
}

impl NewContainerArgs {
    pub fn attaches(&self) -> bool {
        self.attach.unwrap_or(self.stdin)
    }

    /// Sets the fields of a container that these flags stand for.
    ///
    /// # Errors
    /// If the flags contradict each other.
    pub fn apply(&self, container: &mut Value) -> Result<()> {
        if self.tty && !self.stdin {
            bail!("-i/--stdin is required for containers with -t/--tty=true");
        }

        for (field, is_set) in [(Container::STDIN, self.stdin), (Container::TTY, self.tty)] {
            if is_set {
                container[field] = true.into();
            }
        }
        if let Some(policy) = &self.image_pull_policy {
            container[Container::IMAGE_PULL_POLICY] = json!(policy);
        }

        for (name, value) in &self.env {
            let mut variables = Container::new(container).env().as_slice().to_vec();
            variables.retain(|variable| EnvVar::new(variable).name() != name);
            variables.push(json!({"name": name, "value": value}));
            container[Container::ENV] = variables.into();
        }
        Ok(())
    }

    /// Waits for a new container, and attaches to it with all its output. Prints the log of one that has ended before.
    ///
    /// # Errors
    /// If it does not start in time, or the session fails.
    pub async fn attach(&self, pod: &Doc, name: &str, timeout: Duration, session: &Session) -> Result<End> {
        // An ephemeral container that cannot start is no problem of its pod.
        let ephemeral = Pod::new(&pod.value).spec().ephemeral_containers();
        let warns = !self.quiet && ephemeral.iter().any(|container| container.name() == name);
        let mut warned = String::new();
        let has_started = |pod: &Doc| {
            let state = ContainerStatus::new(pods::status(pod, name)).state();
            let message = state.waiting().message();
            if warns && !message.is_empty() && message != warned {
                terminal::warn(&format!("container {name}: {message}"));
                message.clone_into(&mut warned);
            }
            state.running().is_set() || last_end(pod, name).is_some()
        };
        let start = PodStart {
            timeout,
            is_quiet: self.quiet,
        };
        let mut pod = start.wait(pod, session, has_started).await?;

        if ContainerStatus::new(pods::status(&pod, name))
            .state()
            .running()
            .is_set()
        {
            let tty = Container::new(pods::container(&pod, Some(name), true)?).tty();
            let streams = Streams {
                detach_keys: self.detach_keys.clone(),
                ..Streams::standard(self.stdin, tty, self.quiet)?
            };
            let hints = streams.tty && !self.quiet;
            match Connection::open(&pod, name, process(true), streams, session).await {
                Ok(connection) => return stay(connection, &pod, name, hints, session).await,
                Err(error) if failure::reason(&error) == Some(Reason::Conflict) => {
                    let ended = pods::wait(&pod, session, |pod| last_end(pod, name).is_some());
                    let ended = tokio::time::timeout(STATUS_TIMEOUT, ended).await;
                    pod = ended.ok().and_then(Result::ok).ok_or(error)?;
                }
                Err(error) => return Err(error),
            }
        }
        print_ended(&pod, name, session).await
    }
}

/// Returns the state with which a container last ended.
pub fn last_end<'a>(pod: &'a Doc, container: &str) -> Option<ContainerStateTerminated<'a>> {
    let status = ContainerStatus::new(pods::status(pod, container));
    let ends = [status.state().terminated(), status.last_state().terminated()];
    ends.into_iter().find(|end| end.is_set())
}

/// Prints the log of a container that has ended.
async fn print_ended(pod: &Doc, container: &str, session: &Session) -> Result<End> {
    let end = last_end(pod, container);
    if let Some(end) = end.filter(|end| end.reason() == "StartError") {
        bail!("{}", end.message());
    }

    let request = rpc::LogsRequest {
        namespace: pod.namespace().to_owned(),
        pod: pod.name().to_owned(),
        container: container.to_owned(),
        // It may have been restarted meanwhile.
        follow: true,
        ..rpc::LogsRequest::default()
    };
    let mut log = session.once(sampan_relay::logs(session.channel(), request)).await?;
    while let Some(chunk) = log.message().await.map_err(|status| session.error(status))? {
        std::io::stdout().write_all(&chunk.data)?;
    }
    Ok(End::Exited(
        end.map_or(0, ContainerStateTerminated::exit_code).try_into()?,
    ))
}
