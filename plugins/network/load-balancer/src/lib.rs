//! The controller `load-balancer`: assigns addresses to Services of the type LoadBalancer. Every node serves them.
//!
//! By default these are addresses of nodes, as in k3s: of all ready nodes, or, with `externalTrafficPolicy: Local`, of
//! those that run an endpoint. With `{"pools": {"lan": {"addresses": ["192.0.2.16/28"], "announce": true}}}` each Service
//! gets an address of a pool, for each of its address families that the pool has. The network must route a pool to the
//! nodes, unless they announce it.
//!
//! Ingresses get the nodes' addresses, or those of a Service for their proxy. A cordoned node is listed only if no other is left.
mod allocation;
mod backlog;
mod conditions;
mod cordons;
mod foreign;
mod holders;
mod ingresses;
mod node_changes;
mod nodes;
mod occupied;
mod others;
mod planned;
mod pools;
mod ranges;
mod requests;
mod rewrites;
mod sharing;
mod slices;
mod waiting;

use conditions::Conditions;
use network_annotations::service::{EXCLUDED_NODE, PROXY, PROXY_INGRESS};
use pools::Pool;
use sampan_sdk::{
    Value, check_keys,
    controller::{Controller, Description, Key, Object, Plan, Query, Snapshot, Watch, description},
    serde_json::json,
    views::{LoadBalancerIngress, LoadBalancerStatus, NodeStatus, ServiceSpec, ServiceStatus},
};
use std::{collections::BTreeSet, net::IpAddr};
use waiting::Cause;

/// The resource of EndpointSlices.
const SLICES: &str = "endpointslices.discovery.k8s.io";

#[derive(Default)]
pub struct LoadBalancer {
    pools: Vec<Pool>,
    /// Services without a `loadBalancerClass` are left to another controller.
    requires_class: bool,
    node_changes: node_changes::NodeChanges,
    backlog: backlog::Backlog,
    rewrites: rewrites::Rewrites,
    planned: planned::Planned<IpAddr>,
    planned_ports: planned::Planned<holders::Port>,
    occupied: occupied::Occupied,
    waiting: waiting::Waiting,
}

impl Controller for LoadBalancer {
    const TRACKS_READS: bool = false;

    fn describe() -> Description {
        let summary = "Assigns addresses to Services of the type LoadBalancer and to Ingresses.";
        description("load-balancer", env!("CARGO_PKG_VERSION"), summary)
    }

    fn configure(&mut self, config: &Value) -> Result<(), String> {
        check_keys(config, &["pool", "pools", "requireClass"])?;
        self.requires_class = pools::flag(config, "requireClass", false)?;
        self.pools = pools::parse(config)?;
        // What a Service lacks depends on the pools.
        self.waiting = waiting::Waiting::default();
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
        if *key == node_changes::all_nodes() {
            if !self.backlog.resume(&mut plan) {
                self.wake_for_nodes(&mut plan, snapshot);
            }
        } else if key.resource == "nodes" {
            self.node_changes.invalidate();
            let refused = snapshot.get(key).map(|node| nodes::refused_by(&node, snapshot));
            for service in BTreeSet::from_iter(refused.into_iter().flatten().map(|service| service.key)) {
                plan.requeue_after(&service, 0);
            }
            plan.requeue_after(&node_changes::all_nodes(), self.node_changes.debounce_ms());
        } else if key.resource == ingresses::CLASSES {
            ingresses::wake(&mut plan, snapshot);
        } else if key.resource == ingresses::RESOURCE {
            if let Some(ingress) = snapshot.get(key)
                && !ingress.is_deleting()
            {
                let of_nodes = || self.node_changes.ingress_addresses(snapshot);
                ingresses::ingress(&mut plan, &ingress, snapshot, of_nodes);
            }
        } else {
            let service = snapshot.get(key);
            self.planned.remove(key);
            self.planned_ports.remove(key);
            self.note_change(&mut plan, key, service.as_ref(), snapshot);
            if let Some(service) = service.filter(|service| !service.is_deleting()) {
                self.service(&mut plan, &service, snapshot, now_ms);
            }
        }

        if *key == ingresses::service() {
            ingresses::wake(&mut plan, snapshot);
        }

        self.backlog.defer_excess(&mut plan);
        Ok(plan)
    }
}

impl LoadBalancer {
    fn service(&self, plan: &mut Plan, service: &Object, snapshot: &dyn Snapshot, now_ms: u64) {
        let is_load_balancer = spec(service).type_() == "LoadBalancer";
        let nodes = if is_load_balancer {
            // The status may be written from a change of a node that is undone before the node's key is reconciled.
            self.node_changes.refresh(snapshot)
        } else {
            nodes::list_if_asked(service, snapshot)
        };

        nodes::check_asked(plan, service, &nodes);
        holders::check_external(plan, service, snapshot);

        let is_foreign = is_load_balancer && self.is_foreign(service, &nodes);
        let needs_slices = is_foreign && service.annotation(PROXY).is_some();
        slices::reconcile(plan, service, needs_slices, &nodes, snapshot);
        if !is_load_balancer || is_foreign {
            return self.release(plan, service, snapshot, now_ms);
        }
        if let (None, Err(why)) = (requests::refusal(service), self.check_no_overlap(snapshot)) {
            // Present addresses are kept until the configuration is corrected.
            return plan.warning(service, "AllocationFailed", why);
        }

        let known = addresses(service);
        let mut conditions = Conditions::default();
        let wanted = self.choose(plan, service, &mut conditions, &nodes, snapshot);
        let given = wanted.clone().unwrap_or_default();
        if given != known {
            if !self.rewrites.admit(plan, service, &given, now_ms) {
                return;
            }
            self.warn_of_replacement(plan, service, &nodes);
        }
        if let Err(why) = &wanted {
            plan.warning(service, "AllocationFailed", why.clone());
        }

        let has_pool = !self.pools_for(service).is_empty();
        if has_pool && self.waits(service, &given) {
            self.waiting.insert(service, Cause::Pool);
        }

        // A port beside others' may have become free. The former ports are not always recorded, so this is assumed.
        let is_at_rest = given == known && !self.waits(service, &known);
        let drops_port = !holders::recorded(service).is_subset(&conditions.held);
        if known.difference(&given).any(|address| self.pool_of(*address).is_some()) {
            self.note_release(plan, &service.key, snapshot);
        } else if is_at_rest && has_pool && sharing::has_key(service) {
            self.wake_for_address(plan, &service.key, snapshot);
        } else if (is_at_rest && !has_pool) || drops_port || !known.is_subset(&given) {
            self.wake_unknown(plan, &service.key, snapshot);
        }

        if service.annotation(PROXY).is_some() && (given.is_empty() || !requests::parsed(service).is_subset(&given)) {
            let cause = plan.events.last().map(|event| event.message.clone());
            conditions.pending = cause.unwrap_or_else(|| update_message(&given));
        } else if service.annotation(PROXY).is_some() {
            conditions.pending = nodes::unannounced(&conditions.announced, &nodes).unwrap_or_default();
        }

        let mut status = conditions.patch(service, now_ms);
        if given != known || !is_canonical(service) {
            let one = |address: &IpAddr| LoadBalancerIngress::builder().ip(address.to_string()).ip_mode("VIP");
            let listed = wanted.is_ok().then(|| Vec::from_iter(given.iter().map(one)));
            status[ServiceStatus::LOAD_BALANCER] = LoadBalancerStatus::builder().ingress(listed).build();
            if wanted.is_ok() {
                plan.normal(service, "UpdatedLoadBalancer", update_message(&given));
            }
        }
        plan.patch_status(service, status);
    }

    /// Returns the addresses of a load balancer, or why it gets none.
    fn choose(
        &self,
        plan: &mut Plan,
        service: &Object,
        conditions: &mut Conditions,
        nodes: &[Object],
        snapshot: &dyn Snapshot,
    ) -> Result<BTreeSet<IpAddr>, String> {
        requests::refusal(service).map_or(Ok(()), Err)?;
        self.check_pool_name(plan, service)?;

        let pools = self.pools_for(service);
        if !pools.is_empty() {
            let given = self.allocate(plan, service, &pools, nodes, snapshot)?;
            self.planned.insert(service, &given - &addresses(service));
            let is_announced = |address: &&IpAddr| self.pool_of(**address).is_some_and(|pool| pool.is_announced);
            conditions.announced.extend(given.iter().filter(is_announced));
            return Ok(given);
        }

        if service.annotation(PROXY) == Some(PROXY_INGRESS) {
            return Err(
                "an address for Ingresses needs a pool in the configuration of the plugin load-balancer".to_owned(),
            );
        }
        let given = nodes::addresses(
            plan,
            service,
            &mut conditions.held,
            &self.planned_ports,
            &self.waiting,
            nodes,
            snapshot,
        )?;
        requests::check_without_pool(plan, service, &given.all);
        if !given.all.is_empty() {
            conditions.cordoned = &(&given.all | &given.away) - &given.listed();
        }
        Ok(given.listed())
    }

    /// Removes the plugin's conditions from a Service that it does not serve, and the addresses from a former load balancer.
    fn release(&self, plan: &mut Plan, service: &Object, snapshot: &dyn Snapshot, now_ms: u64) {
        let mut status = Conditions::default().patch(service, now_ms);
        if spec(service).type_() != "LoadBalancer" && !addresses(service).is_empty() {
            status[ServiceStatus::LOAD_BALANCER] = json!({LoadBalancerStatus::INGRESS: null});
        }
        if status != json!({}) {
            plan.patch_status(service, status);
            self.note_release(plan, &service.key, snapshot);
        }
    }

    /// Reconciles the Services and Ingresses that the changes of the nodes concern.
    fn wake_for_nodes(&self, plan: &mut Plan, snapshot: &dyn Snapshot) {
        if snapshot.count(&load_balancers()) == 0 && snapshot.count(&Query::all(ingresses::RESOURCE)) == 0 {
            return;
        }

        let changes = self.node_changes.take(snapshot);

        if changes.service_inputs || changes.cordoned {
            for service in snapshot.list(&load_balancers().only(&["metadata", "spec", "status"])) {
                if changes.service_inputs || self.pools_for(&service).is_empty() {
                    plan.requeue_after(&service.key, 0);
                }
            }
        }

        if changes.ingress_addresses && ingresses::of_service(snapshot).is_none() {
            ingresses::wake(plan, snapshot);
        }
    }
}

fn spec(service: &Object) -> ServiceSpec<'_> {
    ServiceSpec::new(service.spec())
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
    let said = spec(service).ip_families();
    let said: Vec<bool> = said.iter().map(|family| family == "IPv6").collect();
    if said.is_empty() { vec![false] } else { said }
}

/// Returns the addresses of a Service.
fn addresses(service: &Object) -> BTreeSet<IpAddr> {
    let listed = ServiceStatus::new(service.status()).load_balancer().ingress();
    listed.iter().filter_map(|one| one.ip().parse().ok()).collect()
}

/// Returns whether the addresses of a Service are in the spelling by which other Services look them up.
fn is_canonical(service: &Object) -> bool {
    let listed = ServiceStatus::new(service.status()).load_balancer().ingress();
    let is_respelled = |text: &str| text.parse().is_ok_and(|address: IpAddr| address.to_string() != text);
    !listed.iter().any(|one| is_respelled(one.ip()))
}

fn load_balancers() -> Query {
    Query::all("services").with_field("spec.type", "LoadBalancer")
}

/// Returns a key that sorts Services by age, the oldest first.
fn age(service: &Object) -> (String, String, String) {
    let made = service.metadata().creation_timestamp();
    let made = made.unwrap_or_default().to_owned();
    (made, service.key.namespace.clone(), service.key.name.clone())
}

/// Returns whether a node receives traffic from outside the cluster.
fn takes_traffic(node: &Object) -> bool {
    node.has_condition("Ready", "True") && !node.labels().contains_key(EXCLUDED_NODE)
}

/// Returns the address at which a node is reached from outside the cluster: the external one if it has one, otherwise
/// the internal one. A node on the loopback has no internal one that other machines reach.
fn address_of(node: &Object, is_v6: bool) -> Option<IpAddr> {
    let all = NodeStatus::new(node.status()).addresses();
    let of = |kind: &str| {
        let mut of_kind = all.iter().filter(|address| address.type_() == kind);
        of_kind.find_map(|address| {
            let address: IpAddr = address.address().parse().ok()?;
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
            let new_instance = || {
                let mut plugin = LoadBalancer::default();
                plugin.configure(&config).unwrap();
                plugin
            };
            let mut state = FakeSnapshot::from_json(&all);
            let keys = ["a", "b", "c"].map(|name| Key::new("services", "default", name));
            let has = |state: &FakeSnapshot| {
                keys.each_ref().map(|key| {
                    let all = addresses(&state.get(key).unwrap()).into_iter();
                    all.map(|one| one.to_string()).collect::<Vec<_>>().join(" ")
                })
            };
            // One instance gives nothing twice, even from one snapshot.
            let (plugin, mut at_once) = (new_instance(), FakeSnapshot::from_json(&all));
            for at in [1, 0, 2] {
                at_once.apply(&plugin.reconcile(&keys[at], &state, 0).unwrap());
            }
            assert_eq!(has(&at_once), expected, "{config}");
            for _ in &keys {
                let plans = keys
                    .each_ref()
                    .map(|key| new_instance().reconcile(key, &state, 0).unwrap());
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
            (json!({"pools": []}), "pools is []: expected a map"),
            (json!({"pools": {"a": {}}}), "pools.a: addresses is missing"),
            (json!({"pools": {"a": {"anounce": true}}}), "pools.a: unknown key"),
            (
                json!({"pool": ["192.0.2.0/28"], "pools": {"a": {"addresses": ["192.0.2.1"]}}}),
                "pools.a overlaps",
            ),
            (json!({"requireClass": "yes"}), "expected true or false"),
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
            assert!(plugin.pools.is_empty(), "{config}");
        }
    }
}
