//! Tests the frontends of Services on the node `here`.
mod distribution;
mod limits;
mod random;

use sampan_sdk::{
    Value,
    network::{Destination, Entry, Fallback, Frontend, Op, Pool},
    serde_json::json,
    testing::Datapath,
};
use service::Service;

fn merged(mut base: Value, over: &Value) -> Value {
    for (name, value) in over.as_object().into_iter().flatten() {
        base[name] = value.clone();
    }
    base
}

fn service(name: &str, spec: &Value) -> Value {
    let base = json!({"clusterIP": "10.96.0.10", "clusterIPs": ["10.96.0.10"],
        "ports": [{"name": "http", "protocol": "TCP", "port": 80, "targetPort": 8080}]});
    json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": name, "namespace": "default"},
        "spec": merged(base, spec)})
}

/// Creates an endpoint from the last number of its address, its node, and its state: `ready`, `not`, `draining`
/// (terminating, but serving) or `gone`.
fn endpoint(last: usize, node: &str, state: &str) -> Value {
    let (ready, serving, terminating) = match state {
        "ready" => (true, true, false),
        "not" => (false, false, false),
        "draining" => (false, true, true),
        "gone" => (false, false, true),
        other => panic!("{other}"),
    };
    json!({"addresses": [format!("10.244.9.{last}")], "nodeName": node,
        "conditions": {"ready": ready, "serving": serving, "terminating": terminating}})
}

fn slice(name: &str, service: &str, endpoints: &[Value]) -> Value {
    json!({"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": "IPv4",
        "metadata": {"name": name, "namespace": "default", "labels": {"kubernetes.io/service-name": service}},
        "endpoints": endpoints, "ports": [{"name": "http", "protocol": "TCP", "port": 8080}]})
}

fn datapath(objects: &[Value]) -> Datapath<Service> {
    let mut datapath = Datapath::new("here", &Value::Null);
    datapath.apply(objects);
    datapath.assert_matches_fresh_instance();
    datapath
}

fn frontends(datapath: &Datapath<Service>) -> Vec<Frontend> {
    let frontend = |entry| match entry {
        Entry::Frontend(frontend) => frontend,
        other => panic!("{other:?}"),
    };
    datapath.entries().into_iter().map(frontend).collect()
}

/// Returns the last numbers of the backends' addresses, or the fallback if there are none.
fn pool(pool: &Pool) -> String {
    if pool.backends.is_empty() {
        return match pool.otherwise {
            Fallback::Reject => "reject".to_owned(),
            Fallback::Drop => "drop".to_owned(),
        };
    }
    let last = pool.backends.iter().map(|backend| {
        let address = backend.address.to_string();
        address.rsplit(['.', ':']).next().unwrap_or_default().to_owned()
    });
    last.collect::<Vec<_>>().join(" ")
}

/// Returns `address:port inside / outside` for each frontend.
fn told(datapath: &Datapath<Service>) -> Vec<String> {
    // The debug format contains the type: `Protocol::Tcp`.
    let bare = |name: String| name.rsplit(':').next().unwrap_or_default().to_owned();
    let line = |frontend: Frontend| {
        let place = match frontend.key.destination {
            Destination::Address(address) => address.to_string(),
            Destination::Node(family) => format!("node-{}", bare(format!("{family:?}"))),
        };
        let outside = frontend.outside.as_ref().map_or("same".to_owned(), pool);
        format!(
            "{place} {} {} {}: {} / {outside}",
            bare(format!("{:?}", frontend.key.protocol)),
            bare(format!("{:?}", frontend.scope)),
            frontend.key.port,
            pool(&frontend.inside)
        )
    };
    frontends(datapath).into_iter().map(line).collect()
}

/// Returns the frontends of a Service whose endpoints have these nodes and states.
fn of(spec: Value, endpoints: &[(&str, &str)]) -> Vec<String> {
    let endpoints = endpoints.iter().enumerate();
    let endpoints: Vec<Value> = endpoints
        .map(|(last, (node, state))| endpoint(last + 1, node, state))
        .collect();
    told(&datapath(&[service("web", &spec), slice("web-1", "web", &endpoints)]))
}

#[test]
fn only_the_own_nodes_loopback_address_is_replaced_by_its_gateway() {
    let backends = |node: &str, address: &str| {
        let on_host = merged(endpoint(1, node, "ready"), &json!({"addresses": [address]}));
        let found = frontends(&datapath(&[
            service("web", &json!({})),
            slice("web-1", "web", &[on_host]),
        ]));
        Vec::from_iter(
            found[0]
                .inside
                .backends
                .iter()
                .map(|backend| backend.address.to_string()),
        )
    };
    assert_eq!(backends("here", "127.0.0.1"), ["10.244.1.1"]);
    assert!(backends("there", "127.0.0.1").is_empty());
    assert!(backends("here", "127.0.0.53").is_empty());
}

#[test]
fn a_cluster_address_goes_to_what_is_ready() {
    let endpoints = [
        ("here", "ready"),
        ("there", "ready"),
        ("there", "not"),
        ("there", "draining"),
    ];
    assert_eq!(of(json!({}), &endpoints), ["10.96.0.10 Tcp Cluster 80: 1 2 / same"]);
    assert_eq!(
        of(json!({}), &[("here", "not"), ("here", "gone")]),
        ["10.96.0.10 Tcp Cluster 80: reject / same"]
    );
    assert_eq!(of(json!({}), &[]), ["10.96.0.10 Tcp Cluster 80: reject / same"]);
    assert_eq!(
        told(&datapath(&[service("web", &json!({}))])),
        ["10.96.0.10 Tcp Cluster 80: reject / same"]
    );
}

#[test]
fn terminating_endpoints_that_serve_are_used_if_there_is_no_other() {
    let endpoints = [
        ("here", "draining"),
        ("there", "draining"),
        ("there", "gone"),
        ("there", "not"),
    ];
    assert_eq!(of(json!({}), &endpoints), ["10.96.0.10 Tcp Cluster 80: 1 2 / same"]);
    let web = [
        service("web", &json!({})),
        slice("s", "web", &[endpoint(1, "here", "draining")]),
    ];
    let all = frontends(&datapath(&web));
    assert!(all[0].inside.backends[0].terminating && all[0].inside.backends[0].local);
}

#[test]
fn an_internal_policy_keeps_connections_on_the_node() {
    let local = json!({"internalTrafficPolicy": "Local"});
    let line = |pool: &str| vec![format!("10.96.0.10 Tcp Cluster 80: {pool} / same")];
    assert_eq!(of(local.clone(), &[("here", "ready"), ("there", "ready")]), line("1"));
    assert_eq!(
        of(local.clone(), &[("here", "draining"), ("there", "ready")]),
        line("1")
    );
    assert_eq!(of(local.clone(), &[("here", "not"), ("there", "ready")]), line("drop"));
    assert_eq!(of(local, &[("here", "not"), ("there", "not")]), line("reject"));
}

#[test]
fn an_external_policy_keeps_those_from_outside_on_the_node() {
    let spec = |policy: &str| {
        json!({"type": "LoadBalancer", "externalTrafficPolicy": policy, "externalIPs": ["192.0.2.99"],
        "ports": [{"name": "http", "port": 80, "nodePort": 30080}]})
    };
    let both = [("here", "ready"), ("there", "ready")];
    assert_eq!(
        of(spec("Cluster"), &both),
        [
            "10.96.0.10 Tcp Cluster 80: 1 2 / same",
            "192.0.2.99 Tcp External 80: 1 2 / same",
            "node-V4 Tcp NodePort 30080: 1 2 / same"
        ]
    );
    let outside = |endpoints: &[(&str, &str)], pool: &str, inside: &str| {
        assert_eq!(
            of(spec("Local"), endpoints),
            [
                format!("10.96.0.10 Tcp Cluster 80: {inside} / same"),
                format!("192.0.2.99 Tcp External 80: {inside} / {pool}"),
                format!("node-V4 Tcp NodePort 30080: {inside} / {pool}")
            ]
        );
    };
    outside(&both, "1", "1 2");
    outside(&[("here", "draining"), ("there", "ready")], "1", "2");
    outside(&[("here", "not"), ("there", "ready")], "drop", "2");
    outside(&[("here", "not"), ("there", "draining")], "drop", "2");
    outside(&[("there", "gone")], "reject", "reject");
}

#[test]
fn load_balancers_have_addresses_and_let_some_in() {
    let mut web = service(
        "web",
        &json!({"type": "LoadBalancer", "loadBalancerSourceRanges": ["198.51.100.0/24"],
            "ports": [{"name": "http", "port": 80, "nodePort": 0}]}),
    );
    web["status"] = json!({"loadBalancer": {"ingress": [{"ip": "203.0.113.5"}, {"hostname": "lb.example"},
        {"ip": "203.0.113.6", "ipMode": "Proxy"}]}});
    let mut datapath = datapath(&[web.clone(), slice("s", "web", &[endpoint(1, "there", "ready")])]);
    assert_eq!(
        told(&datapath),
        [
            "10.96.0.10 Tcp Cluster 80: 1 / same",
            "203.0.113.5 Tcp LoadBalancer 80: 1 / same"
        ]
    );
    let sources = |datapath: &Datapath<Service>| {
        frontends(datapath)[1]
            .sources
            .iter()
            .map(ToString::to_string)
            .collect::<Vec<_>>()
    };
    assert_eq!(sources(&datapath), ["198.51.100.0/24"]);
    web["spec"]["loadBalancerSourceRanges"] = json!(["rubbish"]);
    datapath.apply(&[web]);
    assert_eq!(
        sources(&datapath),
        ["255.255.255.255/32"],
        "what cannot be read lets nobody in"
    );
}

#[test]
fn the_ranges_of_a_gateway_hold_at_its_node_port() {
    let restricted = |annotations: Value| {
        let mut edge = service(
            "edge",
            &json!({"type": "LoadBalancer", "loadBalancerSourceRanges": ["198.51.100.0/24"],
                "ports": [{"name": "http", "port": 80, "nodePort": 30_080}]}),
        );
        edge["metadata"]["annotations"] = annotations;
        edge["status"] = json!({"loadBalancer": {"ingress": [{"ip": "203.0.113.5"}]}});
        let restricted = frontends(&datapath(&[edge]))
            .into_iter()
            .filter(|one| !one.sources.is_empty());
        Vec::from_iter(restricted.map(|one| format!("{:?}", one.scope)))
    };
    assert_eq!(restricted(json!({})).len(), 1);
    let of_gateway = restricted(json!({"sampan.dev/proxy": "gateway"}));
    assert!(
        of_gateway.len() == 2 && of_gateway.iter().any(|scope| scope.ends_with("NodePort")),
        "{of_gateway:?}"
    );
}

#[test]
fn no_restriction_of_a_gateway_is_lost_at_its_node_port() {
    let prefixes = |key: &str, value: &str, ranges: Value| {
        let spec = json!({"type": "LoadBalancer", "loadBalancerSourceRanges": ranges,
            "ports": [{"name": "http", "port": 80, "nodePort": 30_080}]});
        let mut edge = service("edge", &spec);
        edge["metadata"]["annotations"] = json!({"sampan.dev/proxy": "gateway", key: value});
        let sources = frontends(&datapath(&[edge])).into_iter().flat_map(|one| one.sources);
        Vec::from_iter(sources.map(|range| range.prefix))
    };
    let key = "service.beta.kubernetes.io/load-balancer-source-ranges";
    assert_eq!(prefixes(key, "192.0.2.0/28", json!(["192.0.2.0/24"])), [28]);
    assert_eq!(prefixes(key, "192.0.2.0/24", json!(["192.0.2.0/28"])), [28]);
    assert_eq!(prefixes(key, "192.0.2.0/24", json!(["198.51.100.0/24"])), [32]);
    assert_eq!(prefixes(key.trim_end_matches('s'), "192.0.2.0/24", json!([])), [32]);
}

#[test]
fn some_services_have_no_frontends() {
    for spec in [
        json!({"clusterIP": "None", "clusterIPs": ["None"]}),
        json!({"clusterIP": "", "clusterIPs": null}),
        json!({"type": "ExternalName", "externalName": "example.com", "clusterIP": null, "clusterIPs": null}),
        json!({"ports": null}),
    ] {
        assert_eq!(of(spec.clone(), &[("here", "ready")]), Vec::<String>::new(), "{spec}");
    }
    let mut others = service("web", &json!({}));
    others["metadata"]["labels"] = json!({"service.kubernetes.io/service-proxy-name": "another"});
    assert!(told(&datapath(&[others])).is_empty());
}

#[test]
fn a_slice_that_is_labelled_as_headless_gets_no_connections() {
    let plain = slice("web-1", "web", &[endpoint(1, "here", "ready")]);
    let mut labelled = plain.clone();
    labelled["metadata"]["labels"]["service.kubernetes.io/headless"] = json!("");
    let mut datapath = datapath(&[service("web", &json!({}))]);
    for (slice, backends) in [(labelled.clone(), 0), (plain, 1), (labelled, 0)] {
        datapath.apply(&[slice]);
        assert_eq!(frontends(&datapath)[0].inside.backends.len(), backends);
    }
}

#[test]
fn external_addresses_take_no_port_from_another_service() {
    let created = |name: &str, second: u8, cluster: &str, external: &[&str]| {
        let mut service = service(
            name,
            &json!({"clusterIP": cluster, "clusterIPs": [cluster], "externalIPs": external}),
        );
        service["metadata"]["creationTimestamp"] = json!(format!("2026-03-01T11:00:0{second}Z"));
        service
    };
    let mut balanced = created("z", 3, "10.96.0.1", &[]);
    balanced["spec"]["type"] = json!("LoadBalancer");
    balanced["status"] = json!({"loadBalancer": {"ingress": [{"ip": "192.0.2.1"}]}});
    let all = ["10.96.0.1", "192.0.2.1", "192.0.2.2"];
    let mut datapath = datapath(&[
        balanced,
        created("m", 1, "10.96.0.2", &all),
        created("a", 2, "10.96.0.3", &all),
    ]);
    let holders = |datapath: &Datapath<Service>| {
        datapath.assert_matches_fresh_instance();
        let names = frontends(datapath).into_iter().map(|frontend| frontend.service);
        names.collect::<String>().replace("default/", "").replace(":http", "")
    };
    // The three cluster IPs, then 192.0.2.1 and 192.0.2.2.
    assert_eq!(holders(&datapath), "zmazm");
    datapath.apply(&[created("m", 4, "10.96.0.2", &all)]);
    assert_eq!(holders(&datapath), "zmaza");
    datapath.delete("Service", "default", "a");
    assert_eq!(holders(&datapath), "zmzm");
}

#[test]
fn clients_stay_where_they_were() {
    let seconds = |spec: Value| frontends(&datapath(&[service("web", &spec)]))[0].affinity_seconds;
    assert_eq!(seconds(json!({"sessionAffinity": "None"})), 0);
    assert_eq!(seconds(json!({"sessionAffinity": "ClientIP"})), 10_800);
    let set = json!({"sessionAffinity": "ClientIP", "sessionAffinityConfig": {"clientIP": {"timeoutSeconds": 60}}});
    assert_eq!(seconds(set), 60);
}

#[test]
fn ports_are_told_apart_by_name_and_protocol() {
    let spec = json!({"ports": [{"name": "dns", "protocol": "UDP", "port": 53}, {"name": "dns-tcp", "port": 53},
        {"name": "web", "port": 80}]});
    let mut own = slice("s", "dns", &[endpoint(1, "there", "ready")]);
    own["ports"] = json!([{"name": "dns", "protocol": "UDP", "port": 5353}, {"name": "dns-tcp", "port": 5354}]);
    let datapath = datapath(&[service("dns", &spec), own]);
    let found: Vec<_> = frontends(&datapath)
        .iter()
        .map(|frontend| {
            (
                frontend.service.clone(),
                frontend.inside.backends.first().map(|backend| backend.port),
            )
        })
        .collect();
    let expected = [
        ("default/dns:dns-tcp".to_owned(), Some(5354)),
        ("default/dns:web".to_owned(), None),
        ("default/dns:dns".to_owned(), Some(5353)),
    ];
    assert_eq!(found.len(), 3);
    assert!(expected.iter().all(|one| found.contains(one)), "{found:?}");
}

#[test]
fn two_families_are_two_sets_of_frontends() {
    let spec = json!({"type": "NodePort", "clusterIPs": ["10.96.0.10", "fd00:96::a"],
        "ports": [{"name": "http", "port": 80, "nodePort": 30080}]});
    let mut six = slice("six", "web", &[endpoint(7, "there", "ready")]);
    six["addressType"] = json!("IPv6");
    six["endpoints"][0]["addresses"] = json!(["fd00:244::7"]);
    let four = slice("four", "web", &[endpoint(4, "there", "ready")]);
    assert_eq!(
        told(&datapath(&[service("web", &spec), six, four])),
        [
            "10.96.0.10 Tcp Cluster 80: 4 / same",
            "fd00:96::a Tcp Cluster 80: 7 / same",
            "node-V4 Tcp NodePort 30080: 4 / same",
            "node-V6 Tcp NodePort 30080: 7 / same"
        ]
    );
}

#[test]
fn an_endpoint_in_two_slices_counts_once() {
    let web = [
        service("web", &json!({})),
        slice(
            "old",
            "web",
            &[endpoint(1, "there", "draining"), endpoint(2, "there", "ready")],
        ),
        slice("new", "web", &[endpoint(1, "there", "ready")]),
    ];
    assert_eq!(told(&datapath(&web)), ["10.96.0.10 Tcp Cluster 80: 1 2 / same"]);
}

#[test]
fn an_object_that_cannot_be_read_is_not_there() {
    let mut datapath = datapath(&[service("web", &json!({}))]);
    assert_eq!(datapath.apply(&[service("web", &json!({"ports": "many"}))]).len(), 1);
    assert!(frontends(&datapath).is_empty());
}

/// After many Services were sent at once, a changed endpoint must result in one operation.
#[test]
fn a_change_costs_what_it_changes() {
    let mut objects = Vec::new();
    for n in 0..500 {
        let address = format!("10.96.{}.{}", n / 250, n % 250);
        let name = format!("s{n}");
        objects.push(service(&name, &json!({"clusterIP": address, "clusterIPs": [address]})));
        objects.push(slice(
            &format!("{name}-1"),
            &name,
            &[endpoint(1, "here", "ready"), endpoint(2, "there", "ready")],
        ));
    }
    let mut datapath = datapath(&objects);
    assert_eq!(frontends(&datapath).len(), 500);
    let changed = slice(
        "s7-1",
        "s7",
        &[endpoint(1, "here", "ready"), endpoint(2, "there", "not")],
    );
    assert!(matches!(&datapath.apply(&[changed])[..], [Op::Set(_)]));
    assert_eq!(datapath.delete("EndpointSlice", "default", "s8-1").len(), 1);
    assert_eq!(datapath.delete("Service", "default", "s9").len(), 1);
}
