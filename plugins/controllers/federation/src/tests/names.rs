//! Tests of policies that name members which do not exist, or not for their namespace.
use super::*;

#[test]
fn a_name_that_no_member_has_is_reported_with_its_field() {
    let weights = |names: Value| {
        let list = json!([{"targetCluster": {"clusterNames": names}, "weight": 1}]);
        json!({"placement": {"replicaScheduling": {"weightPreference": {"staticWeightList": list}}}})
    };
    let affinity = |affinity: Value| json!({"placement": {"clusterAffinity": affinity}});
    let rules = json!({"overrideRules": [{"targetCluster": {"exclude": ["eats"]}}]});
    for (spec, field, ready) in [
        (
            weights(json!(["eats"])),
            "staticWeightList[0].targetCluster.clusterNames",
            "NoWeight",
        ),
        (
            weights(json!(["a", "eats"])),
            "staticWeightList[0].targetCluster.clusterNames",
            "Ready",
        ),
        (
            affinity(json!({"clusterNames": ["a", "eats"]})),
            "clusterAffinity.clusterNames",
            "Ready",
        ),
        (
            affinity(json!({"exclude": ["a", "eats"]})),
            "clusterAffinity.exclude",
            "Ready",
        ),
        (rules, "overrideRules[0].targetCluster.exclude", "Ready"),
    ] {
        let mut hub = Hub::new();
        hub.change(&policy_key(), json!({"spec": spec}));
        hub.finish(&NAMES);
        let scheduled = hub.get(&policy_key()).condition("Scheduled").unwrap().clone();
        let message = format!("{field}: no member is named eats");
        assert!(text(&scheduled["message"]).ends_with(&message), "{scheduled}");
        assert_eq!(
            (&scheduled["status"], hub.reason("Ready")),
            (&json!("False"), json!(ready))
        );
    }
}

#[test]
fn a_member_of_other_namespaces_gets_nothing_and_is_reported() {
    let mut hub = Hub::new();
    hub.change(&cluster_key("a"), json!({"spec": {"namespaces": ["blog"]}}));
    hub.change(&cluster_key("b"), json!({"spec": {"namespaces": ["blog", "shop"]}}));
    hub.finish(&NAMES);
    assert!(matches!(hub.shares(), [0, 4, 5] | [0, 5, 4]));
    assert_eq!(
        [hub.reason("Scheduled"), hub.reason("Ready")],
        ["NamespaceNotJoined", "Ready"]
    );
}
