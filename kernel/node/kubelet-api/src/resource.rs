//! `/metrics/resource`: processor time and memory of the node, its pods and their containers. metrics-server reads it.
use crate::{
    machine,
    node::{Node, Pod, seconds},
};
use sampan_metrics::page::{COUNTER, GAUGE, Page, labels};
use sampan_shim::CgroupUsage;

pub fn text(node: &Node, pods: &[Pod]) -> String {
    let (mut page, meter) = (Page::at(node.agent.now()), node.meter());
    let (mut of_pods, mut of_containers, mut starts) = (Vec::new(), Vec::new(), Vec::new());
    for pod in pods {
        let (namespace, name) = (("namespace", &*pod.namespace), ("pod", &*pod.name));
        of_pods.push((
            labels(&[namespace, name]),
            node.agent.usage(&meter, &pod.uid, &pod.cgroup),
        ));
        for container in &pod.containers {
            of_containers.push((
                labels(&[("container", &*container.name), namespace, name]),
                node.agent.usage(&meter, &pod.uid, &container.cgroup),
            ));
            starts.push(container.started);
        }
    }
    let mut add = |[cpu, memory]: [&'static str; 2], series: &[(String, Option<u64>, Option<u64>)]| {
        page.metric(COUNTER, cpu, "Processor time, in seconds of one core.");
        for (labels, micros, _) in series {
            page.add(labels, micros.map(seconds));
        }
        page.metric(GAUGE, memory, "Memory without inactive file caches.");
        for (labels, _, bytes) in series {
            page.add(labels, bytes.map(|bytes| bytes as f64));
        }
    };
    let of_cgroups = |all: &[(String, CgroupUsage)]| -> Vec<_> {
        let series = all.iter();
        series
            .map(|(labels, usage)| (labels.clone(), usage.cpu_micros, usage.memory))
            .collect()
    };
    let (micros, bytes) = machine::usage();
    add(
        ["node_cpu_usage_seconds_total", "node_memory_working_set_bytes"],
        &[(String::new(), micros, bytes)],
    );
    add(
        ["pod_cpu_usage_seconds_total", "pod_memory_working_set_bytes"],
        &of_cgroups(&of_pods),
    );
    add(
        [
            "container_cpu_usage_seconds_total",
            "container_memory_working_set_bytes",
        ],
        &of_cgroups(&of_containers),
    );
    page.metric(
        GAUGE,
        "container_start_time_seconds",
        "Start of the container, in Unix time.",
    );
    for ((labels, _), started) in of_containers.iter().zip(starts) {
        page.add(labels, started as f64 / 1e3);
    }
    page.metric(
        GAUGE,
        "resource_scrape_error",
        "1 if the machine could not be measured.",
    );
    page.add("", f64::from(u8::from(micros.is_none() || bytes.is_none())));
    page.text
}
