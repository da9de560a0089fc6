//! `/metrics/resource`: processor time and memory of the node, its pods and their containers. metrics-server reads it.
use crate::{
    machine,
    node::{Node, Pod, seconds},
};
use sampan_metrics::page::{COUNTER, GAUGE, Page, labels};

/// The node, a pod or a container.
struct Row {
    labels: String,
    cpu_micros: Option<u64>,
    memory: Option<u64>,
    swap: Option<u64>,
}

#[rustfmt::skip]
const NAMES: [[&str; 3]; 3] = [
    ["node_cpu_usage_seconds_total", "node_memory_working_set_bytes", "node_swap_usage_bytes"],
    ["pod_cpu_usage_seconds_total", "pod_memory_working_set_bytes", "pod_swap_usage_bytes"],
    ["container_cpu_usage_seconds_total", "container_memory_working_set_bytes", "container_swap_usage_bytes"],
];

fn add(page: &mut Page, [cpu, memory, swap]: [&'static str; 3], rows: &[Row]) {
    page.metric(COUNTER, cpu, "Processor time, in seconds of one core.");
    for row in rows {
        page.add(&row.labels, row.cpu_micros.map(seconds));
    }
    page.metric(GAUGE, memory, "Memory without inactive file caches.");
    for row in rows {
        page.add(&row.labels, row.memory.map(|bytes| bytes as f64));
    }
    page.metric(GAUGE, swap, "Swap in use.");
    for row in rows {
        page.add(&row.labels, row.swap.map(|bytes| bytes as f64));
    }
}

pub fn text(node: &Node, pods: &[Pod]) -> String {
    let mut page = Page::at(node.agent.now());
    let meter = node.meter();
    let mut of_pods = Vec::new();
    let mut of_containers = Vec::new();
    let mut starts = Vec::new();
    for pod in pods {
        let row = |labels: String, cgroup: &str| {
            let usage = node.agent.usage(&meter, &pod.uid, cgroup);
            Row {
                labels,
                cpu_micros: usage.cpu_micros,
                memory: usage.memory,
                swap: meter.swap(cgroup, &usage),
            }
        };
        let namespace = ("namespace", &*pod.namespace);
        let name = ("pod", &*pod.name);
        of_pods.push(row(labels(&[namespace, name]), &pod.cgroup));
        for container in &pod.containers {
            let labels = labels(&[("container", &*container.name), namespace, name]);
            of_containers.push(row(labels, &container.cgroup));
            starts.push(container.started);
        }
    }

    let (micros, bytes) = machine::usage();
    let of_node = vec![Row {
        labels: String::new(),
        cpu_micros: micros,
        memory: bytes,
        swap: machine::swap().map(|(used, _)| used),
    }];
    for (names, rows) in NAMES.into_iter().zip([&of_node, &of_pods, &of_containers]) {
        add(&mut page, names, rows);
    }

    page.metric(
        GAUGE,
        "container_start_time_seconds",
        "Start of the container, in Unix time.",
    );
    for (row, started) in of_containers.iter().zip(starts) {
        page.add(&row.labels, started as f64 / 1e3);
    }

    page.metric(GAUGE, "container_swap_limit_bytes", "Swap that the container may use.");
    for (row, container) in of_containers.iter().zip(pods.iter().flat_map(|pod| &pod.containers)) {
        page.add(&row.labels, container.limits.swap as f64);
    }

    page.metric(
        GAUGE,
        "resource_scrape_error",
        "1 if the machine could not be measured.",
    );
    page.add("", f64::from(u8::from(micros.is_none() || bytes.is_none())));

    page.text
}
