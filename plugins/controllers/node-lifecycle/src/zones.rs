//! Decides when an unready node gets the taint that evicts its pods, with the rate limits of Kubernetes' node lifecycle
//! controller (`pkg/controller/nodelifecycle`). When many nodes fall silent together, the network is the likelier cause, and
//! their pods still run.
//!
//! All nodes are read under one key of their own, at most once per [`DEBOUNCE_MS`], and only while one is unready. The rate
//! limiter has no state besides the newest `timeAdded` of each zone.
use crate::{MAX_BATCH, is_new, taints};
use sampan_sdk::{
    Value,
    controller::{Key, Object, Plan, Query, Snapshot},
    pod_model::well_known,
    time,
    views::NodeCondition,
};
use std::collections::BTreeMap;

/// Time after a change of a node in which further changes are gathered.
pub const DEBOUNCE_MS: u64 = 1000;

/// Time that a new node has to become ready before the zones are read for its sake.
const JOIN_MS: u64 = 30_000;

/// Nodes with this label do not count for the health of their zone.
const EXCLUDED: &str = "node.kubernetes.io/exclude-disruption";

/// The labels of the region and of the zone. The first that a node has counts.
const TOPOLOGY: [[&str; 2]; 2] = [
    [well_known::BETA_REGION, well_known::REGION],
    [well_known::BETA_ZONE, well_known::ZONE],
];

/// A zone with fewer unready nodes is never partially disrupted.
const MIN_DISRUPTED: usize = 3;

/// The longest requeue; a tiny rate would overflow the kernel's timer.
const MAX_WAIT_MS: u64 = 3_600_000;

/// The fields to read of each node.
const NODE: &[&str] = &[
    "metadata.name",
    "metadata.labels",
    "spec.taints",
    "spec.unschedulable",
    "status.conditions",
];

/// The settings that kube-controller-manager has as flags of the same names.
pub struct RateLimits {
    /// Nodes per second and zone.
    rate: f64,
    /// The same in a large zone that is partially disrupted.
    secondary_rate: f64,
    /// A zone with more nodes is large.
    large_size: f64,
    /// The share of unready nodes from which on a zone is partially disrupted.
    unhealthy_share: f64,
}

impl Default for RateLimits {
    fn default() -> Self {
        RateLimits {
            rate: 0.1,
            secondary_rate: 0.01,
            large_size: 50.0,
            unhealthy_share: 0.55,
        }
    }
}

impl RateLimits {
    /// The keys of the configuration, in the order of the fields.
    pub const KEYS: [&str; 4] = [
        "nodeEvictionRate",
        "secondaryNodeEvictionRate",
        "largeClusterSizeThreshold",
        "unhealthyZoneThreshold",
    ];

    pub fn from_config(config: &Value) -> Result<Self, String> {
        let mut limits = RateLimits::default();
        let fields = [
            (&mut limits.rate, f64::MAX, "nodes per second, 0 or more"),
            (&mut limits.secondary_rate, f64::MAX, "nodes per second, 0 or more"),
            (&mut limits.large_size, f64::MAX, "a number of nodes, 0 or more"),
            (&mut limits.unhealthy_share, 1.0, "a share from 0 to 1"),
        ];
        for (key, (field, most, expected)) in Self::KEYS.into_iter().zip(fields) {
            let given = &config[key];
            if !given.is_null() {
                let number = given.as_f64().filter(|number| (0.0..=most).contains(number));
                *field = number.ok_or_else(|| format!("{key} is {given}: expected {expected}"))?;
            }
        }
        Ok(limits)
    }

    /// Returns the nodes per second for a zone, provided that the cluster has a ready node.
    fn rate_in(&self, zone: &Zone<'_>) -> f64 {
        let size = (zone.ready + zone.unready) as f64;
        // Without any ready node the zone itself has failed, and its pods move to the others.
        let is_partially_disrupted =
            zone.ready > 0 && zone.unready >= MIN_DISRUPTED && zone.unready as f64 / size >= self.unhealthy_share;
        match (is_partially_disrupted, size > self.large_size) {
            (false, _) => self.rate,
            (true, true) => self.secondary_rate,
            (true, false) => 0.0,
        }
    }
}

#[derive(Default)]
struct Zone<'a> {
    /// The numbers of nodes that count for its health.
    ready: usize,
    unready: usize,
    /// The unready nodes that have no `NoExecute` taint yet.
    waiting: Vec<&'a Object>,
    /// When a node of the zone last got the `NoExecute` taint.
    tainted_ms: Option<u64>,
}

/// Returns the key under which the zones are reconciled. No node can have this name.
pub fn key() -> Key {
    Key::new("nodes", "", "*")
}

pub fn reconcile(limits: &RateLimits, snapshot: &dyn Snapshot, now_ms: u64) -> Plan {
    let mut plan = Plan::default();
    let unready = unready_nodes(snapshot);
    let is_joining = |node: &Object| is_new(node) && now_ms.abs_diff(node.created_ms()) < JOIN_MS;
    if unready.iter().all(is_joining) {
        if !unready.is_empty() {
            plan.requeue_after(&key(), DEBOUNCE_MS);
        }
        return plan;
    }

    let nodes = snapshot.list(&Query::all("nodes").only(NODE));
    let zones = zones(&nodes);
    if zones.values().all(|zone| zone.ready == 0) && zones.values().any(|zone| zone.unready > 0) {
        return stop_evictions(&nodes, now_ms);
    }

    for zone in zones.values().filter(|zone| !zone.waiting.is_empty()) {
        if plan.writes.len() + plan.events.len() == MAX_BATCH {
            plan.requeue_after(&key(), DEBOUNCE_MS);
            break;
        }
        taint_next(&mut plan, zone, limits.rate_in(zone), now_ms);
    }
    plan
}

/// Returns the unready nodes from an index of their taints. One that has no taint yet requeues the zones when it gets it.
fn unready_nodes(snapshot: &dyn Snapshot) -> Vec<Object> {
    let fields = &["metadata.creationTimestamp", "status.conditions"];
    let with_taint = |key| snapshot.list(&Query::all("nodes").with_field("spec.taints.key", key).only(fields));
    let tainted = [well_known::NOT_READY, well_known::UNREACHABLE]
        .into_iter()
        .flat_map(with_taint);
    tainted.filter(|node| !node.has_condition("Ready", "True")).collect()
}

fn zones(nodes: &[Object]) -> BTreeMap<[&str; 2], Zone<'_>> {
    let mut zones: BTreeMap<_, Zone<'_>> = BTreeMap::new();
    for node in nodes {
        let label = |name: &&str| node.labels().get(*name)?.as_str();
        let place = TOPOLOGY.map(|names| names.iter().find_map(label).unwrap_or_default());
        let zone = zones.entry(place).or_default();

        let is_ready = node.has_condition("Ready", "True");
        if !node.labels().contains_key(EXCLUDED) {
            zone.ready += usize::from(is_ready);
            zone.unready += usize::from(!is_ready);
        }
        match taints::evicting(node) {
            Some(taint) => zone.tainted_ms = zone.tainted_ms.max(Some(taints::added_ms(taint))),
            None if !is_ready && !is_shutting_down(node) => zone.waiting.push(node),
            None => {}
        }
    }
    zones
}

/// Such a node gets the taint once it is silent. If the servers shut down right after it, its pods would otherwise be evicted
/// when they start again.
fn is_shutting_down(node: &Object) -> bool {
    let ready = node.condition("Ready").map(NodeCondition::new);
    ready.is_some_and(|ready| ready.status() == "False" && ready.message() == "node is shutting down")
}

/// Removes the `NoExecute` taints of unready nodes, so that the pods' tolerations restart when the first node is ready again.
fn stop_evictions(nodes: &[Object], now_ms: u64) -> Plan {
    let mut plan = Plan::default();
    let mut tainted = nodes.iter().filter(|node| taints::evicting(node).is_some());
    for node in tainted.by_ref().take(MAX_BATCH) {
        taints::write(&mut plan, node, &taints::desired(node, false, now_ms));
    }
    if tainted.next().is_some() {
        plan.requeue_after(&key(), 0);
    }
    // A node that is starting reports that it is not ready; that deserves no warning.
    if let Some(node) = nodes.iter().find(|node| node.has_condition("Ready", "Unknown")) {
        let message = "No node is ready, so no pod is evicted: check the network between the servers and the nodes";
        plan.warning(node, "EvictionsStopped", message.to_owned());
    }
    plan
}

/// Taints the node of a zone that has been unready longest, if the rate allows it.
fn taint_next(plan: &mut Plan, zone: &Zone<'_>, rate: f64, now_ms: u64) {
    let since = |node: &&&Object| time::parse(NodeCondition::new(node.condition("Ready")?).last_transition_time()?);
    let Some(node) = zone.waiting.iter().min_by_key(since) else {
        return;
    };
    if rate == 0.0 {
        let unready = zone.unready;
        let size = zone.ready + unready;
        let message =
            format!("{unready} of the {size} nodes in this zone are not ready, and the eviction rate for that is 0");
        return plan.warning(node, "EvictionsStopped", message);
    }

    let interval_ms = (1000.0 / rate) as u64;
    let last_ms = zone
        .tainted_ms
        .filter(|at_ms| *at_ms <= now_ms + taints::MAX_CLOCK_SKEW_MS);
    let due_ms = last_ms.map_or(0, |at_ms| at_ms.saturating_add(interval_ms));
    if now_ms < due_ms {
        return plan.requeue_after(&key(), (due_ms - now_ms).min(MAX_WAIT_MS));
    }
    // The change of the node requeues the zones.
    taints::write(plan, node, &taints::desired(node, true, now_ms));
}
