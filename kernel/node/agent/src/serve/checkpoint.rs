//! Requests for the checkpoint of a container.
use crate::{
    node::Node,
    runtime::{self, ShimClient},
};
use jiff::Timestamp;
use sampan_images::Kind;
use sampan_kubelet_api::ContainerName;
use sampan_shim::Phase;
use sampan_shim_client::checkpoint::{self, CheckpointError, RunningContainer};
use std::{
    io,
    path::PathBuf,
    process::Command,
    time::{Duration, Instant},
};

/// Returns the path of the archive.
pub async fn create(node: &Node, of: &ContainerName, timeout: Duration) -> Result<PathBuf, CheckpointError> {
    let begun = Instant::now();
    let writing = async {
        let running = running_container(node, of).await?;
        let mut criu = Command::new("criu");
        // CRIU must not be killed with the agent's unit.
        node.runtime_cgroup.add_at_spawn(&mut criu)?;
        let dir = node.config.checkpoints_dir();
        let written = sampan_tasks::spawn_blocking(move || checkpoint::write(&running, criu, &dir, begun + timeout));
        written.await.map_err(io::Error::other)?
    };
    let written = tokio::time::timeout(timeout, writing)
        .await
        .unwrap_or(Err(CheckpointError::Timeout));
    node.counters.operation("checkpoint_container", begun, written.is_ok());
    written
}

async fn running_container(node: &Node, of: &ContainerName) -> Result<RunningContainer, CheckpointError> {
    let view = node.views.get(&of.namespace, &of.pod);
    let pods = node.pods().await.unwrap_or_default();
    let uid = view.ok_or(CheckpointError::NotRunning)?.uid;

    let image = pods.iter().find(|(pod, _)| pod.uid == uid).and_then(|(pod, actual)| {
        let index = pod.index_of(&of.container)?;
        actual.containers[index]
            .state
            .is_running()
            .then(|| pod.containers[index].image.clone())
    });
    let image = image.ok_or(CheckpointError::NotRunning)?;
    if node.images.kind(&image) == Some(Kind::Wasm) {
        return Err(CheckpointError::Wasm);
    }

    let (_, states) = ShimClient::connect(&node.shim_dir(&uid), drop).await?;
    let state = states
        .into_iter()
        .find(|one| one.name == of.container && one.phase == Phase::Running);
    let state = state.ok_or(CheckpointError::NotRunning)?;

    Ok(RunningContainer {
        namespace: of.namespace.clone(),
        pod: of.pod.clone(),
        id: runtime::container_hash(&uid, &state.name, state.attempt),
        image,
        started: Timestamp::from_nanosecond(state.started_at.unwrap_or(0).into()).unwrap_or_default(),
        pid: state.pid,
        upper: node.rootfs_dir(&uid).join(&state.name).join("upper"),
        name: state.name,
    })
}
