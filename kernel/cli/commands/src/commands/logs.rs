//! `logs`: prints the logs of containers, of one or several pods.
mod end;
mod follow;
mod lines;

use crate::{
    owner_pods, remote,
    targets::{self, Scope},
};
use anyhow::{Result, bail};
use clap::Args;
use futures::future::join_all;
use jiff::Timestamp;
use lines::LogWriter;
use sampan_api::{
    rpc,
    views::{Container, ContainerStatus, EphemeralContainer, Pod},
};
use sampan_manifests::doc::Doc;
use sampan_output::terminal;
use sampan_printers::age;
use sampan_session::{ContextSelection, Session, failure::ErrorTracker};
use std::time::Duration;

const EXAMPLES: &str = "Examples:
  sampan logs web-6d4cf56db6-abcde
  sampan logs -f deploy/web
  sampan logs -l app=web --prefix --tail=20
  sampan logs -l app=web -A --grep timeout --since=1h -f
  sampan logs job/primes
  sampan logs web-0 -c sidecar --previous --timestamps --since=5m
  sampan logs web-0 --since-time=2026-03-01T12:00:00Z";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct LogsArgs {
    /// A pod, or a resource with pods as TYPE/NAME; optionally followed by a container
    #[arg(value_name = "POD | TYPE/NAME")]
    args: Vec<String>,
    /// Print the logs of this container
    #[arg(short = 'c', long)]
    container: Option<String>,
    /// Get all containers' logs in the pods
    #[arg(long, conflicts_with = "container")]
    all_containers: bool,
    /// Get logs from all pods of the resource, with --prefix
    #[arg(long)]
    all_pods: bool,
    /// Stream the logs; with -l or -A also those of containers that start later
    #[arg(short = 'f', long)]
    follow: bool,
    /// With -f and -l, wait for further pods when all have finished, as --grep and -A do
    #[arg(long, requires = "follow", conflicts_with_all = ["args", "previous"])]
    wait: bool,
    /// Number of recent lines to display; -1 shows all [default: -1, with -l or -A but no --grep 10]
    #[arg(long, allow_negative_numbers = true, value_name = "LINES")]
    tail: Option<i64>,
    /// Print the logs for the previous instance of the container, if it exists
    #[arg(short = 'p', long)]
    previous: bool,
    /// Include timestamps on each line
    #[arg(long)]
    timestamps: bool,
    /// Only return logs newer than a relative duration like 5s, 2m or 3h
    #[arg(long, value_parser = age::parse_duration)]
    since: Option<Duration>,
    /// Only return logs since a time in RFC 3339, like 2026-03-01T12:00:00Z
    #[arg(long, value_name = "TIME", value_parser = parse_time, conflicts_with = "since")]
    since_time: Option<Timestamp>,
    /// Prefix each line with the pod and container name
    #[arg(long)]
    prefix: bool,
    /// Selector (label query) of the pods
    #[arg(short = 'l', long)]
    selector: Option<String>,
    /// Read the pods of all namespaces, with --prefix and --all-containers
    #[arg(short = 'A', long)]
    all_namespaces: bool,
    /// Print only lines that contain this text, which the nodes search for; with -l, implies --prefix and --all-containers
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    grep: Option<String>,
    /// Maximum number of logs to follow concurrently [default: 5, with -l or -A 50]
    #[arg(long, value_name = "COUNT")]
    max_log_requests: Option<usize>,
    /// Continue if one of several logs cannot be read
    #[arg(long)]
    ignore_errors: bool,
    #[command(flatten)]
    pub contexts: ContextSelection,
}

fn parse_time(text: &str) -> Result<Timestamp, String> {
    text.parse()
        .map_err(|_| "expected a time in RFC 3339, like 2026-03-01T12:00:00Z".to_owned())
}

/// A container whose log is read.
struct LogSource {
    pod: String,
    namespace: String,
    container: String,
    /// `None`: the latest run, or the one before with `--previous`.
    run: Option<follow::Run>,
    /// True if the container started after the command, so that its whole log is new.
    is_later: bool,
}

impl LogSource {
    fn new(pod: &Doc, container: String) -> Self {
        LogSource {
            pod: pod.name().to_owned(),
            namespace: pod.namespace().to_owned(),
            container,
            run: None,
            is_later: false,
        }
    }

    /// Returns what all runs of the container have in common.
    fn key(&self) -> String {
        format!("{}/{}/{}", self.namespace, self.pod, self.container)
    }

    fn label(&self, args: &LogsArgs) -> String {
        let name = format!("pod/{}/{}", self.pod, self.container);
        if args.all_namespaces {
            format!("{}/{name}", self.namespace)
        } else {
            name
        }
    }
}

pub async fn run(args: &LogsArgs, session: &Session) -> Result<()> {
    let pods = match args.selection(session)? {
        Some(selection) if args.follow && !args.previous => return follow::follow(args, selection, session).await,
        Some(selection) => session.list(&selection).await?.objects,
        None => named_pods(args, session).await?,
    };
    if pods.is_empty() {
        terminal::note_no_resources((!args.all_namespaces).then_some(session.namespace.as_str()));
    }

    let mut sources = Vec::new();
    for pod in &pods {
        let mut names = containers(args, pod, false)?;
        // A search passes over containers that have no such log.
        names.retain(|name| !args.is_search() || has_log(pod, name, args.previous));
        for container in names {
            // A log that resumes must go on with the same run, even if the container has restarted meanwhile.
            let latest = follow::runs(ContainerStatus::new(remote::pods::status(pod, &container))).pop();
            sources.push(LogSource {
                run: latest.filter(|_| args.follow && !args.previous),
                ..LogSource::new(pod, container)
            });
        }
    }
    if args.follow {
        args.check_concurrency(sources.len())?;
    }

    let prefix = args.prefix || args.is_search() || (args.all_pods && sources.len() > 1);
    let mut errors = ErrorTracker::default();
    if args.follow && sources.len() > 1 {
        for result in join_all(sources.iter().map(|source| read(args, source, prefix, session))).await {
            errors.note(result);
        }
        return if args.ignore_errors { Ok(()) } else { errors.finish() };
    }

    for source in &sources {
        match read(args, source, prefix, session).await {
            Err(error) if args.is_search() || (sources.len() > 1 && args.ignore_errors) => errors.fail(&error),
            result => result?,
        }
    }
    if args.ignore_errors { Ok(()) } else { errors.finish() }
}

/// Returns the pods that the arguments name.
async fn named_pods(args: &LogsArgs, session: &Session) -> Result<Vec<Doc>> {
    let target = match args.args.as_slice() {
        [] => bail!("must specify a pod, TYPE/NAME or a selector (-l)"),
        [target] | [target, _] => target,
        _ => bail!("only one pod can be named: use a selector (-l) for several"),
    };
    let named = session.get(&targets::pod_or_typed(target, &session.namespace)?).await?;
    if named.kind.kind == "Pod" {
        return Ok(vec![named]);
    }
    let mut found = owner_pods::pods_of(&named, session).await?;
    if !args.all_pods {
        if found.len() > 1 {
            terminal::note(&format!("Found {} pods, using pod/{}", found.len(), found[0].name()));
        }
        found.truncate(1);
    }
    Ok(found)
}

/// Returns the containers of a pod whose logs are requested. `quiet` leaves out the note on a default container.
fn containers(args: &LogsArgs, pod: &Doc, quiet: bool) -> Result<Vec<String>> {
    if args.all_containers || args.is_search() {
        let spec = Pod::new(&pod.value).spec();
        let lasting = spec
            .init_containers()
            .iter()
            .chain(spec.containers())
            .map(Container::name);
        let ephemeral = spec.ephemeral_containers().iter().map(EphemeralContainer::name);
        let names = lasting.chain(ephemeral).map(str::to_owned);
        let is_wanted = |name: &String| args.container.as_ref().is_none_or(|wanted| wanted == name);
        return Ok(names.filter(is_wanted).collect());
    }

    let wanted = args.container.as_ref().or(args.args.get(1));
    let container = remote::pods::container(pod, wanted.map(String::as_str), quiet)?;
    Ok(vec![Container::new(container).name().to_owned()])
}

/// Returns whether a container has started, or with `previous` whether it has restarted.
fn has_log(pod: &Doc, container: &str, previous: bool) -> bool {
    let status = ContainerStatus::new(remote::pods::status(pod, container));
    let is_first_run = status.has(ContainerStatus::RESTART_COUNT) && status.restart_count() == 0;
    !follow::runs(status).is_empty() && !(previous && is_first_run)
}

async fn read(args: &LogsArgs, source: &LogSource, prefix: bool, session: &Session) -> Result<()> {
    // As in kubectl: only the last lines if a selector may match many pods.
    let tail = args.tail.or((args.selects() && args.grep.is_none()).then_some(10));
    let request = rpc::LogsRequest {
        namespace: source.namespace.clone(),
        pod: source.pod.clone(),
        container: source.container.clone(),
        follow: args.follow,
        tail: tail
            .filter(|_| !source.is_later)
            .and_then(|lines| u32::try_from(lines).ok()),
        previous: source.run.as_ref().map_or(args.previous, |run| run.is_previous),
        timestamps: args.timestamps,
        since_seconds: if source.is_later { 0 } else { args.since_seconds() },
        since_time: args.since_time.map(Timestamp::as_second),
        grep: args.grep.clone().unwrap_or_default(),
        container_id: source.run.as_ref().map(|run| run.id.clone()).unwrap_or_default(),
    };
    let mut stream = session.logs(request).await?;
    let label = prefix.then(|| format!("[{}] ", source.label(args)));
    let prefix = terminal::context_prefix() + label.as_deref().unwrap_or_default();
    let prefix = (!prefix.is_empty()).then_some(prefix);
    let mut lines = LogWriter::new(prefix);
    while let Some(chunk) = stream.next().await? {
        lines.write(&chunk)?;
    }
    lines.end()
}

impl LogsArgs {
    /// Returns whether pods are selected, and not named.
    fn selects(&self) -> bool {
        self.selector.is_some() || self.all_namespaces
    }

    /// Returns whether all containers of the selected pods are searched.
    fn is_search(&self) -> bool {
        self.all_namespaces || (self.selects() && self.grep.is_some())
    }

    /// Returns `None` if pods are named.
    fn selection(&self, session: &Session) -> Result<Option<rpc::Selection>> {
        if !self.selects() {
            return Ok(None);
        }
        match (self.args.is_empty(), &self.selector) {
            (true, _) => {}
            (false, Some(_)) => bail!("only a selector (-l) or a pod name is allowed"),
            (false, None) => bail!("a pod cannot be named with --all-namespaces: use -n NAMESPACE, or a selector (-l)"),
        }
        let scope = Scope {
            all_namespaces: self.all_namespaces,
            labels: self.selector.clone().unwrap_or_default(),
            ..Scope::default()
        };
        scope.check()?;
        Ok(Some(scope.selection(targets::kind("pods")?, session)))
    }

    fn max_log_requests(&self) -> usize {
        self.max_log_requests.unwrap_or(if self.selects() { 50 } else { 5 })
    }

    fn check_concurrency(&self, streams: usize) -> Result<()> {
        let limit = self.max_log_requests();
        if streams > limit {
            bail!(
                "you are attempting to follow {streams} log streams, but maximum allowed concurrency is {limit}, use \
                 --max-log-requests to increase the limit"
            );
        }
        Ok(())
    }

    /// Returns how far back a node reads its log; 0 stands for all of it.
    fn since_seconds(&self) -> u32 {
        let seconds = self.since.map_or(0, |since| since.as_secs().max(1));
        u32::try_from(seconds).unwrap_or(u32::MAX)
    }
}
