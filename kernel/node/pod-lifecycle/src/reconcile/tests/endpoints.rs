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
fn in_a_large_cluster_the_stop_waits_for_the_nodes_that_get_the_slices_later() {
    let mut fixture = endpoint();
    fixture.actual.watch_delay = 1000;
    assert!(fixture.delete(30).is_empty());
    assert!(leave(&mut fixture).is_empty());
    assert!(fixture.after(1499).is_empty());
    assert_eq!(fixture.after(1), [Action::Stop { index: 0 }]);

    // Other nodes may know as an endpoint what this one does not, but only a pod that has just become ready.
    for (age, wait) in [(100, 1000), (1100, 0)] {
        let mut fixture = Fixture::new(simple("Always"));
        fixture.settle();
        fixture.actual.watch_delay = 300;
        assert!(fixture.condition("Ready"));
        fixture.now += age;
        assert_eq!(fixture.delete(30).is_empty(), wait > 0);
        assert!(wait == 0 || fixture.wake_at == Some(fixture.now + wait));
    }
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

/// Reconciles after this time, in which the pod's accepted connections have reached this total.
fn accept(fixture: &mut Fixture, millis: Millis, total: u64) -> Vec<Action> {
    fixture.now += millis;
    fixture
        .actual
        .count_connections(&fixture.desired, fixture.now, || Some(total));
    fixture.turn()
}

#[test]
fn the_signal_waits_for_a_node_that_still_sends_connections() {
    let mut fixture = endpoint();
    fixture.delete(30);
    leave(&mut fixture);
    for (millis, total) in [(0, 10), (500, 20), (500, 21)] {
        assert!(accept(&mut fixture, millis, total).is_empty());
        assert_eq!(fixture.wake_at, Some(fixture.now + 500));
    }
    assert!(accept(&mut fixture, 499, 21).is_empty());
    assert_eq!(accept(&mut fixture, 1, 21), [Action::Stop { index: 0 }]);
}

#[test]
fn the_signal_waits_for_late_slices_only_while_connections_come() {
    let mut fixture = endpoint();
    fixture.delete(30);
    for (millis, total) in [(0, 10), (2000, 20), (500, 30)] {
        assert!(accept(&mut fixture, millis, total).is_empty());
    }
    leave(&mut fixture);
    assert_eq!(accept(&mut fixture, 500, 30), [Action::Stop { index: 0 }]);

    let mut fixture = endpoint();
    fixture.delete(30);
    assert!(accept(&mut fixture, 0, 10).is_empty());
    assert!(accept(&mut fixture, 1999, 10).is_empty());
    assert_eq!(accept(&mut fixture, 1, 10), [Action::Stop { index: 0 }]);
}

#[test]
fn connections_that_never_cease_delay_the_signal_only_up_to_a_limit() {
    for (grace, wait) in [(30, 5000), (6, 3000), (1, 500)] {
        let mut fixture = endpoint();
        fixture.delete(grace);
        leave(&mut fixture);
        assert!(accept(&mut fixture, wait - 1, 10).is_empty());
        assert_eq!(fixture.wake_at, Some(fixture.now + 1));
        assert_eq!(accept(&mut fixture, 1, 20), [Action::Stop { index: 0 }]);
    }
}

#[test]
fn connections_are_counted_only_for_an_endpoint_that_stops() {
    let mut no_endpoint = Fixture::new(simple("Always"));
    no_endpoint.settle();
    no_endpoint.delete(30);
    for mut fixture in [endpoint(), no_endpoint] {
        accept(&mut fixture, 0, 10);
        assert_eq!(fixture.actual.accepted, None);
    }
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
