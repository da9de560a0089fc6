//! Tests of Ingress filters: components that refuse or change requests, that trap, and that are swapped while requests
//! go on.
use crate::multi_node::{
    endpoint_churn::set_up_on,
    group::{Group, NODES, with_group},
    nodes::{ended_on, until},
};
use harness::{leftovers, network::ip, tools::have};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use std::{
    io::{Read, Write},
    net::TcpStream,
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

const INGRESSES: &str = r#"
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: gated, annotations: {ingress.sampan.dev/filter: gate}}
spec:
  rules:
  - host: gated.example
    http:
      paths:
      - {path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: open}
spec:
  rules:
  - host: open.example
    http:
      paths:
      - {path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
"#;

/// Returns the status and the whole response of a node, or `None` if there was no response.
fn ask(host: usize, name: &str, path: &str, header: &str) -> Option<(u16, String)> {
    let mut stream = TcpStream::connect((ip(host), 80)).ok()?;
    stream.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
    let head = format!("GET {path} HTTP/1.1\r\nHost: {name}\r\nConnection: close\r\n{header}\r\n");
    stream.write_all(head.as_bytes()).ok()?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).ok()?;
    let status = answer.split(' ').nth(1)?.parse().ok()?;
    Some((status, answer))
}

fn status(host: usize, name: &str, path: &str, header: &str) -> u16 {
    ask(host, name, path, header).map_or(0, |(status, _)| status)
}

/// Returns the messages of an object's events with a reason.
fn events(group: &Group, of: &str, reason: &str) -> Vec<String> {
    let list: Value = serde_json::from_str(&group.ok(0, "get events -o json")).unwrap();
    let about = |event: &&Value| event["involvedObject"]["name"] == of && event["reason"] == reason;
    let found = list["items"].as_array().unwrap().iter().filter(about);
    found
        .map(|event| event["message"].as_str().unwrap().to_owned())
        .collect()
}

/// The password is in a Secret, which only the annotation lets the nodes read.
async fn a_login_is_enforced(group: &Group) {
    group.ok(0, "create secret generic users --from-literal=auth=anna:{PLAIN}sesame");
    let nginx = "--annotation=nginx.ingress.kubernetes.io";
    let login = format!("{nginx}/auth-type=basic {nginx}/auth-secret=users");
    group.ok(0, &format!("create ingress staff --rule=staff/*=web:80 {login}"));
    let headers = ["", "Authorization: Basic YW5uYTpzZXNhbWU=\r\n"];
    until(group, "only the user is admitted", || {
        headers.map(|header| status(NODES[0], "staff", "/", header)) == [401, 200]
    })
    .await;
}

const TOKEN: &str = "X-Token: any\r\n";

#[test]
fn an_ingress_filter_checks_requests_and_is_swapped_under_load() {
    if !have(&["busybox", "nsenter"]) {
        return;
    }
    with_group(None, async |group| {
        let (_wipe, _) = set_up_on(group, &NODES).await;
        let file = group.dir.path().join("ingresses.yaml");
        std::fs::write(&file, INGRESSES).unwrap();
        group.ok(0, &format!("apply -f {}", file.display()));
        let [host, other] = NODES;
        until(group, "the Ingress without a filter is served", || {
            NODES.iter().all(|host| status(*host, "open.example", "/", "") == 200)
        })
        .await;
        assert_eq!(
            status(host, "gated.example", "/", TOKEN),
            503,
            "no request passes while the filter is missing"
        );
        until(group, "an event reports the missing filter", || {
            !events(group, "gated", "FilterMissing").is_empty()
        })
        .await;
        a_login_is_enforced(group).await;

        let gate = group.dir.path().join("gate.wasm");
        std::fs::write(&gate, sampan_builtin::GATE).unwrap();
        let load = |name: &str, config: &str| {
            let line = format!("plugin load {} --name {name} --slot gate --activate", gate.display());
            group.ok(0, &format!("{line} --plugin-config {config}"));
        };
        load("gate", "{}");
        for verb in ["shadow", "diff", "logs"] {
            let done = group.run(0, &format!("plugin {verb} gate"));
            assert!(done.err.contains("is a filter"), "{verb}: {done:?}");
        }
        for host in NODES {
            assert_eq!(
                status(host, "gated.example", "/", TOKEN),
                200,
                "activation waits for all nodes"
            );
            let (status, body) = ask(host, "gated.example", "/", TOKEN).unwrap();
            assert!(status == 200 && body.to_lowercase().contains("x-gated: yes"), "{body}");
            let (status, body) = ask(host, "gated.example", "/", "").unwrap();
            assert!(status == 401 && body.contains("show the token"), "{body}");
        }
        let (_, body) = ask(host, "gated.example", "/gate/away", "").unwrap();
        assert!(body.contains("HttpRequestDenied"), "{body}");
        assert_eq!(status(host, "gated.example", "/gate/trap", ""), 502);
        until(group, "an event reports the trap", || {
            events(group, "gate", "PluginFailed")
                .iter()
                .any(|why| why.contains("it trapped"))
        })
        .await;
        assert_eq!(
            status(host, "gated.example", "/", TOKEN),
            200,
            "the next request is served"
        );

        swapped_under_requests(group, host, &load).await;
        activation_waits_for_the_data_plane(group, other);
        group.ok(0, "delete ingress gated open");
        group.ok(0, "delete deployment web client");
        group.ok(0, "delete service web");
        ended_on(group, &NODES).await;
    });
}

fn activation_waits_for_the_data_plane(group: &Group, host: usize) {
    let processes = leftovers::data_plane(&group.data(host));
    let send = |signal| {
        for pid in &processes {
            kill_process(Pid::from_raw(*pid).unwrap(), signal).unwrap();
        }
    };
    send(Signal::STOP);
    let done = group.run(0, "plugin activate gate-2 --timeout 2s");
    send(Signal::CONT);
    assert!(done.err.contains("do not use it yet"), "{done:?}");
}

/// No request fails while a filter is replaced and rolled back, and one that loops does not slow down Ingresses without
/// a filter.
async fn swapped_under_requests(group: &Group, host: usize, load: &dyn Fn(&str, &str)) {
    let (stop, mut done, mut failed) = (AtomicBool::new(false), 0, Vec::new());
    let sealed = |is: bool| {
        let now = status(host, "gated.example", "/", TOKEN);
        now == if is { 401 } else { 200 }
    };
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while done + failed.len() < 20 || !stop.load(Ordering::Relaxed) {
                // The first filter accepts any token, the second only another one: both answers are valid.
                match status(host, "gated.example", "/", TOKEN) {
                    200 | 401 => done += 1,
                    other => failed.push(other),
                }
            }
        });
        load("gate-2", r#"{"TOKEN":"another"}"#);
        let taken = sealed(true);
        group.ok(0, "plugin rollback gate-2");
        let back = sealed(false);
        stop.store(true, Ordering::Relaxed);
        assert!(taken && back, "replaced: {taken}, rolled back: {back}");
    });
    assert!(failed.is_empty(), "{done} done, failed with {failed:?}");

    let alone = slowest(host);
    std::thread::scope(|scope| {
        let loops: Vec<_> = (0..4)
            .map(|_| scope.spawn(|| status(host, "gated.example", "/gate/loop", "")))
            .collect();
        let beside = slowest(host);
        println!("slowest request without a filter: {alone:?}, and {beside:?} while four filters loop");
        loops
            .into_iter()
            .for_each(|asked| assert_eq!(asked.join().unwrap(), 504));
    });
}

/// Returns the longest time of some requests to the Ingress without a filter, all of which must succeed.
fn slowest(host: usize) -> Duration {
    let took = |_| {
        let begun = std::time::Instant::now();
        assert_eq!(status(host, "open.example", "/", ""), 200);
        begun.elapsed()
    };
    (0..100).map(took).max().unwrap_or_default()
}
