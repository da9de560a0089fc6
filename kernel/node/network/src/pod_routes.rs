//! Restores the node's end of a pod's interface after another program has set it down or removed its route.
use crate::{
    interfaces::{self, Addresses},
    local_pod::LocalPod,
};
use sampan_api::failures::Failure;
use std::{
    collections::{HashMap, HashSet},
    fs,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    time::{Duration, Instant},
};

/// Delay before a check. Each pod that ends causes the same notifications, and the controller learns of its end meanwhile.
const DELAY: Duration = Duration::from_secs(1);

/// Time after which a pod without a route is surely not just ending, even on a busy node.
const TEARDOWN_TIME: Duration = Duration::from_secs(10);

/// Finds the pods without a route.
#[derive(Default)]
pub struct PodRoutes {
    due: Option<Instant>,
    /// The uids of the pods that lacked a route at the last check, and since when.
    suspects: HashMap<String, Instant>,
}

/// The result of a check.
#[derive(Default)]
pub struct Checked {
    pub has_repaired: bool,
    /// Those of the pods whose interface cannot be restored.
    pub failures: Vec<Failure>,
}

impl PodRoutes {
    pub fn suspect(&mut self) {
        self.due.get_or_insert_with(|| Instant::now() + DELAY);
    }

    pub fn due(&self) -> Option<Instant> {
        self.due
    }

    /// Repairs the pods that still lack a route, if a check is due. `owner` and `node` are as in a `VethPair`.
    pub fn check(
        &mut self,
        pods: &mut dyn Iterator<Item = &LocalPod>,
        owner: &str,
        node: Addresses,
    ) -> Option<Checked> {
        self.due.take_if(|due| *due <= Instant::now())?;

        let read = |file: &str| fs::read_to_string(format!("/proc/thread-self/net/{file}"));
        let routed = routed(&read("route").ok()?, &read("ipv6_route").unwrap_or_default());
        let earlier = std::mem::take(&mut self.suspects);
        let mut checked = Checked::default();

        for pod in pods.filter(|pod| pod.addresses.iter().any(|address| !routed.contains(&address))) {
            let since = earlier.get(&pod.uid).copied().unwrap_or_else(Instant::now);
            self.suspects.insert(pod.uid.clone(), since);
            self.suspect();

            // A shared interface outlives its pods, so a restored route would stay behind after a pod's end.
            let is_shared = pod.interface != interfaces::interface_name(owner, &pod.uid);
            if since.elapsed() < if is_shared { TEARDOWN_TIME } else { DELAY } {
                continue;
            }

            match interfaces::restore(owner, &pod.interface, &pod.uid, node, pod.addresses) {
                Ok(()) => {
                    checked.has_repaired = true;
                    self.suspects.remove(&pod.uid);
                }
                Err(_) if since.elapsed() < TEARDOWN_TIME => {}
                Err(error) => {
                    let message = format!("another program has removed the pod's network, so delete the pod: {error}");
                    checked.failures.push(Failure::new("InterfaceMissing", message).about(
                        "Pod",
                        &pod.namespace,
                        &pod.name,
                    ));
                }
            }
        }

        Some(checked)
    }
}

/// Returns the destinations in the files `route` and `ipv6_route` of `/proc/net`. One read serves all pods.
fn routed(v4: &str, v6: &str) -> HashSet<IpAddr> {
    let v4 = v4
        .lines()
        .filter_map(|line| u32::from_str_radix(line.split('\t').nth(1)?, 16).ok());
    let v6 = v6
        .lines()
        .filter_map(|line| u128::from_str_radix(line.get(..32)?, 16).ok());
    let v4 = v4.map(|number| IpAddr::from(Ipv4Addr::from(number.to_ne_bytes())));
    v4.chain(v6.map(|number| Ipv6Addr::from(number).into())).collect()
}
