//! Turns Cilium's pools into those of the plugin `load-balancer`, and lets each Service keep its external address.
use super::cilium_kinds::{AnnouncementSpec, PoolBlock, PoolSpec};
use crate::{
    any_object::SPEC,
    import::{
        guard::Scope,
        item::{Item, Mode},
        plan::{ImportPlan, Section},
    },
};
use sampan_api::views::{LoadBalancerIngress, Node, NodeAddress, Service, ServiceSpec};
use serde_json::{Map, Value, json};

const REQUESTS: [&str; 3] = ["lbipam.cilium.io/ips", "io.cilium/lb-ipam-ips", "sampan.dev/addresses"];

/// Returns the external addresses of a Service that are not those of nodes.
pub fn pool_addresses(plan: &ImportPlan, service: &Item) -> Vec<String> {
    let nodes = plan.items.iter().filter(|item| item.kind() == "Node");
    let of_nodes = nodes.flat_map(|node| Node::new(&node.object).status().addresses());
    let of_nodes = Vec::from_iter(of_nodes.map(NodeAddress::address));
    let has_pools = plan
        .items
        .iter()
        .any(|item| is_pool(item) || item.is("metallb.io", "IPAddressPool") || item.name().contains("kube-vip"));

    let entries = Service::new(&service.object).status().load_balancer().ingress();
    let addresses = entries.iter().map(LoadBalancerIngress::ip).filter(|ip| !ip.is_empty());
    addresses
        .filter(|address| has_pools && !of_nodes.contains(address))
        .map(str::to_owned)
        .collect()
}

fn is_pool(item: &Item) -> bool {
    item.is("cilium.io", "CiliumLoadBalancerIPPool") && !PoolSpec::new(item.spec()).disabled()
}

fn range(block: PoolBlock<'_>) -> String {
    match (block.start(), block.stop()) {
        ("", _) => block.cidr().to_owned(),
        (start, "") => format!("{start}-{start}"),
        (start, stop) => format!("{start}-{stop}"),
    }
}

fn pool(spec: PoolSpec<'_>, is_announced: bool) -> Value {
    let addresses = Vec::from_iter(spec.blocks().iter().chain(spec.cidrs()).map(range));
    json!({"addresses": addresses, "announce": is_announced, "autoAssign": is_for_all(spec.service_selector())})
}

fn is_for_all(selector: &Value) -> bool {
    selector.is_null() || selector.as_object().is_some_and(Map::is_empty)
}

pub fn apply(plan: &mut ImportPlan) {
    let announcements = plan.select(|item| item.is("cilium.io", "CiliumL2AnnouncementPolicy"));
    let pools = plan.select(is_pool);
    let mut config = Map::new();
    for at in &pools {
        let spec = PoolSpec::new(plan.items[*at].spec());
        let translated = pool(spec, !announcements.is_empty());
        if !is_for_all(spec.service_selector()) {
            let message = "Sampan's pools have no selector. A new Service gets an address of this one only if it asks, and any Service may ask.";
            plan.note(
                Section::Attention,
                *at,
                message,
                "Give new Services the annotation metallb.io/address-pool with the pool's name.",
            );
        }
        config.entry("pools").or_insert(json!({}))[plan.items[*at].name()] = translated;
        plan.translated(*at, "The pool becomes one of the plugin `load-balancer`.", "");
    }

    let balancers = plan.select(|item| {
        item.moves() && item.kind() == "Service" && ServiceSpec::new(item.spec()).type_() == "LoadBalancer"
    });
    judge_announcements(plan, &announcements, &balancers);
    for at in plan.select(|item| item.group() == "cilium.io" && item.any_kind().starts_with("CiliumBGP")) {
        plan.fails(
            at,
            "Sampan does not speak BGP.",
            "Route the pools to the nodes, or install MetalLB.",
        );
    }

    if plan
        .items
        .iter()
        .any(|item| item.moves() && item.is("metallb.io", "IPAddressPool"))
    {
        config.insert("requireClass".to_owned(), true.into());
    }
    for at in balancers.into_iter().filter(|_| !pools.is_empty()) {
        keep_address(plan, at);
    }

    if !config.is_empty() {
        let kind = sampan_api::kinds::all().iter().find(|kind| kind.kind == "Plugin");
        let plugin = json!({"apiVersion": kind.map(|kind| kind.api_version), "kind": "Plugin", "metadata": {"name": "load-balancer"}, "spec": {"config": config}});
        let at = plan.add(plugin, Mode::Patch);
        plan.translated(
            at,
            "The plugin `load-balancer` gets the pools of Cilium, or leaves Services to MetalLB.",
            "",
        );
    }
}

fn judge_announcements(plan: &mut ImportPlan, announcements: &[usize], balancers: &[usize]) {
    let policy = |at: &usize| AnnouncementSpec::new(plan.items[*at].spec());
    let has_selector = |at: &usize| !is_for_all(policy(at).service_selector());
    let is_partial = |at: &&usize| has_selector(at) || !policy(at).interfaces().is_empty();
    let all_have_selectors = announcements.iter().all(has_selector);
    let partial = announcements.iter().find(is_partial);

    if let Some(at) = announcements.first().filter(|_| all_have_selectors) {
        let message =
            "Cilium announces only some Services on the local network. Sampan announces all addresses of a pool.";
        plan.guard(&plan.items[*at].id.clone(), message, Scope::Services(&["LoadBalancer"]));
        plan.hold(
            *at,
            balancers,
            message,
            "Give the other Services loadBalancerSourceRanges.",
        );
    } else if let Some(at) = partial {
        plan.note(
            Section::Attention,
            *at,
            "Sampan announces an address on the interface that is in its network, whatever the policy names.",
            "",
        );
    }
}

fn keep_address(plan: &mut ImportPlan, at: usize) {
    let addresses = pool_addresses(plan, &plan.items[at]);
    let service = &mut plan.items[at];
    let spec = ServiceSpec::new(service.spec());
    let class = spec.load_balancer_class().unwrap_or_default().to_owned();
    let asks = REQUESTS.iter().any(|key| !service.annotation(key).is_empty()) || !spec.load_balancer_ip().is_empty();
    if !asks && !addresses.is_empty() && (class.is_empty() || class.starts_with("io.cilium/")) {
        service.annotate("sampan.dev/addresses", &addresses.join(","));
        plan.translated(at, "The Service asks for the external address that it has had.", "");
    }

    if class.starts_with("io.cilium/") {
        plan.items[at].set(&[SPEC, ServiceSpec::LOAD_BALANCER_CLASS.name], "sampan.dev/nodes");
        plan.translated(
            at,
            "The Service gets the loadBalancerClass sampan.dev/nodes.",
            "Change it in the Service's chart or manifest too: the field cannot be updated.",
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_selector_of_the_wrong_type_does_not_open_a_pool() {
        let is_open = |selector: Value| {
            let spec = json!({"serviceSelector": selector});
            pool(PoolSpec::new(&spec), false)["autoAssign"] == true
        };
        assert!(is_open(Value::Null) && is_open(json!({})));
        assert!(!is_open(json!({"matchLabels": {"team": "a"}})));
        assert!(!is_open(json!("team=a")));
    }
}
