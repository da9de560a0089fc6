//! Tests of usual NetworkPolicies and kinds of Services, in one cluster, from both of its nodes.
mod policies;
mod services;

use crate::multi_node::{
    group::{Group, NODES, with_group},
    nodes::{ended, join_nodes},
    pod_connectivity::apply,
    steady_clients::{address, of_pod},
};
use harness::{
    network::{OURS, ip},
    tools::have,
};
use serde_json::Value;
use std::{collections::BTreeMap, fs::File, net::IpAddr};

/// The pods of each node: name, namespace, and a further label.
const PODS: [(&str, &str, &str); 4] = [
    ("web", "default", "role: server"),
    ("friend", "default", "role: monitoring"),
    ("foreign", "prod", "role: client"),
    ("monitor", "prod", "role: monitoring"),
];

const NAMESPACE: &str = "{apiVersion: v1, kind: Namespace, metadata: {name: prod, labels: {purpose: production}}}";

/// A pod that answers with its name on two ports.
const POD: &str = r#"
---
apiVersion: v1
kind: Pod
metadata: {name: APP-#, namespace: SPACE, labels: {app: APP, node: n#, LABEL}}
spec:
  nodeName: n#
  terminationGracePeriodSeconds: 1
  containers:
  - name: main
    image: busybox:1
    command: [sh, -c, "echo $HOSTNAME > /tmp/index.html; httpd -p 5000 -h /tmp; exec httpd -f -p 8080 -h /tmp"]
"#;

/// A node port and an Ingress for the web server of one node.
const EXPOSED: &str = "
---
apiVersion: v1
kind: Service
metadata: {name: web-#}
spec: {type: NodePort, selector: {app: web, node: n#}, ports: [{port: 80, targetPort: 8080, nodePort: 3000#}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: web-#}
spec:
  rules:
  - host: web-#
    http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: web-#, port: {number: 80}}}}]}
";

/// The network namespaces and addresses of the pods, of `node` and of `outside`, by name and host.
type Places = BTreeMap<(&'static str, usize), (File, IpAddr)>;

fn object(group: &Group, what: &str) -> Value {
    serde_json::from_str(&group.run(0, &format!("get {what} -o json")).out).unwrap_or_default()
}

fn start_pods(group: &Group) -> Places {
    let pods = PODS.map(|(app, space, label)| POD.replace("APP", app).replace("SPACE", space).replace("LABEL", label));
    let on_nodes = NODES.map(|host| pods.concat().replace('#', &host.to_string()));
    apply(group, &format!("---\n{NAMESPACE}{}", on_nodes.concat()));
    let mut places = Places::new();
    for host in NODES {
        for (app, space, _) in PODS {
            let name = format!("pod/{app}-{host} -n {space}");
            group.ok(0, &format!("wait {name} --for=condition=Ready --timeout=60s"));
            let pod = object(group, &name);
            places.insert((app, host), (of_pod(group, &pod), address(&pod)));
        }
        for (name, machine) in [("node", host), ("outside", OURS)] {
            places.insert((name, host), (group.network.of(machine), ip(machine).parse().unwrap()));
        }
    }
    places
}

#[test]
fn usual_services_and_policies_do_what_they_say() {
    if !have(&["busybox", "nsenter"]) {
        return;
    }
    with_group(None, async |group| {
        let _wipe = join_nodes(group).await;
        let places = start_pods(group);
        services::a_pod_keeps_its_port_when_an_ingress_comes(group, &places).await;
        services::external_addresses_take_no_port_of_another_machine(group, &places).await;
        services::node_ports_answer_on_localhost(group, &places).await;
        services::endpoints_are_written_and_mirrored(group, &places).await;
        services::health_checks_count_local_endpoints(group, &places).await;
        services::connections_prefer_their_node(group, &places).await;
        services::a_further_range_is_served(group, &places).await;
        services::traces_cross_namespaces(group);
        policies::recipes_hold(group, &places);
        drop(places);
        group.ok(0, "delete pods --all -n prod --wait=false");
        group.ok(0, "delete pods --all");
        ended(group).await;
    });
}
