//! The entries for objects of the Gateway API.
use gateway_model::{CONTROLLER, GROUP};
use network_annotations::nginx::{REQUEST_BUFFERING, STREAM_BODY};
use sampan_sdk::{
    Value,
    ingress_02::{Action, Entry, HeaderChange, HostName, Op, Path, Pool, Protocol, Route, TlsMode},
    serde_json::json,
    testing::{Rng, Routing02},
};

type Node = Routing02<ingress::Ingress>;

fn object(kind: &str, name: &str, spec: Value) -> Value {
    let (namespace, name) = name.split_once('/').unwrap_or(("", name));
    json!({"kind": kind, "metadata": {"namespace": namespace, "name": name}, "spec": spec})
}

fn listener(port: u16, protocol: &str, tls: Value) -> Value {
    let namespaces = json!({"from": "Selector", "selector": {"matchLabels": {"open": "yes"}}});
    json!({"name": format!("p{port}"), "port": port, "protocol": protocol, "tls": tls, "allowedRoutes": {"namespaces": namespaces}})
}

fn gateway(tls: Value) -> Value {
    let listeners = [
        listener(80, "HTTP", Value::Null),
        listener(443, "HTTPS", json!({"certificateRefs": [{"name": "own"}]})),
        listener(444, "TLS", json!({"mode": "Passthrough"})),
    ];
    let spec = json!({"gatewayClassName": "sampan", "listeners": listeners, "tls": tls,
        "allowedListeners": {"namespaces": {"from": "All"}}});
    object("Gateway", "a/edge", spec)
}

fn slice(address: &str) -> Value {
    json!({"kind": "EndpointSlice", "endpoints": [{"addresses": [address]}], "ports": [{"name": "web", "port": 8080}],
        "metadata": {"namespace": "a", "name": "web", "labels": {"kubernetes.io/service-name": "web",
            "endpointslice.kubernetes.io/managed-by": "endpointslice-controller.k8s.io"}}})
}

fn base() -> Vec<Value> {
    let ports = [80, 443, 444, 445].map(|port| json!({"port": port, "nodePort": 30_000 + port}));
    let mut own = object("Service", "a/edge-sampan", json!({"ports": ports}));
    own["metadata"]["annotations"] = json!({"sampan.dev/proxy": "gateway"});
    let web = object("Service", "a/web", json!({"ports": [{"name": "web", "port": 80}]}));
    let [a, b] =
        ["a", "b"].map(|name| json!({"kind": "Namespace", "metadata": {"name": name, "labels": {"open": "yes"}}}));
    vec![gateway(Value::Null), own, web, slice("10.244.1.5"), a, b]
}

fn node(objects: &[Value]) -> Node {
    let mut node = Node::new("n", &Value::Null);
    node.apply(&base());
    node.apply(objects);
    node
}

fn route(kind: &str, name: &str, mut rule: Value) -> Value {
    rule["backendRefs"] = json!([{"namespace": "a", "name": "web", "port": 80}]);
    let parent = json!({"namespace": "a", "name": "edge", "port": if kind == "TLSRoute" { 444 } else { 80 }});
    object(kind, name, json!({"parentRefs": [parent], "rules": [rule]}))
}

fn policy(name: &str, section: &str, kind: &str) -> Value {
    let spec = json!({"targetRefs": [{"kind": "Service", "name": "web", "sectionName": section}],
        "validation": {"hostname": name, "caCertificateRefs": [{"kind": kind, "name": "ca"}]}});
    object("BackendTLSPolicy", &format!("a/{name}"), spec)
}

/// Returns the routes in the order in which the proxy tries those of one host.
fn routes(node: &Node) -> Vec<Route> {
    let mut all = Vec::from_iter(node.entries().into_iter().filter_map(|entry| match entry {
        Entry::Route(route) => Some(route),
        _ => None,
    }));
    all.sort_by_key(|route| (route.order.clone(), route.key.id.clone()));
    all
}

fn pool_of(node: &Node, name: &str) -> Option<Pool> {
    let Action::Forward(forward) = routes(node)
        .into_iter()
        .find(|route| route.name == name)
        .unwrap()
        .action
    else {
        return None;
    };
    node.entries().into_iter().find_map(|entry| match entry {
        Entry::Pool(pool) if Some(&pool.name) == forward.targets[0].pool.as_ref() => Some(pool),
        _ => None,
    })
}

#[test]
fn matches_have_the_precedence_of_the_specification() {
    let named = json!([{"name": "a", "value": "1"}]);
    let expected = [
        ("z", 2026, json!({"path": {"type": "Exact", "value": "/"}})),
        (
            "y",
            2026,
            json!({"path": {"type": "RegularExpression", "value": "/.*"}}),
        ),
        ("x", 2026, json!({"path": {"value": "/longer"}})),
        ("w", 2026, json!({"method": "GET"})),
        ("v", 2026, json!({"headers": named})),
        ("u", 2026, json!({"queryParams": named})),
        ("t", 2025, json!({})),
        ("s", 2026, json!({})),
        ("s-1", 2026, json!({})),
    ];
    let node = node(&expected.each_ref().map(|(name, year, one)| {
        let mut route = route("HTTPRoute", &format!("a/{name}"), json!({"matches": [one]}));
        route["metadata"]["creationTimestamp"] = format!("{year}-01-01T00:00:00Z").into();
        route
    }));
    let found = Vec::from_iter(routes(&node).into_iter().map(|route| route.name));
    assert_eq!(found, expected.map(|(name, ..)| format!("HTTPRoute/a/{name}")));
}

#[test]
fn a_change_sets_only_its_own_entry() {
    let mut node = node(&[route("HTTPRoute", "a/old", json!({}))]);
    let mut new = route("HTTPRoute", "a/new", json!({}));
    new["spec"]["hostnames"] = json!(["*.test"]);
    let ops = node.apply(&[new]);
    assert!(matches!(&ops[..], [Op::Set(Entry::Route(one))] if one.key.host == HostName::Suffix("test".into())));
    assert!(matches!(
        node.apply(&[slice("10.244.1.6")])[..],
        [Op::Set(Entry::Pool(_))]
    ));
    assert_eq!(node.delete("HTTPRoute", "a", "old").len(), 1);
}

#[test]
fn restrictions_that_cannot_be_enforced_admit_nobody() {
    let extension = |kind| json!({"filters": [{"type": "ExtensionRef", "extensionRef": {"group": "sampan.dev", "kind": kind, "name": "login"}}]});
    for rule in [
        extension("Middleware"),
        json!({"filters": [{"type": "ExternalAuth"}]}),
        json!({"filters": [{"type": "ExtensionRef", "extensionRef": {"name": 1}}]}),
        json!({"filters": [{"type": "ExtensionRef"}], "matches": [{"method": 1}]}),
        json!({"later": true}),
    ] {
        let found = routes(&node(&[route("HTTPRoute", "a/r", rule)]));
        assert!(matches!(&found[0].action, Action::Respond(answer) if answer.status == 500));
    }
    let mut node = node(&[
        route("HTTPRoute", "a/r", extension("Filter")),
        route("HTTPRoute", "b/r", json!({})),
    ]);
    assert_eq!(routes(&node)[0].access.filter.as_deref(), Some("login"));
    assert_eq!(pool_of(&node, "HTTPRoute/b/r"), None, "it has no ReferenceGrant");
    for (namespace, expected) in [("a", 1), ("b", 0)] {
        let validation = json!({"caCertificateRefs": [{"kind": "ConfigMap", "namespace": namespace, "name": "ca"}]});
        node.apply(&[gateway(
            json!({"frontend": {"perPort": [{"port": 443, "tls": {"validation": validation}}]}}),
        )]);
        let tls = node.entries().into_iter().find_map(|entry| match entry {
            Entry::Host(host) if host.key.listener == "a/edge/tcp-443" => host.tls,
            _ => None,
        });
        assert!(
            matches!(tls, Some(TlsMode::Https(one)) if one.certificates.len() == expected && one.clients.is_some())
        );
    }
}

#[test]
fn a_policy_encrypts_the_traffic_that_the_proxy_reads() {
    let mut node = node(&["GRPCRoute", "TLSRoute"].map(|kind| route(kind, "a/r", json!({}))));
    let client = gateway(json!({"backend": {"clientCertificateRef": {"name": "client"}}}));
    node.apply(&[
        policy("all", "", "ConfigMap"),
        policy("port", "web", "ConfigMap"),
        client,
    ]);
    let pool = pool_of(&node, "GRPCRoute/a/r").unwrap();
    assert_eq!((pool.protocol, pool.backends.len()), (Protocol::Http2, 1));
    let tls = pool.tls.unwrap();
    assert_eq!(
        [tls.server_name.unwrap(), tls.client_certificate.unwrap().name],
        ["port", "client"]
    );
    assert_eq!(pool_of(&node, "TLSRoute/a/r").unwrap().tls, None);
    node.apply(&[policy("port", "web", "Bundle")]);
    assert_eq!(pool_of(&node, "GRPCRoute/a/r"), None);
}

#[test]
fn the_entries_do_not_depend_on_the_order_of_changes() {
    let grant = |name, kind, namespace| {
        let from = json!({"group": GROUP, "kind": kind, "namespace": namespace});
        object(
            "ReferenceGrant",
            name,
            json!({"from": [from], "to": [{"kind": "Service"}, {"kind": "Secret"}]}),
        )
    };
    let of_set = listener(
        445,
        "HTTPS",
        json!({"certificateRefs": [{"namespace": "c", "name": "shared"}]}),
    );
    let mut to_set = route("HTTPRoute", "b/r", json!({}));
    to_set["spec"]["parentRefs"] = json!([{"kind": "ListenerSet", "name": "set"}]);
    let mut all = base();
    all.extend([
        object("GatewayClass", "sampan", json!({"controllerName": CONTROLLER})),
        object("GatewayClass", "sampan", json!({"controllerName": "example.com/other"})),
        object(
            "ListenerSet",
            "b/set",
            json!({"parentRef": {"namespace": "a", "name": "edge"}, "listeners": [of_set]}),
        ),
        gateway(json!({"backend": {"clientCertificateRef": {"namespace": "d", "name": "client"}}})),
        grant("a/g", "HTTPRoute", "b"),
        grant("c/g", "ListenerSet", "b"),
        grant("d/g", "Gateway", "a"),
        policy("all", "", "ConfigMap"),
        to_set,
    ]);
    all.extend(
        [("HTTPRoute", "a/r"), ("HTTPRoute", "b/r"), ("TLSRoute", "a/r")]
            .map(|(kind, name)| route(kind, name, json!({}))),
    );
    let (mut node, mut rng) = (node(&[]), Rng::new(1));
    for _ in 0..400 {
        let one = &all[rng.below(all.len())];
        node.apply(std::slice::from_ref(one));
        if rng.chance(20) {
            let [kind, namespace, name] =
                [&one["kind"], &one["metadata"]["namespace"], &one["metadata"]["name"]].map(gateway_model::text);
            node.delete(kind, namespace, name);
        }
        node.assert_matches_fresh_instance();
    }
}

#[test]
fn an_invalid_match_of_a_filtered_rule_leaves_nothing_to_a_catch_all() {
    let regex = |value| json!({"type": "RegularExpression", "name": "a", "value": value});
    let headers = json!({"headers": [regex("(?!x)"), {"name": "b", "value": "1"}]});
    for (one, path, conditions) in [
        (
            json!({"path": regex("^/admin/(?!a|b).*")}),
            Path::Regex("(?i)/admin/.*".into()),
            0,
        ),
        (json!({"path": regex("/a(?!x)|/b")}), Path::Regex("(?i).*".into()), 0),
        (headers, Path::Prefix("/".into()), 1),
    ] {
        let mut rule = json!({"matches": [one]});
        assert_eq!(routes(&node(&[route("HTTPRoute", "a/r", rule.clone())])), []);
        rule["filters"] = json!([{"type": "ExtensionRef"}]);
        let first = routes(&node(&[
            route("HTTPRoute", "a/all", json!({})),
            route("HTTPRoute", "a/r", rule),
        ]))
        .remove(0);
        assert!(matches!(first.action, Action::Respond(answer) if answer.status == 500));
        assert_eq!((first.path, first.conditions.len()), (path, conditions));
    }
}

#[test]
fn restrictions_in_the_metadata_admit_nobody() {
    let (mut web, mut edge) = (route("HTTPRoute", "a/r", json!({})), gateway(Value::Null));
    web["metadata"]["annotations"] = json!({network_annotations::ingress::FILTER: "login"});
    let mut node = node(&[web]);
    assert!(matches!(&routes(&node)[0].action, Action::Respond(answer) if answer.status == 500));
    edge["metadata"]["annotations"] = json!({network_annotations::service::SOURCE_RANGES: "10.9.0.0/24"});
    node.apply(&[edge]);
    assert!(node.entries().iter().all(|entry| matches!(entry, Entry::Pool(_))));
}

fn answers_500(node: &Node) -> bool {
    match &routes(node)[0].action {
        Action::Forward(forward) => forward.targets[0].pool.is_none(),
        other => matches!(other, Action::Respond(answer) if answer.status == 500),
    }
}

#[test]
fn a_restriction_for_ingresses_closes_a_route_or_its_backend() {
    for (key, is_closed) in [
        ("nginx.ingress.kubernetes.io/auth-type", true),
        ("nginx.ingress.kubernetes.io/whitelist-source-range", true),
        ("nginx.ingress.kubernetes.io/future-waf-rules", true),
        ("konghq.com/plugins", true),
        ("nginx.ingress.kubernetes.io/proxy-body-size", false),
        ("external-dns.alpha.kubernetes.io/hostname", false),
    ] {
        let service = object("Service", "a/web", json!({"ports": [{"name": "web", "port": 80}]}));
        for mut annotated in [route("HTTPRoute", "a/r", json!({})), service] {
            let mut node = node(&[route("HTTPRoute", "a/r", json!({}))]);
            annotated["metadata"]["annotations"] = json!({key: "x"});
            node.apply(&[annotated]);
            assert_eq!(answers_500(&node), is_closed, "{key}");
        }
    }
}

#[test]
fn a_port_for_websockets_over_tls_gets_requests_only_with_a_policy() {
    let port = json!({"name": "web", "port": 80, "appProtocol": "kubernetes.io/wss"});
    let service = object("Service", "a/web", json!({"ports": [port]}));
    let mut node = node(&[route("HTTPRoute", "a/r", json!({})), service]);
    assert!(answers_500(&node));
    node.apply(&[policy("all", "", "ConfigMap")]);
    assert!(pool_of(&node, "HTTPRoute/a/r").unwrap().tls.is_some());
    node.delete("BackendTLSPolicy", "a", "all");
    assert!(answers_500(&node));
}

#[test]
fn a_route_can_stream_its_bodies() {
    let mut web = route("HTTPRoute", "a/r", json!({}));
    web["metadata"]["annotations"] = json!({REQUEST_BUFFERING: "off"});
    let found = routes(&node(&[web])).remove(0);
    assert_eq!(
        super::forward(&found).request_headers,
        [HeaderChange::Remove(STREAM_BODY.to_owned())]
    );
}

#[test]
fn unreadable_tls_settings_admit_nobody() {
    let mut unreadable = policy("all", "", "ConfigMap");
    unreadable["spec"]["validation"]["subjectAltNames"] = json!("web");
    let edge = gateway(json!({"frontend": {"perPort": [{"port": "443"}]}}));
    let node = node(&[route("HTTPRoute", "a/r", json!({})), unreadable, edge]);
    assert_eq!(pool_of(&node, "HTTPRoute/a/r"), None);
    let tls = node.entries().into_iter().find_map(|entry| match entry {
        Entry::Host(host) if host.key.listener == "a/edge/tcp-443" => host.tls,
        _ => None,
    });
    assert!(matches!(tls, Some(TlsMode::Https(one)) if one.certificates.is_empty()));
}
