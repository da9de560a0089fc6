//! Tests of restart policies, backoff, and containers that cannot be created or started.
use super::*;

/// Ends the running container, and returns the time until it is started again.
fn crash(fixture: &mut Fixture, code: i32) -> Option<Millis> {
    let died = fixture.now;
    let mut actions = fixture.exit(0, code);
    while actions.is_empty() {
        let wake = fixture.wake_at?;
        fixture.now = wake;
        actions = fixture.turn();
    }
    let [Action::Start { index: 0, attempt }] = actions[..] else {
        panic!("{actions:?}")
    };
    let started = fixture.start_report(0, attempt);
    fixture.report(started);
    Some(fixture.now - died)
}

#[test]
fn crashes_back_off_from_ten_seconds_to_five_minutes() {
    let mut fixture = Fixture::new(simple("Always"));
    fixture.settle();
    let waits: Vec<_> = (0..8).map(|_| crash(&mut fixture, 1).unwrap() / 1000).collect();
    assert_eq!(waits, [0, 10, 20, 40, 80, 160, 300, 300]);
    let container = &fixture.status().container_statuses.unwrap()[0];
    assert_eq!(container.restart_count, 8);
    assert_eq!(
        container
            .last_state
            .as_ref()
            .unwrap()
            .terminated
            .as_ref()
            .unwrap()
            .exit_code,
        1
    );
    // The backoff is reset after ten minutes.
    fixture.now += 601_000;
    assert_eq!(crash(&mut fixture, 1), Some(0));
    assert_eq!(crash(&mut fixture, 1), Some(10_000));
}

#[test]
fn the_back_off_is_shown() {
    let mut fixture = Fixture::new(simple("Always"));
    fixture.settle();
    crash(&mut fixture, 2);
    fixture.exit(0, 2);
    let status = fixture.status();
    assert_eq!(status.phase.as_deref(), Some("Running"));
    let container = &status.container_statuses.unwrap()[0];
    let waiting = container.state.as_ref().unwrap().waiting.clone().unwrap();
    assert_eq!(waiting.reason.as_deref(), Some("CrashLoopBackOff"));
    let message = "back-off 10s restarting failed container=web pod=web_default(u1)";
    assert_eq!(waiting.message.as_deref(), Some(message));
    assert_eq!(
        container
            .last_state
            .as_ref()
            .unwrap()
            .terminated
            .as_ref()
            .unwrap()
            .exit_code,
        2
    );
    assert!(!container.ready);
    assert!(fixture.has_event("BackOff: Back-off restarting failed container web in pod web_default(u1)"));
}

#[test]
fn always_restarts_what_ended_well() {
    let mut fixture = Fixture::new(simple("Always"));
    fixture.settle();
    assert_eq!(fixture.exit(0, 0), [Action::Start { index: 0, attempt: 1 }]);
}

#[test]
fn a_clock_that_is_ahead_holds_nothing_up() {
    let mut fixture = Fixture::new(simple("Always"));
    fixture.settle();
    let Report::Exited { index, attempt, exit } = fixture.exit_report(0, 1, 0) else {
        unreachable!()
    };
    let finished_at = fixture.now + 3;
    let exit = Exit { finished_at, ..exit };
    assert_eq!(
        fixture.report(Report::Exited { index, attempt, exit }),
        [Action::Start { index: 0, attempt: 1 }]
    );
}

#[test]
fn on_failure_restarts_until_it_ends_well() {
    let mut fixture = Fixture::new(simple("OnFailure"));
    fixture.settle();
    assert_eq!(crash(&mut fixture, 1), Some(0));
    assert_eq!(fixture.phase(), "Running");
    assert_eq!(fixture.exit(0, 0), [Action::RemoveSandbox]);
    assert_eq!(fixture.phase(), "Succeeded");
}

#[test]
fn one_of_two_ended_and_the_other_runs() {
    let mut fixture = Fixture::new(json!({"restartPolicy": "Never", "containers": [
        {"name": "a", "image": "a:1"}, {"name": "b", "image": "b:1"}]}));
    fixture.settle();
    assert!(fixture.exit(0, 5).is_empty());
    assert_eq!(fixture.phase(), "Running");
    let message = fixture
        .status()
        .conditions
        .unwrap()
        .into_iter()
        .find(|c| c.type_ == "Ready")
        .unwrap()
        .message;
    assert_eq!(message.as_deref(), Some("containers with unready status: [a]"));
    fixture.exit(1, 0);
    assert_eq!(fixture.phase(), "Failed");
}

#[test]
fn out_of_memory_and_signals_are_distinguished() {
    let mut fixture = Fixture::new(simple("Never"));
    fixture.settle();
    let Report::Exited { index, attempt, exit } = fixture.exit_report(0, 137, 9) else {
        unreachable!()
    };
    fixture.report(Report::Exited {
        index,
        attempt,
        exit: Exit { oom: true, ..exit },
    });
    let ended = fixture.status().container_statuses.unwrap()[0]
        .state
        .clone()
        .unwrap()
        .terminated
        .unwrap();
    assert_eq!(
        (ended.exit_code, ended.signal, ended.reason.as_deref()),
        (137, Some(9), Some("OOMKilled"))
    );
}

#[test]
fn a_failed_creation_is_retried_as_the_same_run() {
    let mut fixture = Fixture::new(simple("Always"));
    let reason = "CreateContainerConfigError";
    fixture.turn();
    fixture.report(Report::SandboxReady {
        ips: vec!["10.42.0.2".into()],
    });
    let ready = fixture.image(0);
    fixture.report(ready);
    let message = || "configmap \"c\" not found".to_owned();
    let failed = |attempt| Report::NotCreated {
        index: 0,
        attempt,
        reason,
        message: message(),
    };
    assert!(fixture.report(failed(0)).is_empty());
    assert_eq!(fixture.waits(0), reason);
    assert!(fixture.has_event("Failed: Error: configmap \"c\" not found"));
    assert_eq!(fixture.after(500), [Action::Start { index: 0, attempt: 0 }]);
    fixture.report(failed(0));
    assert!(fixture.after(999).is_empty());
    assert_eq!(fixture.after(1), [Action::Start { index: 0, attempt: 0 }]);
    assert_eq!(fixture.status().container_statuses.unwrap()[0].restart_count, 0);
}

#[test]
fn a_failed_start_counts_as_a_crash() {
    let mut fixture = Fixture::new(simple("Always"));
    fixture.turn();
    fixture.report(Report::SandboxReady {
        ips: vec!["10.42.0.2".into()],
    });
    let ready = fixture.image(0);
    fixture.report(ready);
    let message = "exec /nope: no such file or directory".to_owned();
    let at = fixture.now;
    let failed = |attempt| Report::NotStarted {
        index: 0,
        attempt,
        message: message.clone(),
        at,
    };
    assert_eq!(fixture.report(failed(0)), [Action::Start { index: 0, attempt: 1 }]);
    assert!(fixture.report(failed(1)).is_empty());
    let container = &fixture.status().container_statuses.unwrap()[0];
    assert_eq!(
        container.state.clone().unwrap().waiting.unwrap().reason.as_deref(),
        Some("CrashLoopBackOff")
    );
    let ended = container.last_state.clone().unwrap().terminated.unwrap();
    assert_eq!((ended.exit_code, ended.reason.as_deref()), (128, Some("StartError")));
}

#[test]
fn policy_always_asks_the_registry_at_each_start() {
    let mut fixture = Fixture::new(json!({"containers": [{"name": "web", "image": "web"}]}));
    fixture.settle();
    assert_eq!(fixture.exit(0, 0), [Action::EnsureImage { index: 0 }]);
    let ready = fixture.image(0);
    assert_eq!(fixture.report(ready), [Action::Start { index: 0, attempt: 1 }]);
}

#[test]
fn reports_of_an_older_run_change_nothing() {
    let mut fixture = Fixture::new(simple("Always"));
    fixture.settle();
    let late = fixture.exit_report(0, 1, 0);
    assert_eq!(fixture.exit(0, 0), [Action::Start { index: 0, attempt: 1 }]);
    let started = fixture.start_report(0, 1);
    fixture.report(started);
    assert!(fixture.report(late).is_empty());
    assert!(fixture.actual.containers[0].state.is_running());
}

#[test]
fn pull_policies_default_as_kubernetes_does() {
    let policy = |container: Value| {
        let container: k8s_openapi::api::core::v1::Container = serde_json::from_value(container).unwrap();
        pull_policy(&container).to_owned()
    };
    let of_image = |image: &str| policy(json!({"name": "c", "image": image}));
    assert_eq!(of_image("nginx"), "Always");
    assert_eq!(of_image("nginx:latest"), "Always");
    assert_eq!(of_image("localhost:5000/nginx"), "Always");
    assert_eq!(of_image("localhost:5000/nginx:1.27"), "IfNotPresent");
    assert_eq!(of_image("nginx@sha256:00"), "IfNotPresent");
    assert_eq!(of_image("nginx:latest@sha256:00"), "Always");
    assert_eq!(
        policy(json!({"name": "c", "image": "nginx", "imagePullPolicy": "Never"})),
        "Never"
    );
}

#[test]
fn a_container_that_cannot_be_created_asks_the_registry_only_after_minutes() {
    let mut fixture = Fixture::new(json!({"containers": [{"name": "web", "image": "web"}]}));
    fixture.settle();
    fixture.exit(0, 0);
    let mut actions = fixture.report(fixture.image(0));
    let begun = fixture.now;
    while actions == [Action::Start { index: 0, attempt: 1 }] && fixture.now < begun + 600_000 {
        let (reason, message) = ("CreateContainerConfigError", String::new());
        assert!(
            fixture
                .report(Report::NotCreated {
                    index: 0,
                    attempt: 1,
                    reason,
                    message
                })
                .is_empty()
        );
        actions = fixture.after(fixture.wake_at.unwrap() - fixture.now);
    }
    assert_eq!(actions, [Action::EnsureImage { index: 0 }]);
    assert!(fixture.now - begun > 240_000);
}

#[test]
fn the_policy_of_a_container_is_above_the_pods() {
    for (of_pod, own, code, phase) in [
        ("Never", "Always", 0, "Running"),
        ("Never", "OnFailure", 1, "Running"),
        ("Always", "OnFailure", 0, "Succeeded"),
        ("Always", "Never", 1, "Failed"),
    ] {
        let mut spec = simple(of_pod);
        spec["containers"][0]["restartPolicy"] = own.into();
        let mut fixture = Fixture::new(spec);
        fixture.settle();
        let restarts = fixture.exit(0, code).contains(&Action::Start { index: 0, attempt: 1 });
        assert_eq!(restarts, phase == "Running", "{own}");
        if !restarts {
            assert_eq!(fixture.phase(), phase, "{own}");
        }
    }
    let mut spec = simple("Always");
    spec["initContainers"] = json!([{"name": "once", "image": "web:1", "restartPolicy": "Never"}]);
    let mut fixture = Fixture::new(spec);
    fixture.settle();
    fixture.exit(0, 1);
    assert_eq!(fixture.phase(), "Failed");
}
