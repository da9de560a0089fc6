//! Tests source ranges, and objects for which the kernel would refuse a whole plan.
use super::*;

#[test]
fn source_ranges_come_from_the_spec_or_the_annotation() {
    for (count, expected) in [(0, 2), (1, 1), (1001, 1000)] {
        let spec = json!({"type": "LoadBalancer", "loadBalancerSourceRanges": vec!["10.0.0.0/8"; count]});
        let mut web = service("web", &spec);
        web["metadata"]["annotations"] =
            json!({network_annotations::service::SOURCE_RANGES: "192.0.2.0/28, 192.0.2.64/28"});
        web["status"] = json!({"loadBalancer": {"ingress": [{"ip": "203.0.113.7"}]}});
        assert_eq!(frontends(&datapath(&[web]))[1].sources.len(), expected);
    }
}

#[test]
fn endpoints_that_cannot_get_packets_are_left_out() {
    let endpoints = ["0.0.0.0", "224.0.0.2", "255.255.255.255", "10.244.9.1"].map(|ip| json!({"addresses": [ip]}));
    let mut without_port = slice("web-2", "web", &[endpoint(3, "here", "ready")]);
    without_port["ports"][0]["port"] = json!(0);
    let datapath = datapath(&[
        service("web", &json!({})),
        slice("web-1", "web", &endpoints),
        without_port,
    ]);
    assert_eq!(pool(&frontends(&datapath)[0].inside), "1");
}
