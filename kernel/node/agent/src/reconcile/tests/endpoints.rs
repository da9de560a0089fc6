//! Tests of the order in which a pod leaves its Services and gets its stop signals.
use super::*;

fn endpoint() -> Fixture {
    let mut fixture = Fixture::new(simple("Always"));
    fixture.settle();
    fixture.actual.set_endpoint(true, fixture.now);
    fixture
}

/// The EndpointSlices cease to list the pod as ready.
fn leave(fixture: &mut Fixture) -> Vec<Action> {
    fixture.actual.set_endpoint(false, fixture.now);
    fixture.turn()
}

#[test]
fn an_endpoint_is_stopped_when_no_node_sends_connections_to_it_any_more() {
    let mut fixture = endpoint();
    assert!(fixture.delete(30).is_empty());
    assert!(fixture.has_event("Killing: Stopping container web"));
    assert!(fixture.condition("Ready"), "it still serves");
    fixture.now += 100;
    assert!(leave(&mut fixture).is_empty());
    assert_eq!(fixture.wake_at, Some(fixture.now + 500));
    assert_eq!(fixture.after(500), [Action::Stop { index: 0 }]);
    assert!(fixture.turn().is_empty());
    // The grace period counts from the deletion.
    assert!(fixture.after(29_399).is_empty());
    assert_eq!(fixture.after(1), [Action::Kill { index: 0 }]);
}

#[test]
fn the_wait_is_short_even_if_the_slices_do_not_change() {
    for (grace, wait) in [(30, 2000), (4, 2000), (1, 500)] {
        let mut fixture = endpoint();
        assert!(fixture.delete(grace).is_empty());
        assert_eq!(fixture.wake_at, Some(fixture.now + wait));
        assert!(fixture.after(wait - 1).is_empty());
        assert_eq!(fixture.after(1), [Action::Stop { index: 0 }]);
    }
    let mut fixture = endpoint();
    assert_eq!(fixture.delete(0), [Action::Kill { index: 0 }]);
}

#[test]
fn slices_may_change_before_the_node_hears_of_the_deletion() {
    let mut fixture = endpoint();
    leave(&mut fixture);
    fixture.now += 300;
    assert!(fixture.delete(30).is_empty());
    assert_eq!(fixture.after(200), [Action::Stop { index: 0 }]);

    let mut fixture = endpoint();
    leave(&mut fixture);
    fixture.now += 60_000;
    assert_eq!(
        fixture.delete(30),
        [Action::Stop { index: 0 }],
        "it was not ready for long"
    );
}

#[test]
fn a_node_that_shuts_down_does_not_wait() {
    let mut fixture = endpoint();
    fixture.actual.shut_down(StopCause::NodeShutdown, 2000, fixture.now);
    assert_eq!(fixture.turn(), [Action::Stop { index: 0 }]);

    let mut fixture = endpoint();
    assert!(fixture.delete(30).is_empty());
    fixture.actual.shut_down(StopCause::NodeShutdown, 2000, fixture.now);
    assert_eq!(fixture.turn(), [Action::Stop { index: 0 }]);
}

#[test]
fn a_failing_liveness_probe_stops_an_endpoint_at_once() {
    let probe = json!({"tcpSocket": {"port": 80}, "failureThreshold": 1});
    let mut fixture = Fixture::new(json!({"containers": [{"name": "web", "image": "web:1", "livenessProbe": probe}]}));
    fixture.settle();
    fixture.actual.set_endpoint(true, fixture.now);
    fixture.after(10_000);
    let failed = Report::Probed {
        index: 0,
        kind: ProbeKind::Liveness,
        attempt: 0,
        result: ProbeResult::Failure("connection refused".to_owned()),
    };
    assert_eq!(fixture.report(failed), [Action::Stop { index: 0 }]);
}
