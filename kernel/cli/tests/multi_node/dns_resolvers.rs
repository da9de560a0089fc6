//! Tests of cluster DNS with the resolvers of glibc and musl, which differ in how they apply search domains and in how
//! they treat an answer without addresses.
use crate::multi_node::{
    endpoint_churn::of_app,
    group::{Group, NODES, with_group},
    nodes::{ended, join_nodes, until},
    pod_connectivity::{apply, apply_with_clients, inside, text},
};
use harness::{
    network::ip,
    tools::{busybox, find, have},
};
use serde_json::Value;
use std::{fs, path::Path, process::Command};

/// Web pods behind a Service and behind a headless one, in which they have host names, and records with one mistake.
const MANIFEST: &str = r#"
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 2
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      hostname: one
      subdomain: each
      terminationGracePeriodSeconds: 1
      containers:
      - name: main
        image: busybox:1
        command: [sh, -c, "trap 'exit 0' TERM; sleep 600 & wait"]
        resources: {requests: {cpu: 10m}}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec:
  selector: {app: web}
  ports: [{port: 80}]
---
apiVersion: v1
kind: Service
metadata: {name: each}
spec:
  clusterIP: None
  selector: {app: web}
  ports: [{port: 80}]
---
apiVersion: v1
kind: ConfigMap
metadata: {name: kube-dns, namespace: kube-system}
data:
  hosts: |
    192.0.2.7 nas.example
    mistake
---
apiVersion: v1
kind: ConfigMap
metadata: {name: coredns-custom, namespace: kube-system}
data:
  shop.override: rewrite name shop.example web.default.svc.cluster.local
"#;

/// Denies the clients everything.
const ISOLATION: &str = r#"
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: isolation}
spec: {podSelector: {matchLabels: {app: client}}, policyTypes: [Egress]}
"#;

/// The usual rule with which pods may look up names.
const NAMES: &str = r#"
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: names}
spec:
  podSelector: {matchLabels: {app: client}}
  policyTypes: [Egress]
  egress:
  - to:
    - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: kube-system}}
      podSelector: {matchLabels: {k8s-app: kube-dns}}
    ports: [{port: 53, protocol: UDP}, {port: 53, protocol: TCP}]
"#;

/// A program linked with musl that resolves a name to addresses, or an address to a name.
const ASKING: &str = r#"
#include <arpa/inet.h>
#include <netdb.h>
#include <stdio.h>
#include <sys/socket.h>

int main(int argc, char **argv) {
    struct sockaddr_in address = {.sin_family = AF_INET};
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM}, *found;
    char text[NI_MAXHOST];
    if (argc != 2) return 2;
    if (inet_pton(AF_INET, argv[1], &address.sin_addr) == 1) {
        if (getnameinfo((void *)&address, sizeof address, text, sizeof text, 0, 0, NI_NAMEREQD)) return 2;
        puts(text);
        return 0;
    }
    if (getaddrinfo(argv[1], 0, &hints, &found)) return 2;
    for (; found; found = found->ai_next) {
        if (getnameinfo(found->ai_addr, found->ai_addrlen, text, sizeof text, 0, 0, NI_NUMERICHOST)) return 2;
        puts(text);
    }
    return 0;
}
"#;

/// A C library's resolver, with the commands that resolve names and addresses.
struct Resolver {
    library: &'static str,
    addresses: &'static [&'static str],
    names: &'static [&'static str],
    /// The index of the answer within a line of output, of each command.
    at: (usize, usize),
}

const GLIBC: Resolver = Resolver {
    library: "glibc",
    addresses: &["/usr/bin/getent", "ahosts"],
    names: &["/usr/bin/getent", "hosts"],
    at: (0, 1),
};

const MUSL: Resolver = Resolver {
    library: "musl",
    addresses: &["/bin/asking"],
    names: &["/bin/asking"],
    at: (0, 0),
};

impl Resolver {
    /// Installs the resolver in a root file system; returns false, and prints why, where the tools for that are
    /// missing.
    fn put(&self, root: &Path) -> bool {
        if self.library == "musl" {
            return have(&["musl-gcc"]) && {
                let source = root.with_extension("c");
                fs::write(&source, ASKING).unwrap();
                let mut compile = test_support::programs::command("musl-gcc");
                compile
                    .args(["-static", "-o"])
                    .arg(root.join("bin/asking"))
                    .arg(&source);
                assert!(compile.status().unwrap().success());
                true
            };
        }
        let Some(getent) = find("getent") else {
            return false;
        };
        let linked = Command::new("ldd").arg(&getent).output().unwrap();
        let linked = String::from_utf8_lossy(&linked.stdout).into_owned();
        if !linked.contains("libc.so.6") {
            test_support::skip!("needs a getent that is linked with glibc");
            return false;
        }
        fs::create_dir_all(root.join("usr/bin")).unwrap();
        fs::copy(&getent, root.join("usr/bin/getent")).unwrap();
        for library in linked.split_whitespace().filter(|word| word.starts_with('/')) {
            let to = root.join(library.trim_start_matches('/'));
            fs::create_dir_all(to.parent().unwrap()).unwrap();
            fs::copy(library, to).unwrap();
        }
        true
    }

    /// Returns what the resolver answers in a pod, sorted and without duplicates.
    fn ask(&self, group: &Group, pod: &Value, what: &str) -> Vec<String> {
        let (words, at) = match what.parse::<std::net::IpAddr>() {
            Ok(_) => (self.names, self.at.1),
            Err(_) => (self.addresses, self.at.0),
        };
        let output = inside(group, pod, &[words, &[what]].concat()).unwrap_or_default();
        let answer = |line: &str| line.split_whitespace().nth(at).map(str::to_owned);
        let mut answers: Vec<String> = output.lines().filter_map(answer).collect();
        answers.sort();
        answers.dedup();
        answers
    }
}

/// Returns the expected answers by what is looked up.
fn expected(group: &Group, web: &[Value], client: &Value) -> Vec<(String, Vec<String>)> {
    let service: Value = serde_json::from_str(&group.ok(0, "get service web -o json")).unwrap();
    let address = text(&service, "/spec/clusterIP").to_owned();
    let mut each: Vec<String> = web.iter().map(|pod| text(pod, "/status/podIP").to_owned()).collect();
    each.sort();
    let full = "web.default.svc.cluster.local";
    let mut all: Vec<(String, Vec<String>)> = ["web", "web.default", "web.default.svc", full, &format!("{full}.")]
        .map(|name| (name.to_owned(), vec![address.clone()]))
        .into();
    all.extend([
        ("each".to_owned(), each.clone()),
        ("one.each".to_owned(), each),
        // The pod's own name is in its hosts file.
        (
            text(client, "/metadata/name").to_owned(),
            vec![text(client, "/status/podIP").to_owned()],
        ),
        ("shop.example.".to_owned(), vec![address.clone()]),
        (address, vec![full.to_owned()]),
        ("nas.example.".to_owned(), vec!["192.0.2.7".to_owned()]),
        ("192.0.2.7".to_owned(), vec!["nas.example".to_owned()]),
        (format!("n{}.", NODES[0]), vec![ip(NODES[0])]),
        ("nobody.default.svc.cluster.local.".to_owned(), Vec::new()),
        ("two.each.default.svc.cluster.local.".to_owned(), Vec::new()),
        ("10.96.255.254".to_owned(), Vec::new()),
    ]);
    all
}

/// Asks the Service `kube-dns` for its own name.
const ASK_KUBE_DNS: [&str; 5] = [
    "/bin/busybox",
    "nslookup",
    "-type=a",
    "kube-dns.kube-system.svc.cluster.local.",
    "10.96.0.10",
];

/// Checks that an isolated pod may look up names as soon as a policy allows it.
async fn policies_allow_names(group: &Group, resolver: &Resolver, client: &Value) {
    let answers = || !resolver.ask(group, client, "web").is_empty();
    apply(group, ISOLATION);
    until(group, "the client gets no answers", || !answers()).await;
    apply(group, NAMES);
    until(group, "the client gets answers again", answers).await;
    let answer = inside(group, client, &ASK_KUBE_DNS).unwrap_or_default();
    assert!(answer.contains("Name:"), "kube-dns answers an isolated pod: {answer}");
    group.ok(0, "delete networkpolicy isolation names");
}

#[test]
fn glibc_and_musl_resolve_names_of_services_and_pods() {
    if !have(&["busybox", "nsenter"]) {
        return;
    }
    with_group(None, async |group| {
        let _wipe = join_nodes(group).await;
        let root = group.dir.path().join("resolvers");
        busybox(&root);
        let resolvers: Vec<&Resolver> = [&GLIBC, &MUSL].into_iter().filter(|one| one.put(&root)).collect();
        group.ok(0, &format!("image build {} -t resolvers:1 --cmd sh", root.display()));
        apply_with_clients(group, MANIFEST, "resolvers:1");
        group.ok(0, "rollout status deployment/web --timeout=60s");
        group.ok(0, "rollout status deployment/client --timeout=60s");
        let web: Vec<Value> = NODES.iter().flat_map(|host| of_app(group, "web", *host)).collect();
        for host in NODES {
            let client = of_app(group, "client", host).remove(0);
            for (what, wanted) in expected(group, &web, &client) {
                for resolver in &resolvers {
                    let found = resolver.ask(group, &client, &what);
                    assert_eq!(found, wanted, "{what} on n{host}, by {}", resolver.library);
                }
            }
        }
        let mut on_node = group.network.command(NODES[0], &root.join("bin/busybox"));
        let answer = on_node.args(&ASK_KUBE_DNS[1..]).output().unwrap();
        assert!(
            String::from_utf8_lossy(&answer.stdout).contains("Name:"),
            "kube-dns answers a node: {answer:?}"
        );
        let is_reported = || group.ok(0, "get events -n kube-system").contains("hosts, line 2");
        until(group, "the mistake is reported", is_reported).await;
        if let Some(resolver) = resolvers.first() {
            let client = of_app(group, "client", NODES[0]).remove(0);
            policies_allow_names(group, resolver, &client).await;
        }
        group.ok(0, "delete deployment web client");
        group.ok(0, "delete service web each");
        group.ok(0, "delete configmap kube-dns coredns-custom -n kube-system");
        ended(group).await;
    });
}
