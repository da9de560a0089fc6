//! Reads the use of network and disk by the node and its pods, and their pressure.
use crate::{node::Node, runtime};
use sampan_api::rpc;
use sampan_kubelet_api::machine::{POD_INTERFACE, default_interface, interfaces, read};

/// Adds the details to a sample. Blocks.
pub fn add(node: &Node, usage: &mut rpc::NodeUsage) {
    let pressure = ["cpu", "memory", "io"].map(|resource| read(&format!("/proc/pressure/{resource}")));
    let routes = read("/proc/thread-self/net/route");
    let traffic = default_interface(&routes).and_then(|name| traffic(&read("/proc/thread-self/net/dev"), name));
    let disk = rustix::fs::statvfs(node.config.pods_dir()).ok();
    let disk = disk.map(|disk| disk.f_blocks.saturating_sub(disk.f_bfree).saturating_mul(disk.f_frsize));
    usage.details = Some(details(traffic, disk, &pressure));
    let meter = sampan_shim::CgroupMeter::detect();
    for pod in &mut usage.pods {
        let disk = node.disk_usage(&pod.uid).bytes;
        let pressure = meter.pressure(&node.current_cgroup(&pod.uid, node.cgroup(&pod.uid)));
        pod.details = Some(details(traffic_of_pod(node, &pod.uid), Some(disk), &pressure));
    }
}

fn details(traffic: Option<(u64, u64)>, disk_bytes: Option<u64>, [cpu, memory, io]: &[String; 3]) -> rpc::UsageDetails {
    rpc::UsageDetails {
        received_bytes: traffic.map(|(received, _)| received),
        sent_bytes: traffic.map(|(_, sent)| sent),
        disk_bytes,
        cpu_pressure: stalled(cpu),
        memory_pressure: stalled(memory),
        io_pressure: stalled(io),
    }
}

/// Returns `None` for a pod in the node's network.
fn traffic_of_pod(node: &Node, uid: &str) -> Option<(u64, u64)> {
    traffic(&runtime::read_proc_net(&node.shim_dir(uid), "dev")?, POD_INTERFACE)
}

/// Returns the bytes that an interface has received and sent.
fn traffic(devices: &str, interface: &str) -> Option<(u64, u64)> {
    let (_, [received, sent]) = interfaces(devices).find(|(name, _)| *name == interface)?;
    Some((received[0], sent[0]))
}

/// Returns `some avg10` of pressure stall information.
fn stalled(text: &str) -> Option<f32> {
    text.strip_prefix("some avg10=")?.split(' ').next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_texts_of_the_kernel_are_read() {
        let routes = "Iface\tDestination\tGateway\nvpn\t00000000\t0100000A\t0003\t0\t0\t0\t00000080\t0\n\
                      ens3\t00000000\t0100000A\t0003\t0\t0\t0\t00000000\t0\n";
        assert_eq!(default_interface(routes), Some("ens3"));
        let devices = "Inter-|   Receive\n    lo: 1 1 0 0 0 0 0 0 1 1\n  eth0:700 5 0 0 0 0 0 0 900 6 0 0 0 0 0 0\n";
        assert_eq!(
            (traffic(devices, "eth0"), traffic(devices, "eth1")),
            (Some((700, 900)), None)
        );
        let pressure = "some avg10=1.50 avg60=0.20 avg300=0.00 total=9\nfull avg10=0.10 avg60=0.00\n";
        assert_eq!((stalled(pressure), stalled("")), (Some(1.5), None));
    }
}
