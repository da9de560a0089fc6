//! Measures Kubernetes' objectives: it creates five pods a second, without waiting for the earlier ones, and deletes each
//! once a watch has shown it running. A write's time includes its retries.
use super::{observer, workloads};
use anyhow::Result;
use sampan_api::{DEFAULT_NAMESPACE, Key, Reason, rpc};
use sampan_client::ControlPlane;
use sampan_session::{Session, WriteOptions, failure};
use serde_json::{Value, json};
use std::{
    collections::HashSet,
    pin::pin,
    time::{Duration, Instant},
};
use tokio::{sync::watch, task::JoinSet};

const INTERVAL: Duration = Duration::from_millis(200);

/// While this many pods have not started, no further one is created. They have then missed the objective by far.
const MAX_PENDING: usize = 100;

/// Times in milliseconds.
#[derive(Default)]
pub struct Latencies {
    pub writes: Vec<f64>,
    pub starts: Vec<f64>,
}

#[derive(Clone)]
pub struct Probe {
    session: Session,
    /// The names of the pods that have run.
    running: watch::Receiver<HashSet<String>>,
}

impl Probe {
    pub fn new(session: Session, plane: &ControlPlane) -> Self {
        let (seen, running) = watch::channel(HashSet::new());
        observer::follow(
            plane,
            rpc::Selection::within("pods", DEFAULT_NAMESPACE),
            seen,
            |seen, pod| {
                if pod.field_value("status")["phase"] == "Running" {
                    seen.insert(pod.metadata.name);
                }
            },
        );
        Probe { session, running }
    }

    /// Measures until the work is done, and then waits for the last pods.
    pub async fn during(self, work: impl Future<Output = Result<()>>) -> Result<Latencies> {
        let (mut work, mut ticks, mut pods) = (pin!(work), tokio::time::interval(INTERVAL), JoinSet::new());
        let earlier = self.running.borrow().len();
        loop {
            tokio::select! {
                done = &mut work => break done?,
                _ = ticks.tick() => {}
            }
            let number = earlier + pods.len();
            if number < self.running.borrow().len() + MAX_PENDING {
                pods.spawn(self.clone().run_pod(format!("probe-{number}")));
            }
        }
        let mut latencies = Latencies::default();
        for times in pods.join_all().await {
            let [created, started, deleted] = times?.map(|time| time.as_secs_f64() * 1e3);
            latencies.writes.extend([created, deleted - started]);
            latencies.starts.push(started);
        }
        Ok(latencies)
    }

    /// Returns the times until a pod is created, runs, and is deleted.
    async fn run_pod(mut self, name: String) -> Result<[Duration; 3]> {
        let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": workloads::pod_spec()});
        let began = Instant::now();
        apply(&self.session, &pod).await?;
        let created = began.elapsed();
        self.running.wait_for(|running| running.contains(&name)).await?;
        let started = began.elapsed();
        let request = rpc::DeleteRequest {
            key: Some((&Key::new("pods", DEFAULT_NAMESPACE, &name)).into()),
            ..rpc::DeleteRequest::default()
        };
        match until_answered(|| self.session.delete(request.clone())).await {
            Err(error) if !failure::is_not_found(&error) => Err(error),
            _ => Ok([created, started, began.elapsed()]),
        }
    }
}

/// Applies an object, and returns its revision.
pub async fn apply(session: &Session, object: &Value) -> Result<u64> {
    let written = until_answered(|| session.apply(object, WriteOptions::default())).await?;
    Ok(written.object.map_or(0, |object| object.revision()))
}

/// Repeats a write until a server has decided about it. The time limit of the phase ends the retries.
async fn until_answered<T, F: Future<Output = Result<T>>>(write: impl Fn() -> F) -> Result<T> {
    loop {
        let result = write().await;
        match result.as_ref().map_err(failure::reason) {
            Err(None | Some(Reason::Unavailable | Reason::Timeout | Reason::Internal | Reason::Conflict)) => {}
            _ => return result,
        }
        drop(result);
        tokio::time::sleep(INTERVAL).await;
    }
}
