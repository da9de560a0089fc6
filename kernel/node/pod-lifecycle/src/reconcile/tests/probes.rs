//! Tests of the schedule of probes, and of their effects.
use super::*;

fn probed(field: &str, probe: Value) -> Fixture {
    let mut container = json!({"name": "web", "image": "web:1"});
    container[field] = probe;
    let mut fixture = Fixture::new(json!({"containers": [container]}));
    fixture.turn();
    fixture.report(Report::SandboxReady {
        ips: vec!["10.42.0.2".into()],
    });
    let ready = fixture.image(0);
    fixture.report(ready);
    fixture
}

fn run(fixture: &mut Fixture) -> Vec<Action> {
    let started = fixture.start_report(0, 0);
    fixture.report(started)
}

fn answer(fixture: &mut Fixture, kind: ProbeKind, good: bool) -> Vec<Action> {
    let result = if good {
        ProbeResult::Success
    } else {
        ProbeResult::Failure("connection refused".to_owned())
    };
    fixture.report(Report::Probed {
        index: 0,
        kind,
        attempt: 0,
        result,
    })
}

const HTTP: &str = r#"{"httpGet": {"path": "/", "port": 80}}"#;

fn http() -> Value {
    serde_json::from_str(HTTP).unwrap()
}

#[test]
fn readiness_is_asked_at_once_and_quickly_until_first_seen() {
    let mut fixture = probed("readinessProbe", http());
    let ask = [Action::Probe {
        index: 0,
        kind: ProbeKind::Readiness,
        attempt: 0,
    }];
    assert_eq!(run(&mut fixture), ask);
    assert!(!fixture.condition("Ready"));
    assert!(answer(&mut fixture, ProbeKind::Readiness, false).is_empty());
    assert_eq!(fixture.wake_at, Some(fixture.now + 100));
    assert_eq!(fixture.after(100), ask);
    answer(&mut fixture, ProbeKind::Readiness, false);
    assert_eq!(fixture.wake_at, Some(fixture.now + 200));
    assert!(!fixture.has_event("Unhealthy"), "quick tries are no news");
    assert_eq!(fixture.after(200), ask);
    answer(&mut fixture, ProbeKind::Readiness, true);
    assert!(fixture.condition("Ready"));
    assert_eq!(fixture.wake_at, Some(fixture.now + 10_000));
    // Three failures make it unready again, with an event.
    for n in 1..=3 {
        assert_eq!(fixture.after(10_000), ask);
        answer(&mut fixture, ProbeKind::Readiness, false);
        assert_eq!(fixture.condition("Ready"), n < 3);
    }
    assert!(fixture.has_event("Unhealthy: Readiness probe failed: connection refused"));
    assert!(fixture.actual.containers[0].state.is_running());
}

#[test]
fn a_failing_liveness_probe_restarts_the_container() {
    let mut fixture = probed(
        "livenessProbe",
        json!({"tcpSocket": {"port": 80}, "periodSeconds": 5, "initialDelaySeconds": 3}),
    );
    assert!(run(&mut fixture).is_empty());
    assert!(fixture.condition("Ready"));
    assert_eq!(fixture.wake_at, Some(fixture.now + 3000));
    let ask = [Action::Probe {
        index: 0,
        kind: ProbeKind::Liveness,
        attempt: 0,
    }];
    assert_eq!(fixture.after(3000), ask);
    assert!(answer(&mut fixture, ProbeKind::Liveness, false).is_empty());
    assert_eq!(fixture.after(5000), ask);
    assert!(answer(&mut fixture, ProbeKind::Liveness, false).is_empty());
    assert_eq!(fixture.after(5000), ask);
    assert_eq!(
        answer(&mut fixture, ProbeKind::Liveness, false),
        [Action::Stop { index: 0 }]
    );
    assert!(fixture.has_event("Killing: Container web failed liveness probe, will be restarted"));
    assert_eq!(fixture.after(30_000), [Action::Kill { index: 0 }]);
    assert_eq!(fixture.exit(0, 137), [Action::Start { index: 0, attempt: 1 }]);
}

#[test]
fn nothing_else_is_asked_before_the_startup_probe_has_succeeded() {
    let mut fixture = probed(
        "startupProbe",
        json!({"tcpSocket": {"port": 80}, "periodSeconds": 1, "failureThreshold": 30}),
    );
    assert_eq!(
        run(&mut fixture),
        [Action::Probe {
            index: 0,
            kind: ProbeKind::Startup,
            attempt: 0
        }]
    );
    assert_eq!(fixture.status().container_statuses.unwrap()[0].started, Some(false));
    assert!(!fixture.condition("Ready"));
    answer(&mut fixture, ProbeKind::Startup, true);
    assert!(fixture.condition("Ready"));
    assert!(fixture.after(60_000).is_empty(), "it is not asked again");
}

#[test]
fn a_startup_probe_that_never_succeeds_ends_the_container() {
    let mut fixture = probed(
        "startupProbe",
        json!({"tcpSocket": {"port": 80}, "periodSeconds": 1, "failureThreshold": 3}),
    );
    let start = fixture.now;
    run(&mut fixture);
    let mut actions = answer(&mut fixture, ProbeKind::Startup, false);
    // Each answer comes a little faster than the one before.
    let mut latency = 50;
    while actions.is_empty() {
        fixture.now = fixture.wake_at.unwrap();
        let asked = fixture.turn();
        assert!(matches!(asked[..], [Action::Probe { .. }]), "{asked:?}");
        latency -= 1;
        fixture.now += latency;
        actions = answer(&mut fixture, ProbeKind::Startup, false);
    }
    assert_eq!(actions, [Action::Stop { index: 0 }]);
    let took = fixture.now - start;
    assert!((3000..4000).contains(&took), "{took} ms");
}

#[test]
fn several_successes_may_be_asked_for() {
    let mut fixture = probed(
        "readinessProbe",
        json!({"tcpSocket": {"port": 80}, "successThreshold": 2}),
    );
    run(&mut fixture);
    answer(&mut fixture, ProbeKind::Readiness, true);
    assert!(!fixture.condition("Ready"));
    // Each period counts once.
    assert_eq!(fixture.wake_at, Some(fixture.now + 10_000));
    fixture.after(10_000);
    answer(&mut fixture, ProbeKind::Readiness, true);
    assert!(fixture.condition("Ready"));
}

#[test]
fn a_probe_that_could_not_be_made_changes_nothing() {
    for (field, kind) in [
        ("readinessProbe", ProbeKind::Readiness),
        ("livenessProbe", ProbeKind::Liveness),
    ] {
        let mut fixture = probed(
            field,
            json!({"exec": {"command": ["true"]}, "failureThreshold": 1, "periodSeconds": 5}),
        );
        run(&mut fixture);
        let ready = fixture.condition("Ready");
        assert_eq!(ready, kind == ProbeKind::Liveness);
        let unknown = fixture.report(Report::Probed {
            index: 0,
            kind,
            attempt: 0,
            result: ProbeResult::Unknown("no shell".to_owned()),
        });
        assert!(unknown.is_empty(), "{unknown:?}");
        assert_eq!(fixture.condition("Ready"), ready);
        assert_eq!(fixture.wake_at, Some(fixture.now + 5000));
        assert!(fixture.has_event("probe errored and resulted in unknown state: no shell"));
    }
}

#[test]
fn slow_answers_and_late_starts_do_not_stretch_the_period() {
    let mut fixture = probed("livenessProbe", http());
    run(&mut fixture);
    for good in [true, false] {
        fixture.now += 900;
        answer(&mut fixture, ProbeKind::Liveness, good);
        assert!(fixture.after(9099).is_empty());
        assert_eq!(fixture.after(1).len(), 1);
    }
    answer(&mut fixture, ProbeKind::Liveness, true);
    for (pause, next) in [(10_300, 9700), (60_000, 10_000)] {
        fixture.after(pause);
        answer(&mut fixture, ProbeKind::Liveness, true);
        assert_eq!(fixture.wake_at, Some(fixture.now + next));
    }
}

#[test]
fn a_probe_has_a_grace_period_of_its_own() {
    let probe = json!({"tcpSocket": {"port": 80}, "initialDelaySeconds": 3, "failureThreshold": 1,
        "terminationGracePeriodSeconds": 5});
    let mut fixture = probed("livenessProbe", probe);
    run(&mut fixture);
    fixture.after(3000);
    assert_eq!(
        answer(&mut fixture, ProbeKind::Liveness, false),
        [Action::Stop { index: 0 }]
    );
    assert_eq!(fixture.after(5000), [Action::Kill { index: 0 }]);
}

#[test]
fn the_grace_period_of_a_pod_holds_for_its_containers() {
    let probe = json!({"tcpSocket": {"port": 80}, "initialDelaySeconds": 3, "failureThreshold": 1});
    let container = json!({"name": "web", "image": "web:1", "livenessProbe": probe});
    let mut fixture = Fixture::new(json!({"terminationGracePeriodSeconds": 7, "containers": [container]}));
    fixture.settle();
    fixture.after(3000);
    assert_eq!(
        answer(&mut fixture, ProbeKind::Liveness, false),
        [Action::Stop { index: 0 }]
    );
    assert_eq!(fixture.after(7000), [Action::Kill { index: 0 }]);
}

#[test]
fn a_terminating_pod_has_only_its_readiness_probed() {
    let probe = json!({"tcpSocket": {"port": 80}, "failureThreshold": 1});
    let container = json!({"name": "web", "image": "web:1", "readinessProbe": probe, "livenessProbe": probe});
    let mut fixture = Fixture::new(json!({"containers": [container]}));
    fixture.settle();
    fixture.delete(60);
    assert!(fixture.condition("Ready"));
    let ask = Action::Probe {
        index: 0,
        kind: ProbeKind::Readiness,
        attempt: 0,
    };
    assert_eq!(fixture.after(10_000), [ask]);
    answer(&mut fixture, ProbeKind::Readiness, false);
    assert!(!fixture.condition("Ready"));
}

#[test]
fn a_warning_is_a_success_with_an_event() {
    let mut fixture = probed("readinessProbe", http());
    run(&mut fixture);
    fixture.report(Report::Probed {
        index: 0,
        kind: ProbeKind::Readiness,
        attempt: 0,
        result: ProbeResult::Warning("moved".to_owned()),
    });
    assert!(fixture.condition("Ready") && fixture.has_event("ProbeWarning: Readiness probe warning: moved"));
}

#[test]
fn the_probes_of_a_sleeper_pause_once_they_have_passed() {
    let mut fixture = probed("readinessProbe", http());
    fixture.actual.is_asleep = true;
    let ask = run(&mut fixture);
    assert!(matches!(ask[..], [Action::Probe { .. }]));
    answer(&mut fixture, ProbeKind::Readiness, true);
    assert_eq!((fixture.after(60_000), fixture.wake_at), (vec![], None));
    fixture.actual.is_asleep = false;
    assert_eq!(fixture.turn(), ask);
    answer(&mut fixture, ProbeKind::Readiness, false);
    fixture.actual.is_asleep = true;
    assert_eq!(fixture.after(10_000), ask, "sleep hides no failure");
}
