//! The addresses of pods over their sandboxes. A pod keeps its addresses until it has ended, also over a power cut: the
//! stored Services, names and policies of this node and of others name them.
//!
//! Keeps the invariant N10 of `docs/internals/networking.md`.
use crate::{
    node::{Node, ipam_pod},
    reconcile::Desired,
};
use sampan_atomic_file::{Fsync, ignoring};
use sampan_network::{ClaimError, interfaces::Addresses};
use sampan_tasks::spawn_blocking;
use sampan_tls::files::read_small;
use std::{fs, io, net::Ipv4Addr, path::Path, sync::Arc};

/// The file in a pod's directory with its IPv4 address. The IPv6 address follows from that.
const FILE: &str = "address";

/// Size limit of the file, in bytes.
const MAX_FILE: u64 = 64;

fn read(dir: &Path) -> Option<Ipv4Addr> {
    read_small(&dir.join(FILE), MAX_FILE).ok()??.parse().ok()
}

/// Reserves the recorded address of a pod that has lost its sandbox. Services avoid it until the pod is ready. Blocks.
pub fn reserve(node: &Node, desired: &Desired) {
    if let (Some(network), Some(address)) = (&node.network, read(&node.pod_dir(&desired.uid))) {
        network.reserve(ipam_pod(desired), address);
        set_starting(node, &desired.uid, true);
    }
}

/// Makes Services avoid the addresses of a pod, or ends that.
pub fn set_starting(node: &Node, uid: &str, is_starting: bool) {
    if let Some((network, addresses)) = node.network.as_ref().zip(node.addresses.lock().of(uid)) {
        network.set_starting(addresses, is_starting);
    }
}

/// Returns the addresses of a pod with its own network: those that it has or had, or else new ones.
///
/// # Errors
/// If there are none for it.
pub async fn claim(node: &Arc<Node>, desired: &Desired) -> Result<Addresses, ClaimError> {
    let Some(network) = &node.network else {
        return Ok(node.addresses.lock().claim(&desired.uid)?);
    };
    // Only the status has the address of a pod that was removed with `--stop-pods`, or started by an older agent.
    let status = desired.pod.status.as_ref();
    let last = status.and_then(|status| status.pod_ip.as_deref()?.parse::<Ipv4Addr>().ok());
    if let Some(address) = last {
        let node = node.clone();
        let pod = ipam_pod(desired);
        spawn_blocking(move || {
            if let Some(network) = &node.network {
                network.reserve(pod, address);
            }
        })
        .await?;
    }
    network.claim(ipam_pod(desired)).await
}

/// Records a pod's addresses durably in its directory.
///
/// # Errors
/// If the disk refuses.
pub async fn record(node: &Node, uid: &str, addresses: Addresses) -> io::Result<()> {
    let pods = node.config.pods_dir();
    let dir = node.pod_dir(uid);
    let work = move || {
        if read(&dir) == Some(addresses.v4) {
            return Ok(());
        }
        let path = dir.join(FILE);
        let text = addresses.v4.to_string();
        let temporary = path.with_extension("new");
        sampan_atomic_file::write(&path, &temporary, text.as_bytes(), Fsync::FileAndDirectory)?;
        sampan_atomic_file::sync_dir(&pods)
    };
    spawn_blocking(work).await?
}

/// Releases the addresses of a pod that gets no further sandbox.
pub async fn release(node: Arc<Node>, uid: String) {
    let Some(network) = &node.network else {
        return node.addresses.lock().release(&uid);
    };
    // The file goes first, so that no two pods have a record of one address.
    let path = node.pod_dir(&uid).join(FILE);
    if let Ok(Err(error)) = spawn_blocking(move || ignoring(io::ErrorKind::NotFound, fs::remove_file(path))).await {
        tracing::warn!(uid, %error, "cannot remove the record of a pod's address");
    }
    network.release(&uid).await;
}
