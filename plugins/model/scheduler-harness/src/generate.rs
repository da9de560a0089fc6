//! Generates traces from a seed.
use super::{NodeShape, PodShape, Step, TaintShape, TolerationShape, Trace, node, pod};
use cluster_model::Rng;

const ZONE: &str = "topology.kubernetes.io/zone";
const ZONES: [&str; 3] = ["a", "b", "c"];

impl Trace {
    /// Generates a trace with about `nodes` nodes and `pods` pods. Nodes differ in size, some are tainted, and some are
    /// cordoned or removed later. Pods belong to some dozens of owners, differ in their requests, and some of them end.
    pub fn generate(seed: u64, nodes: u32, pods: u32) -> Self {
        let mut rng = Rng::new(seed);
        let mut steps: Vec<Step> = (1..=nodes).map(|id| Step::Node(random_node(&mut rng, id))).collect();
        let mut came = 0;
        let mut last_node = nodes;
        let mut alive: Vec<u32> = Vec::new();
        while came < pods {
            let count = (1 + rng.below(40) as u32).min(pods - came);
            steps.push(Step::Pods {
                count,
                together: count < 16 && rng.chance(30),
                pod: random_pod(&mut rng, last_node),
            });
            alive.extend(came + 1..=came + count);
            came += count;
            if rng.chance(40) && !alive.is_empty() {
                let most = rng.below(30).min(alive.len());
                let mut some: Vec<u32> = (0..most).map(|_| alive.swap_remove(rng.below(alive.len()))).collect();
                some.sort_unstable();
                steps.push(Step::Ended(some));
            }
            if rng.chance(8) {
                steps.push(change_of_nodes(&mut rng, &mut last_node));
            }
        }
        Trace { steps }
    }
}

fn change_of_nodes(rng: &mut Rng, last_node: &mut u32) -> Step {
    let known = 1 + rng.below(*last_node as usize) as u32;
    match rng.below(4) {
        0 => Step::NodeGone(name(known)),
        1 => {
            *last_node += 1;
            Step::Node(random_node(rng, *last_node))
        }
        _ => Step::Node(NodeShape {
            unschedulable: rng.chance(50),
            ready: rng.chance(80),
            ..random_node(rng, known)
        }),
    }
}

fn name(id: u32) -> String {
    format!("node-{id}")
}

/// Creates a node like those of the benchmarks, with small random differences.
pub fn random_node(rng: &mut Rng, id: u32) -> NodeShape {
    let mut shape = node(&name(id))
        .label("kubernetes.io/hostname", &name(id))
        .label(ZONE, rng.one(&ZONES));
    if rng.chance(20) {
        shape = shape
            .milli_cpu(rng.one(&[2000, 8000]))
            .memory(rng.one(&[8 << 30, 64 << 30]));
    }
    if rng.chance(5) {
        shape.extended.insert("example.com/gpu".to_owned(), rng.one(&[1, 4]));
    }
    if rng.chance(10) {
        shape.taints.push(TaintShape {
            key: rng.one(&["dedicated", "spot"]).to_owned(),
            value: String::new(),
            effect: rng.one(&["NoSchedule", "PreferNoSchedule", "NoExecute"]).to_owned(),
        });
    }
    shape
}

/// Creates a pod of one of some dozens of owners.
pub fn random_pod(rng: &mut Rng, nodes: u32) -> PodShape {
    let app = rng.below(40);
    let mut shape = pod()
        .owner(&format!("uid-{app}"))
        .label("app", &format!("app-{app}"))
        .milli_cpu(rng.one(&[0, 50, 100, 250, 1000]))
        .memory(rng.one(&[0, 128 << 20, 500 << 20, 2 << 30]));
    if rng.chance(10) {
        shape.owner.clear();
    }

    if rng.chance(10) {
        shape = shape.node_selector(ZONE, rng.one(&ZONES));
    }
    if rng.chance(5) {
        let zones = ZONES.iter().filter(|_| rng.chance(60)).map(|zone| (*zone).to_owned());
        shape.node_affinity.insert(ZONE.to_owned(), zones.collect());
    }
    if rng.chance(10) {
        shape.tolerations.push(TolerationShape {
            key: rng.chance(80).then(|| "dedicated".to_owned()),
            ..TolerationShape::default()
        });
    }

    if rng.chance(3) {
        shape = shape.host_port(rng.one(&[80, 443]));
    }
    if rng.chance(3) {
        shape.extended.insert("example.com/gpu".to_owned(), 1);
    }

    if rng.chance(2) {
        shape = shape.pinned(&name(1 + rng.below(nodes as usize) as u32));
    }
    shape.priority = rng.one(&[0, 0, 0, 0, 10]);
    shape
}
