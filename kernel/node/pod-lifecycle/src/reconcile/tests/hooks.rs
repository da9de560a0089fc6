//! Tests of lifecycle hooks.
use super::*;

/// Starts a pod whose container has a hook, up to the container's start.
fn hooked(field: &str) -> (Fixture, Vec<Action>) {
    let hook = json!({"exec": {"command": ["true"]}});
    let mut fixture =
        Fixture::new(json!({"containers": [{"name": "web", "image": "web:1", "lifecycle": {field: hook}}]}));
    fixture.turn();
    fixture.report(Report::SandboxReady {
        ips: vec!["10.42.0.2".into()],
    });
    let ready = fixture.image(0);
    fixture.report(ready);
    let actions = fixture.settle_start(0);
    (fixture, actions)
}

fn run(hook: Hook) -> [Action; 1] {
    [Action::RunHook {
        index: 0,
        hook,
        attempt: 0,
    }]
}

fn ended(fixture: &mut Fixture, hook: Hook, succeeded: bool) -> Vec<Action> {
    fixture.report(Report::HookEnded {
        index: 0,
        hook,
        attempt: 0,
        succeeded,
    })
}

#[test]
fn a_pre_stop_hook_runs_at_once_and_the_signal_follows() {
    let (mut fixture, actions) = hooked("preStop");
    assert!(actions.is_empty() && fixture.condition("Ready"));
    fixture.actual.set_endpoint(true, fixture.now);
    assert_eq!(fixture.delete(30), run(Hook::PreStop));
    assert!(
        fixture.after(5000).is_empty(),
        "the hook outlasts the wait for the slices"
    );
    assert_eq!(ended(&mut fixture, Hook::PreStop, false), [Action::Stop { index: 0 }]);
    assert!(fixture.has_event("FailedPreStopHook: PreStopHook failed"));
    assert_eq!(fixture.after(25_000), [Action::Kill { index: 0 }]);
}

#[test]
fn a_short_hook_does_not_shorten_the_wait_for_the_slices() {
    let (mut fixture, _) = hooked("preStop");
    fixture.actual.set_endpoint(true, fixture.now);
    fixture.delete(30);
    assert!(ended(&mut fixture, Hook::PreStop, true).is_empty());
    assert_eq!(fixture.after(2000), [Action::Stop { index: 0 }]);
}

#[test]
fn a_hook_that_takes_all_the_grace_leaves_two_seconds_for_the_signal() {
    let (mut fixture, _) = hooked("preStop");
    fixture.delete(30);
    assert!(fixture.after(29_999).is_empty());
    assert_eq!(fixture.after(1), [Action::Stop { index: 0 }]);
    assert!(fixture.after(1999).is_empty());
    assert_eq!(fixture.after(1), [Action::Kill { index: 0 }]);
    assert!(ended(&mut fixture, Hook::PreStop, true).is_empty());

    let (mut fixture, _) = hooked("preStop");
    assert_eq!(
        fixture.delete(0),
        [Action::Kill { index: 0 }],
        "without grace it does not run"
    );
}

#[test]
fn a_container_is_ready_after_its_post_start_hook() {
    let (mut fixture, actions) = hooked("postStart");
    assert_eq!(actions, run(Hook::PostStart));
    assert!(!fixture.condition("Ready"));
    assert!(ended(&mut fixture, Hook::PostStart, true).is_empty());
    assert!(fixture.condition("Ready"));
}

#[test]
fn a_container_whose_post_start_hook_fails_starts_again() {
    let (mut fixture, _) = hooked("postStart");
    assert_eq!(ended(&mut fixture, Hook::PostStart, false), [Action::Stop { index: 0 }]);
    assert!(fixture.has_event("FailedPostStartHook: PostStartHook failed"));
    assert_eq!(fixture.exit(0, 143), [Action::Start { index: 0, attempt: 1 }]);
    // The result of the earlier run's hook changes nothing.
    fixture.settle_start(0);
    assert!(ended(&mut fixture, Hook::PostStart, true).is_empty());
    assert!(!fixture.condition("Ready"));
}

#[test]
fn later_containers_start_after_a_post_start_hook() {
    let proxy = json!({"name": "proxy", "image": "p:1", "lifecycle": {"postStart": {"sleep": {"seconds": 1}}}});
    let mut fixture = Fixture::new(json!({"containers": [proxy, {"name": "web", "image": "web:1"}]}));
    fixture.turn();
    fixture.report(Report::SandboxReady { ips: Vec::new() });
    assert!(fixture.report(fixture.image(1)).is_empty());
    assert_eq!(
        fixture.report(fixture.image(0)),
        [Action::Start { index: 0, attempt: 0 }]
    );
    assert_eq!(fixture.settle_start(0), run(Hook::PostStart));
    assert_eq!(
        ended(&mut fixture, Hook::PostStart, true),
        [Action::Start { index: 1, attempt: 0 }]
    );
}

#[test]
fn sidecars_run_their_hooks_at_once_and_get_their_signals_in_reverse_order() {
    let sidecar = |name| json!({"name": name, "image": "s:1", "restartPolicy": "Always"});
    let mut sidecars = ["a", "b", "c"].map(sidecar);
    sidecars[0]["lifecycle"] = json!({"preStop": {"sleep": {"seconds": 1}}});
    let mut fixture =
        Fixture::new(json!({"initContainers": sidecars, "containers": [{"name": "web", "image": "web:1"}]}));
    fixture.settle();
    assert_eq!(
        fixture.delete(30),
        [run(Hook::PreStop), [Action::Stop { index: 3 }]].concat()
    );
    assert!(ended(&mut fixture, Hook::PreStop, true).is_empty());
    assert_eq!(fixture.exit(3, 0), [Action::Stop { index: 2 }]);
    assert_eq!(fixture.exit(2, 0), [Action::Stop { index: 1 }]);
    // This one uses up the grace period, and the first still gets its signal.
    assert_eq!(
        fixture.after(30_000),
        [Action::Stop { index: 0 }, Action::Kill { index: 1 }]
    );
    assert_eq!(fixture.after(2000), [Action::Kill { index: 0 }]);
}
