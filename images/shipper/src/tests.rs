//! Tests of the whole shipper, with files in a temporary directory and a receiver and a clock in memory.
mod held_lines;
mod parsing;
mod rejections;
mod removed_pods;

use crate::{
    batch::Protocol,
    cri::PART,
    labels::Labels,
    receiver::Receiver,
    shipper::{Settings, Shipper},
    state::{Counts, State},
};
use sampan_image_http::{Host, Request, Response};
use serde_json::{Value, json};
use std::{
    collections::BTreeMap,
    fs,
    io::Write,
    ops::Range,
    path::PathBuf,
    time::{Duration, Instant},
};

const TIME: &str = "2016-10-06T00:17:09.669794202Z";

/// The status that stands for no response.
const HANGS: u16 = 0;

/// A node with the log of one container.
#[derive(Clone)]
struct Node(PathBuf);

impl Node {
    fn new(test: &str) -> Node {
        let node = Node(std::env::temp_dir().join(format!("shipper-{}-{test}", std::process::id())));
        fs::create_dir_all(node.log("").parent().unwrap()).unwrap();
        fs::write(node.0.join("token"), "secret\n").unwrap();
        node
    }

    fn log(&self, suffix: &str) -> PathBuf {
        self.0.join(format!("pods/shop_web-0_uid-1/main/0.log{suffix}"))
    }

    fn append(&self, bytes: &[u8]) {
        let file = fs::OpenOptions::new().create(true).append(true).open(self.log(""));
        file.unwrap().write_all(bytes).unwrap();
    }

    fn write(&self, records: &[&str]) {
        let records: Vec<String> = records.iter().map(|record| format!("{TIME} {record}\n")).collect();
        self.append(records.concat().as_bytes());
    }

    fn count(&self, numbers: Range<usize>) {
        let records: Vec<String> = numbers.map(|number| format!("{TIME} stdout F {number}\n")).collect();
        self.append(records.concat().as_bytes());
    }

    /// Returns the new name of the file.
    fn rotate(&self, number: usize) -> PathBuf {
        let rotated = self.log(&format!(".20161006-{number:06}"));
        fs::rename(self.log(""), &rotated).unwrap();
        fs::write(self.log(""), "").unwrap();
        rotated
    }

    fn counts(&self) -> Counts {
        State::load(&self.0.join("state.json")).counts
    }

    fn start(&self, protocol: Protocol, respond: impl FnMut(&str) -> Response + 'static) -> Shipper<Network> {
        Shipper::new(self.settings(protocol), Network::new(respond))
    }

    fn settings(&self, protocol: Protocol) -> Settings {
        Settings {
            logs: self.0.join("pods"),
            state: self.0.join("state.json"),
            node: "n1".to_owned(),
            max_removed: 1000,
            parses_json: false,
            joins_traces: false,
            readiness_port: None,
            receiver: Receiver {
                protocol,
                url: "http://receiver.example/".to_owned(),
                tenant: None,
                credentials: self.0.clone(),
            },
            labels: Labels::new(Some("https://api.example".to_owned()), self.0.join("token")),
        }
    }

    /// Runs a new shipper with a receiver that takes all, and returns the messages.
    fn ship(&self) -> Vec<String> {
        messages(&run(&mut self.start(Protocol::Elasticsearch, accept)))
    }
}

/// Removes a node's directory, also after a failure.
struct Cleanup(Node);

impl Drop for Cleanup {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0.0);
    }
}

fn node(test: &str) -> (Node, Cleanup) {
    let node = Node::new(test);
    (node.clone(), Cleanup(node))
}

struct Network {
    now: Instant,
    respond: Box<dyn FnMut(&str) -> Response>,
    has_api: bool,
    api_requests: usize,
    /// The bodies that got the status 200.
    taken: Vec<String>,
}

impl Network {
    fn new(respond: impl FnMut(&str) -> Response + 'static) -> Network {
        Network {
            now: Instant::now(),
            respond: Box::new(respond),
            has_api: true,
            api_requests: 0,
            taken: Vec::new(),
        }
    }
}

impl Host for Network {
    fn send(&mut self, request: &Request<'_>, waiting: &mut dyn FnMut()) -> Result<Response, String> {
        assert!(request.headers.contains(&("authorization", "Bearer secret".to_owned())));
        let Some(body) = request.body else {
            assert_eq!(request.url, "https://api.example/api/v1/namespaces/shop/pods/web-0");
            let pod = json!({"metadata": {"uid": "uid-1", "labels": {"app.kubernetes.io/name": "web"}}});
            self.api_requests += 1;
            return Ok(Response {
                retry_after: (!self.has_api).then_some(Duration::from_secs(60)),
                ..response(if self.has_api { 200 } else { 503 }, &pod)
            });
        };
        let body = std::str::from_utf8(body).unwrap();
        let response = (self.respond)(body);
        waiting();
        if response.status == HANGS {
            self.now += request.timeout;
            return Err("timed out".to_owned());
        }
        if response.status == 200 {
            self.taken.push(body.to_owned());
        }
        Ok(response)
    }

    fn now(&self) -> Instant {
        self.now
    }

    fn sleep(&mut self, time: Duration) {
        self.now += time;
    }
}

fn response(status: u16, body: &Value) -> Response {
    Response {
        status,
        retry_after: None,
        body: body.to_string().into_bytes(),
    }
}

fn accept(_: &str) -> Response {
    response(200, &json!({"errors": false}))
}

/// Returns the JSON values that the receiver has taken in ten steps.
fn run(shipper: &mut Shipper<Network>) -> Vec<Value> {
    for _ in 0..10 {
        shipper.step();
    }
    let bodies = std::mem::take(&mut shipper.host.taken);
    let lines = bodies.iter().flat_map(|body| body.lines());
    lines.map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn messages(values: &[Value]) -> Vec<String> {
    let messages = values.iter().filter_map(|value| value["message"].as_str());
    messages.map(str::to_owned).collect()
}

fn numbers(range: Range<usize>) -> Vec<String> {
    range.map(|number| number.to_string()).collect()
}

#[test]
fn a_document_has_the_fields_of_ecs() {
    let (node, _cleanup) = node("ecs");
    node.append(&[TIME.as_bytes(), b" stderr F \"a\"\t\xff\nno record\n"].concat());
    let values = run(&mut node.start(Protocol::Elasticsearch, accept));
    let resource = json!({"type": "pod", "name": "web-0", "id": "uid-1"});
    let document = json!({
        "@timestamp": TIME, "message": "\"a\"\t\u{fffd}", "stream": "stderr", "log": {"offset": 0},
        "ecs": {"version": "8.11.0"}, "host": {"name": "n1"}, "container": {"name": "main"},
        "orchestrator": {"type": "kubernetes", "namespace": "shop", "resource": resource},
        "labels": {"app_kubernetes_io/name": "web"},
    });
    assert_eq!(values[1..], [document]);
    assert_eq!((node.counts().sent, node.counts().malformed), (1, 1));
}

#[test]
fn loki_gets_a_stream_for_each_container_and_equal_lines_at_different_times() {
    let (node, _cleanup) = node("loki");
    node.write(&["stdout F a", "stdout F a"]);
    let side = node.0.join("pods/shop_web-0_uid-1/side");
    fs::create_dir(&side).unwrap();
    fs::copy(node.log(""), side.join("3.log")).unwrap();
    let metadata = json!({"stream": "stdout", "label_app_kubernetes_io_name": "web"});
    let values = json!([
        ["1475713029669794202", "a", metadata],
        ["1475713029669794203", "a", metadata]
    ]);
    let streams = ["main", "side"].map(|container| {
        json!({"stream": {"namespace": "shop", "pod": "web-0", "container": container, "node": "n1"}, "values": values})
    });
    let pushed = run(&mut node.start(Protocol::Loki, accept));
    assert_eq!(pushed, [json!({"streams": streams})]);
}

#[test]
fn records_that_otlp_rejects_are_counted() {
    let (node, _cleanup) = node("otlp");
    node.count(0..3);
    let partly = |_: &str| response(200, &json!({"partialSuccess": {"rejectedLogRecords": "1"}}));
    let values = run(&mut node.start(Protocol::Otlp, partly));
    let logs = &values[0]["resourceLogs"][0];
    let label = json!({"key": "k8s.pod.label.app.kubernetes.io/name", "value": {"stringValue": "web"}});
    assert_eq!(logs["resource"]["attributes"][5], label);
    assert_eq!(logs["scopeLogs"][0]["logRecords"][2]["body"]["stringValue"], "2");
    assert_eq!((node.counts().sent, node.counts().refused), (2, 1));
}

#[test]
fn parts_are_joined_over_rotations_and_restarts() {
    let (node, _cleanup) = node("parts");
    let part = "x".repeat(PART);
    node.write(&[format!("stdout P {part}").as_str(), "stderr P b", "stderr F c"]);
    assert_eq!(node.ship(), ["bc"]);
    node.rotate(1);
    node.write(&["stderr F d"]);
    assert_eq!(node.ship(), ["d"]);
    node.write(&["stdout F y", "stdout P the end"]);
    node.append(b"2016-10");
    assert_eq!(node.ship(), [format!("{part}y"), "the end".to_owned()]);
    assert!(node.ship().is_empty());
    assert_eq!(node.counts().losses(), 0);
}

#[test]
fn a_very_long_line_is_split() {
    let (node, _cleanup) = node("long");
    let part = format!("stdout P {}", "x".repeat(PART));
    node.write(&[part.as_str(); 20]);
    node.write(&["stdout F "]);
    let lengths: Vec<usize> = node.ship().iter().map(String::len).collect();
    assert_eq!(lengths, [14 * PART, 6 * PART]);
}

#[test]
fn a_split_cuts_no_character() {
    let (node, _cleanup) = node("characters");
    let line = "本".repeat(100_000) + "a" + &"🦀".repeat(100_000);
    for part in line.as_bytes().chunks(PART) {
        node.append(&[TIME.as_bytes(), b" stdout P ", part, b"\n"].concat());
    }
    assert!(node.ship().concat() == line);
}

#[test]
fn each_line_is_sent_once_and_keeps_its_id() {
    let (node, _cleanup) = node("once");
    let mut shipper = node.start(Protocol::Elasticsearch, accept);
    node.count(0..4000);
    let mut values = run(&mut shipper);
    node.count(4000..4100);
    node.rotate(1);
    node.count(4100..4200);
    node.rotate(2);
    values.extend(run(&mut shipper));
    node.count(4200..4300);
    values.extend(run(&mut node.start(Protocol::Elasticsearch, accept)));
    assert_eq!(messages(&values), numbers(0..4300));
    let ids = values.iter().filter_map(|value| value["create"]["_id"].as_str());
    assert_eq!(ids.collect::<std::collections::BTreeSet<_>>().len(), 4300);
    fs::write(node.0.join("state.json"), "{").unwrap();
    assert!(run(&mut node.start(Protocol::Elasticsearch, accept)) == values);
}

#[test]
fn only_the_items_that_may_succeed_are_sent_again() {
    let (node, _cleanup) = node("items");
    node.count(0..5);
    let mut results = vec![vec![201, 201], vec![201, 409, 429, 201, 503]];
    let respond = move |_: &str| {
        let statuses = results.pop().unwrap().into_iter();
        let items: Vec<Value> = statuses.map(|status| json!({"create": {"status": status}})).collect();
        response(200, &json!({"errors": true, "items": items}))
    };
    let values = run(&mut node.start(Protocol::Elasticsearch, respond));
    assert_eq!(messages(&values)[5..], ["2", "4"]);
    let counts = node.counts();
    assert_eq!((counts.sent, counts.duplicate, counts.refused), (4, 1, 0));
}

#[test]
fn it_waits_for_a_receiver_that_is_busy_or_takes_only_small_requests() {
    let (node, _cleanup) = node("busy");
    node.count(0..100);
    let mut statuses = vec![404, 401, 503, 429];
    let respond = move |body: &str| match statuses.pop() {
        Some(status) => Response {
            retry_after: Some(Duration::from_secs(120)),
            ..response(status, &Value::Null)
        },
        None if body.len() > 5000 => response(413, &Value::Null),
        None => accept(body),
    };
    let mut shipper = node.start(Protocol::Elasticsearch, respond);
    let begun = shipper.host.now;
    assert_eq!(messages(&run(&mut shipper)), numbers(0..100));
    assert!(shipper.host.now - begun >= Duration::from_secs(480));
}

#[test]
fn lines_that_the_node_removes_during_an_outage_are_sent_or_counted() {
    let (node, _cleanup) = node("outage");
    node.count(0..10);
    let (writer, mut files) = (node.clone(), BTreeMap::new());
    let mut rounds = 1..20;
    let respond = move |body: &str| {
        let Some(round) = rounds.next() else {
            return accept(body);
        };
        files.insert(round, writer.rotate(round));
        writer.count(round * 10..round * 10 + 10);
        if files.len() > 2 {
            fs::remove_file(files.pop_first().unwrap().1).unwrap();
        }
        response(503, &Value::Null)
    };
    let sent = messages(&run(&mut node.start(Protocol::Elasticsearch, respond)));
    let counts = node.counts();
    assert_eq!((counts.sent + counts.dropped, counts.gaps), (200, 0));
    assert_eq!(sent.len() as u64, counts.sent);
    // Thirty lines are in files with a name, and twenty in removed ones.
    assert!(counts.dropped > 0 && sent.ends_with(&numbers(150..200)), "{sent:?}");
}

#[test]
fn a_file_that_is_removed_between_two_shippers_is_a_gap() {
    let (node, _cleanup) = node("gap");
    node.count(0..2);
    assert_eq!(node.ship(), numbers(0..2));
    node.count(2..4);
    fs::remove_file(node.rotate(1)).unwrap();
    node.count(4..6);
    assert_eq!(node.ship(), numbers(4..6));
    assert_eq!(node.counts().gaps, 1);
}

#[test]
fn the_last_lines_of_a_removed_pod_are_sent() {
    let (node, _cleanup) = node("removed");
    node.count(0..1);
    let mut shipper = node.start(Protocol::Elasticsearch, accept);
    run(&mut shipper);
    node.write(&["stdout F 1", "stdout P 2"]);
    fs::remove_dir_all(node.0.join("pods/shop_web-0_uid-1")).unwrap();
    assert_eq!(messages(&run(&mut shipper)), numbers(1..3));
    let state = State::load(&node.0.join("state.json"));
    assert_eq!((state.logs.len(), state.counts.losses()), (0, 0));
}

#[test]
fn lines_wait_for_their_labels_but_not_for_ever() {
    let (node, _cleanup) = node("labels");
    node.count(0..1);
    let mut shipper = node.start(Protocol::Elasticsearch, accept);
    shipper.host.has_api = false;
    assert!(run(&mut shipper).is_empty());
    assert_eq!(run(&mut shipper)[1]["labels"], json!({}));
    assert_eq!(shipper.host.api_requests, 1, "the API has sent Retry-After");
}
