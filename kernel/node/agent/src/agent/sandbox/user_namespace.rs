//! The agent's part of `hostUsers: false`: the pod's range of ids, and the network namespace that its shim creates.
use crate::{config::AgentConfig, node::Node};
use sampan_shim::{ShimInfo, id_ranges};
use sampan_tasks::spawn_blocking;
use std::{fs::File, io, path::Path};

/// Returns the node's id of a pod's root.
pub async fn claim_range(config: &AgentConfig, uid: &str) -> io::Result<u32> {
    let pods = config.pods_dir();
    let uid = uid.to_owned();
    let count = config.pods.ids_per_pod.0;

    let claimed = spawn_blocking(move || id_ranges::claim(&pods, &uid, count, Path::new("/etc"))).await?;
    claimed.map_err(io::Error::other)
}

/// Frees the range of a pod that has ended. After a failure it is freed with the pod's directory.
pub async fn release_range(node: &Node, uid: &str) {
    let pod = node.pod_dir(uid);
    let shim = node.shim_dir(uid);

    // The shim's directory stays while any process of the pod does.
    let _ = spawn_blocking(move || (!shim.exists()).then(|| id_ranges::release(&pod))).await;
}

/// Opens the network namespace of a shim.
pub fn network_of(shim: &ShimInfo) -> io::Result<File> {
    let opened = File::open(format!("/proc/{}/ns/net", shim.pid));
    // Another process may have got the pid.
    if shim.is_alive() {
        opened
    } else {
        Err(io::Error::other("the pod's shim has ended"))
    }
}
