//! The directory of a node whose agent does not run, while the machine joins a cluster again. The pods and the stored
//! state of the earlier cluster go; volumes and images stay.
use super::{StartError, actions::stop_signal, directory, record::PodRecord};
use crate::{
    config::{AgentConfig, sweep_network},
    hooks,
    reconcile::{Desired, Index, Role},
    runtime::ShimClient,
};
use futures::future::join_all;
use sampan_container::Store;
use sampan_shim::{ContainerState, Phase, Reply, Request};
use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};
use tokio::time::{sleep, timeout};

/// The files in which an agent stores the state of its cluster, for a start without servers.
const CLUSTER_FILES: [&str; 3] = ["servers", "network.json", "dns.json"];

/// Longest time that a shim may take to answer.
const SHIM_TIMEOUT: Duration = Duration::from_secs(10);

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A node's directory. No agent can start in it while this exists.
pub struct StoppedNode {
    data: PathBuf,
    store: Store,
    /// The forgotten pods, each with its directory.
    pods: Vec<(PathBuf, Desired)>,
    _lock: fs::File,
}

impl StoppedNode {
    /// Locks a node's data directory.
    ///
    /// # Errors
    /// If an agent uses it, or on an I/O error.
    pub async fn lock(data: &Path) -> Result<Self, StartError> {
        let (lock, store) = directory::claim(data).await?;
        Ok(StoppedNode {
            data: data.to_owned(),
            store,
            pods: Vec::new(),
            _lock: lock,
        })
    }

    /// Removes the stored state of the cluster and the records of the pods, and returns the number of pods. The next
    /// agent kills and removes pods without a record before it starts any, so none of them outlives an interrupted join.
    ///
    /// # Errors
    /// If a file cannot be removed.
    pub fn forget_cluster(&mut self) -> Result<usize, StartError> {
        for name in CLUSTER_FILES {
            remove(&self.data, name)?;
        }
        for entry in fs::read_dir(self.data.join("pods")).into_iter().flatten().flatten() {
            let dir = entry.path();
            if let Some(record) = PodRecord::read(&dir) {
                remove(&dir, "record.json")?;
                self.pods.push((dir, Desired::new(Arc::new(record.pod))));
            }
        }
        Ok(self.pods.len())
    }

    /// Stops the forgotten pods within their grace periods, and removes the network that `earlier` describes.
    pub async fn stop_pods(self, earlier: &AgentConfig) {
        join_all(self.pods.iter().map(|(dir, pod)| self.stop_pod(dir, pod))).await;
        sweep_network(earlier);
    }

    async fn stop_pod(&self, dir: &Path, pod: &Desired) {
        let shim_dir = dir.join("shim");
        // Without a shim nothing runs, and the next agent kills one that does not answer.
        let Ok(Ok((shim, states))) = timeout(SHIM_TIMEOUT, ShimClient::connect(&shim_dir, |_| {})).await else {
            return;
        };
        let running = states.iter().filter(|state| state.phase == Phase::Running);
        let (sidecars, others): (Vec<Index>, Vec<Index>) = running
            .filter_map(|state| pod.index_of(&state.name))
            .partition(|index| pod.containers[*index].role == Role::Sidecar);
        let stopping = async {
            for group in [others, sidecars] {
                join_all(group.into_iter().map(|index| self.stop_container(&shim, pod, index))).await;
            }
        };
        let _ = timeout(Duration::from_millis(pod.grace), stopping).await;
        let _ = timeout(SHIM_TIMEOUT, shim.call(Request::Shutdown)).await;
    }

    /// Runs a container's `preStop` hook, sends its stop signal, and waits until it has ended.
    async fn stop_container(&self, shim: &ShimClient, pod: &Desired, index: Index) {
        let Some(container) = pod.container(index) else { return };
        let lifecycle = container.lifecycle.as_ref();
        if let Some(hook) = lifecycle.and_then(|lifecycle| lifecycle.pre_stop.as_ref()) {
            let address = pod.pod.status.as_ref().and_then(|status| status.pod_ip.as_deref());
            // A failed hook does not delay the signal.
            let _ = hooks::run(hook, container, address.unwrap_or_default(), Some(shim)).await;
        }
        let request = Request::Signal {
            container: container.name.clone(),
            signal: stop_signal(&self.store, pod, index).await.unwrap_or(libc::SIGTERM),
        };
        let _ = shim.call(request).await;
        let runs = |state: &ContainerState| state.name == container.name && state.phase == Phase::Running;
        while matches!(shim.call(Request::State).await, Ok(Reply::State { containers }) if containers.iter().any(runs))
        {
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// Removes a file durably, if it exists.
fn remove(dir: &Path, name: &str) -> Result<(), StartError> {
    let path = dir.join(name);
    match fs::remove_file(&path).and_then(|()| fs::File::open(dir)?.sync_all()) {
        Err(source) if source.kind() != io::ErrorKind::NotFound => Err(StartError::Io { path, source }),
        _ => Ok(()),
    }
}
