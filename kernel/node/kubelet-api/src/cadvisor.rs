//! `/metrics/cadvisor`: the cgroups of containers and the interfaces of pods, under cAdvisor's names.
use crate::{
    machine::{self, Interfaces, POD_INTERFACE},
    node::{Container, Limits, Node, Pod, seconds},
    pressure::{self, Pressures},
};
use sampan_metrics::page::{COUNTER, GAUGE, Page, labels};
use sampan_shim::{CgroupMeter, CgroupUsage, DiskTraffic, Throttling};
use std::{collections::HashMap, fs};

/// The label `image` of a pod's traffic. A kubelet names its pause image, and queries filter by `image!=""`.
const SANDBOX_IMAGE: &str = "sampan-shim";

/// Usual size of the series of a container.
const ROW_BYTES: usize = 5000;

/// A container, or the machine.
#[derive(Default)]
struct Row {
    labels: String,
    usage: CgroupUsage,
    threads: Option<u64>,
    swap: Option<u64>,
    throttling: Option<Throttling>,
    pressure: Pressures,
    disks: Vec<DiskTraffic>,
    limits: Option<Limits>,
    started_millis: Option<u64>,
    seen_millis: Option<u64>,
}

/// A metric: its type, name and help, its value, and how many units of the value are one of the metric.
type Metric = (&'static str, &'static str, &'static str, fn(&Row) -> Option<u64>, f64);

#[rustfmt::skip]
const METRICS: &[Metric] = &[
    (COUNTER, "container_cpu_cfs_periods_total", "Periods in which a container with a limit has run.",
        |row| Some(row.throttling?.periods), 1.0),
    (COUNTER, "container_cpu_cfs_throttled_periods_total", "Periods in which a container has reached its limit.",
        |row| Some(row.throttling?.throttled_periods), 1.0),
    (COUNTER, "container_cpu_cfs_throttled_seconds_total", "Time for which its limit has stopped a container.",
        |row| Some(row.throttling?.throttled_micros), 1e6),
    (GAUGE, "container_last_seen", "Time of this sample, in Unix time.", |row| row.seen_millis, 1e3),
    (GAUGE, "container_memory_cache", "File caches, in bytes.", |row| row.usage.caches, 1.0),
    (GAUGE, "container_memory_rss", "Anonymous memory, in bytes.", |row| row.usage.anonymous, 1.0),
    (GAUGE, "container_memory_swap", "Swap, in bytes.", |row| row.swap, 1.0),
    (GAUGE, "container_memory_usage_bytes", "Memory with all file caches.", |row| row.usage.memory_with_caches, 1.0),
    (GAUGE, "container_memory_working_set_bytes", "Memory without inactive file caches.", |row| row.usage.memory, 1.0),
    (COUNTER, "container_pressure_cpu_stalled_seconds_total", "Time in which all processes waited for a processor.",
        |row| Some(row.pressure[0]?.full.total), 1e6),
    (COUNTER, "container_pressure_cpu_waiting_seconds_total", "Time in which some processes waited for a processor.",
        |row| Some(row.pressure[0]?.some.total), 1e6),
    (COUNTER, "container_pressure_memory_stalled_seconds_total", "Time in which all processes waited for memory.",
        |row| Some(row.pressure[1]?.full.total), 1e6),
    (COUNTER, "container_pressure_memory_waiting_seconds_total", "Time in which some processes waited for memory.",
        |row| Some(row.pressure[1]?.some.total), 1e6),
    (COUNTER, "container_pressure_io_stalled_seconds_total", "Time in which all processes waited for I/O.",
        |row| Some(row.pressure[2]?.full.total), 1e6),
    (COUNTER, "container_pressure_io_waiting_seconds_total", "Time in which some processes waited for I/O.",
        |row| Some(row.pressure[2]?.some.total), 1e6),
    (GAUGE, "container_spec_cpu_period", "Period of the limit of processor time, in microseconds.",
        |row| row.limits?.milli_cpu.and(Some(row.limits?.cpu_period)), 1.0),
    (GAUGE, "container_spec_cpu_quota", "Limit of processor time in a period, in microseconds.",
        |row| Some(row.limits?.milli_cpu?.saturating_mul(row.limits?.cpu_period) / 1000), 1.0),
    (GAUGE, "container_spec_memory_limit_bytes", "Limit of memory, or 0.",
        |row| Some(row.limits?.memory.unwrap_or(0)), 1.0),
    (GAUGE, "container_start_time_seconds", "Start of the container, in Unix time.", |row| row.started_millis, 1e3),
    (GAUGE, "container_threads", "Threads in the container.", |row| row.threads, 1.0),
];

/// A counter of a disk: its name, help and value.
type DiskMetric = (&'static str, &'static str, fn(&DiskTraffic) -> u64);

#[rustfmt::skip]
const DISK_METRICS: &[DiskMetric] = &[
    ("container_fs_reads_bytes_total", "Bytes read from the device.", |disk| disk.read_bytes),
    ("container_fs_reads_total", "Reads from the device.", |disk| disk.reads),
    ("container_fs_writes_bytes_total", "Bytes written to the device.", |disk| disk.written_bytes),
    ("container_fs_writes_total", "Writes to the device.", |disk| disk.writes),
];

/// In the order of an interface's counters.
const NETWORK_METRICS: [(&str, &str); 8] = [
    ("container_network_receive_bytes_total", "Received bytes."),
    ("container_network_receive_packets_total", "Received packets."),
    ("container_network_receive_errors_total", "Errors in receiving."),
    (
        "container_network_receive_packets_dropped_total",
        "Packets dropped in receiving.",
    ),
    ("container_network_transmit_bytes_total", "Sent bytes."),
    ("container_network_transmit_packets_total", "Sent packets."),
    ("container_network_transmit_errors_total", "Errors in sending."),
    (
        "container_network_transmit_packets_dropped_total",
        "Packets dropped in sending.",
    ),
];

pub fn text(node: &Node, pods: &[Pod]) -> String {
    let mut page = Page::default();
    let meter = node.meter();
    let now = node.agent.now();
    let mut rows = vec![machine()];
    for pod in pods {
        rows.extend(
            pod.containers
                .iter()
                .map(|container| row(node, &meter, pod, container, now)),
        );
    }

    page.text.reserve(rows.len() * ROW_BYTES);
    page.metric(
        COUNTER,
        "container_cpu_usage_seconds_total",
        "Processor time, in seconds of one core.",
    );
    for row in &rows {
        page.add(
            &format!("{},cpu=\"total\"", row.labels),
            row.usage.cpu_micros.map(seconds),
        );
    }

    for &(kind, name, help, value, unit) in METRICS {
        page.metric(kind, name, help);
        for row in &rows {
            page.add(&row.labels, value(row).map(|value| value as f64 / unit));
        }
    }

    disks(&mut page, &rows);
    network(&mut page, pods);

    page.metric(GAUGE, "machine_cpu_cores", "Logical cores of the machine.");
    page.add("", node.milli_cpu as f64 / 1e3);
    page.metric(GAUGE, "machine_memory_bytes", "Memory of the machine.");
    page.add("", node.memory as f64);

    page.text
}

fn machine() -> Row {
    let mut row = Row {
        labels: labels(&[("id", "/")]),
        pressure: pressure::of_machine(),
        ..Row::default()
    };
    (row.usage.cpu_micros, row.usage.memory) = machine::usage();
    row
}

fn row(node: &Node, meter: &CgroupMeter, pod: &Pod, container: &Container, now: u64) -> Row {
    let cgroup = &container.current_cgroup;
    let usage = node.agent.usage(meter, &pod.uid, &container.cgroup);
    Row {
        labels: labels(&[
            ("container", &container.name),
            ("id", &format!("/{}", container.cgroup)),
            ("image", &container.image),
            ("name", &container.id),
            ("namespace", &pod.namespace),
            ("pod", &pod.name),
        ]),
        usage,
        threads: meter.threads(cgroup),
        swap: meter.swap(cgroup, &usage),
        throttling: container.limits.milli_cpu.and_then(|_| meter.throttling(cgroup)),
        pressure: pressure::of_cgroup(meter, cgroup),
        disks: meter.disks(cgroup),
        limits: Some(container.limits),
        started_millis: Some(container.started),
        seen_millis: Some(now),
    }
}

fn disks(page: &mut Page, rows: &[Row]) {
    let mut devices = HashMap::new();
    let mut series = Vec::new();
    for row in rows {
        for disk in &row.disks {
            let device = devices
                .entry(&disk.device)
                .or_insert_with(|| device_label(&disk.device));
            series.push((format!("{},{device}", row.labels), disk));
        }
    }
    for &(name, help, value) in DISK_METRICS {
        page.metric(COUNTER, name, help);
        for (labels, disk) in &series {
            page.add(labels, value(disk) as f64);
        }
    }
}

/// Returns the label of a block device, given as `MAJOR:MINOR`.
fn device_label(numbers: &str) -> String {
    let link = fs::read_link(format!("/sys/dev/block/{numbers}")).unwrap_or_default();
    let path = link.file_name().map(|name| format!("/dev/{}", name.to_string_lossy()));
    labels(&[("device", path.as_deref().unwrap_or(numbers))])
}

fn network(page: &mut Page, pods: &[Pod]) {
    let interfaces = Interfaces::read();
    let mut series = Vec::new();
    if let Some((name, counters)) = interfaces.of_machine() {
        series.push((labels(&[("id", "/"), ("interface", &name)]), counters));
    }
    for pod in pods {
        if let Some(counters) = interfaces.of_pod(pod.veth.as_deref()) {
            let labels = labels(&[
                ("id", &format!("/{}", pod.cgroup)),
                ("image", SANDBOX_IMAGE),
                ("interface", POD_INTERFACE),
                ("name", &pod.uid),
                ("namespace", &pod.namespace),
                ("pod", &pod.name),
            ]);
            series.push((labels, counters));
        }
    }
    for (index, (name, help)) in NETWORK_METRICS.into_iter().enumerate() {
        page.metric(COUNTER, name, help);
        for (labels, counters) in &series {
            page.add(labels, counters.as_flattened()[index] as f64);
        }
    }
}
