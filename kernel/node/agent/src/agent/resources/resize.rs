//! Changes the cgroup of a running container, and that of its pod.
use crate::{
    agent::{container_spec::shim_limits, wasm},
    node::Node,
    pod::huge_pages,
    reconcile::{Desired, Index, ResizeResult},
};
use parking_lot::Mutex;
use sampan_keeper::protocol::Request;
use sampan_tasks::spawn_blocking;
use std::io;

/// Gives a container the requests and limits of its spec.
pub async fn resize(node: &Node, desired: &Desired, index: Index, changes_memory_limit: bool) -> ResizeResult {
    let container = desired.container(index).cloned().unwrap_or_default();
    let name = &container.name;
    let is_wasm = tokio::fs::metadata(wasm::spec_file(node, &desired.uid, name))
        .await
        .is_ok();
    if is_wasm && changes_memory_limit {
        return ResizeResult::Infeasible(format!(
            "container {name}: a Wasm workload gets its memory limit when it starts: set its resizePolicy for memory to \
             RestartContainer"
        ));
    }

    // Without root there are no cgroups, at the start of a container as now.
    if node.config.rootless {
        return ResizeResult::Done;
    }
    let limits = match node.limits(desired, &container) {
        Ok(limits) if is_wasm => wasm::runner_limits(node, &limits),
        Ok(limits) => shim_limits(&limits),
        Err(error) => return ResizeResult::Infeasible(error.message),
    };

    let resized = if let Some(keeper) = node.keepers.of(&desired.uid) {
        let answer = keeper.call(&desired.uid, Request::Resize(limits)).await;
        answer.map(drop).map_err(|error| error.to_string())
    } else {
        if let Err(error) = limit_pod(node, desired, true, 0).await {
            return ResizeResult::Failed(error.to_string());
        }
        let cgroup = format!("{}/{name}", node.cgroup(&desired.uid));
        let work = move || sampan_shim::resize_cgroup(&cgroup, &limits).map_err(|error| error.to_string());
        spawn_blocking(work)
            .await
            .unwrap_or_else(|error| Err(error.to_string()))
    };

    match resized {
        Ok(()) => ResizeResult::Done,
        Err(error) => ResizeResult::Failed(format!("cannot resize container {name}: {error}")),
    }
}

/// Gives a pod the limits of its spec, after its containers.
pub async fn resize_pod(node: &Node, desired: &Desired) -> ResizeResult {
    match limit_pod(node, desired, false, 0).await {
        Ok(()) => ResizeResult::Done,
        Err(error) => ResizeResult::Failed(error.to_string()),
    }
}

/// Calls [`sampan_shim::limit_pod_cgroup`] if the pod has limits and a cgroup. It leaves room for the Wasm runners whose
/// specs are written, and for at least `min_runners`.
pub async fn limit_pod(node: &Node, desired: &Desired, before_container: bool, min_runners: u64) -> io::Result<()> {
    // Of containers that start together, the last writer must have counted all runners.
    static WRITING: Mutex<()> = Mutex::new(());
    let limits = node.pod_limits(desired);
    let Some(mut limits) = limits.filter(|_| !node.config.rootless && !desired.is_dormant) else {
        return Ok(());
    };

    let cgroup = node.cgroup(&desired.uid);
    let huge_pages = huge_pages::of_pod(&desired.pod);
    let files = Vec::from_iter(
        desired
            .containers
            .iter()
            .map(|spec| wasm::spec_file(node, &desired.uid, &spec.name)),
    );
    let shim = node.shim_dir(&desired.uid);

    let work = move || {
        let _writing = WRITING.lock();
        let runners = min_runners.max(files.iter().filter(|file| file.exists()).count() as u64);
        limits.memory = limits
            .memory
            .map(|memory| memory.saturating_add(runners * wasm::RUNNER_MEMORY));
        let limits = sampan_shim::Limits {
            huge_pages,
            ..shim_limits(&limits)
        };

        let written = sampan_shim::limit_pod_cgroup(&cgroup, &limits, before_container);
        // The pod may have been removed just before this has created its cgroup.
        if before_container && crate::runtime::alive(&shim).is_none() {
            sampan_shim::sweep_cgroups(&cgroup)?;
        }
        written
    };

    let written = spawn_blocking(work).await?;
    written.map_err(|error| io::Error::other(format!("cannot set the limits of the pod: {error}")))
}
