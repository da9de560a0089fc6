//! Tests the fields of JSON lines, and joined stack traces.
use super::{
    rejections::{PROTOCOLS, bulk, rejecting},
    *,
};

const JSON: &str = r#"{"level":"warn","msg":"a \"b\"","http":{"status.code":503},"ok":false,"tags":[1],"no":null}"#;

const TRACES: [&str; 9] = [
    "java.lang.IllegalStateException: a\n\tat A.b(A.java:1)\nCaused by: java.io.IOException\n\t... 3 more",
    "Traceback (most recent call last):\n  File \"a.py\", line 1\nKeyError: 1\n\nDuring handling of the above exception, another \
     exception occurred:\n\nTraceback (most recent call last):\n  File \"a.py\", line 3\nValueError",
    "Traceback (most recent call last):\r\n  File \"b.py\", line 1\r\nOSError\r",
    "panic: a\n\ngoroutine 1 [running]:\nmain.(*S).run(0x1, 0x2)\n\t/a.go:5 +0x1d\ncreated by main.main\n\t/a.go:9",
    "listening (again)",
    "Error: a\n    at b (/a.js:1:1) {\n  code: 'E'\n}",
    "thread 'main' panicked at a.rs:1:1:\nno\nstack backtrace:\n   0: a::main",
    JSON,
    " indented",
];

fn start(node: &Node, protocol: Protocol, respond: impl FnMut(&str) -> Response + 'static) -> Shipper<Network> {
    let settings = Settings {
        parses_json: true,
        joins_traces: true,
        ..node.settings(protocol)
    };
    Shipper::new(settings, Network::new(respond))
}

fn ship(node: &Node) -> Vec<Value> {
    run(&mut start(node, Protocol::Elasticsearch, accept))
}

fn print(node: &Node, text: &str) {
    for line in text.split('\n') {
        node.write(&[&format!("stderr F {line}")]);
    }
}

/// Returns the entries of requests to Loki.
fn entries(bodies: &[String]) -> Vec<Value> {
    let bodies = bodies.iter().map(|body| serde_json::from_str::<Value>(body).unwrap());
    let values = bodies.flat_map(|body| body["streams"][0]["values"].as_array().unwrap().clone());
    values.collect()
}

fn forget_positions(node: &Node) {
    fs::remove_file(node.0.join("state.json")).unwrap();
}

#[test]
fn each_protocol_gets_the_line_its_level_and_its_fields() {
    let [elasticsearch, loki, otlp] = PROTOCOLS.map(|protocol| {
        let (node, _cleanup) = node("fields");
        print(&node, JSON);
        run(&mut start(&node, protocol, accept)).pop().unwrap()
    });
    let fields = json!({"level": "warn", "msg": "a \"b\"", "http_status_code": 503, "ok": false, "tags": "[1]"});
    assert_eq!(elasticsearch["json"], fields);
    assert_eq!(elasticsearch["message"], JSON);
    assert_eq!(elasticsearch["log"]["level"], "warn");
    let metadata = &loki["streams"][0]["values"][0][2];
    assert_eq!(
        [&metadata["level"], &metadata["json_http_status_code"]],
        ["warn", "503"]
    );
    let record = &otlp["resourceLogs"][0]["scopeLogs"][0]["logRecords"][0];
    assert_eq!(record["severityText"], "warn");
    let status = json!({"key": "json.http_status_code", "value": {"intValue": "503"}});
    assert_eq!(record["attributes"][2], status);
}

#[test]
fn fields_are_bounded_and_other_lines_have_none() {
    let (node, _cleanup) = node("many-fields");
    let wide = json!({"a": Value::from_iter((0..500).map(|number| (number.to_string(), 1))), "level": "info"});
    let lines = [
        wide.to_string(),
        r#"{"a":"#.repeat(2000),
        "{} {}".to_owned(),
        "[1]".to_owned(),
    ];
    print(&node, &lines.join("\n"));
    let values = ship(&node);
    assert_eq!(messages(&values), lines);
    assert_eq!(values[1]["json"].as_object().unwrap().len(), 64);
    assert_eq!(values[1]["log"]["level"], "info");
    assert!(values[2..].iter().all(|value| value["json"].is_null()));
}

#[test]
fn fields_that_the_receiver_rejects_cost_no_line() {
    let (node, _cleanup) = node("rejected-fields");
    print(&node, &format!("first\n{JSON}\nlast"));
    // Lines with the status 500 are held, and so copied between batches.
    for (protocol, status) in PROTOCOLS.into_iter().flat_map(|one| [(one, 400), (one, 500)]) {
        let mut shipper = start(&node, protocol, rejecting("http_status_code", status));
        (0..3).for_each(|_| drop(run(&mut shipper)));
        assert_eq!((node.counts().sent, node.counts().losses()), (3, 0), "{protocol:?}");
        forget_positions(&node);
    }
    let error = (400, "failed to parse field [json.ok] of type [long]");
    let respond = move |body: &str| bulk(body, error, |document| document.contains("http_status_code"));
    let again = &run(&mut start(&node, Protocol::Elasticsearch, respond))[5];
    assert!(again["message"] == JSON && again["json"].is_null() && again["labels"].is_object());
}

#[test]
fn traces_are_joined_and_lines_parsed_only_on_request() {
    let (node, _cleanup) = node("traces");
    let text = TRACES.join("\n");
    print(&node, &text);
    let joined = ship(&node);
    assert_eq!(messages(&joined), TRACES);
    forget_positions(&node);
    let plain = run(&mut node.start(Protocol::Elasticsearch, accept));
    assert_eq!(messages(&plain), Vec::from_iter(text.split('\n')));
    assert!(plain.iter().all(|value| value["json"].is_null()));
    assert!(!plain.contains(&joined[0]), "a trace has the id of one of its lines");
}

#[test]
fn a_restart_and_a_rotation_after_any_line_change_no_entry() {
    let (text, mut first) = (TRACES.join("\n"), None);
    for (at, _) in text.match_indices('\n') {
        let (node, _cleanup) = node("trace-restart");
        print(&node, &text[..at]);
        let mut killed = start(&node, Protocol::Loki, accept);
        killed.step();
        node.rotate(1);
        print(&node, &text[at + 1..]);
        let mut next = start(&node, Protocol::Loki, accept);
        (0..10).for_each(|_| next.step());
        let sent = entries(&[killed.host.taken, next.host.taken].concat());
        assert_eq!(Vec::from_iter(sent.iter().map(|entry| &entry[1])), TRACES);
        assert_eq!(first.get_or_insert(sent.clone()), &sent, "the times differ");
    }
}

#[test]
fn equal_lines_beside_an_open_trace_keep_different_times_over_a_restart() {
    let (node, _cleanup) = node("trace-times");
    node.write(&["stderr F a", "stdout F b", "stdout F b", "stdout F b"]);
    let bodies = [1, 10].map(|steps| {
        let mut shipper = start(&node, Protocol::Loki, accept);
        (0..steps).for_each(|_| shipper.step());
        shipper.host.taken
    });
    let sent = entries(&bodies.concat());
    let times = std::collections::BTreeSet::from_iter(sent.iter().map(|entry| entry[0].as_str()));
    assert_eq!((sent.len(), times.len()), (4, 4));
}

#[test]
fn an_entry_is_bounded_in_lines_and_bytes() {
    let (node, _cleanup) = node("long-trace");
    let long = format!("\n{}", " ".repeat(PART));
    print(&node, &format!("a{}\nb{}", "\n x".repeat(1100), long.repeat(20)));
    let lines = Vec::from_iter(messages(&ship(&node)).iter().map(|text| text.lines().count()));
    assert_eq!(lines, [1000, 101, 14, 7]);
}

#[test]
fn the_other_stream_neither_splits_a_trace_nor_holds_it_back() {
    let (node, _cleanup) = node("two-streams");
    node.write(&["stderr F a", "stdout F b", "stderr P  c", "stderr F d"]);
    node.append(b"2016-10-06T00:17:11Z stdout F  late\n");
    let mut shipper = start(&node, Protocol::Elasticsearch, accept);
    shipper.step();
    assert_eq!(node.counts().sent, 2);
    node.write(&["stdout F "]);
    fs::remove_dir_all(node.0.join("pods/shop_web-0_uid-1")).unwrap();
    assert_eq!(messages(&run(&mut shipper)), ["b", "a\n cd", " late", ""]);
}
