//! `/metrics` and `/metrics/probes`: the work of the agent under the kubelet's names, and the requests of Wasm servers.
use crate::{
    node::{
        Node,
        counters::{BOUNDS, Durations},
    },
    reconcile::{Actual, Desired, Sandbox, State},
};
use sampan_metrics::{
    Exposition,
    page::{COUNTER, GAUGE, HISTOGRAM, Page, labels},
};
use sampan_wasm::{DURATION_BOUNDS, RequestCounts};
use std::{collections::HashSet, sync::atomic::Ordering};

/// The pods of the node.
pub type Pods = [(Desired, Actual)];

/// Returns the pods that have a running container.
pub fn running(pods: &Pods) -> impl Iterator<Item = &(Desired, Actual)> {
    let mut names = HashSet::new();
    pods.iter().filter(move |(pod, actual)| {
        // A pod that was deleted by force may still run beside its successor, whose series have the same labels.
        actual.containers.iter().any(|container| container.state.is_running())
            && names.insert((pod.namespace.clone(), pod.name.clone()))
    })
}

pub fn text(node: &Node, pods: &Pods) -> String {
    let mut page = Page::default();
    page.metric(GAUGE, "kubelet_node_name", "Always 1, with the node's name as a label.");
    page.add(&labels(&[("node", &node.config.name)]), 1.0);
    inventory(&mut page, pods);
    operations(&mut page, node);
    containers(&mut page, node);
    certificate(&mut page, node);
    wasm_servers(&mut page, node, pods);
    dormant_pods(&mut page, node, pods);
    user_namespaces(&mut page, node);
    cpu_pools(&mut page, node);
    let mut process = Exposition::default();
    sampan_metrics::process::add(&mut process);
    page.text + &process.text()
}

fn inventory(page: &mut Page, pods: &Pods) {
    let mut ready = 0;
    let mut running = 0;
    let mut exited = 0;
    let mut wanted = 0;
    let mut mounted = 0;
    for (desired, actual) in pods {
        let spec = desired.pod.spec.as_ref();
        let volumes = spec.and_then(|spec| spec.volumes.as_ref()).map_or(0, Vec::len);
        let is_ready = actual.sandbox == Sandbox::Ready;
        ready += usize::from(is_ready);
        mounted += volumes * usize::from(is_ready);
        wanted += volumes * usize::from(actual.terminal.is_none());
        for container in &actual.containers {
            running += usize::from(container.state.is_running());
            exited += usize::from(matches!(container.state, State::Terminated(_)));
        }
    }

    page.metric(GAUGE, "kubelet_running_pods", "Pods that have a sandbox.");
    page.add("", ready as f64);

    page.metric(GAUGE, "kubelet_running_containers", "Containers by their state.");
    page.add(&labels(&[("container_state", "running")]), running as f64);
    page.add(&labels(&[("container_state", "exited")]), exited as f64);

    page.metric(
        GAUGE,
        "volume_manager_total_volumes",
        "Volumes that pods want, and that they have.",
    );
    page.add(&labels(&[("state", "desired_state_of_world")]), wanted as f64);
    page.add(&labels(&[("state", "actual_state_of_world")]), mounted as f64);
}

fn cpu_pools(page: &mut Page, node: &Node) {
    let Some(pinning) = &node.pinning else { return };
    let allocator = pinning.allocator.lock();
    page.metric(
        GAUGE,
        "kubelet_cpu_manager_shared_pool_size_millicores",
        "CPUs that containers share.",
    );
    page.add("", allocator.shared_cpus().len() as f64 * 1e3);
    page.metric(
        GAUGE,
        "kubelet_cpu_manager_exclusive_cpu_allocation_count",
        "Exclusive CPUs.",
    );
    page.add("", allocator.exclusive_cpus().len() as f64);
}

fn histogram(page: &mut Page, labels: &str, durations: Durations) {
    page.histogram(labels, &BOUNDS, &durations.buckets, durations.sum.as_secs_f64());
}

fn operations(page: &mut Page, node: &Node) {
    let counters = &node.counters;
    let all = counters.operations.lock().clone();
    let all = Vec::from_iter(
        all.into_iter()
            .map(|(name, runs)| (labels(&[("operation_type", name)]), runs)),
    );

    page.metric(
        COUNTER,
        "kubelet_runtime_operations_total",
        "Operations on images, sandboxes and containers.",
    );
    for (labels, runs) in &all {
        page.add(labels, (runs.succeeded + runs.failed) as f64);
    }

    page.metric(
        COUNTER,
        "kubelet_runtime_operations_errors_total",
        "Operations that failed.",
    );
    for (labels, runs) in &all {
        page.add(labels, runs.failed as f64);
    }

    page.metric(
        HISTOGRAM,
        "kubelet_runtime_operations_duration_seconds",
        "Durations of operations.",
    );
    for (labels, runs) in &all {
        histogram(page, labels, runs.durations);
    }

    page.metric(
        HISTOGRAM,
        "kubelet_pod_start_duration_seconds",
        "Time from a pod's arrival until it runs.",
    );
    histogram(page, "", *counters.pod_starts.lock());

    page.metric(
        HISTOGRAM,
        "kubelet_pod_worker_duration_seconds",
        "Time to decide on a pod's next steps.",
    );
    histogram(page, &labels(&[("operation_type", "sync")]), *counters.pod_syncs.lock());

    page.metric(
        COUNTER,
        "kubelet_evictions",
        "Pods that were evicted, by the scarce resource.",
    );
    for (signal, count) in counters.evictions.lock().clone() {
        page.add(&labels(&[("eviction_signal", signal)]), count as f64);
    }
}

fn containers(page: &mut Page, node: &Node) {
    page.metric(
        COUNTER,
        "kubelet_started_containers_total",
        "Attempts to start a container.",
    );
    for (kind, count) in node.counters.container_starts.lock().clone() {
        page.add(&labels(&[("container_type", kind)]), count as f64);
    }
    page.metric(
        COUNTER,
        "kubelet_terminated_containers_total",
        "Containers that have ended.",
    );
    for ((kind, code, reason), count) in node.counters.container_ends.lock().clone() {
        let code = code.to_string();
        page.add(
            &labels(&[("container_type", kind), ("exit_code", &code), ("reason", reason)]),
            count as f64,
        );
    }
}

/// A kubelet has a certificate as a client and one as a server. A node has one for both.
fn certificate(page: &mut Page, node: &Node) {
    let left = node.credentials.certificate().not_after.as_second() - jiff::Timestamp::now().as_second();
    for name in [
        "kubelet_certificate_manager_client_ttl_seconds",
        "kubelet_certificate_manager_server_ttl_seconds",
    ] {
        page.metric(GAUGE, name, "Time until the node's certificate expires.");
        page.add("", left as f64);
    }
    for name in [
        "kubelet_certificate_manager_client_expiration_renew_errors",
        "kubelet_server_expiration_renew_errors",
    ] {
        page.metric(COUNTER, name, "Renewals of the node's certificate that failed.");
        page.add("", node.counters.failed_renewals.load(Ordering::Relaxed) as f64);
    }
}

fn user_namespaces(page: &mut Page, node: &Node) {
    let starts = *node.counters.user_namespace_starts.lock();
    page.metric(
        COUNTER,
        "kubelet_started_user_namespaced_pods_total",
        "Attempts to start a pod with a user namespace.",
    );
    page.add("", starts.all as f64);
    page.metric(
        COUNTER,
        "kubelet_started_user_namespaced_pods_errors_total",
        "Errors in the starts of pods with a user namespace.",
    );
    page.add("", starts.failed as f64);
}

fn dormant_pods(page: &mut Page, node: &Node, pods: &Pods) {
    let all = Vec::from_iter(pods.iter().filter_map(|(pod, _)| node.keepers.activity(&pod.uid)));
    let asleep = all.iter().filter(|activity| activity.asleep).count();
    page.metric(GAUGE, "sampan_dormant_pods", "Dormant pods whose container runs.");
    page.add(&labels(&[("state", "asleep")]), asleep as f64);
    page.add(&labels(&[("state", "awake")]), (all.len() - asleep) as f64);
    page.metric(COUNTER, "sampan_dormant_wakes_total", "Wakes of dormant pods.");
    page.add("", node.keepers.wakes() as f64);
}

fn wasm_servers(page: &mut Page, node: &Node, pods: &Pods) {
    let mut servers = Vec::new();
    for (pod, actual) in running(pods) {
        let namespace = ("namespace", &*pod.namespace);
        let name = ("pod", &*pod.name);
        let containers = pod.containers.iter().zip(&actual.containers);
        for (container, _) in containers.filter(|(_, actual)| actual.state.is_running()) {
            if let Some(counts) = RequestCounts::read(&node.request_counts(&pod.uid, &container.name)) {
                servers.push((labels(&[("container", &*container.name), namespace, name]), counts));
            }
        }
    }

    page.metric(
        COUNTER,
        "sampan_wasm_http_requests_total",
        "Responses of a Wasm server, by the class of their status.",
    );
    for (labels, counts) in &servers {
        for (index, count) in counts.responses().iter().enumerate() {
            page.add(&format!("{labels},code=\"{}xx\"", index + 1), *count as f64);
        }
    }

    let help = "Requests whose instance trapped, ran out of memory or time, or could not start.";
    page.metric(COUNTER, "sampan_wasm_http_errors_total", help);
    for (labels, counts) in &servers {
        page.add(labels, counts.errors() as f64);
    }

    page.metric(
        HISTOGRAM,
        "sampan_wasm_http_request_duration_seconds",
        "Time until the head of the response.",
    );
    for (labels, counts) in &servers {
        let (buckets, sum) = counts.durations();
        page.histogram(labels, &DURATION_BOUNDS, buckets, sum.as_secs_f64());
    }
}

pub fn probes(node: &Node, pods: &Pods) -> String {
    let mut page = Page::default();
    let mut series = Vec::new();
    let counted = node.counters.probes.lock().clone();
    for (desired, _) in running(pods) {
        for (&(index, kind), runs) in counted.get(&desired.uid).into_iter().flatten() {
            let labels = labels(&[
                (
                    "container",
                    desired.containers.get(index).map_or("", |spec| spec.name.as_str()),
                ),
                ("namespace", &desired.namespace),
                ("pod", &desired.name),
                ("probe_type", kind.title()),
            ]);
            series.push((labels, &desired.uid, *runs));
        }
    }

    page.metric(COUNTER, "prober_probe_total", "Probes by their result.");
    for (of_probe, uid, runs) in &series {
        for (result, count) in [
            ("successful", runs.succeeded),
            ("failed", runs.failed),
            ("unknown", runs.unknown),
        ] {
            let more = labels(&[("pod_uid", uid.as_str()), ("result", result)]);
            page.add(&format!("{of_probe},{more}"), count as f64);
        }
    }

    page.metric(HISTOGRAM, "prober_probe_duration_seconds", "Durations of probes.");
    for (labels, _, runs) in &series {
        histogram(&mut page, labels, runs.durations);
    }

    page.text
}
