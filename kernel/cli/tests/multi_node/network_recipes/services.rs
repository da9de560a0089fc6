//! Ways to reach pods: host ports, node ports, Endpoints, health checks and `trafficDistribution`.
use super::{EXPOSED, POD, Places, object};
use crate::multi_node::{
    group::{Group, NODES},
    nodes::until,
    pod_connectivity::{REQUEST_COUNT, apply, text},
    steady_clients::{REQUEST_LIMIT, on, page_of},
};
use harness::network::ip;
use std::net::{IpAddr, Ipv4Addr};

/// Returns the answer to a request for the host `web-3`, or the error.
fn get(places: &Places, from: (&'static str, usize), address: IpAddr, port: u16) -> String {
    let answer = on(&places[&from].0, move || {
        page_of("web-3", (address, port).into(), REQUEST_LIMIT)
    });
    answer.join().unwrap().unwrap_or_else(|error| error.to_string())
}

fn from_outside(places: &Places, host: usize, port: u16) -> String {
    get(places, ("outside", host), places[&("node", host)].1, port)
}

/// Applies a Service, and returns its address.
fn service(group: &Group, name: &str, spec: &str) -> IpAddr {
    let spec = format!("{{ports: [{{port: 81, targetPort: 8080}}], {spec}}}");
    apply(
        group,
        &format!("apiVersion: v1\nkind: Service\nmetadata: {{name: {name}}}\nspec: {spec}"),
    );
    text(&object(group, &format!("svc/{name}")), "/spec/clusterIP")
        .parse()
        .unwrap()
}

pub async fn a_pod_keeps_its_port_when_an_ingress_comes(group: &Group, places: &Places) {
    let pod = POD
        .replace("APP", "early")
        .replace("SPACE", "default")
        .replace(", LABEL", "");
    apply(
        group,
        &(pod.replace('#', "3") + "    ports: [{containerPort: 8080, hostPort: 80}]"),
    );
    let answers = |text: &str| from_outside(places, 3, 80).contains(text);
    until(group, "the host port answers", || answers("early-3")).await;
    apply(
        group,
        &NODES.map(|host| EXPOSED.replace('#', &host.to_string())).concat(),
    );
    let has_event = |about: &str, text: &str| group.ok(0, &format!("describe {about}")).contains(text);
    until(group, "the Ingress has an event", || {
        has_event("ingress web-3", "pod default/early-3 has that port")
    })
    .await;
    assert!(answers("early-3"));
    group.ok(0, "delete pod early-3");
    until(group, "the Ingress answers", || answers("web-3")).await;
    group.ok(0, "annotate ingress web-3 ingress.sampan.dev/ssl-redirect=true");
    until(group, "the Ingress redirects", || answers("https://web-3/")).await;
    group.ok(0, "annotate ingress web-3 ingress.sampan.dev/ssl-redirect-");
}

pub async fn external_addresses_take_no_port_of_another_machine(group: &Group, places: &Places) {
    let (server, node): (IpAddr, _) = (ip(0).parse().unwrap(), places[&("node", 4)].1);
    let agent = object(group, "node/n4")["status"]["daemonEndpoints"]["kubeletEndpoint"]["Port"].as_u64();
    let agent = u16::try_from(agent.unwrap()).unwrap();
    group.ok(
        0,
        &format!("annotate namespace default sampan.dev/allowed-external-ips={server},{node}"),
    );
    let ports = [81, 6443, agent].map(|port| format!("{{name: p{port}, port: {port}, targetPort: 8080}}"));
    let spec = format!(
        "{{selector: {{app: web, node: n3}}, externalIPs: [{server}, {node}], ports: [{}]}}",
        ports.join(", ")
    );
    apply(
        group,
        &format!("apiVersion: v1\nkind: Service\nmetadata: {{name: external}}\nspec: {spec}"),
    );
    for from in [("node", 3), ("friend", 3)] {
        let is_redirected = |address, port| get(places, from, address, port).contains("web-3");
        until(group, "the free port is served", || is_redirected(server, 81)).await;
        assert!(!is_redirected(server, 6443) && !is_redirected(node, agent), "{from:?}");
    }
    group.ok(0, "delete service external");
}

pub async fn node_ports_answer_on_localhost(group: &Group, places: &Places) {
    for host in NODES {
        let answers = || get(places, ("node", host), Ipv4Addr::LOCALHOST.into(), 30003).contains("web-3");
        until(group, "localhost answers", answers).await;
    }
}

pub async fn endpoints_are_written_and_mirrored(group: &Group, places: &Places) {
    let listed = group.ok(0, "get ep web-3");
    assert!(listed.contains(&format!("{}:8080", places[&("web", 3)].1)), "{listed}");
    group.ok(0, "delete ep web-3 --wait=false");
    until(group, "the Endpoints are back", || {
        object(group, "ep/web-3").is_object()
    })
    .await;
    let address = service(group, "manual", "type: ClusterIP");
    let answers = |text: &str| get(places, ("friend", 3), address, 81).contains(text);
    for host in NODES {
        let subset = format!(
            "{{addresses: [{{ip: {}}}], ports: [{{port: 5000}}]}}",
            places[&("foreign", host)].1
        );
        apply(
            group,
            &format!("apiVersion: v1\nkind: Endpoints\nmetadata: {{name: manual}}\nsubsets: [{subset}]"),
        );
        until(group, "the Service follows its Endpoints", || {
            answers(&format!("foreign-{host}"))
        })
        .await;
    }
    group.ok(0, "delete endpoints manual");
    until(group, "the Service has no endpoint", || answers("refused")).await;
}

pub async fn health_checks_count_local_endpoints(group: &Group, places: &Places) {
    let apply = |policy: &str, host: usize| {
        let spec =
            format!("type: LoadBalancer, externalTrafficPolicy: {policy}, selector: {{app: web, node: n{host}}}");
        service(group, "checked", &spec);
        let port = object(group, "svc/checked")["spec"]["healthCheckNodePort"].as_u64();
        port.map(|port| u16::try_from(port).unwrap())
    };
    let port = apply("Local", 3).unwrap();
    let answers = |host, text: &str| from_outside(places, host, port).contains(text);
    for (with, without) in [(3, 4), (4, 3)] {
        assert_eq!(apply("Local", with), Some(port));
        until(group, "one node is healthy", || {
            answers(with, "\"localEndpoints\":1") && answers(without, " 503 ")
        })
        .await;
    }
    assert_eq!(apply("Cluster", 3), None);
    until(group, "the port is closed", || answers(3, "refused")).await;
    group.ok(0, "delete service checked");
    until(group, "the Endpoints are gone", || {
        object(group, "ep/checked").is_null()
    })
    .await;
}

pub async fn connections_prefer_their_node(group: &Group, places: &Places) {
    let address = service(
        group,
        "near",
        "selector: {app: web}, trafficDistribution: PreferSameNode",
    );
    for host in NODES {
        let is_near = || get(places, ("friend", host), address, 81).contains(&format!("web-{host}"));
        until(group, "the Service answers", is_near).await;
        assert!((0..REQUEST_COUNT).all(|_| is_near()));
    }
}

pub fn traces_cross_namespaces(group: &Group) {
    for destination in ["svc/web-4.default", "pod/web-4:8080 --to-namespace default"] {
        let trace = group.ok(0, &format!("net trace -n prod foreign-3 {destination}"));
        assert!(trace.contains("default/web-4 at"), "{trace}");
    }
}

pub async fn a_further_range_is_served(group: &Group, places: &Places) {
    apply(
        group,
        "apiVersion: networking.k8s.io/v1\nkind: ServiceCIDR\nmetadata: {name: more}\nspec: {cidrs: [172.30.0.0/24]}",
    );
    let address = service(group, "more", "clusterIP: 172.30.0.10, selector: {app: web, node: n3}");
    for from in NODES.into_iter().flat_map(|host| [("friend", host), ("node", host)]) {
        until(group, "the Service answers", || {
            get(places, from, address, 81).contains("web-3")
        })
        .await;
    }
    group.ok(0, "delete service more");
}
