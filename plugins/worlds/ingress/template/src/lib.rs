//! The plugin `policy-name`.
use sampan_sdk::{
    Value,
    ingress_02::{
        Action, Backend, Change, Description, Entry, Forward, HostName, Ingress, NamespacedName, Path, Pool, Route,
        RouteKey, Table, View, description,
    },
    network::{Endpoints, Family, ServicePort, TrafficPolicy},
};
use std::collections::BTreeSet;

/// Makes each Service with a port named `http` available at `SERVICE.NAMESPACE.DOMAIN`, without an Ingress. The config
/// sets the domain: `{"domain": "apps.example.com"}`.
pub struct PolicyName {
    domain: String,
}

impl Default for PolicyName {
    fn default() -> Self {
        PolicyName {
            domain: "apps.example.com".to_owned(),
        }
    }
}

impl Ingress for PolicyName {
    /// The unit of decisions: a Service.
    type Key = NamespacedName;

    fn describe() -> Description {
        let summary = "Makes Services available at their own host names.";
        description("policy-name", env!("CARGO_PKG_VERSION"), summary)
    }

    fn configure(&mut self, config: &Value) -> Result<(), String> {
        match &config["domain"] {
            Value::Null => {}
            Value::String(domain) => self.domain = domain.to_ascii_lowercase(),
            other => return Err(format!("domain: {other} is not a string")),
        }
        Ok(())
    }

    fn watches() -> &'static [&'static str] {
        &["services", "endpointslices.discovery.k8s.io", "nodes"]
    }

    /// The tables that this plugin fills. A table has only one active plugin.
    fn tables() -> &'static [Table] {
        &[Table::Pools, Table::Routes]
    }

    /// Adds the keys whose desired entries the change can affect.
    fn touched(&self, change: &Change<'_>, view: &View, keys: &mut BTreeSet<NamespacedName>) {
        match change {
            Change::Service(service) => drop(keys.insert(service.name.clone())),
            Change::EndpointSlice(slice) => {
                let services = slice.both().filter_map(|slice| slice.service());
                keys.extend(services.map(|service| NamespacedName::new(&slice.name.namespace, service)));
            }
            // The ranges of the nodes determine which addresses belong to pods.
            Change::Node(_) => keys.extend(view.services.keys().cloned()),
            _ => {}
        }
    }

    /// Returns the desired entries for a key. The SDK computes the difference to the previous ones.
    fn desired(&self, key: &NamespacedName, view: &View) -> Vec<Entry> {
        let ports = view.services.get(key).map(|service| &service.spec.ports);
        let Some(port) = ports.into_iter().flatten().find(|port| port.name == "http") else {
            return Vec::new();
        };
        let pool = Pool::new(&format!("{key}:http"), backends(key, port, view));
        let host = HostName::Exact(format!("{}.{}.{}", key.name, key.namespace, self.domain));
        // The node's ports 80 and 443 use the group with the empty name.
        let route = Route::new(
            RouteKey::new("", host, &key.to_string()),
            Path::Prefix("/".to_owned()),
            Action::Forward(Forward::to(&pool.name)),
        );
        vec![Entry::Pool(pool), Entry::Route(route)]
    }
}

/// Returns the pods that accept connections. The node rejects a plan with a loopback or link-local address.
fn backends(service: &NamespacedName, port: &ServicePort, view: &View) -> Vec<Backend> {
    let endpoints = Endpoints::of(view, service, port, Family::V4);
    let chosen = endpoints.chosen(TrafficPolicy::Cluster);
    let within = chosen.filter(|one| view.is_within_nodes(one.address));
    let backend = |address, port| Backend {
        address,
        port,
        weight: 1,
    };
    within.map(|one| backend(one.address, one.port)).collect()
}

sampan_sdk::export_ingress_02!(PolicyName);

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_sdk::{
        serde_json::json,
        testing::{Routing02, network_node as node},
    };

    #[test]
    fn a_service_has_a_host_and_its_pods_answer() {
        let mut routing = Routing02::<PolicyName>::new("a", &json!({"domain": "example.org"}));
        let service = json!({"kind": "Service", "metadata": {"name": "web", "namespace": "shop"},
            "spec": {"ports": [{"name": "http", "port": 80}]}});
        routing.apply(&[node("a", "10.244.1.0/24", "192.0.2.1"), service]);
        let slice = |addresses: &[&str]| {
            let endpoint = json!({ "addresses": addresses, "conditions": {"ready": true} });
            json!({"kind": "EndpointSlice", "endpoints": [endpoint], "ports": [{"name": "http", "port": 8080}],
                "metadata": {"name": "web-1", "namespace": "shop", "labels": {"kubernetes.io/service-name": "web"}}})
        };
        // A new pod needs a single operation, regardless of the number of hosts.
        assert_eq!(routing.apply(&[slice(&["10.244.1.7"])]).len(), 1);
        let entries = routing.entries();
        let answers = |entry: &Entry| matches!(entry, Entry::Pool(pool) if pool.backends.len() == 1);
        let named = |entry: &Entry| {
            matches!(entry, Entry::Route(one) if one.key.host == HostName::Exact("web.shop.example.org".to_owned()))
        };
        assert!(entries.iter().any(answers) && entries.iter().any(named), "{entries:?}");
        // Fails if `touched` has missed a key.
        routing.assert_matches_fresh_instance();
        routing.delete("Service", "shop", "web");
        assert!(routing.entries().is_empty());
    }

    #[test]
    fn a_config_that_makes_no_sense_is_refused() {
        let refused = PolicyName::default().configure(&json!({"domain": 7}));
        assert_eq!(refused, Err("domain: 7 is not a string".to_owned()));
    }
}
