//! Reads the addresses and restrictions that a Service requests, in its spec or in annotations for other load balancers.
use crate::{load_balancers, others};
use network_annotations::{Meaning, list, service};
use sampan_sdk::controller::{Object, Plan, Snapshot};
use std::{collections::BTreeSet, net::IpAddr};

/// The field of the spec with a requested address.
pub const FIELD: &str = "loadBalancerIP";

/// Returns the requested addresses as text, each after the field or annotation that has it. The field goes first.
pub fn addresses(service: &Object) -> impl Iterator<Item = (&'static str, &str)> {
    let annotated = service::ADDRESSES.map(|key| (key, service.annotation(key)));
    let all = [(FIELD, service.spec()[FIELD].as_str())].into_iter().chain(annotated);
    all.flat_map(|(source, value)| list(value.unwrap_or_default()).map(move |text| (source, text)))
}

/// Returns the valid ones of the requested addresses.
pub fn parsed(service: &Object) -> BTreeSet<IpAddr> {
    addresses(service).filter_map(|(_, text)| text.parse().ok()).collect()
}

/// Returns the addresses that the other load balancers request.
pub fn of_others(service: &Object, snapshot: &dyn Snapshot) -> BTreeSet<IpAddr> {
    let paths = service::ADDRESSES
        .map(others::annotation)
        .into_iter()
        .chain([format!("spec.{FIELD}")]);
    let queries = paths.map(|path| load_balancers().having_field(&path));
    others::find(service, queries, snapshot)
        .iter()
        .flat_map(parsed)
        .collect()
}

/// Returns a message if a Service must get no address.
pub fn refusal(service: &Object) -> Option<String> {
    let mut all = network_annotations::of(&service.json);
    let (key, _) = all.find(|(key, value)| service::meaning(key, value) == Meaning::Restriction)?;
    Some(service::refusal(key))
}

/// Emits an event if the nodes' addresses lack a requested one.
pub fn check_without_pool(plan: &mut Plan, service: &Object, given: &BTreeSet<IpAddr>) {
    let is_given = |text: &str| text.parse().is_ok_and(|address: IpAddr| given.contains(&address));
    if let Some((source, text)) = addresses(service).find(|(_, text)| !is_given(text)) {
        let message = format!(
            "{source} {text} has no effect, and the Service has the nodes' addresses: this request, like spec.loadBalancerIP, \
             needs a pool in the configuration of the plugin load-balancer"
        );
        plan.warning(service, "AllocationFailed", message);
    }
}

#[cfg(test)]
mod tests {
    use crate::LoadBalancer;
    use sampan_sdk::{
        Value,
        controller::{Controller, FakeSnapshot, Key, Snapshot},
        serde_json::json,
    };

    const POOL: &[&str] = &["192.0.2.0/28", "2001:db8::/64"];

    /// Reconciles a Service that has the address `before`, beside one that requests the pool's first. Returns its addresses
    /// and warnings.
    fn reconcile(pool: &[&str], annotations: Value, before: &str) -> (String, String) {
        let service = |name: &str, annotations: Value, ip: &str| {
            json!({"apiVersion": "v1", "kind": "Service", "status": {"loadBalancer": {"ingress": [{"ip": ip, "ipMode": "VIP"}]}},
                "metadata": {"name": name, "namespace": "default", "annotations": annotations},
                "spec": {"type": "LoadBalancer", "ipFamilies": ["IPv4", "IPv6"]}})
        };
        let other = service("other", json!({"lbipam.cilium.io/ips": "192.0.2.0"}), "");
        let mut state = FakeSnapshot::from_json(&json!([service("web", annotations, before), other]));
        let (mut plugin, key) = (LoadBalancer::default(), Key::new("services", "default", "web"));
        plugin.configure(&json!({"pool": pool})).unwrap();
        let plan = plugin.reconcile(&key, &state, 0).unwrap();
        state.apply(&plan);
        let given = Vec::from_iter(
            crate::addresses(&state.get(&key).unwrap())
                .iter()
                .map(ToString::to_string),
        );
        let warnings = plan.events.iter().filter(|event| event.warning);
        (given.join(" "), warnings.map(|event| event.message.as_str()).collect())
    }

    #[test]
    fn requested_addresses_are_given_and_to_no_other_service() {
        for key in network_annotations::service::ADDRESSES {
            let found = reconcile(POOL, json!({key: "192.0.2.12, 2001:db8::c"}), "192.0.2.3");
            assert_eq!(found, ("192.0.2.12 2001:db8::c".to_owned(), String::new()));
        }
        assert_eq!(reconcile(POOL, json!({}), "").0, "192.0.2.1 2001:db8::1");
    }

    #[test]
    fn a_request_that_is_not_met_is_reported() {
        let asks = |text: &str| json!({"metallb.io/loadBalancerIPs": text});
        let internal = json!({"networking.gke.io/load-balancer-type": "Internal"});
        for (pool, annotations, before, after, why) in [
            (&POOL[..1], asks("198.51.100.1"), "", "", "not in the pool"),
            (
                &POOL[..1],
                asks("198.51.100.1"),
                "192.0.2.3",
                "192.0.2.3",
                "not in the pool",
            ),
            (POOL, asks("192.0.2.4,192.0.2.5"), "", "", "second address"),
            (&POOL[..0], asks("192.0.2.4"), "", "", "needs a pool"),
            (POOL, internal, "192.0.2.3", "", "cannot enforce"),
            (&POOL[..1], json!({}), "198.51.100.1", "192.0.2.1", "loadBalancerClass"),
        ] {
            let (given, warnings) = reconcile(pool, annotations, before);
            assert!(given == after && warnings.contains(why), "{why}: {given}: {warnings}");
        }
    }
}
