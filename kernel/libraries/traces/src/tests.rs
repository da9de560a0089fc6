//! Tests of sampling, parents and the configuration.
use super::*;
use serde_json::json;

const PARENT: &str = "00-000000000000000000000000000000a1-00000000000000b2-01";

fn tracer(rate_per_million: u32) -> (Tracer, mpsc::Receiver<otlp::Span>) {
    let (queue, ended) = mpsc::channel(8);
    (
        Tracer {
            queue: Some(queue),
            rate_per_million,
        },
        ended,
    )
}

#[test]
fn a_valid_parent_decides_in_place_of_the_rate() {
    let sampled =
        |parent: &str| [0, config::MILLION].map(|rate| tracer(rate).0.request("a", Some(parent)).is_sampled());
    assert_eq!(sampled(PARENT), [true, true]);
    assert_eq!(sampled(&PARENT.replace("-01", "-00")), [false, false]);
    for (part, wrong) in [
        ("a1", "00"),
        ("b2", "b"),
        ("-01", "-+1"),
        ("-01", "-01-"),
        ("00-", "ff-"),
    ] {
        assert_eq!(sampled(&PARENT.replace(part, wrong)), [false, true], "{wrong}");
    }
    assert!(!Tracer::default().request("a", Some(PARENT)).is_sampled());
}

#[tokio::test]
async fn spans_name_their_parents() {
    let (tracer, mut ended) = tracer(0);
    tracer
        .request("a", Some(PARENT))
        .scope(async { Span::in_scope("b").fail("no") })
        .await;
    let [child, parent] = [(); 2].map(|()| ended.try_recv().unwrap());
    assert_eq!(parent.parent_span_id, 0xb2_u64.to_be_bytes());
    assert_eq!(child.trace_id, 0xa1_u128.to_be_bytes());
    assert_eq!(child.parent_span_id, parent.span_id);
    assert!(child.status.is_some() && !Span::in_scope("c").is_sampled());
}

#[test]
fn a_mistake_is_refused_with_its_field() {
    for (field, value, is_valid) in [
        ("endpoint", json!("dns:///[::1]:4317"), true),
        ("endpoint", json!("unix:///run/otel"), true),
        ("endpoint", json!("https://localhost:4317"), false),
        ("endpoint", json!("localhost"), false),
        ("samplingRatePerMillion", json!(1_000_001), false),
        ("samplingRate", json!(1), false),
    ] {
        let file = json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "TracingConfiguration", field: value});
        let wrong = Config::from_value(&file).err().map(|error| error.field);
        assert_eq!(wrong.as_deref(), (!is_valid).then_some(field), "{file}");
    }
}
