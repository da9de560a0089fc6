//! The controller `service-addresses`: shows the ranges and addresses of Services as objects, the ServiceCIDR `kubernetes` and
//! an IPAddress for each cluster IP. It keeps a further ServiceCIDR while a Service depends on it.
//!
//! The servers decide which Service has an address. These objects follow the Services, so no write waits for one.
use sampan_sdk::{
    Value,
    controller::{Access, Controller, Description, Key, Object, Plan, Query, Snapshot, Watch, description},
    pod_model::{cidr, conditions},
    serde_json::json,
    time,
    views::{ClusterRanges, ClusterStatus, Condition, ServiceCIDRSpec, ServiceCIDRStatus, ServiceSpec},
};
use std::{collections::BTreeMap, net::IpAddr};

const SERVICES: &str = "services";
const CIDRS: &str = "servicecidrs.networking.k8s.io";
const ADDRESSES: &str = "ipaddresses.networking.k8s.io";
const CLUSTERS: &str = "clusters.sampan.dev";

/// The ServiceCIDR with the cluster's ranges.
const DEFAULT_CIDR: &str = "kubernetes";

const PROTECTION: &str = "networking.k8s.io/service-cidr-finalizer";

/// The label of the IPAddresses of Services, and its value.
const MANAGED_BY: &str = "ipaddress.kubernetes.io/managed-by";
const SERVERS: &str = "servers.sampan.dev";

/// The range of a cluster whose Cluster object names none.
const DEFAULT_RANGE: &str = "10.96.0.0/12";

/// The feature level from which on the servers store both kinds.
const LEVEL: i64 = 10;

/// The resource of the key that compares all Services with all IPAddresses. The key of a deleted Service does not name its
/// addresses.
const ALL: &str = "addresses";

/// The changes within this time share one comparison.
const DEBOUNCE_MS: u64 = 1000;

/// The maximum number of writes in a plan.
const MAX_BATCH: usize = 500;

/// The Service of each cluster IP.
type Holders = BTreeMap<IpAddr, Key>;

#[derive(Default)]
pub struct ServiceAddresses;

impl Controller for ServiceAddresses {
    const TRACKS_READS: bool = false;

    fn describe() -> Description {
        description(
            "service-addresses",
            env!("CARGO_PKG_VERSION"),
            "Keeps the default ServiceCIDR, and an IPAddress for each cluster IP.",
        )
    }

    fn watches() -> Vec<Watch> {
        [SERVICES, CIDRS, ADDRESSES, CLUSTERS].map(Watch::For).into()
    }

    fn access() -> Option<Access> {
        Some(Access {
            reads: &[],
            writes: &[CIDRS, ADDRESSES],
        })
    }

    fn reconcile(&self, key: &Key, snapshot: &dyn Snapshot, now_ms: u64) -> Result<Plan, String> {
        let mut plan = Plan::default();
        if key.resource != ALL {
            let delay_ms = if awaits_finalizer(key, snapshot) {
                0
            } else {
                DEBOUNCE_MS
            };
            plan.requeue_after(&Key::new(ALL, "", ""), delay_ms);
            return Ok(plan);
        }

        let clusters = snapshot.list(&Query::all(CLUSTERS));
        let status = ClusterStatus::new(clusters.first().map_or(&Value::Null, Object::status));
        if status.level() < Some(LEVEL) {
            return Ok(plan);
        }

        let known = status.ranges();
        let ranges = if known.has(ClusterRanges::SERVICES) {
            known.services()
        } else {
            DEFAULT_RANGE
        };
        let ranges: Vec<&str> = ranges.split(',').collect();
        let holders = holders(snapshot);
        update_cidrs(&mut plan, &ranges, &holders, snapshot, now_ms);
        update_addresses(&mut plan, &ranges, holders, snapshot);

        if plan.writes.len() > MAX_BATCH {
            plan.writes.truncate(MAX_BATCH);
            plan.requeue_after(key, 0);
        }
        Ok(plan)
    }
}

/// Returns whether a key names a further ServiceCIDR that waits to get or to lose the finalizer.
fn awaits_finalizer(key: &Key, snapshot: &dyn Snapshot) -> bool {
    let waits = |cidr: Object| cidr.finalizers().contains(&PROTECTION) == cidr.is_deleting();
    key.resource == CIDRS && key.name != DEFAULT_CIDR && snapshot.get(key).is_some_and(waits)
}

/// Creates the default ServiceCIDR, gives each one the condition `Ready`, and each other one the finalizer.
fn update_cidrs(plan: &mut Plan, ranges: &[&str], holders: &Holders, snapshot: &dyn Snapshot, now_ms: u64) {
    let mut cidrs = snapshot.list(&Query::all(CIDRS));
    if cidrs.iter().all(|cidr| cidr.name() != DEFAULT_CIDR) {
        let cidr = json!({"apiVersion": "networking.k8s.io/v1", "kind": "ServiceCIDR",
            "metadata": {"name": DEFAULT_CIDR}, "spec": {"cidrs": ranges}});
        plan.create(CIDRS, "", cidr.clone());
        cidrs.push(Object::new(Key::new(CIDRS, "", DEFAULT_CIDR), 0, cidr));
    }

    let remaining = cidrs.iter().filter(|cidr| !cidr.is_deleting()).flat_map(ranges_of);
    let remaining: Vec<&str> = remaining.chain(ranges.iter().copied()).collect();
    for cidr in &cidrs {
        if !cidr.is_deleting() {
            set_protected(plan, cidr, cidr.name() != DEFAULT_CIDR);
            set_ready(
                plan,
                cidr,
                ("True", "InUse"),
                "Services get addresses of these ranges",
                now_ms,
            );
            continue;
        }

        let own = ranges_of(cidr);
        let mut holders = holders.iter();
        match holders.find(|(address, _)| is_within(&own, **address) && !is_within(&remaining, **address)) {
            Some((address, service)) => {
                let message = format!(
                    "the Service {}/{} has the address {address}: delete it, or create another ServiceCIDR with that address",
                    service.namespace, service.name
                );
                set_ready(plan, cidr, ("False", "Terminating"), &message, now_ms);
            }
            None => set_protected(plan, cidr, false),
        }
    }
}

fn ranges_of(cidr: &Object) -> Vec<&str> {
    ServiceCIDRSpec::new(cidr.spec()).cidrs().to_vec()
}

fn set_protected(plan: &mut Plan, cidr: &Object, is_protected: bool) {
    let mut finalizers = cidr.finalizers();
    if finalizers.contains(&PROTECTION) != is_protected {
        finalizers.retain(|name| *name != PROTECTION);
        finalizers.extend(is_protected.then_some(PROTECTION));
        plan.patch(cidr, json!({"metadata": {"finalizers": finalizers}}));
    }
}

fn set_ready(plan: &mut Plan, cidr: &Object, (status, reason): (&str, &str), message: &str, now_ms: u64) {
    let known = cidr.condition("Ready").map(Condition::new);
    if known.is_some_and(|known| known.status() == status && known.message() == message) {
        return;
    }

    let ready = Condition::builder()
        .type_("Ready")
        .status(status)
        .reason(reason)
        .message(message)
        .last_transition_time(time::format(now_ms));
    let all = conditions::with_last(cidr.status(), ready.build());
    plan.patch_status(cidr, json!({ServiceCIDRStatus::CONDITIONS: all}));
}

fn holders(snapshot: &dyn Snapshot) -> Holders {
    let mut holders = Holders::new();
    for service in snapshot.list(&Query::all(SERVICES).only(&["spec.clusterIP", "spec.clusterIPs"])) {
        let spec = ServiceSpec::new(service.spec());
        let texts = spec.cluster_ips().iter().chain([spec.cluster_ip()]);
        let addresses = texts.filter_map(|text| text.parse().ok());
        holders.extend(addresses.map(|address| (address, service.key.clone())));
    }
    holders
}

/// Deletes the IPAddresses that name a wrong Service, and creates the missing ones.
fn update_addresses(plan: &mut Plan, ranges: &[&str], mut holders: Holders, snapshot: &dyn Snapshot) {
    for stored in snapshot.list(&Query::all(ADDRESSES).only(&["metadata.deletionTimestamp", "metadata.labels", "spec"]))
    {
        let Ok(address) = stored.name().parse() else { continue };
        let is_wrong = match holders.remove(&address) {
            // If another Service has the address now, the next call creates its object.
            Some(holder) => spec_for(&holder) != *stored.spec(),
            None => is_within(ranges, address) || stored.labels().get(MANAGED_BY).is_some_and(|by| by == SERVERS),
        };
        if is_wrong && !stored.is_deleting() {
            plan.delete(&stored);
        }
    }

    for (address, holder) in holders.into_iter().take(MAX_BATCH + 1) {
        let labels = json!({
            "ipaddress.kubernetes.io/ip-family": if address.is_ipv4() { "IPv4" } else { "IPv6" },
            MANAGED_BY: SERVERS,
        });
        let object = json!({"apiVersion": "networking.k8s.io/v1", "kind": "IPAddress",
            "metadata": {"name": address.to_string(), "labels": labels}, "spec": spec_for(&holder)});
        plan.create(ADDRESSES, "", object);
    }
}

fn spec_for(service: &Key) -> Value {
    json!({"parentRef": {"resource": SERVICES, "namespace": service.namespace, "name": service.name}})
}

fn is_within(ranges: &[&str], address: IpAddr) -> bool {
    ranges.iter().any(|range| contains(range, address))
}

/// Returns whether a range such as `10.96.0.0/12` contains an address.
fn contains(range: &str, address: IpAddr) -> bool {
    cidr::parse_lenient(range).is_some_and(|range| range.contains(&address))
}

sampan_sdk::export_controller!(ServiceAddresses);

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_sdk::{controller::FakeSnapshot, testing::object};

    fn cluster(status: &Value, mut objects: Vec<Object>) -> FakeSnapshot {
        objects.push(Object::new(
            Key::new(CLUSTERS, "", "cluster"),
            1,
            json!({"status": status}),
        ));
        FakeSnapshot::new(objects)
    }

    fn address(name: &str, service: &str) -> Object {
        let spec = spec_for(&Key::new(SERVICES, "default", service));
        Object::new(Key::new(ADDRESSES, "", name), 1, json!({"spec": spec}))
    }

    /// Applies one comparison. Returns its number of writes.
    fn compare(snapshot: &mut FakeSnapshot) -> usize {
        let plan = ServiceAddresses.reconcile(&Key::new(ALL, "", ""), snapshot, 0).unwrap();
        snapshot.apply(&plan);
        plan.writes.len()
    }

    #[test]
    fn addresses_within_the_ranges_follow_the_services() {
        let status = json!({"level": 10, "ranges": {"services": "10.9.0.0/20,fd00:9::/112"}});
        let objects = vec![
            object(
                SERVICES,
                "web",
                json!({"clusterIP": "10.9.0.7", "clusterIPs": ["10.9.0.7", "fd00:9::7"]}),
            ),
            object(SERVICES, "headless", json!({"clusterIP": "None"})),
            address("10.9.0.7", "former"),
            address("10.9.15.255", "deleted"),
            address("10.9.16.0", "outside"),
        ];
        let mut snapshot = cluster(&status, objects);
        assert_eq!([(); 3].map(|()| compare(&mut snapshot)), [5, 1, 0]);
        let stored = snapshot.list(&Query::all(ADDRESSES));
        let found = stored
            .iter()
            .map(|one| (one.name(), one.spec()["parentRef"]["name"].as_str().unwrap()));
        assert_eq!(
            Vec::from_iter(found),
            [("10.9.0.7", "web"), ("10.9.16.0", "outside"), ("fd00:9::7", "web")]
        );
        let cidr = snapshot.get(&Key::new(CIDRS, "", DEFAULT_CIDR)).unwrap();
        assert_eq!(cidr.spec()["cidrs"], json!(["10.9.0.0/20", "fd00:9::/112"]));
        assert!(cidr.has_condition("Ready", "True"));
    }

    #[test]
    fn only_a_range_that_waits_for_its_finalizer_is_compared_at_once() {
        let (key, time) = (Key::new(CIDRS, "", "more"), "2026-01-01T00:00:00Z");
        for (metadata, delay_ms) in [
            (json!({}), 0),
            (json!({"finalizers": [PROTECTION]}), DEBOUNCE_MS),
            (json!({"finalizers": [PROTECTION], "deletionTimestamp": time}), 0),
        ] {
            let snapshot = FakeSnapshot::new(vec![Object::new(key.clone(), 1, json!({"metadata": metadata}))]);
            let plan = ServiceAddresses.reconcile(&key, &snapshot, 0).unwrap();
            assert_eq!(plan.wake_ups, [(Key::new(ALL, "", ""), delay_ms)], "{metadata}");
        }
    }

    #[test]
    fn many_addresses_take_several_plans_and_a_lower_level_gets_none() {
        let service = |n: u32| {
            object(
                SERVICES,
                &format!("s{n}"),
                json!({"clusterIP": format!("10.96.{}.{}", n / 256, n % 256)}),
            )
        };
        let services: Vec<Object> = (0..600).map(service).collect();
        assert_eq!(compare(&mut cluster(&json!({"level": 9}), services.clone())), 0);
        let mut snapshot = cluster(&json!({"level": 11}), services);
        assert_eq!([(); 3].map(|()| compare(&mut snapshot)), [MAX_BATCH, 102, 0]);
    }
}
