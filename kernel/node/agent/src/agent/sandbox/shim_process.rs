//! The process of a shim or a keeper: its cgroup, the connection to it, and its end.
use crate::{
    node::{Node, event::AgentEvent},
    runtime::ShimClient,
};
use sampan_shim::ShimInfo;
use sampan_tasks::spawn_blocking;
use std::{io, sync::Arc, time::Duration};

/// Longest time that a shim may take to kill its containers.
pub const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);

/// Moves a new shim or keeper out of the agent's cgroup. Its children inherit that in the hierarchies without controllers.
pub async fn leave_unit(node: &Node, pid: i32) {
    let cgroup = node.runtime_cgroup.clone();
    if let Ok(Err(error)) = spawn_blocking(move || cgroup.add(pid)).await {
        tracing::warn!(%error, "the pod ends with the agent's unit, unless KillMode=process");
    }
}

/// Connects to the pod's shim or keeper, and forwards its events to the pod controller.
///
/// # Errors
/// If the shim does not answer.
pub async fn connect(node: &Arc<Node>, uid: &str) -> io::Result<(ShimClient, Vec<sampan_shim::ContainerState>)> {
    let inputs = node.inputs.clone();
    let of = uid.to_owned();
    let on_event = move |event| drop(inputs.send(AgentEvent::ShimEvent { uid: of.clone(), event }));
    node.keepers.watch(uid, &node.shim_dir(uid), on_event).await
}

/// Waits for the shim to exit, and kills it if it takes too long.
pub fn end_shim(info: ShimInfo) -> io::Result<()> {
    for wait in 0..200 {
        if !info.is_alive() {
            return Ok(());
        }
        if wait == 100
            && let Some(pid) = rustix::process::Pid::from_raw(info.pid)
        {
            let _ = rustix::process::kill_process(pid, rustix::process::Signal::KILL);
        }
        std::thread::sleep(Duration::from_millis(5));
    }
    Err(io::Error::new(
        io::ErrorKind::TimedOut,
        format!("the shim or keeper with pid {} does not exit", info.pid),
    ))
}
