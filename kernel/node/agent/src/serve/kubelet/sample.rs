//! Measures the running containers and the interfaces of pods, for the pages that show them.
use crate::{
    node::Node,
    reconcile::{Actual, Desired, Index, Millis, State},
    serve::usage::details::{self, Direction},
};
use sampan_shim::{CgroupMeter, CgroupUsage};
use std::collections::{HashMap, HashSet};

/// The pods of the node.
pub type Pods = [(Desired, Actual)];

pub fn seconds(micros: u64) -> f64 {
    micros as f64 / 1e6
}

/// A pod with a running container.
pub struct Pod<'a> {
    pub desired: &'a Desired,
    pub cgroup: String,
    /// By the wall clock, as are those of containers.
    pub started: Millis,
    pub containers: Vec<Container<'a>>,
}

pub struct Container<'a> {
    pub index: Index,
    pub name: &'a str,
    pub image: &'a str,
    pub id: &'a str,
    pub cgroup: String,
    pub started: Millis,
    pub usage: CgroupUsage,
}

/// Without root, pods have no cgroups.
pub fn meter(node: &Node) -> CgroupMeter {
    if node.config.rootless {
        return CgroupMeter::default();
    }
    CgroupMeter::for_scrapes()
}

pub fn now(node: &Node) -> Millis {
    node.clock.offsets().wall.of(node.clock.now())
}

/// Returns the pods that have running containers. Blocks.
pub fn running<'a>(node: &Node, pods: &'a Pods, meter: &CgroupMeter) -> Vec<Pod<'a>> {
    let (mut running, mut names) = (Vec::new(), HashSet::new());
    for (desired, actual) in pods {
        let (cgroup, mut containers) = (node.cgroup(&desired.uid), Vec::new());
        for (index, (spec, container)) in desired.containers.iter().zip(&actual.containers).enumerate() {
            let State::Running { since } = container.state else {
                continue;
            };
            let cgroup = format!("{cgroup}/{}", spec.name);
            containers.push(Container {
                index,
                name: &spec.name,
                image: &spec.image,
                id: container.container_id.trim_start_matches("sampan://"),
                started: actual.wall.of(since),
                usage: node.usage(meter, &desired.uid, &cgroup),
                cgroup,
            });
        }
        // A pod that was deleted by force may still run beside its successor, whose series have the same labels.
        if !containers.is_empty() && names.insert((&desired.namespace, &desired.name)) {
            running.push(Pod {
                desired,
                cgroup,
                started: actual.wall.of(actual.start_time.unwrap_or_default()),
                containers,
            });
        }
    }
    running
}

/// The counters of the machine's interfaces: received and sent.
pub struct Interfaces(HashMap<String, [Direction; 2]>);

impl Interfaces {
    /// One file has the node's ends of the veth pairs of all pods.
    pub fn read() -> Self {
        let devices = details::read("/proc/thread-self/net/dev");
        let all = details::interfaces(&devices).map(|(name, counters)| (name.to_owned(), counters));
        Interfaces(all.collect())
    }

    /// Returns the interface of the default route.
    pub fn of_machine(&self) -> Option<(String, [Direction; 2])> {
        let routes = details::read("/proc/thread-self/net/route");
        let name = details::default_interface(&routes)?;
        Some((name.to_owned(), *self.0.get(name)?))
    }

    /// Returns `None` for a pod in the node's network.
    pub fn of_pod(&self, node: &Node, uid: &str) -> Option<[Direction; 2]> {
        let addresses = node.addresses.lock().of(uid)?;
        let [from_pod, to_pod] = *self.0.get(&node.veth(uid, addresses).name())?;
        Some([to_pod, from_pod])
    }
}
