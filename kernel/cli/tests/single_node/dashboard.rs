//! Uses `sampan dashboard` in Chromium, with the steps of the scripts in `dashboard/`.
use crate::multi_node::steady_clients::page_of;
use harness::{
    cluster::{Cluster, SLEEP},
    forwarding::forward,
    network::{self, Network},
    test_server::{TIMEOUT, sampan},
    tools::{find, have},
};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use sampan_session::contexts::{Access, Contexts};
use serde_json::{Value, json};
use std::{
    fs,
    io::{BufRead, BufReader, Read, Write},
    net::{SocketAddr, TcpListener, TcpStream},
    os::{fd::AsFd, unix::fs::symlink},
    path::Path,
    process::{Child, Stdio},
    sync::mpsc::{self, RecvTimeoutError},
    thread,
    time::Duration,
};

const MARKUP: &str = "<script>alert(1)</script><img src=x onerror=alert(2)>";

/// A `sampan dashboard` that ends with the test.
struct Dashboard {
    process: Child,
    url: String,
}

impl Dashboard {
    fn start(cluster: &Cluster, args: &[&str]) -> Self {
        let mut command = sampan(cluster.dir.path());
        command.arg("dashboard").args(args).stdout(Stdio::piped());
        let mut dashboard = Dashboard {
            process: command.spawn().unwrap(),
            url: String::new(),
        };
        let mut lines = BufReader::new(dashboard.process.stdout.take().unwrap()).lines();
        dashboard.url = lines.next().unwrap().unwrap();
        dashboard
    }

    fn address_and_token(&self) -> (&str, &str) {
        self.url
            .strip_prefix("http://")
            .unwrap()
            .split_once("/#token=")
            .unwrap()
    }

    /// Makes the URL work on the network's host 0.
    fn expose(&self, network: &Network) {
        let address: SocketAddr = self.address_and_token().0.parse().unwrap();
        let host = network.of(0);
        let binding = thread::spawn(move || {
            move_into_link_name_space(host.as_fd(), Some(LinkNameSpaceType::Network)).unwrap();
            TcpListener::bind(address).unwrap()
        });
        forward(binding.join().unwrap(), vec![address]);
    }

    /// Posts a call with these lines of headers, and returns the response.
    fn post(&self, headers: &str, call: &Value) -> String {
        let mut stream = TcpStream::connect(self.address_and_token().0).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        let body = call.to_string();
        let length = body.len();
        let request =
            format!("POST /api HTTP/1.1\r\n{headers}\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n{body}");
        stream.write_all(request.as_bytes()).unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        response
    }
}

impl Drop for Dashboard {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn has_browser() -> bool {
    find("playwright-core").is_some() && have(&["busybox", "node", "chromium"]) && network::possible()
}

fn fixture(name: &str) -> String {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/single_node/dashboard");
    fs::read_to_string(directory.join(name)).unwrap()
}

/// Runs a script with the URLs of these pages.
fn use_in_chromium(script: &str, cluster: &Cluster, dashboards: &[&Dashboard]) {
    let modules = find("playwright-core").unwrap().join("..");
    symlink(modules, cluster.dir.path().join("node_modules")).unwrap();
    cluster.file("page.mjs", &fixture("page.mjs"));

    // Chromium fails its pending requests whenever an address of its machine changes, as it does when pods start and end.
    let browser_host = Network::loopback();
    let mut node = browser_host.command(0, Path::new("node"));
    node.arg(cluster.file(script, &fixture(script)));
    node.arg(find("chromium").unwrap());
    for dashboard in dashboards {
        dashboard.expose(&browser_host);
        node.arg(&dashboard.url);
    }

    // Chromium writes to these directories even with a temporary profile.
    node.envs(["HOME", "XDG_CONFIG_HOME", "XDG_CACHE_HOME"].map(|name| (name, cluster.dir.path())));
    let done = node.output().unwrap();
    let errors = String::from_utf8_lossy(&done.stderr);
    assert_eq!(String::from_utf8_lossy(&done.stdout), "done\n", "{errors}");
}

#[test]
fn the_page_shows_a_stopped_release_and_takes_back_mistakes() {
    if !has_browser() {
        return;
    }
    let cluster = Cluster::start(tempfile::tempdir().unwrap(), &[]);
    cluster.load_busybox("busybox:1");
    let applied = cluster.feed("apply -f -", &fixture("mistakes.yaml"));
    assert_eq!(applied.code, 0, "{applied:?}");
    cluster.ok("rollout status deploy/cart --timeout=60s");
    let admin = Dashboard::start(&cluster, &[]);
    let tenant = Dashboard::start(&cluster, &["--as", "anna"]);

    let (stop, stopped) = mpsc::channel::<()>();
    let client = thread::spawn(move || {
        while stopped.recv_timeout(Duration::from_millis(50)) == Err(RecvTimeoutError::Timeout) {
            let _ = page_of("cart", ([127, 0, 0, 1], 80).into(), Duration::from_secs(2));
        }
    });
    use_in_chromium("mistakes.mjs", &cluster, &[&admin, &tenant]);
    drop(stop);
    client.join().unwrap();

    drop((admin, tenant));
    cluster.finish();
}

#[test]
fn the_page_says_why_deployments_are_stuck_and_operates_the_cluster() {
    if !has_browser() {
        return;
    }
    let cluster = Cluster::start(tempfile::tempdir().unwrap(), &[]);
    cluster.load_busybox("busybox:1");
    cluster.ok("plugin shadow binpack");
    let counts = format!("for i in $(seq 1200); do echo \"line $i {MARKUP}\"; sleep 0.5; done");
    let counts = format!("trap 'exit 0' TERM; echo oldest; seq 1000; {counts}");
    deploy(&cluster, "web", "command", json!(["sh", "-c", counts]));
    deploy(&cluster, "shop", "image", json!("shop:2"));
    deploy(&cluster, "search", "resources", json!({"requests": {"cpu": "4000"}}));
    let probe = json!({"exec": {"command": ["cat", "/ready"]}, "periodSeconds": 1});
    deploy(&cluster, "mail", "readinessProbe", probe);
    cluster.refused("label deploy/web note=<script>");
    cluster.ok("create rolebinding anna --clusterrole=view --user=anna");
    cluster.ok("create role patcher --verb=get,list,watch,patch --resource=deployments,pods");
    cluster.ok("create rolebinding ben --role=patcher --user=ben");
    cluster.ok("create secret generic web-key --from-literal=a=b");
    cluster.ok("create namespace trial");
    let (admin, reader, patcher) = (
        Dashboard::start(&cluster, &[]),
        Dashboard::start(&cluster, &["--as", "anna"]),
        Dashboard::start(&cluster, &["--as", "ben"]),
    );
    refuses_strangers_and_changes_by_readers(&reader);

    let both = with_a_context_that_is_away(&cluster);
    use_in_chromium("operating.mjs", &cluster, &[&admin, &reader, &both, &patcher]);
    let web = &cluster.list("deploy/web")[0];
    assert_eq!(web["spec"]["replicas"], 2);
    let annotations = &web["spec"]["template"]["metadata"]["annotations"];
    assert!(annotations["kubectl.kubernetes.io/restartedAt"].is_null(), "{web}");
    drop(both);
    drop((admin, reader, patcher));
    cluster.finish();
}

/// Starts a dashboard for the cluster and for the context `away`, which has no server.
fn with_a_context_that_is_away(cluster: &Cluster) -> Dashboard {
    let mut contexts = Contexts::load(&cluster.dir.path().join("config")).unwrap();
    let away = Access {
        context: "away".to_owned(),
        server: format!("https://{}", test_support::ports::reserve().unwrap()),
        ..contexts.access(None).unwrap()
    };
    contexts.put(&away);
    let path = cluster.dir.path().join("two-contexts");
    contexts.save(&path).unwrap();
    Dashboard::start(cluster, &["--config", path.to_str().unwrap()])
}

/// Creates a Deployment whose container has this field. Markup is in an annotation, since no label may have it.
fn deploy(cluster: &Cluster, name: &str, field: &str, value: Value) {
    let mut container =
        json!({"name": name, "image": "busybox:1", "imagePullPolicy": "Never", "command": ["sh", "-c", SLEEP]});
    container[field] = value;
    let labels = json!({"app": name});
    let deployment = json!({"apiVersion": "apps/v1", "kind": "Deployment",
        "metadata": {"name": name, "annotations": {"note": MARKUP}},
        "spec": {"selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": {"containers": [container]}}}});
    let applied = cluster.feed("apply -f -", &deployment.to_string());
    assert_eq!(applied.code, 0, "{applied:?}");
}

fn refuses_strangers_and_changes_by_readers(reader: &Dashboard) {
    let (address, token) = reader.address_and_token();
    let (host, token) = (format!("Host: {address}"), format!("Authorization: Bearer {token}"));
    let web = json!({"resource": "deployments.apps", "namespace": "default", "name": "web"});
    let (read, scale) = (
        json!({"call": "context"}),
        json!({"call": "scale", "target": web, "replicas": 0}),
    );
    for (headers, call, status) in [
        (format!("{host}\r\n{token}"), &read, "200"),
        (format!("{host}\r\n{token}"), &scale, "403"),
        (host.clone(), &read, "401"),
        (format!("{host}\r\n{token}0"), &read, "401"),
        (format!("Host: site.example\r\n{token}"), &read, "403"),
        (
            format!("{host}\r\n{token}\r\nOrigin: http://site.example"),
            &read,
            "403",
        ),
    ] {
        let response = reader.post(&headers, call);
        assert!(
            response.starts_with(&format!("HTTP/1.1 {status}")),
            "{headers}: {response}"
        );
        assert!(
            response.contains("content-security-policy: default-src 'none'"),
            "{response}"
        );
    }
}
