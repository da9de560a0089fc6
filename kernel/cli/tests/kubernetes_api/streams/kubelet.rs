//! The kubelet's API of a node: its pages through the node proxy, and the rights at its own port.
use super::metrics_reference;
use crate::kubernetes_api::clients::{Clients, send};
use harness::test_server::TIMEOUT;
use serde_json::json;

const PROXY: &str = "/api/v1/nodes/n1/proxy";
const WEB: [&str; 3] = [r#"container="web""#, r#"namespace="default""#, r#"pod="web""#];

pub fn check(clients: &Clients) {
    let node = clients.get("/api/v1/nodes/n1").is(200);
    let address = node["status"]["addresses"][0]["address"].as_str().unwrap();
    let port = node["status"]["daemonEndpoints"]["kubeletEndpoint"]["Port"].to_string();
    series(clients);
    documents(clients);
    logs_and_settings(clients);
    wasm_server(clients);
    containers(clients);
    for path in ["/metrics".to_owned(), format!("{PROXY}/metrics")] {
        let page = clients.get(&path).body;
        let lacks_help = |line: &&str| line.starts_with("# HELP") && line.split_whitespace().count() < 4;
        assert_eq!(page.lines().find(lacks_help), None);
        metrics_reference::check(&page);
    }
    for path in ["cadvisor", "resource", "probes", "slis"] {
        metrics_reference::check(&clients.get(&format!("{PROXY}/metrics/{path}")).body);
    }
    for name in [format!("n1:{port}"), "https:n1:".to_owned()] {
        assert_eq!(clients.get(&format!("/api/v1/nodes/{name}/proxy/healthz")).body, "ok");
    }
    // Prometheus and metrics-server connect to the first address, from a pod.
    clients.ok_with(&format!("exec web -c web -- busybox nc -w 5 {address} {port}"), "");
    rights(clients, &format!("https://{address}:{port}"));
    server_at_its_endpoint(clients);
}

/// Prometheus scrapes the endpoints of the Service `kubernetes`. curl verifies the server's certificate for the address.
fn server_at_its_endpoint(clients: &Clients) {
    let endpoints = clients.get("/api/v1/namespaces/default/endpoints/kubernetes").is(200);
    let subset = &endpoints["subsets"][0];
    let address = subset["addresses"][0]["ip"].as_str().unwrap();
    let server = Clients {
        dir: clients.dir.clone(),
        url: format!("https://{address}:{}", subset["ports"][0]["port"]),
    };
    assert_eq!(server.get("/metrics").code, 200);
}

/// Returns the value of the first series of a metric that has these labels.
fn value(page: &str, name: &str, labels: &[&str]) -> Option<f64> {
    let is_it =
        |line: &&str| line.split(['{', ' ']).next() == Some(name) && labels.iter().all(|one| line.contains(one));
    page.lines().find(is_it)?.split(' ').nth(1)?.parse().ok()
}

fn series(clients: &Clients) {
    let (none, of_pod): (&[&str], &[&str]) = (&[], &WEB[1..]);
    for (path, name, labels) in [
        ("", "kubelet_running_pods", none),
        ("", "kubelet_runtime_operations_total", none),
        (
            "",
            "kubelet_started_containers_total",
            &[r#"container_type="container""#][..],
        ),
        (
            "",
            "kubelet_terminated_containers_total",
            &["init_container", r#"exit_code="0""#, "Completed"][..],
        ),
        ("", "kubelet_pod_start_duration_seconds_count", none),
        ("", "kubelet_certificate_manager_server_ttl_seconds", none),
        ("", "process_resident_memory_bytes", none),
        ("", "sampan_service_frontends", none),
        ("/cadvisor", "container_cpu_usage_seconds_total", &WEB[..]),
        ("/cadvisor", "container_memory_working_set_bytes", &WEB[..]),
        ("/cadvisor", "container_threads", &WEB[..]),
        (
            "/cadvisor",
            "container_network_transmit_bytes_total",
            &[WEB[2], r#"image="sampan-shim""#][..],
        ),
        ("/resource", "node_memory_working_set_bytes", none),
        ("/resource", "pod_cpu_usage_seconds_total", of_pod),
        ("/resource", "container_start_time_seconds", &WEB[..]),
        ("/slis", "kubernetes_healthcheck", &["syncloop"][..]),
        ("/probes", "prober_probe_total", &WEB[..]),
    ] {
        until_positive(clients, path, name, labels);
    }
}

fn until_positive(clients: &Clients, path: &str, name: &str, labels: &[&str]) {
    test_support::until!(let page = clients.get(&format!("{PROXY}/metrics{path}")).body;
        value(&page, name, labels) > Some(0.0), within TIMEOUT, every 100 ms, "{name} is not above 0: {page}");
}

fn wasm_server(clients: &Clients) {
    const PODS: &str = "/api/v1/namespaces/default/pods";
    let container = json!({"name": "hello", "image": "demo/hello:1", "imagePullPolicy": "Never",
        "ports": [{"containerPort": 8080}]});
    let spec = json!({"containers": [container], "terminationGracePeriodSeconds": 0});
    clients
        .post(PODS, &json!({"metadata": {"name": "hello"}, "spec": spec}))
        .is(201);
    test_support::until!(clients.get(&format!("{PODS}/hello:8080/proxy/")).code == 200,
        within TIMEOUT, every 100 ms, "the Wasm server does not answer");
    let labels = [r#"container="hello""#, r#"pod="hello""#, r#"code="2xx""#];
    until_positive(clients, "", "sampan_wasm_http_requests_total", &labels);
    until_positive(
        clients,
        "",
        "sampan_wasm_http_request_duration_seconds_count",
        &labels[..2],
    );
    until_positive(clients, "/cadvisor", "container_memory_working_set_bytes", &labels[..2]);
}

fn containers(clients: &Clients) {
    let log = |path: &str| clients.get(&format!("{PROXY}/containerLogs/default/{path}"));
    assert_eq!(log("web/web?tailLines=2").body, "2\n3\n");
    assert_eq!(log("web/web?follow=true&timestamps=true&limitBytes=2").body, "20");
    let wrong = ["none/web", "web/none", "web/web?tailLines=x", "web/web?limitBytes=0"];
    assert_eq!(wrong.map(|path| log(path).code), [404, 404, 400, 422]);
    let at = |path: &str| format!("{PROXY}/checkpoint/default/{path}");
    assert_eq!(clients.get(&at("web/web")).code, 405);
    let wrong = ["none/web", "web/web?timeout=x", "hello/hello"];
    assert_eq!(
        wrong.map(|path| clients.post(&at(path), &json!({})).code),
        [404, 404, 500]
    );
}

fn documents(clients: &Clients) {
    let pods = clients.get(&format!("{PROXY}/pods")).is(200);
    let mut pods = pods["items"].as_array().unwrap().iter();
    let web = pods.find(|pod| pod["metadata"]["name"] == "web").unwrap();
    assert_eq!(web["status"]["phase"], "Running");
    for (query, has_details) in [("", true), ("?only_cpu_and_memory=true", false)] {
        let summary = clients.get(&format!("{PROXY}/stats/summary{query}")).is(200);
        let mut pods = summary["pods"].as_array().unwrap().iter();
        let pod = pods.find(|pod| pod["podRef"]["uid"] == web["metadata"]["uid"]).unwrap();
        assert!(
            pod["containers"][0]["memory"]["workingSetBytes"].as_u64() > Some(0),
            "{pod}"
        );
        assert_eq!(pod["network"]["txBytes"].is_u64(), has_details, "{pod}");
        assert_eq!(summary["node"]["fs"]["capacityBytes"].is_u64(), has_details);
    }
    // The first summary only begins to measure the directories.
    let inodes = || {
        let summary = clients.get(&format!("{PROXY}/stats/summary")).is(200);
        let mut pods = summary["pods"].as_array().unwrap().iter();
        let pod = pods.find(|pod| pod["podRef"]["uid"] == web["metadata"]["uid"]).unwrap();
        let container = &pod["containers"][0];
        [&container["rootfs"], &container["logs"], &pod["ephemeral-storage"]].map(|disk| disk["inodesUsed"].as_u64())
    };
    test_support::until!(inodes().iter().all(Option::is_some), within TIMEOUT, every 100 ms, "{:?}", inodes());
    let [rootfs, logs, whole] = inodes().map(Option::unwrap);
    assert!(0 < logs && rootfs + logs < whole, "{rootfs} + {logs} of {whole}");
}

fn logs_and_settings(clients: &Clients) {
    let get = |path: &str| clients.get(&format!("{PROXY}/{path}"));
    let listing = get("logs/containers/").body;
    let log = listing
        .split('"')
        .find(|name| name.starts_with("web_default_web-"))
        .unwrap();
    assert_eq!(get(&format!("logs/containers/{log}")).code, 200);
    assert_eq!(
        ["logs/?query", "logs/?query=/..", "logs/none"].map(|path| get(path).code),
        [400, 404, 404]
    );
    assert_eq!(
        get("configz").is(200)["kubeletconfig"]["clusterDomain"],
        "cluster.local"
    );
    for (path, part) in [
        ("logs/", "pods/"),
        ("logs/?query=/pods", "default_web_"),
        ("runningpods/", r#""name":"web""#),
        ("flagz", "name=n1\n"),
        ("statusz", "Binary version: 1."),
        ("healthz?verbose", "[+]syncloop ok"),
    ] {
        let page = get(path).body;
        assert!(page.contains(part), "{path}: {page}");
    }
    let has_pressure = std::fs::read("/proc/pressure/io").is_ok();
    assert_eq!(
        get("stats/summary").is(200)["node"]["io"]["psi"]["some"]["total"].is_u64(),
        has_pressure
    );
}

/// curl verifies the node's certificate for the address.
fn rights(clients: &Clients, url: &str) {
    let node = Clients {
        dir: clients.dir.clone(),
        url: url.to_owned(),
    };
    clients.ok("create serviceaccount scraper");
    let token = clients.ok("create token scraper");
    let code = |path: &str, token: &str| {
        let header = format!("Authorization: Bearer {}", token.trim());
        send(node.anonymous_curl(path), "GET", &[&header], b"").code
    };
    assert_eq!(send(node.anonymous_curl("/metrics"), "GET", &[], b"").code, 401);
    assert_eq!([code("/metrics", "wrong"), code("/metrics", &token)], [401, 403]);
    clients.ok("create clusterrole scraper --verb get --resource nodes/metrics,nodes/configz,nodes/checkpoint");
    clients.ok("create clusterrolebinding scraper --clusterrole scraper --serviceaccount default:scraper");
    let paths = [
        "/metrics",
        "/metrics/cadvisor",
        "/metrics/none",
        "/stats/summary",
        "/pods",
        "/healthz",
    ];
    assert_eq!(paths.map(|path| code(path, &token)), [200, 200, 404, 403, 403, 403]);
    let paths = ["/configz", "/flagz", "/statusz", "/logs/", "/runningpods/"];
    assert_eq!(paths.map(|path| code(path, &token)), [200, 200, 403, 403, 403]);
    let paths = ["/containerLogs/default/web/web", "/checkpoint/default/web/web"];
    assert_eq!(paths.map(|path| code(path, &token)), [403, 403]);
    let head = node
        .anonymous_curl("/metrics")
        .args(["--head", "--http2"])
        .output()
        .unwrap();
    assert!(
        head.status.success() && head.stdout.starts_with(b"HTTP/2 401"),
        "{head:?}"
    );
    assert_eq!(node.get("/stats/summary").code, 200);
    clients.ok("delete clusterrolebinding scraper");
    test_support::until!(code("/metrics", &token) == 403, within TIMEOUT, every 200 ms, "the node keeps its grant");
    let call = node.anonymous_curl("/sampan.v1.Runtime/ListImages");
    assert_eq!(send(call, "POST", &["Content-Type: application/grpc"], b"").code, 401);
}
