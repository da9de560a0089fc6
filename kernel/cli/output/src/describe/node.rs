//! Description of a node, with the resources of its pods.
use super::{
    Related,
    page::{Page, or_unset},
};
use sampan_api::{
    decode,
    pod_model::is_finished,
    quantity::{self, Resources, format_bytes, format_millis},
    views::{Lease, LeaseSpec, Node, NodeCondition, NodeSpec, NodeSystemInfo, Pod, ResourceSlice},
};
use sampan_kinds::node::roles;
use sampan_manifests::doc::{Doc, plain};
use sampan_printers::{Moment, age};
use std::collections::BTreeMap;

const POD_HEADERS: [&str; 7] = [
    "Namespace",
    "Name",
    "CPU Requests",
    "CPU Limits",
    "Memory Requests",
    "Memory Limits",
    "Age",
];

pub fn describe(doc: &Doc, related: &Related, now: Moment, page: &mut Page) {
    let node = Node::new(&doc.value);
    let spec = node.spec();
    let status = node.status();

    page.field(0, "Name", doc.name());
    page.field(0, "Roles", roles(node.json()));
    page.metadata(doc);
    taints(spec, page);
    page.field(0, "Unschedulable", spec.unschedulable());

    if let Some(doc) = &related.lease {
        lease(Lease::new(&doc.value).spec(), page);
    }
    page.conditions(
        doc,
        &[
            NodeCondition::LAST_HEARTBEAT_TIME.name,
            NodeCondition::LAST_TRANSITION_TIME.name,
        ],
    );

    page.head(0, "Addresses");
    for address in status.addresses() {
        page.field(1, address.type_(), address.address());
    }

    page.quantities(0, "Capacity", status.capacity());
    page.quantities(0, "Allocatable", status.allocatable());
    device_pools(&related.resource_slices, page);

    system(status.node_info(), page);
    page.field_if(0, "PodCIDR", spec.pod_cidr());
    page.field_if(0, "PodCIDRs", &spec.pod_cidrs().join(","));
    page.field_if(0, "ProviderID", spec.provider_id());

    if !related.forbidden.contains(&"pods") {
        let running: Vec<&Doc> = related.pods.iter().filter(|pod| !finished(pod)).collect();
        pods(&running, node, now, page);
    }
}

fn taints(spec: NodeSpec<'_>, page: &mut Page) {
    let mut taints = spec.taints().to_vec();
    taints.sort_by_key(|taint| (taint.effect(), taint.key()));

    let taints = taints.into_iter().map(|taint| match taint.value() {
        "" => format!("{}:{}", taint.key(), taint.effect()),
        value => format!("{}={value}:{}", taint.key(), taint.effect()),
    });
    page.list(0, "Taints", taints);
}

fn lease(lease: LeaseSpec<'_>, page: &mut Page) {
    page.head(0, "Lease");
    page.field(1, "HolderIdentity", lease.holder_identity().unwrap_or_default());
    page.field(1, "AcquireTime", or_unset(lease.acquire_time().map(age::long)));
    page.field(1, "RenewTime", or_unset(lease.renew_time().map(age::long)));
}

fn finished(pod: &Doc) -> bool {
    is_finished(Pod::new(&pod.value).status().phase())
}

/// Adds the numbers of ResourceSlices and devices in each pool.
fn device_pools(slices: &[Doc], page: &mut Page) {
    if slices.is_empty() {
        return;
    }

    let mut pools = BTreeMap::<_, Vec<usize>>::new();
    for slice in slices {
        let spec = ResourceSlice::new(&slice.value).spec();
        let pool = pools.entry((spec.driver(), spec.pool().name()));
        pool.or_default().push(spec.devices().len());
    }

    let rows = pools.into_iter().map(|((driver, pool), sizes)| {
        let devices: usize = sizes.iter().sum();
        vec![
            driver.to_owned(),
            pool.to_owned(),
            sizes.len().to_string(),
            devices.to_string(),
        ]
    });
    page.head(0, "Node-Local ResourceSlices");
    page.table(1, &["Driver", "Pool", "Slices", "Devices"], rows);
}

fn system(info: NodeSystemInfo<'_>, page: &mut Page) {
    page.head(0, "System Info");
    page.field_if(1, "Machine ID", info.machine_id());
    page.field_if(1, "System UUID", info.system_uuid());
    page.field_if(1, "Boot ID", info.boot_id());
    page.field_if(1, "Kernel Version", info.kernel_version());
    page.field_if(1, "OS Image", info.os_image());
    page.field_if(1, "Operating System", info.operating_system());
    page.field_if(1, "Architecture", info.architecture());
    page.field_if(1, "Container Runtime Version", info.container_runtime_version());
    page.field_if(1, "Kubelet Version", info.kubelet_version());
    page.field_if(1, "Kube-Proxy Version", info.kube_proxy_version());
}

/// Returns the requests and limits of a pod.
fn resources(pod: &Doc) -> (Resources, Resources) {
    let spec = decode::from_value(Pod::new(&pod.value).spec().json()).unwrap_or_default();
    let requests = quantity::pod_requests(&spec).unwrap_or_default();
    let limits = Resources {
        milli_cpu: quantity::pod_limit(&spec, "cpu", quantity::millis).unwrap_or(0),
        memory: quantity::pod_limit(&spec, "memory", quantity::units).unwrap_or(0),
        ephemeral_storage: quantity::pod_limit(&spec, "ephemeral-storage", quantity::units).unwrap_or(0),
        ..Resources::default()
    };
    (requests, limits)
}

/// Adds the resources of each pod, and their sums.
fn pods(pods: &[&Doc], node: Node<'_>, now: Moment, page: &mut Page) {
    let allocatable = Vec::from_iter(
        node.status()
            .allocatable()
            .iter()
            .map(|(name, amount)| (name.to_owned(), plain(amount))),
    );
    let quantities = allocatable
        .iter()
        .map(|(name, amount)| (name.as_str(), amount.as_str()));
    let all = Resources::from_quantities(quantities).unwrap_or_default();

    let cpu = |of: Resources| {
        format!(
            "{} ({}%)",
            format_millis(of.milli_cpu),
            share(of.milli_cpu, all.milli_cpu)
        )
    };
    let memory = |of: Resources| bytes_with_share(of.memory, all.memory);
    let disk = |of: Resources| bytes_with_share(of.ephemeral_storage, all.ephemeral_storage);

    let mut all_requests = Resources::default();
    let mut all_limits = Resources::default();
    let mut rows = Vec::new();
    for pod in pods {
        let (requests, limits) = resources(pod);
        all_requests = all_requests.plus(requests);
        all_limits = all_limits.plus(limits);
        rows.push(vec![
            pod.namespace().to_owned(),
            pod.name().to_owned(),
            cpu(requests),
            cpu(limits),
            memory(requests),
            memory(limits),
            now.age(&pod.value),
        ]);
    }
    page.line(0, format_args!("Non-terminated Pods:\t({} in total)", pods.len()));
    page.table(1, &POD_HEADERS, rows);

    let mut rows = vec![
        vec!["cpu".to_owned(), cpu(all_requests), cpu(all_limits)],
        vec!["memory".to_owned(), memory(all_requests), memory(all_limits)],
        vec!["ephemeral-storage".to_owned(), disk(all_requests), disk(all_limits)],
    ];
    rows.extend(other_resources(pods, &allocatable));
    page.head(0, "Allocated resources");
    page.line(1, "(The sum of the limits may exceed what the node has.)");
    page.table(1, &["Resource", "Requests", "Limits"], rows);
}

/// Returns the rows of a node's huge pages, and then those of its extended resources.
fn other_resources(pods: &[&Doc], allocatable: &[(String, String)]) -> Vec<Vec<String>> {
    let read = |pod: &&Doc| decode::from_value(Pod::new(&pod.value).spec().json()).unwrap_or_default();
    let specs: Vec<_> = pods.iter().map(read).collect();
    let sums = |name: &str| {
        let mut sums = [0_u64; 2];
        for spec in &specs {
            let limit = quantity::pod_limit(spec, name, quantity::units).unwrap_or(0);
            sums = [
                sums[0].saturating_add(quantity::pod_request(spec, name)),
                sums[1].saturating_add(limit),
            ];
        }
        sums
    };

    let mut rows = Vec::new();
    let mut extended = Vec::new();
    for (name, all) in allocatable {
        if name.starts_with("hugepages-") {
            let all = units(all).unsigned_abs();
            let [requests, limits] = sums(name).map(|bytes| bytes_with_share(bytes, all));
            rows.push(vec![name.clone(), requests, limits]);
        } else if name.contains('/') {
            let [requests, limits] = sums(name).map(|amount| amount.to_string());
            extended.push(vec![name.clone(), requests, limits]);
        }
    }
    rows.extend(extended);
    rows
}

/// An invalid or negative quantity counts as nothing.
fn units(text: &str) -> i64 {
    quantity::units(text).unwrap_or(0).max(0)
}

fn bytes_with_share(bytes: u64, whole: u64) -> String {
    format!("{} ({}%)", format_bytes(bytes), share(bytes, whole))
}

/// Returns a part in percent.
fn share(part: u64, whole: u64) -> u64 {
    part.saturating_mul(100).checked_div(whole).unwrap_or(0)
}
