//! The automatic volume with the token of a pod's ServiceAccount, for pods whose spec does not have it.
use k8s_openapi::api::core::v1::{self as core, Pod};
use sampan_api::{
    decode,
    service_account::{self, MOUNT_PATH, VOLUME_PREFIX},
};
use std::path::Path;

/// The name of the volume that the node adds.
pub const IMPLICIT_VOLUME: &str = "kube-api-access-node";

/// Returns whether a volume is the automatic one, whether the servers or the node have added it.
pub fn is_automatic(volume: &core::Volume) -> bool {
    volume.name.starts_with(VOLUME_PREFIX) && volume.projected.is_some()
}

/// Returns whether the containers of a pod get a token without a mount of their own.
pub fn automounts(spec: &core::PodSpec) -> bool {
    spec.automount_service_account_token != Some(false)
}

/// Returns whether a container leaves room for the volume. No mount point can be made below a read-only mount.
fn has_room(container: &core::Container) -> bool {
    // Most images link /var/run to /run.
    let paths = [MOUNT_PATH, MOUNT_PATH.trim_start_matches("/var")].map(Path::new);
    !container.volume_mounts.iter().flatten().any(|mount| {
        let is_above = |path: &Path| mount.read_only == Some(true) && path.starts_with(&mount.mount_path);
        paths
            .iter()
            .any(|path| is_above(path) || Path::new(&mount.mount_path).starts_with(path))
    })
}

/// Returns a pod with the volume in all init and main containers, or None if nothing is to be added.
pub fn with_volume(pod: &Pod) -> Option<Pod> {
    let spec = pod.spec.as_ref().filter(|spec| automounts(spec))?;
    spec.init_containers
        .iter()
        .flatten()
        .chain(&spec.containers)
        .find(|container| has_room(container))?;
    let mut pod = pod.clone();
    let spec = pod.spec.as_mut()?;
    let volumes = spec.volumes.get_or_insert_default();
    if !volumes.iter().any(|volume| volume.name.starts_with(VOLUME_PREFIX)) {
        volumes.push(decode::from_value(&service_account::volume(IMPLICIT_VOLUME)).ok()?);
    }
    let name = &volumes.iter().find(|volume| is_automatic(volume))?.name;
    let containers = spec.init_containers.iter_mut().flatten().chain(&mut spec.containers);
    for container in containers.filter(|container| has_room(container)) {
        container.volume_mounts.get_or_insert_default().push(core::VolumeMount {
            name: name.clone(),
            mount_path: MOUNT_PATH.to_owned(),
            read_only: Some(true),
            ..core::VolumeMount::default()
        });
    }
    Some(pod)
}
