//! Chooses the pod to evict, in the kubelet's order: pods that use more than they request, then by lowest priority, then by
//! largest excess.
use crate::{
    node::Node,
    pod::priority::{is_critical, priority},
    pressure::{Shortage, Signal},
    reconcile::Desired,
};
use std::cmp::Reverse;

/// Pods with less on disk are not evicted: if something else has filled the disk, their end would free nothing.
const MIN_BYTES: u64 = 1 << 20;
const MIN_INODES: u64 = 200;

/// Returns the pod to evict, and the message for it. Blocks.
pub(super) fn choose(node: &Node, pods: &[Desired], shortage: Shortage) -> Option<(Desired, String)> {
    let signal = shortage.signal;
    let measured = pods.iter().zip(usage(node, pods, signal));
    // The end of a sleeper frees only its files.
    let useful = measured.filter(|(pod, _)| signal.is_of_disk() || !node.keepers.is_asleep(&pod.uid));
    let (pod, used) = first(worth_evicting(useful.collect(), shortage).into_iter(), signal)?;
    let [threshold, available, used, requested] =
        [shortage.threshold, shortage.available, used, request(pod, signal)].map(|amount| signal.quantity(amount));
    let message = format!(
        "The node was low on resource: {}. Threshold quantity: {threshold}, available: {available}. The pod was using \
         {used}, request is {requested}.",
        signal.resource()
    );
    Some((pod.clone(), message))
}

/// Leaves out the pods whose end would not relieve a full disk. If all together cannot end the shortage, only a large pod that
/// uses more than is left remains: it may be about to take the rest.
fn worth_evicting(mut pods: Vec<(&Desired, u64)>, shortage: Shortage) -> Vec<(&Desired, u64)> {
    pods.retain(|(desired, _)| !is_critical(&desired.pod));
    let available = shortage.available;
    let threshold = shortage.threshold;
    if shortage.signal.is_of_disk()
        && pods.iter().map(|(_, used)| used).sum::<u64>() < threshold.saturating_sub(available)
    {
        pods.retain(|(_, used)| *used > available.max(threshold / 10));
    }
    pods
}

fn first<'a>(pods: impl Iterator<Item = (&'a Desired, u64)>, signal: Signal) -> Option<(&'a Desired, u64)> {
    let least = match signal {
        Signal::Space => MIN_BYTES,
        Signal::Inodes => MIN_INODES,
        Signal::Memory | Signal::Pids => 0,
    };
    let candidates = pods.filter(|(desired, used)| *used >= least && !is_critical(&desired.pod));
    candidates.min_by_key(|(desired, used)| {
        let excess = i128::from(*used) - i128::from(request(desired, signal));
        (excess <= 0, priority(&desired.pod), Reverse(excess))
    })
}

fn request(desired: &Desired, signal: Signal) -> u64 {
    let spec = desired.pod.spec.as_ref();
    spec.map_or(0, |spec| sampan_api::quantity::pod_request(spec, signal.resource()))
}

/// Returns what each pod uses. Without cgroups, memory and processes count as 0.
pub(super) fn usage(node: &Node, pods: &[Desired], signal: Signal) -> Vec<u64> {
    let on_disk = pods.iter().map(|pod| node.disk_usage(&pod.uid));
    let cgroups = pods
        .iter()
        .map(|pod| node.current_cgroup(&pod.uid, node.cgroup(&pod.uid)));
    let meter = sampan_shim::CgroupMeter::detect();
    match signal {
        Signal::Memory => cgroups.map(|name| meter.usage(&name).memory.unwrap_or(0)).collect(),
        Signal::Pids => cgroups.map(|name| meter.threads(&name).unwrap_or(0)).collect(),
        Signal::Space => {
            let held = pods.iter().map(|pod| node.held_files(&pod.uid).values().sum::<u64>());
            on_disk.zip(held).map(|(usage, held)| usage.bytes + held).collect()
        }
        Signal::Inodes => on_disk.map(|usage| usage.inodes).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pod::priority::CRITICAL_PRIORITY;
    use serde_json::json;
    use std::sync::Arc;

    #[test]
    fn a_pod_stays_if_no_eviction_would_relieve_the_disk() {
        let pod = Desired::new(Arc::default());
        let left = |used: &[u64], available| {
            let shortage = Shortage {
                signal: Signal::Space,
                available,
                threshold: 200,
            };
            worth_evicting(used.iter().map(|used| (&pod, *used)).collect(), shortage).len()
        };
        assert_eq!([left(&[2], 80), left(&[2], 0), left(&[2, 70], 80)], [0, 0, 0]);
        assert_eq!([left(&[60, 60], 80), left(&[2, 90], 80)], [2, 1]);
    }

    #[test]
    fn pods_above_their_requests_go_first_and_critical_ones_never() {
        let pod = |(name, priority, request, used): (&str, i32, &str, u64)| {
            let container = json!({"name": "c", "resources": {"limits": {"memory": request}}});
            let pod = json!({"metadata": {"name": name}, "spec": {"priority": priority, "containers": [container]}});
            (Desired::new(Arc::new(serde_json::from_value(pod).unwrap())), used)
        };
        let mut pods = Vec::from(
            [
                ("critical", CRITICAL_PRIORITY, "0", 900),
                ("within", -1, "900", 800),
                ("important", 5, "0", 700),
                ("slightly", 0, "500", 510),
                ("greatly", 0, "0", 100),
            ]
            .map(pod),
        );
        let mut order = Vec::new();
        while let Some((next, _)) = first(pods.iter().map(|(pod, used)| (pod, *used)), Signal::Memory) {
            order.push(next.name.clone());
            pods.retain(|(pod, _)| !order.contains(&pod.name));
        }
        assert_eq!(order, ["greatly", "slightly", "important", "within"]);
    }
}
