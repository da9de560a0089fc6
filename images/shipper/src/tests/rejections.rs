//! Tests which errors of a receiver cost a line, and which are waited out.
use super::*;

pub const PROTOCOLS: [Protocol; 3] = [Protocol::Elasticsearch, Protocol::Loki, Protocol::Otlp];

/// Answers a bulk request, with an error for the selected documents.
pub fn bulk(body: &str, (status, reason): (u16, &str), is_rejected: impl Fn(&str) -> bool) -> Response {
    let item = |document: &str| match is_rejected(document) {
        true => json!({"create": {"status": status, "error": {"reason": reason}}}),
        false => json!({"create": {"status": 201}}),
    };
    let items: Vec<Value> = body.lines().skip(1).step_by(2).map(item).collect();
    response(200, &json!({"errors": true, "items": items}))
}

/// Returns a receiver that answers each request that has a text with a status.
pub fn rejecting(text: &'static str, status: u16) -> impl FnMut(&str) -> Response {
    move |body| {
        if body.contains(text) {
            response(status, &Value::Null)
        } else {
            accept(body)
        }
    }
}

/// Ships numbered lines. Returns the counts `sent` and `refused`, and the JSON that got the status 200.
fn ship(
    test: &str,
    protocol: Protocol,
    lines: usize,
    mut respond: impl FnMut(&str) -> Response + 'static,
) -> ((u64, u64), Vec<Value>) {
    let (node, _cleanup) = node(test);
    node.count(0..lines);
    let mut requests = 0..1000;
    let mut shipper = node.start(protocol, move |body| {
        requests.next().expect("the shipper makes too many requests");
        respond(body)
    });
    let values = (0..3).flat_map(|_| run(&mut shipper)).collect();
    ((node.counts().sent, node.counts().refused), values)
}

#[test]
fn a_label_that_does_not_fit_the_mapping_is_left_out() {
    for reason in [
        "failed to parse field [labels.version] of type [date]",
        "Limit of total fields [1000] has been exceeded",
    ] {
        let respond = move |body: &str| bulk(body, (400, reason), |document| document.contains("labels"));
        let (counts, values) = ship("mapping", Protocol::Elasticsearch, 2, respond);
        assert_eq!(counts, (2, 0));
        assert_eq!(messages(&values), ["0", "1", "0", "1"]);
        assert_eq!(values[7]["orchestrator"], values[1]["orchestrator"]);
    }
}

#[test]
fn labels_cost_no_line_in_any_protocol() {
    for protocol in PROTOCOLS {
        let (counts, values) = ship("unlabeled", protocol, 3, rejecting("label", 400));
        assert_eq!(counts, (3, 0), "{protocol:?}");
        assert!(values.last().unwrap().to_string().contains("web-0"));
    }
}

#[test]
fn an_error_of_the_index_is_waited_out() {
    // The correction comes before a probe, or before the lines.
    for failures in [40, 41] {
        let mut outage = 0..failures;
        let respond = move |body: &str| {
            let is_broken = outage.next().is_some();
            bulk(body, (400, "no write index is defined for alias [app]"), |_| is_broken)
        };
        let (counts, values) = ship("index", Protocol::Elasticsearch, 100, respond);
        assert_eq!(counts, (100, 0));
        assert!(values.last().unwrap()["labels"].is_object());
    }
}

#[test]
fn an_error_for_all_requests_is_waited_out() {
    let page = "<html>The plain HTTP request was sent to HTTPS port</html>";
    let cases = PROTOCOLS.map(|protocol| [400, 202, 413, 422, 500].map(|status| (protocol, status, page)));
    for (protocol, status, text) in cases.into_iter().flatten().chain([(Protocol::Loki, 260, "blocked")]) {
        let mut outage = 0..40;
        let respond = move |body: &str| match outage.next() {
            Some(_) => Response {
                status,
                body: text.into(),
                ..Response::default()
            },
            None => accept(body),
        };
        let (counts, values) = ship("outage-of-all", protocol, 4, respond);
        assert_eq!(counts, (4, 0), "{protocol:?} {status}");
        assert!(json!(values).to_string().contains(r#""3""#), "{protocol:?} {status}");
    }
}

#[test]
fn a_line_that_fails_its_request_costs_no_other() {
    for status in [500, 400, 403, 413] {
        for protocol in PROTOCOLS {
            let (counts, _) = ship("one-line", protocol, 100, rejecting(r#""37""#, status));
            assert_eq!(counts, (99, 1), "{protocol:?} {status}");
            let (counts, _) = ship("only-line", protocol, 1, rejecting(r#""0""#, status));
            assert_eq!(counts, (0, 1), "{protocol:?} {status}");
        }
    }
}

#[test]
fn many_lines_that_fail_their_requests_cost_no_other() {
    let (node, _cleanup) = node("many-lines");
    node.count(0..2000);
    run(&mut node.start(Protocol::Elasticsearch, |body| {
        let mut lines = body.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
        if lines.any(|line| line["message"].as_str().is_some_and(|text| text.ends_with('7'))) {
            return response(403, &Value::Null);
        }
        accept(body)
    }));
    assert_eq!((node.counts().sent, node.counts().refused), (1800, 200));
}

#[test]
fn a_document_that_always_fails_is_refused() {
    for status in [400, 500] {
        let respond = move |body: &str| bulk(body, (status, "a processor failed"), |line| line.contains(r#""3""#));
        assert_eq!(ship("document", Protocol::Elasticsearch, 5, respond).0, (4, 1));
    }
}

#[test]
fn a_container_whose_lines_all_fail_takes_few_requests() {
    assert_eq!(
        ship("all-lines", Protocol::Loki, 2000, rejecting("web-0", 400)).0,
        (0, 2000)
    );
}

#[test]
fn one_broken_server_of_two_costs_no_line() {
    let mut statuses = [500, 200].into_iter().cycle();
    let respond = move |_: &str| response(statuses.next().unwrap(), &json!({}));
    assert_eq!(ship("alternating", Protocol::Otlp, 1, respond).0, (1, 0));
}
