//! Huge pages: those that the machine has reserved, the limits of containers, and volumes of them.
use k8s_openapi::api::core::v1::{Container, Pod, ResourceRequirements};
use rustix::mount::{MountFlags, mount};
use sampan_api::quantity;
use sampan_kubelet_api::machine::proc_value;
use std::{
    collections::{BTreeMap, BTreeSet},
    ffi::CString,
    fs, io,
    path::Path,
};

/// The name of a resource, before the size of its pages.
pub const PREFIX: &str = "hugepages-";

/// The medium of an `emptyDir`. A dash and the size of the pages may follow.
pub const MEDIUM: &str = "HugePages";

/// Bytes by the size of the pages.
pub type Amounts = BTreeMap<u64, u64>;

/// Returns the reserved pages of each size that the kernel has.
pub fn of_machine() -> Amounts {
    let entries = fs::read_dir("/sys/kernel/mm/hugepages").into_iter().flatten().flatten();
    let sizes = entries.filter_map(|entry| {
        let name = entry.file_name().into_string().ok()?;
        let size = name.strip_prefix(PREFIX)?.strip_suffix("kB")?.parse::<u64>().ok()? << 10;
        let count = proc_value(entry.path().join("nr_hugepages").to_str()?, "")?;
        Some((size, size * count))
    });
    sizes.collect()
}

fn bytes(text: &str) -> Option<u64> {
    quantity::units(text).ok()?.try_into().ok()
}

fn limits(resources: Option<&ResourceRequirements>) -> Amounts {
    let all = quantity::entries(resources.and_then(|resources| resources.limits.as_ref()));
    all.filter_map(|(name, amount)| Some((bytes(name.strip_prefix(PREFIX)?)?, bytes(amount)?)))
        .collect()
}

/// Returns the limits in a pod's own resources.
pub fn of_pod(pod: &Pod) -> Amounts {
    limits(pod.spec.as_ref().and_then(|spec| spec.resources.as_ref()))
}

/// Returns a container's limits: its own, or else the pod's, or else 0, since the reserved pages are promised to others.
pub fn of_container(pod: &Pod, container: &Container, of_machine: &Amounts) -> Amounts {
    let reserved = of_machine.iter().filter(|(_, amount)| **amount > 0);
    let mut all: Amounts = reserved.map(|(size, _)| (*size, 0)).collect();
    all.extend(of_pod(pod).into_iter().chain(limits(container.resources.as_ref())));
    all
}

fn page_size(pod: &Pod, medium: &str) -> io::Result<u64> {
    let containers = pod.spec.iter().flat_map(quantity::containers);
    let all = containers
        .flat_map(|(_, container)| limits(container.resources.as_ref()))
        .chain(of_pod(pod));
    let is_named = |size: &u64| {
        medium
            .split_once('-')
            .is_none_or(|(_, named)| bytes(named) == Some(*size))
    };
    let sizes: BTreeSet<u64> = all.map(|(size, _)| size).filter(is_named).collect();
    let why = match Vec::from_iter(sizes)[..] {
        [size] => return Ok(size),
        [] => "the pod has no limit of such huge pages",
        _ => "the pod has huge pages of several sizes: name one, as in HugePages-2Mi",
    };
    Err(io::Error::other(format!("medium {medium}: {why}")))
}

/// Mounts an `emptyDir`. `options` are those that tmpfs has, too.
///
/// # Errors
/// Unless the pod asks for one size of pages that fits the medium, and the kernel has it.
pub fn mount_volume(pod: &Pod, medium: &str, place: &Path, options: &str) -> io::Result<()> {
    let options = CString::new(format!("{options},pagesize={}", page_size(pod, medium)?))?;
    let flags = MountFlags::NOSUID | MountFlags::NODEV;
    Ok(mount("nodev", place, "hugetlbfs", flags, options.as_c_str())?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn limits_come_from_the_container_then_the_pod_and_are_otherwise_zero() {
        let container = json!({"name": "c", "resources": {"limits": {"hugepages-2Mi": "4Mi"}}});
        let own = json!({"limits": {"hugepages-2Mi": "8Mi", "hugepages-1Gi": "1Gi"}});
        let pod: Pod = serde_json::from_value(json!({"spec": {"resources": own, "containers": [container]}})).unwrap();
        let machine = Amounts::from([(64 << 10, 1 << 20), (32 << 20, 0)]);
        let found = of_container(&pod, &pod.spec.as_ref().unwrap().containers[0], &machine);
        assert_eq!(
            found,
            Amounts::from([(64 << 10, 0), (2 << 20, 4 << 20), (1 << 30, 1 << 30)])
        );
        let sizes = ["HugePages-2Mi", "HugePages", "HugePages-64Ki"].map(|medium| page_size(&pod, medium).ok());
        assert_eq!(sizes, [Some(2 << 20), None, None]);
    }
}
