//! The logs of a pod, or of all pods of a workload, in one response. Containers that start later are added.
use crate::{
    objects::{self, Target},
    response::{self, Chunks, Response},
    streams::{RETRY_DELAY, is_final},
};
use anyhow::{Context, Result};
use futures::{StreamExt, stream};
use sampan_api::{Reason, rpc, views::ContainerStatus};
use sampan_manifests::doc::Doc;
use sampan_session::{Session, WatchEvent, Watcher, failure};
use serde::Deserialize;
use serde_json::json;
use std::collections::{HashMap, HashSet};
use tokio::{sync::mpsc, time::sleep};

/// Number of earlier lines that a log begins with.
const TAIL: u32 = 1000;

/// Logs that are read at a time. Further ones wait for the end of one.
const MAX_OPEN: usize = 50;

/// Bytes after which a line is cut.
const MAX_LINE: usize = 64 << 10;

const JOB_NAME: &str = "job-name";

#[derive(Deserialize)]
pub struct Logs {
    target: Target,
    /// Empty stands for all.
    container: String,
    previous: bool,
    /// Unless it is empty, the nodes search their whole logs for this text.
    grep: String,
}

/// Returns lines of JSON. Those about the `run` of a container have its `lines` with their times, its `error`, or its `state`:
/// `waiting` with its `pod` and `container`, `open` before its first lines and their repetition, or `ended`. An `error` without a
/// run is about the list of pods, and is empty once that is read. `isNodeDown` comes with each change of a `pod`.
pub async fn stream(logs: Logs, session: Session) -> Result<Response> {
    let owner = logs.target.get(&session).await?;
    Ok(response::streamed(move |chunks| async move {
        let reader = Reader {
            logs,
            owner,
            session,
            chunks,
        };
        let (queue, mut queued) = mpsc::unbounded_channel();
        let requests = stream::poll_fn(|context| queued.poll_recv(context));
        let reading = requests.for_each_concurrent(MAX_OPEN, |run| reader.follow(run));
        tokio::join!(reader.find_runs(queue), reading);
    }))
}

/// The id of a container's run, and the request for its log.
type Run = (String, rpc::LogsRequest);

struct Reader {
    logs: Logs,
    owner: Doc,
    session: Session,
    chunks: Chunks,
}

impl Reader {
    async fn find_runs(&self, queue: mpsc::UnboundedSender<Run>) {
        let mut seen = HashMap::new();
        while let Err(error) = self.watch_pods(&mut seen, &queue).await {
            self.chunks.line(json!({"error": failure::words(&error)})).await;
            if is_final(&error) {
                return;
            }
            sleep(RETRY_DELAY).await;
        }
    }

    fn watcher(&self) -> Result<Watcher> {
        let labels = match self.owner.built_in_kind() {
            "Pod" => return Ok(self.session.watch_object(&self.owner.key(), 0)),
            "CronJob" => JOB_NAME.to_owned(),
            _ => objects::pod_selector(&self.owner).context("this object selects no pods")?,
        };
        let selection = rpc::Selection::within("pods", self.owner.namespace()).with_labels(labels);
        Ok(self.session.watch(selection, 0))
    }

    /// Queues each run once. `seen` has their ids by the UID of the pod.
    async fn watch_pods(
        &self,
        seen: &mut HashMap<String, HashSet<String>>,
        queue: &mpsc::UnboundedSender<Run>,
    ) -> Result<()> {
        let mut watcher = self.watcher()?;
        loop {
            match watcher.next().await? {
                WatchEvent::Added(pod) | WatchEvent::Modified(pod) if belongs_to(&pod, &self.owner) => {
                    // The log of a dead node stays open until its connection times out.
                    let is_down = pod.object().condition("Ready").reason() == "NodeNotReady";
                    self.chunks
                        .line(json!({"pod": pod.name(), "isNodeDown": is_down}))
                        .await;

                    let seen = seen.entry(pod.uid().to_owned()).or_default();
                    let runs = objects::container_statuses(&pod).filter_map(|status| self.run(&pod, status));
                    for (run, request) in runs.filter(|(run, _)| seen.insert(run.clone())) {
                        let line =
                            json!({"run": run, "state": "waiting", "pod": request.pod, "container": request.container});
                        self.chunks.line(line).await;
                        // The receiver lives as long as this future.
                        let _ = queue.send((run, request));
                    }
                }
                // A pod whose labels no longer match is reported as deleted too, and may match again.
                WatchEvent::Deleted(pod) if pod.metadata().deletion_timestamp().is_some() => {
                    drop(seen.remove(pod.uid()))
                }
                WatchEvent::Synced(_) => self.chunks.line(json!({"error": ""})).await,
                _ => {}
            }
        }
    }

    /// Returns the wanted run of a container, if it has begun.
    fn run(&self, pod: &Doc, status: ContainerStatus<'_>) -> Option<Run> {
        let logs = &self.logs;
        let container = status.name();
        let id = if logs.previous || status.state().waiting().is_set() {
            status.last_state().terminated().container_id()
        } else {
            status.container_id()
        };
        if id.is_empty() || !["", container].contains(&logs.container.as_str()) {
            return None;
        }

        let request = rpc::LogsRequest {
            namespace: pod.namespace().to_owned(),
            pod: pod.name().to_owned(),
            container: container.to_owned(),
            container_id: id.to_owned(),
            follow: !logs.previous,
            previous: logs.previous,
            tail: logs.grep.is_empty().then_some(TAIL),
            grep: logs.grep.clone(),
            timestamps: true,
            ..rpc::LogsRequest::default()
        };
        Some((format!("{}/{id}", pod.uid()), request))
    }

    async fn follow(&self, (run, request): Run) {
        while let Err(error) = self.read(&run, request.clone()).await {
            if failure::is_not_found(&error) {
                break;
            }
            self.chunks
                .line(json!({"run": run, "error": failure::words(&error)}))
                .await;
            if is_final(&error) || failure::reason(&error) == Some(Reason::Expired) {
                return;
            }
            sleep(RETRY_DELAY).await;
        }
        self.chunks.line(json!({"run": run, "state": "ended"})).await;
    }

    async fn read(&self, run: &str, request: rpc::LogsRequest) -> Result<()> {
        let mut log = self.session.logs(request).await?;
        self.chunks.line(json!({"run": run, "state": "open"})).await;

        let mut rest = Vec::new();
        while let Some(chunk) = log.next().await? {
            self.chunks
                .line(json!({"run": run, "lines": lines(&mut rest, &chunk)}))
                .await;
        }
        if !rest.is_empty() {
            self.chunks
                .line(json!({"run": run, "lines": lines(&mut rest, b"\n")}))
                .await;
        }
        Ok(())
    }
}

/// A CronJob has no selector. Its Jobs have its name and a number.
fn belongs_to(pod: &Doc, owner: &Doc) -> bool {
    let job = pod.metadata().labels().get(JOB_NAME).unwrap_or_default();
    let is_scheduled = |(name, time): (&str, &str)| name == owner.name() && time.parse::<u64>().is_ok();
    owner.built_in_kind() != "CronJob" || job.rsplit_once('-').is_some_and(is_scheduled)
}

/// Returns the lines that a chunk completes. `rest` keeps the start of the next.
fn lines(rest: &mut Vec<u8>, chunk: &[u8]) -> Vec<String> {
    let mut whole = Vec::new();
    for piece in chunk.split_inclusive(|byte| *byte == b'\n') {
        rest.extend_from_slice(&piece[..piece.len().min(MAX_LINE - rest.len())]);
        if piece.ends_with(b"\n") {
            let line = String::from_utf8_lossy(rest);
            whole.push(
                line.strip_suffix('\n')
                    .map_or_else(|| format!("{line} [cut]"), str::to_owned),
            );
            rest.clear();
        }
    }
    whole
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_joined_over_chunks_and_long_ones_are_cut() {
        let mut rest = Vec::new();
        assert_eq!(lines(&mut rest, b"a\n\xc3"), ["a"]);
        assert_eq!(lines(&mut rest, b"\xa4\n\n"), ["ä", ""]);
        assert!(lines(&mut rest, "x".repeat(2 * MAX_LINE).as_bytes()).is_empty());
        assert_eq!(
            lines(&mut rest, b"x\nb\n"),
            ["x".repeat(MAX_LINE) + " [cut]", "b".to_owned()]
        );
    }

    #[test]
    fn a_cron_job_has_only_the_pods_of_its_own_jobs() {
        let owner =
            Doc::new(json!({"apiVersion": "batch/v1", "kind": "CronJob", "metadata": {"name": "mail"}})).unwrap();
        let found = ["mail-29000000", "mail-all-29000000", "mail-all"].map(|job| {
            let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"labels": {JOB_NAME: job}}});
            belongs_to(&Doc::new(pod).unwrap(), &owner)
        });
        assert_eq!(found, [true, false, false]);
    }
}
