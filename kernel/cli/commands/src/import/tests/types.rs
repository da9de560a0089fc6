//! Tests that a value of the wrong type in a source does not read as the absence of a restriction.
use super::{
    NODE, held,
    holds::{TRAEFIK, cilium, controller, ingress, nginx},
    item, of, web, with_cilium,
};
use crate::import::item::Fate;
use serde_json::{Value, json};

const WEB: &str = "deployment/default/web";
const ROUTE: &str = "ingress/default/app";

fn object(version: &str, kind: &str, path: &str, fields: Value) -> String {
    let (namespace, name) = path.split_once('/').unwrap();
    let mut object = fields;
    object["apiVersion"] = version.into();
    object["kind"] = kind.into();
    object["metadata"] = json!({"name": name, "namespace": namespace});
    object.to_string()
}

/// Returns whether an object is held back in a source that also has these.
fn is_held(id: &str, more: &[&str]) -> bool {
    let own = [NODE.to_owned(), web(), ingress("app", &["app.test"])];
    let all = Vec::from_iter(own.iter().map(String::as_str).chain(more.iter().copied()));
    held(&of(&all)).contains(&id)
}

#[test]
fn unreadable_taints_and_settings_hold_the_workloads_back() {
    let node = |taints| object("v1", "Node", "/n2", json!({"spec": {"taints": taints}}));
    assert!(!is_held(WEB, &[&node(json!([]))]));
    assert!(is_held(WEB, &[&node(json!("dedicated:NoSchedule"))]));

    let dns = |file| {
        object(
            "v1",
            "ConfigMap",
            "kube-system/coredns",
            json!({"data": {"Corefile": file}}),
        )
    };
    assert!(!is_held(WEB, &[&dns(json!(""))]));
    assert!(is_held(WEB, &[&dns(json!(["acl"]))]));

    assert!(!is_held(WEB, &[&cilium("{enable-host-firewall: false}")]));
    assert!(is_held(WEB, &[&cilium("[enable-host-firewall]")]));
}

#[test]
fn an_unreadable_ingress_controller_holds_its_routes_back() {
    let traefik = controller("kube-system", "traefik", TRAEFIK);
    let mounting = traefik.replace(r#""name":"c""#, r#""name":"c","volumeMounts":"/etc/traefik""#);
    assert!(!is_held(ROUTE, &[&traefik]));
    assert!(is_held(ROUTE, &[&mounting]));

    let service = |ranges| {
        let spec = json!({"type": "LoadBalancer", "selector": {"app.kubernetes.io/name": "traefik"},
            "ports": [{"port": 80, "targetPort": 8000}], "loadBalancerSourceRanges": ranges});
        object("v1", "Service", "kube-system/traefik", json!({"spec": spec}))
    };
    assert!(!is_held(ROUTE, &[&traefik, &service(json!([]))]));
    assert!(is_held(ROUTE, &[&traefik, &service(json!("10.0.0.0/8"))]));

    let policy = |from| {
        let spec = json!({"podSelector": {}, "ingress": [{"from": from}]});
        object(
            "networking.k8s.io/v1",
            "NetworkPolicy",
            "kube-system/p",
            json!({"spec": spec}),
        )
    };
    assert!(!is_held(ROUTE, &[&traefik, &policy(json!([]))]));
    assert!(is_held(ROUTE, &[&traefik, &policy(json!({"podSelector": {}}))]));

    let nginx = nginx("--configmap=edge/settings");
    let settings = |data| object("v1", "ConfigMap", "edge/settings", json!({"data": data}));
    assert!(!is_held(ROUTE, &[&nginx, &settings(json!({}))]));
    assert!(is_held(ROUTE, &[&nginx, &settings(json!(["allowlist-source-range"]))]));
}

#[test]
fn an_unreadable_policy_of_cilium_is_not_translated() {
    for rule in [
        "ingress: [{fromEndpoints: [{matchLabels: front}]}]",
        "ingress: [{fromEndpoints: [{matchExpressions: {key: app, operator: Exists}}]}]",
        "ingress: [{fromCIDRSet: [{cidr: 172.16.0.0/12, except: 172.17.0.0/16}]}]",
        "ingress: [{toPorts: [{ports: [{port: '80', protocol: 6}]}]}]",
    ] {
        assert_eq!(held(&with_cilium(rule)), [WEB], "{rule}");
    }

    let policy = object(
        "cilium.io/v2",
        "CiliumNetworkPolicy",
        "default/p",
        json!({"specs": {"ingress": [{}]}}),
    );
    assert!(is_held(WEB, &[&policy]));
}

#[test]
fn narrowing_does_not_drop_unreadable_exceptions() {
    let block = json!({"cidr": "172.16.0.0/12", "except": "172.17.0.0/16"});
    let spec = json!({"podSelector": {}, "ingress": [{"from": [{"ipBlock": block}]}]});
    let policy = object(
        "networking.k8s.io/v1",
        "NetworkPolicy",
        "default/p",
        json!({"spec": spec}),
    );
    let agent = object("cilium.io/v2", "CiliumNode", "/n1", json!({}));

    let plan = of(&[NODE, &web(), &agent, &policy]);
    assert_eq!(item(&plan, "networkpolicy/default/p").fate, Fate::Refused);
    assert_eq!(held(&plan), [WEB]);
}
