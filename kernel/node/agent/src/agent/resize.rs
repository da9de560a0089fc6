//! Changes the cgroup of a running container.
use super::{container_spec::shim_limits, wasm};
use crate::{
    node::Node,
    pod::limits::limits,
    reconcile::{Desired, Index, ResizeResult},
};

/// Gives a container the requests and limits of its spec. Blocks.
pub fn resize(node: &Node, desired: &Desired, index: Index, changes_memory_limit: bool) -> ResizeResult {
    let container = desired.container(index).cloned().unwrap_or_default();
    let name = &container.name;
    let is_wasm = wasm::spec_file(node, &desired.uid, name).exists();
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
    match sampan_shim::resize_cgroup(&format!("{}/{name}", node.cgroup(&desired.uid)), &limits) {
        Ok(()) => ResizeResult::Done,
        Err(error) => ResizeResult::Failed(format!("cannot resize container {name}: {error}")),
    }
}
