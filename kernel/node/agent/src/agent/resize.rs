//! Changes the cgroup of a running container.
use super::{container_spec::shim_limits, wasm};
use crate::{
    node::Node,
    pod::limits::limits,
    reconcile::{Desired, Index, ResizeResult},
};
use sampan_keeper::protocol::Request;
use tokio::task::spawn_blocking;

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
    let limits = match limits(&desired.pod, &container, node.identity.memory) {
        Ok(limits) if is_wasm => wasm::runner_limits(node, &limits),
        Ok(limits) => shim_limits(&limits),
        Err(error) => return ResizeResult::Infeasible(error.message),
    };
    let resized = if let Some(keeper) = node.keepers.of(&desired.uid) {
        let answer = keeper.call(&desired.uid, Request::Resize(limits)).await;
        answer.map(drop).map_err(|error| error.to_string())
    } else {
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
