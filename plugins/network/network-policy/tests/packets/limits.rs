//! Tests policies for which the kernel would refuse a whole plan.
use super::*;

/// Returns the ingress and the egress rules of a pod with this policy.
fn rules(spec: &Value) -> [Vec<Rule>; 2] {
    let mut datapath = Datapath::<NetworkPolicy>::new("here", &Value::Null);
    datapath.apply(&[
        pod("a", "db", &json!({}), "here", "10.244.1.2", 80),
        policy("a", "many", spec),
    ]);
    let rules = datapath.entries().into_iter().find_map(|entry| match entry {
        Entry::Rules(rules) => Some([rules.ingress, rules.egress].map(Option::unwrap_or_default)),
        _ => None,
    });
    rules.unwrap()
}

#[test]
fn many_ports_become_rules_within_the_kernels_limits() {
    let counts = |step: usize, last: u16| {
        let ports = Vec::from_iter((1..=last).step_by(step).map(|port| json!({"port": port})));
        let [ingress, _] = rules(&json!({"ingress": [{"from": [{"podSelector": {}}], "ports": ports}]}));
        Vec::from_iter(ingress.into_iter().map(|rule| rule.ports.unwrap().len()))
    };
    assert_eq!(counts(1, 1001), [1000, 1]);
    assert_eq!(counts(1, 26_000), [1000; 26], "adjacent ports are one range");
    assert_eq!(counts(2, 52_000), [1000; 25]);
}

#[test]
fn rules_beyond_the_limit_are_left_out() {
    let counts = |ingress: usize, egress: usize| {
        let spec = json!({"ingress": vec![json!({}); ingress], "egress": vec![json!({}); egress]});
        rules(&spec).map(|rules| rules.len())
    };
    assert_eq!(counts(10_001, 0), [10_000, 0]);
    // Two egress rules are for the pod's node.
    assert_eq!(counts(10_001, 8), [9990, 10]);
    assert_eq!(counts(6000, 6000), [5000, 5000]);
}
