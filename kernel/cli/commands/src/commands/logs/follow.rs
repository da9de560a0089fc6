//! Follows the logs of all pods that a selector matches, also of those that start or restart later.
use super::{LogSource, LogsArgs, containers, end::Pods, read};
use crate::{any_object::metadata_of, remote};
use anyhow::Result;
use futures::{Stream, StreamExt, future::Either, stream::FuturesUnordered};
use sampan_api::{
    rpc,
    views::{ContainerStatus, ObjectMeta, Pod},
};
use sampan_manifests::doc::Doc;
use sampan_output::terminal;
use sampan_session::{Session, WatchEvent, failure};
use std::{
    collections::{HashMap, HashSet, VecDeque},
    pin::pin,
};

/// A run of a container that has a log.
#[derive(Debug, PartialEq, Eq)]
pub struct Run {
    /// The `containerID` in the pod's status.
    pub id: String,
    pub is_running: bool,
    /// True if the container has restarted since this run.
    pub is_previous: bool,
}

/// Returns the runs that the status of a container names, the older first.
pub fn runs(status: ContainerStatus<'_>) -> Vec<Run> {
    let is_running = status.state().running().is_set();
    let current = if is_running {
        status.container_id()
    } else {
        status.state().terminated().container_id()
    };
    let last = status.last_state().terminated().container_id();

    let run = |id: &str, is_running, is_previous| {
        (!id.is_empty()).then(|| Run {
            id: id.to_owned(),
            is_running,
            is_previous,
        })
    };
    let last = run(last, false, !current.is_empty()).filter(|last| last.id != current);
    last.into_iter().chain(run(current, is_running, false)).collect()
}

/// The logs that are still to be read.
#[derive(Default)]
struct Queue {
    /// Ids of the runs that were queued or passed over, by the uid of their pod.
    seen: HashMap<String, HashSet<String>>,
    waiting: VecDeque<LogSource>,
    /// Keys of the containers of which a run is being read.
    reading: HashSet<String>,
    /// Number of running containers whose logs wait or are being read.
    running: usize,
}

impl Queue {
    /// Queues the new runs of a pod. Of a pod that exists at the start, only the latest are read.
    fn add(&mut self, args: &LogsArgs, pod: &Doc, is_later: bool) -> Result<()> {
        let is_known = self.seen.contains_key(pod.uid());
        let seen = self.seen.entry(pod.uid().to_owned()).or_default();
        for container in containers(args, pod, is_known)? {
            for run in runs(ContainerStatus::new(remote::pods::status(pod, &container))) {
                if seen.insert(run.id.clone()) && (is_later || !run.is_previous) {
                    self.running += usize::from(run.is_running);
                    self.waiting.push_back(LogSource {
                        run: Some(run),
                        is_later,
                        ..LogSource::new(pod, container.clone())
                    });
                }
            }
        }
        Ok(())
    }

    /// Takes the next log to read. A run waits for the one before it, so that their lines do not mix.
    fn start(&mut self) -> Option<LogSource> {
        let is_free = |source: &LogSource| !self.reading.contains(&source.key());
        let at = self.waiting.iter().position(is_free)?;
        let source = self.waiting.remove(at)?;
        self.reading.insert(source.key());
        Some(source)
    }

    /// Notes that a log has ended.
    fn finish(&mut self, source: &LogSource) {
        self.reading.remove(&source.key());
        self.running -= usize::from(source.run.as_ref().is_some_and(|run| run.is_running));
    }
}

/// Follows until the pods have finished; a search and `--wait` have no end. A log that fails is reported, and the others go on.
pub async fn follow(args: &LogsArgs, selection: rpc::Selection, session: &Session) -> Result<()> {
    let listed = session.list(&selection).await?;
    let waits = args.wait || args.is_search();
    if listed.objects.is_empty() && waits {
        terminal::note("No pod matches yet; waiting for one");
    } else if listed.objects.is_empty() {
        terminal::note_no_resources(Some(&session.namespace));
    }

    let mut queue = Queue::default();
    let mut pods = Pods::default();
    for pod in &listed.objects {
        queue.add(args, pod, false)?;
        pods.insert(pod, args);
    }
    args.check_concurrency(queue.running)?;

    let mut events = pin!(watch(selection.clone(), listed.revision, session).fuse());
    let is_pending = |pod: &&Doc| Pod::new(&pod.value).status().phase() == "Pending";
    let starting = Vec::from_iter(listed.objects.iter().filter(is_pending).map(Doc::key));
    let mut causes = pin!(sampan_health::explain(&starting, session, std::future::pending::<()>()));
    let limit = args.max_log_requests();
    let prefix = args.prefix || args.is_search();
    let mut reading = FuturesUnordered::new();
    let mut has_failed = false;
    loop {
        while reading.len() < limit
            && let Some(source) = queue.start()
        {
            reading.push(async move {
                let result = read(args, &source, prefix, session).await;
                (source, result)
            });
        }

        let is_idle = reading.is_empty();
        let next = tokio::select! {
            Some(ended) = reading.next() => Either::Left(ended),
            event = events.next(), if !events.is_done() => Either::Right(event),
            ended = pods.ended(&selection, session), if is_idle && !waits && !events.is_done() => break ended?,
            () = &mut causes, if is_idle && !events.is_done() => continue,
            else => break,
        };

        match next {
            Either::Left((source, result)) => {
                queue.finish(&source);
                if let Some(error) = result.err().filter(|error| !failure::is_not_found(error)) {
                    let why = failure::words(&error);
                    terminal::warn(&format!("{} is no longer followed: {why}", source.label(args)));
                    has_failed = !args.ignore_errors;
                }
            }
            Either::Right(Some(event)) => {
                let event = event?;
                pods.apply(&event, args);
                apply(event, &mut queue, args);
            }
            Either::Right(None) => {}
        }
    }

    if has_failed {
        Err(failure::AlreadyReported.into())
    } else {
        Ok(())
    }
}

/// Watches pods. As a stream, the watch keeps a call that is under way when a log ends.
fn watch(pods: rpc::Selection, revision: u64, session: &Session) -> impl Stream<Item = Result<WatchEvent>> {
    futures::stream::unfold(session.watch(pods, revision), |mut watcher| async move {
        let event = watcher.next().await;
        // A user who may not watch follows only the pods that exist, as with kubectl.
        if event.as_ref().is_err_and(failure::is_forbidden) {
            return None;
        }
        Some((event, watcher))
    })
}

fn apply(event: WatchEvent, queue: &mut Queue, args: &LogsArgs) {
    match event {
        WatchEvent::Added(pod) | WatchEvent::Modified(pod) => {
            let before = queue.running;
            let limit = args.max_log_requests();
            if let Err(error) = queue.add(args, &pod, true) {
                terminal::warn(&failure::words(&error));
            }
            if queue.running > before.max(limit) {
                terminal::warn(&format!(
                    "pod {} waits until one of {limit} logs ends; --max-log-requests raises the limit",
                    pod.name()
                ));
            }
        }
        // A pod whose labels no longer match is reported as deleted too, and may match again.
        WatchEvent::Deleted(pod) if metadata_of(&pod.value).has(ObjectMeta::DELETION_TIMESTAMP) => {
            queue.seen.remove(pod.uid());
        }
        WatchEvent::Deleted(_) | WatchEvent::Synced(_) | WatchEvent::Restarted => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    #[test]
    fn a_run_waits_for_the_one_before_it() {
        let pod = Doc::new(json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web"}})).unwrap();
        let mut queue = Queue::default();
        let sources = ["a", "a", "b"].map(|container| LogSource::new(&pod, container.to_owned()));
        queue.waiting.extend(sources);

        let first = queue.start().unwrap();
        assert_eq!(queue.start().unwrap().container, "b");
        assert!(queue.start().is_none());

        queue.finish(&first);
        assert_eq!(queue.start().unwrap().container, "a");
    }

    #[test]
    fn the_runs_of_a_status() {
        let of = |state: Value, last: Value| {
            let status = json!({"containerID": "b", "state": state, "lastState": last});
            let runs = runs(ContainerStatus::new(&status));
            Vec::from_iter(runs.into_iter().map(|run| (run.id, run.is_running, run.is_previous)))
        };
        let ended = |id: &str| json!({"terminated": {"containerID": id}});
        let run = |id: &str, is_running, is_previous| (id.to_owned(), is_running, is_previous);
        assert!(of(json!({"waiting": {}}), json!({})).is_empty());
        assert_eq!(of(json!({"waiting": {}}), ended("b")), [run("b", false, false)]);
        assert_eq!(of(ended("b"), ended("b")), [run("b", false, false)]);
        let both = [run("a", false, true), run("b", true, false)];
        assert_eq!(of(json!({"running": {}}), ended("a")), both);
    }
}
