//! The periodic work on the volumes of running pods: their files follow ConfigMaps and Secrets, and their size is
//! compared with the pod's limits.
use super::node::Node;
use crate::{
    pod::{storage, volumes},
    reconcile::{Desired, Report},
};
use std::sync::Arc;
use tokio::task::spawn_blocking;

/// Brings the files of ConfigMaps, Secrets and the downward API up to date, and reports the result.
pub async fn update(node: Arc<Node>, desired: Desired, ips: Vec<String>) {
    let uid = desired.uid.clone();
    let updated = match node.volume_sources(&desired).await {
        Ok(sources) => {
            let (facts, dir) = (node.facts(ips), node.volumes_dir(&uid));
            let work = move || {
                // The first container sets them up.
                !dir.exists()
                    || volumes::update(&desired.pod, &facts, &sources, &dir)
                        .inspect_err(|error| tracing::warn!(pod = desired.name, %error, "cannot update a volume"))
                        .is_ok()
            };
            spawn_blocking(work).await.unwrap_or(false)
        }
        Err(error) => {
            tracing::debug!(pod = desired.name, %error, "cannot fetch the objects of volumes");
            false
        }
    };
    node.report(
        &uid,
        if updated {
            Report::VolumesUpdated
        } else {
            Report::VolumesFailed
        },
    );
}

/// Compares the pod's local storage with its limits, and reports the result.
pub async fn measure(node: Arc<Node>, desired: Desired) {
    let uid = desired.uid.clone();
    let dirs = storage::PodDirs {
        volumes: node.volumes_dir(&uid),
        rootfs: node.rootfs_dir(&uid),
        logs: node.logs_dir(&uid),
        files: [node.etc_dir(&uid), node.termination_dir(&uid)],
    };
    let measured = spawn_blocking(move || storage::excess(&desired.pod, &dirs)).await;
    let excess = measured.ok().flatten();
    node.report(&uid, Report::StorageMeasured { excess });
}
