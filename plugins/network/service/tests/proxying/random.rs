//! Compares random endpoints with kube-proxy's choice, and random changes with a fresh instance.
use crate::{endpoint, of, service, slice};
use sampan_sdk::{
    Value,
    serde_json::{Map, json},
    testing::{Datapath, Rng},
};
use service::Service;

/// Returns the endpoints that kube-proxy would choose, by its own algorithm.
fn as_documented(states: &[(&str, &str)], policy_is_local: bool) -> String {
    let usable = |wanted: &str, local: bool| {
        let numbered = states.iter().enumerate();
        let chosen = numbered.filter(|(_, (node, state))| *state == wanted && (!local || *node == "here"));
        chosen.map(|(last, _)| (last + 1).to_string()).collect::<Vec<_>>()
    };
    for wanted in ["ready", "draining"] {
        let chosen = usable(wanted, policy_is_local);
        if !chosen.is_empty() {
            return chosen.join(" ");
        }
    }
    let anywhere = !usable("ready", false).is_empty() || !usable("draining", false).is_empty();
    if anywhere { "drop" } else { "reject" }.to_owned()
}

#[test]
fn random_endpoints_are_chosen_as_documented() {
    let mut rng = Rng::new(1);
    for _ in 0..500 {
        let states: Vec<(&str, &str)> = (0..rng.below(6))
            .map(|_| {
                (
                    rng.one(&["here", "there"]),
                    rng.one(&["ready", "not", "draining", "gone"]),
                )
            })
            .collect();
        let policies = [rng.one(&["Cluster", "Local"]), rng.one(&["Cluster", "Local"])];
        let spec = json!({"type": "NodePort", "internalTrafficPolicy": policies[0], "externalTrafficPolicy": policies[1],
            "ports": [{"name": "http", "port": 80, "nodePort": 30080}]});
        let anywhere = as_documented(&states, false);
        let internal = as_documented(&states, policies[0] == "Local");
        let external = match policies[1] {
            "Local" => as_documented(&states, true),
            _ => "same".to_owned(),
        };
        assert_eq!(
            of(spec, &states),
            [
                format!("10.96.0.10 Tcp Cluster 80: {internal} / same"),
                format!("node-V4 Tcp NodePort 30080: {anywhere} / {external}")
            ],
            "{states:?} {policies:?}"
        );
    }
}

/// After random changes, the sum of all operations must equal the result of a fresh instance.
#[test]
fn changes_add_up_to_the_whole() {
    let mut rng = Rng::new(2);
    let mut datapath = Datapath::<Service>::new("here", &Value::Null);
    let mut there = Map::new();
    for step in 0..400 {
        let name = format!("s{}", rng.below(5));
        let (kind, object) = if rng.chance(40) {
            // Some share addresses or node ports. Such objects are invalid, but must not break the plugin.
            let address = format!("10.96.0.{}", rng.below(4));
            let spec = json!({"type": rng.one(&["ClusterIP", "NodePort"]), "clusterIP": address, "clusterIPs": [address],
                "ports": [{"name": "http", "port": 80, "nodePort": 30000 + rng.below(3)}]});
            ("Service", service(&name, &spec))
        } else {
            let states = ["ready", "not", "draining"];
            let endpoints: Vec<Value> = (0..rng.below(4))
                .map(|n| endpoint(n, rng.one(&["here", "there"]), rng.one(&states)))
                .collect();
            // A slice may move to another Service.
            (
                "EndpointSlice",
                slice(&format!("slice{}", rng.below(6)), &name, &endpoints),
            )
        };
        let own = object["metadata"]["name"].as_str().unwrap_or_default().to_owned();
        let known = format!("{kind} {own}");
        if there.contains_key(&known) && rng.chance(30) {
            there.remove(&known);
            datapath.delete(kind, "default", &own);
        } else {
            there.insert(known, Value::Null);
            datapath.apply(&[object]);
        }
        if step % 10 == 0 {
            datapath.assert_matches_fresh_instance();
        }
    }
}
