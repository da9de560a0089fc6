//! The controller `load-balancer`: assigns addresses to Services of the type LoadBalancer. Every node serves them.
//!
//! By default these are addresses of nodes, as in k3s: of all ready nodes, or, with `externalTrafficPolicy: Local`, of
//! those that run an endpoint. With `{"pool": ["192.0.2.0/28", "2001:db8:0:7::/64"]}` each Service gets an address of
//! the pool. The network must route the pool to the nodes, since no node announces these addresses by ARP or neighbour
//! discovery. A Service gets an address for each of its address families that the pool has.
//!
//! Ingresses get the nodes' addresses in either case. A cordoned node is listed only if no other is left.
mod allocation;
mod cordons;
mod holders;
mod ingresses;
mod nodes;
mod pool;
mod requests;

use pool::Pool;
use sampan_sdk::{
    Value, check_keys,
    controller::{Controller, Description, Key, Object, Plan, Query, Snapshot, Watch, description},
    serde_json::json,
};
use std::{collections::BTreeSet, net::IpAddr};

/// The resource of EndpointSlices.
const SLICES: &str = "endpointslices.discovery.k8s.io";

/// The label of nodes that receive no traffic from outside the cluster.
const EXCLUDED: &str = "node.kubernetes.io/exclude-from-external-load-balancers";

#[derive(Default)]
pub struct LoadBalancer {
    pool: Pool,
}

impl Controller for LoadBalancer {
    fn describe() -> Description {
        let summary = "Assigns addresses to Services of the type LoadBalancer and to Ingresses.";
        description("load-balancer", env!("CARGO_PKG_VERSION"), summary)
    }

    fn configure(&mut self, config: &Value) -> Result<(), String> {
        check_keys(config, &["pool"])?;
        let ranges = &config["pool"];
        let texts: Option<Vec<&str>> = match ranges {
            Value::Null => Some(Vec::new()),
            ranges => ranges
                .as_array()
                .and_then(|all| all.iter().map(Value::as_str).collect()),
        };
        let texts = texts.ok_or_else(|| {
            format!("pool is {ranges}: expected a list of ranges, as in [\"192.0.2.0/28\", \"2001:db8:0:7::/64\"]")
        })?;
        self.pool = Pool::parse(texts)?;
        Ok(())
    }

    fn watches() -> Vec<Watch> {
        vec![
            Watch::For("services"),
            Watch::For("nodes"),
            Watch::Owns(SLICES),
            Watch::For(ingresses::RESOURCE),
            Watch::For(ingresses::CLASSES),
        ]
    }

    fn reconcile(&self, key: &Key, snapshot: &dyn Snapshot, now_ms: u64) -> Result<Plan, String> {
        let mut plan = Plan::default();
        if key.resource == "nodes" {
            let node = snapshot.get(key);
            let services = Query::all("services").only(&["spec.type", "spec.externalIPs", "spec.ports"]);
            for service in snapshot.list(&services) {
                let is_refused = || node.as_ref().is_some_and(|node| nodes::is_refused(&service, node));
                if service.spec()["type"] == "LoadBalancer" || is_refused() {
                    plan.requeue_after(&service.key, 0);
                }
            }
            ingresses::wake(&mut plan, snapshot);
        } else if key.resource == ingresses::CLASSES {
            ingresses::wake(&mut plan, snapshot);
        } else if key.resource == ingresses::RESOURCE {
            if let Some(ingress) = snapshot.get(key)
                && !ingress.is_deleting()
            {
                ingresses::ingress(&mut plan, &ingress, snapshot);
            }
        } else if let Some(service) = snapshot.get(key) {
            if !service.is_deleting() {
                self.service(&mut plan, &service, snapshot, now_ms);
            }
        } else {
            self.wake_waiting(&mut plan, key, snapshot);
        }
        Ok(plan)
    }
}

impl LoadBalancer {
    fn service(&self, plan: &mut Plan, service: &Object, snapshot: &dyn Snapshot, now_ms: u64) {
        let class = service.spec()["loadBalancerClass"].as_str().unwrap_or_default();
        let known = addresses(service);
        nodes::check_asked(plan, service, snapshot);
        holders::check_external(plan, service, snapshot);
        let (recorded, mut held, mut cordoned) = (holders::recorded(service), BTreeSet::new(), BTreeSet::new());
        if service.spec()["type"] != "LoadBalancer" {
            // The Service had the type LoadBalancer before.
            if !known.is_empty() || !recorded.is_empty() {
                let mut status = holders::record(service, &held, now_ms);
                cordons::record(&mut status, service, &cordoned, now_ms);
                status["loadBalancer"] = json!({"ingress": null});
                plan.patch_status(service, status);
                self.wake_waiting(plan, &service.key, snapshot);
            }
            return;
        }
        if !network_annotations::service::is_served(class) {
            return;
        }
        let refusal = requests::refusal(service);
        if let (None, Err(why)) = (&refusal, self.check_no_overlap(snapshot)) {
            // Present addresses are kept until the configuration is corrected.
            return plan.warning(service, "AllocationFailed", why);
        }
        let wanted = if let Some(why) = refusal {
            Err(why)
        } else if self.pool.is_empty() {
            nodes::addresses(plan, service, &mut held, snapshot).map(|given| {
                requests::check_without_pool(plan, service, &given.all);
                cordoned = &given.all - &given.listed();
                given.listed()
            })
        } else {
            self.of_pool(plan, service, &known, snapshot)
        };
        if wanted.as_ref() != Ok(&known) {
            self.check_foreign(plan, service, snapshot);
        }
        let gives_back = match &wanted {
            // A port of the Service may have become free. Its former ports are not recorded, so this is always assumed.
            Ok(wanted) if *wanted == known => self.pool.is_empty() && !known.is_empty(),
            Ok(wanted) => !known.is_subset(wanted),
            Err(_) => !known.is_empty(),
        };
        if gives_back || !recorded.is_subset(&held) {
            self.wake_waiting(plan, &service.key, snapshot);
        }
        let mut status = holders::record(service, &held, now_ms);
        cordons::record(&mut status, service, &cordoned, now_ms);
        match wanted {
            Ok(wanted) if wanted == known => {}
            Ok(wanted) => {
                let one = |address: &IpAddr| json!({"ip": address.to_string(), "ipMode": "VIP"});
                let ingress: Vec<Value> = wanted.iter().map(one).collect();
                status["loadBalancer"] = json!({"ingress": ingress});
                plan.normal(service, "UpdatedLoadBalancer", update_message(&wanted));
            }
            Err(why) => {
                plan.warning(service, "AllocationFailed", why);
                if !known.is_empty() {
                    status["loadBalancer"] = json!({"ingress": null});
                }
            }
        }
        plan.patch_status(service, status);
    }
}

impl LoadBalancer {
    /// Emits an event if the status has an address that is neither of the pool nor of a node, and is thus replaced.
    fn check_foreign(&self, plan: &mut Plan, service: &Object, snapshot: &dyn Snapshot) {
        let mut foreign = addresses(service);
        foreign.retain(|address| !self.pool.contains(*address));
        if foreign.is_empty() {
            return;
        }
        let count = foreign.len();
        for node in snapshot.list(&Query::all("nodes").only(&["status.addresses"])) {
            let own = node.status()["addresses"].as_array();
            foreign.retain(|address| {
                !own.into_iter()
                    .flatten()
                    .any(|own| own["address"] == address.to_string())
            });
        }
        // Beside addresses of nodes, an unknown one is that of a node that was deleted.
        if let Some(address) = foreign.first().filter(|_| foreign.len() == count) {
            let message = format!(
                "{address} is removed from the status, since it is neither of the pool nor of a node: if another controller is \
                 to serve the Service, set its spec.loadBalancerClass"
            );
            plan.warning(service, "AddressReplaced", message);
        }
    }

    /// Reconciles the Services that lack an address, since one may have become free.
    fn wake_waiting(&self, plan: &mut Plan, key: &Key, snapshot: &dyn Snapshot) {
        let all = load_balancers().only(&["metadata", "spec.ipFamilies", "status"]);
        for other in snapshot.list(&all) {
            if other.key != *key && self.waits(&other) {
                plan.requeue_after(&other.key, 0);
            }
        }
    }

    /// Returns whether a Service lacks an address: it has none, not a requested one, or not one for each of its families that the pool has.
    fn waits(&self, service: &Object) -> bool {
        let known = addresses(service);
        let lacks = |is_v6: &bool| self.pool.has(*is_v6) && !known.iter().any(|address| address.is_ipv6() == *is_v6);
        let is_missing = |(_, text): (&str, &str)| {
            text.parse()
                .is_ok_and(|asked| self.pool.contains(asked) && !known.contains(&asked))
        };
        known.is_empty() || requests::addresses(service).any(is_missing) || families(service).iter().any(lacks)
    }
}

fn update_message(addresses: &BTreeSet<IpAddr>) -> String {
    if addresses.is_empty() {
        return "No node serves the Service".to_owned();
    }
    let said: Vec<String> = addresses.iter().map(ToString::to_string).collect();
    format!("Is served on {}", said.join(", "))
}

/// Returns the address families of a Service; true stands for IPv6.
fn families(service: &Object) -> Vec<bool> {
    let said = service.spec()["ipFamilies"].as_array();
    let said: Vec<bool> = said.into_iter().flatten().map(|family| family == "IPv6").collect();
    if said.is_empty() { vec![false] } else { said }
}

/// Returns the addresses of a Service.
fn addresses(service: &Object) -> BTreeSet<IpAddr> {
    let ingress = service.status()["loadBalancer"]["ingress"].as_array();
    let addresses = ingress
        .into_iter()
        .flatten()
        .filter_map(|one| one["ip"].as_str()?.parse().ok());
    addresses.collect()
}

fn load_balancers() -> Query {
    Query::all("services").with_field("spec.type", "LoadBalancer")
}

/// Returns the other Services of the type LoadBalancer.
fn others(service: &Object, snapshot: &dyn Snapshot) -> Vec<Object> {
    let all = load_balancers().only(&["metadata", "spec.type", "spec.ports", "spec.loadBalancerIP", "status"]);
    let mut all = snapshot.list(&all);
    all.retain(|other| other.key != service.key);
    all
}

/// Returns a key that sorts Services by age, the oldest first.
fn age(service: &Object) -> (String, String, String) {
    let made = service.json["metadata"]["creationTimestamp"].as_str();
    let made = made.unwrap_or_default().to_owned();
    (made, service.key.namespace.clone(), service.key.name.clone())
}

/// Returns whether a node receives traffic from outside the cluster.
fn takes_traffic(node: &Object) -> bool {
    node.has_condition("Ready", "True") && !node.labels().contains_key(EXCLUDED)
}

/// Returns the address at which a node is reached from outside the cluster: the external one if it has one, otherwise
/// the internal one. A node on the loopback has no internal one that other machines reach.
fn address_of(node: &Object, is_v6: bool) -> Option<IpAddr> {
    let all = node.status()["addresses"].as_array()?;
    let of = |kind: &str| {
        let mut of_kind = all.iter().filter(|address| address["type"] == kind);
        of_kind.find_map(|address| {
            let address: IpAddr = address["address"].as_str()?.parse().ok()?;
            (address.is_ipv6() == is_v6 && !address.is_loopback()).then_some(address)
        })
    };
    of("ExternalIP").or_else(|| of("InternalIP").filter(|_| nodes::on_loopback(node).is_none()))
}

sampan_sdk::export_controller!(LoadBalancer);

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_sdk::controller::FakeSnapshot;

    #[test]
    fn golden() {
        sampan_sdk::testing::golden::<super::LoadBalancer>(concat!(env!("CARGO_MANIFEST_DIR"), "/golden"));
    }

    /// Concurrent decisions, each made without seeing the others, must converge.
    #[test]
    fn no_two_have_one_address_for_long() {
        let service = |name: &str, made: u8| {
            json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": name, "namespace": "default", "uid": name,
                "creationTimestamp": format!("2026-03-01T11:00:0{made}Z")}, "spec": {"type": "LoadBalancer",
                "ipFamilies": ["IPv4", "IPv6"], "ports": [{"port": 80}]}})
        };
        let all = json!([service("a", 2), service("b", 1), service("c", 2), {"apiVersion": "v1", "kind": "Node",
            "metadata": {"name": "n"}, "status": {"addresses": [{"type": "InternalIP", "address": "192.0.2.1"}],
            "conditions": [{"type": "Ready", "status": "True"}]}}]);
        for (config, expected) in [
            (
                json!({"pool": ["198.51.100.0/30", "2001:db8:0:7::/64"]}),
                [
                    "198.51.100.1 2001:db8:0:7::2",
                    "198.51.100.0 2001:db8:0:7::1",
                    "198.51.100.2 2001:db8:0:7::3",
                ],
            ),
            // Only one Service can have a port of the nodes.
            (json!({}), ["", "192.0.2.1", ""]),
        ] {
            let mut plugin = LoadBalancer::default();
            plugin.configure(&config).unwrap();
            let mut state = FakeSnapshot::from_json(&all);
            let keys = ["a", "b", "c"].map(|name| Key::new("services", "default", name));
            let has = |state: &FakeSnapshot| {
                keys.each_ref().map(|key| {
                    let all = addresses(&state.get(key).unwrap()).into_iter();
                    all.map(|one| one.to_string()).collect::<Vec<_>>().join(" ")
                })
            };
            for _ in &keys {
                let plans = keys.each_ref().map(|key| plugin.reconcile(key, &state, 0).unwrap());
                plans.iter().for_each(|plan| state.apply(plan));
            }
            assert_eq!(has(&state), expected, "{config}");
        }
    }

    #[test]
    fn an_invalid_pool_is_refused_with_the_reason() {
        for (config, said) in [
            (
                json!({"pool": "192.0.2.0/28"}),
                "pool is \"192.0.2.0/28\": expected a list",
            ),
            (json!({"pool": [7]}), "pool is [7]: expected a list"),
            (
                json!({"pool": ["192.0.2.0/28", "fd00::/48"]}),
                "pool[1]: \"fd00::/48\" is too large",
            ),
            (
                json!({"poool": ["192.0.2.0/28"]}),
                "unknown key \"poool\": did you mean \"pool\"?",
            ),
        ] {
            let error = LoadBalancer::default().configure(&config).unwrap_err();
            assert!(error.contains(said), "{error}");
        }
        for config in [json!({}), json!({"pool": null}), json!({"pool": []})] {
            let mut plugin = LoadBalancer::default();
            plugin.configure(&config).unwrap();
            assert!(plugin.pool.is_empty(), "{config}");
        }
    }
}
