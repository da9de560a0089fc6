//! Compares a pod's local storage with its limits: `emptyDir` volumes on disk, the writable layers and logs of
//! containers, and the files of the pod that they can write. The messages are the kubelet's.
use super::volumes::is_on_disk;
use k8s_openapi::{
    api::core::v1::{Container, Pod},
    apimachinery::pkg::api::resource::Quantity,
};
use sampan_api::quantity;
use sampan_storage::{HeldFiles, disk_usage};
use std::path::{Path, PathBuf};

/// Directories of a pod. Those of `rootfs` and `logs` have one directory for each container.
pub struct PodDirs {
    pub volumes: PathBuf,
    pub rootfs: PathBuf,
    pub logs: PathBuf,
    /// Other files that containers write: `hosts` and the like, termination messages, and key-value stores.
    pub files: [PathBuf; 3],
    pub held: HeldFiles,
}

/// Returns which limit the pod exceeds, if it does. Blocks.
pub fn excess(pod: &Pod, dirs: &PodDirs) -> Option<String> {
    let spec = pod.spec.as_ref()?;
    let limit = quantity::pod_limit(spec, "ephemeral-storage", quantity::units);
    let held = |name: &str| dirs.held.get(name).copied().unwrap_or(0);
    let mut total = held("");

    for volume in spec.volumes.iter().flatten() {
        let Some(source) = volume.empty_dir.as_ref().filter(|source| is_on_disk(source)) else {
            continue;
        };
        if limit.is_none() && source.size_limit.is_none() {
            continue;
        }
        let used = usage(&dirs.volumes.join(&volume.name)) + held(&volume.name);
        if let Some(size) = source.size_limit.as_ref().filter(|size| exceeds(used, size)) {
            return Some(format!(
                "Usage of EmptyDir volume \"{}\" exceeds the limit \"{}\".",
                volume.name, size.0
            ));
        }
        total += used;
    }

    let limit = limit?;
    let of_container = |container: &Container| {
        [&dirs.rootfs, &dirs.logs]
            .map(|dir| usage(&dir.join(&container.name)))
            .into_iter()
            .sum::<u64>()
    };

    let ephemeral = super::ephemeral::containers(spec);
    let all = spec
        .init_containers
        .iter()
        .flatten()
        .chain(&spec.containers)
        .chain(&ephemeral);
    let used: Vec<_> = all.map(|container| (container, of_container(container))).collect();
    total += used.iter().map(|(_, used)| used).sum::<u64>();
    total += dirs.files.iter().map(|dir| usage(dir)).sum::<u64>();

    if total > limit {
        return Some(format!(
            "Pod ephemeral local storage usage exceeds the total limit of containers {}.",
            quantity::format_bytes(limit)
        ));
    }

    used.into_iter().find_map(|(container, used)| {
        let limit = storage_limit(container)?;
        exceeds(used, limit).then(|| {
            format!(
                "Container {} exceeded its local ephemeral storage limit \"{}\".",
                container.name, limit.0
            )
        })
    })
}

fn bytes(quantity: &Quantity) -> Option<u64> {
    let value = quantity::units(&quantity.0).ok()?;
    u64::try_from(value).ok().filter(|value| *value > 0)
}

fn exceeds(used: u64, limit: &Quantity) -> bool {
    bytes(limit).is_some_and(|limit| used > limit)
}

fn usage(dir: &Path) -> u64 {
    disk_usage(dir).bytes
}

/// Returns the limit of a container's local storage.
pub fn storage_limit(container: &Container) -> Option<&Quantity> {
    container.resources.as_ref()?.limits.as_ref()?.get("ephemeral-storage")
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};
    use std::fs;

    struct Fixture {
        _dir: tempfile::TempDir,
        dirs: PodDirs,
    }

    /// Creates the directories of a pod with 64 KiB in a volume, in a container's layer, and in a termination message.
    fn bench() -> Fixture {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        for path in ["volumes/cache/deep/file", "rootfs/main/upper/file", "termination/main"] {
            fs::create_dir_all(at(path).parent().unwrap()).unwrap();
            fs::write(at(path), vec![1; 64 << 10]).unwrap();
        }
        fs::hard_link(at("volumes/cache/deep/file"), at("volumes/cache/again")).unwrap();
        std::os::unix::fs::symlink("/", at("volumes/cache/link")).unwrap();
        let dirs = PodDirs {
            volumes: at("volumes"),
            rootfs: at("rootfs"),
            logs: at("logs"),
            files: [at("etc"), at("termination"), at("wasm")],
            held: HeldFiles::new(),
        };
        Fixture { _dir: dir, dirs }
    }

    fn message_of(volume: Value, limits: Value) -> Option<String> {
        let main = json!({"name": "main", "resources": {"limits": limits}});
        let spec = json!({"containers": [main], "volumes": [{"name": "cache", "emptyDir": volume}]});
        excess(&serde_json::from_value(json!({"spec": spec})).unwrap(), &bench().dirs)
    }

    #[test]
    fn a_volume_that_is_too_large_is_named() {
        let of = |limit: &str| message_of(json!({"sizeLimit": limit}), json!({}));
        assert_eq!(of("128Ki"), None, "a file with two names counts once");
        let message = "Usage of EmptyDir volume \"cache\" exceeds the limit \"60Ki\".";
        assert_eq!(of("60Ki").as_deref(), Some(message));
        assert_eq!(
            message_of(json!({"sizeLimit": "1Ki", "medium": "Memory"}), json!({})),
            None
        );
    }

    #[test]
    fn layers_and_volumes_count_for_the_pods_limit() {
        let of = |limit: &str| message_of(json!({}), json!({"ephemeral-storage": limit}));
        assert_eq!(of("1Mi"), None);
        let message = "Pod ephemeral local storage usage exceeds the total limit of containers 160Ki.";
        assert_eq!(of("160Ki").as_deref(), Some(message));
    }

    #[test]
    fn ephemeral_containers_count_for_the_pods_limit() {
        let app = json!({"name": "app", "resources": {"limits": {"ephemeral-storage": "100Ki"}}});
        let spec = json!({"containers": [app], "ephemeralContainers": [{"name": "main"}]});
        let pod = serde_json::from_value(json!({"spec": spec})).unwrap();
        let message = "Pod ephemeral local storage usage exceeds the total limit of containers 100Ki.";
        assert_eq!(excess(&pod, &bench().dirs).as_deref(), Some(message));
    }

    #[test]
    fn a_directory_that_a_container_replaced_by_a_link_is_not_measured() {
        let bench = bench();
        let (volume, link) = (bench.dirs.volumes.join("cache"), bench.dirs.volumes.join("swapped"));
        std::os::unix::fs::symlink(&volume, &link).unwrap();
        assert!(usage(&volume) >= 64 << 10);
        assert_eq!(usage(&link), 0);
    }

    #[test]
    fn a_container_has_its_own_limit_within_the_pods() {
        let container =
            |name: &str, limit: &str| json!({"name": name, "resources": {"limits": {"ephemeral-storage": limit}}});
        let spec = json!({"containers": [container("main", "50Ki"), container("other", "1Mi")]});
        let pod = serde_json::from_value(json!({"spec": spec})).unwrap();
        let message = "Container main exceeded its local ephemeral storage limit \"50Ki\".";
        assert_eq!(excess(&pod, &bench().dirs).as_deref(), Some(message));
    }
}
