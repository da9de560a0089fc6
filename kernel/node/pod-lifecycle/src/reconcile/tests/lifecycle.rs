//! Tests of a pod's phases, with init containers and sidecars.
use super::*;

#[test]
fn image_and_sandbox_come_at_once_then_the_container() {
    let mut fixture = Fixture::new(simple("Always"));
    assert_eq!(fixture.phase(), "Pending");
    assert_eq!(fixture.waits(0), "ContainerCreating");
    assert_eq!(
        fixture.turn(),
        [Action::CreateSandbox, Action::EnsureImage { index: 0 }]
    );
    assert!(fixture.turn().is_empty(), "what is under way is not begun again");
    assert!(
        fixture
            .report(Report::SandboxReady {
                ips: vec!["10.42.0.2".into()]
            })
            .is_empty()
    );
    let ready = fixture.image(0);
    assert_eq!(fixture.report(ready), [Action::Start { index: 0, attempt: 0 }]);
    let started = fixture.start_report(0, 0);
    assert!(fixture.report(started).is_empty());
    let status = fixture.status();
    assert_eq!(status.phase.as_deref(), Some("Running"));
    assert_eq!(status.pod_ip.as_deref(), Some("10.42.0.2"));
    assert_eq!(status.host_ip.as_deref(), Some("192.0.2.1"));
    assert_eq!(status.qos_class.as_deref(), Some("BestEffort"));
    let container = &status.container_statuses.unwrap()[0];
    assert!(container.ready && container.started == Some(true) && container.restart_count == 0);
    assert_eq!(container.image_id, "web:1@sha256:0");
    assert_eq!(container.container_id.as_deref(), Some("sampan://u1/0-0"));
    for name in ["PodScheduled", "Initialized", "ContainersReady", "Ready"] {
        assert!(fixture.condition(name), "{name}");
    }
    for event in [
        "Pulled: Container image \"web:1\" already present",
        "Created: Created container web",
        "Started: Started",
    ] {
        assert!(fixture.has_event(event), "{event}");
    }
}

#[test]
fn a_job_succeeds_or_fails_and_its_sandbox_goes() {
    for (code, phase, reason) in [(0, "Succeeded", "Completed"), (3, "Failed", "Error")] {
        let mut fixture = Fixture::new(simple("Never"));
        fixture.settle();
        fixture.now += 1500;
        assert_eq!(fixture.exit(0, code), [Action::RemoveSandbox]);
        fixture.report(Report::SandboxRemoved);
        let status = fixture.status();
        assert_eq!(status.phase.as_deref(), Some(phase));
        let ended = status.container_statuses.unwrap()[0]
            .state
            .clone()
            .unwrap()
            .terminated
            .unwrap();
        assert_eq!((ended.exit_code, ended.reason.as_deref()), (code, Some(reason)));
        assert!(ended.finished_at > ended.started_at);
        assert!(!fixture.condition("Ready"));
        assert!(fixture.after(3_600_000).is_empty(), "it is not run again");
        assert_eq!(fixture.delete(30), [Action::Forget]);
        assert!(fixture.turn().is_empty());
    }
}

#[test]
fn the_condition_keeps_its_time_until_it_changes() {
    let mut fixture = Fixture::new(simple("Always"));
    let time = |status: PodStatus, name: &str| {
        status
            .conditions
            .unwrap()
            .into_iter()
            .find(|c| c.type_ == name)
            .unwrap()
            .last_transition_time
            .unwrap()
    };
    let before = time(fixture.status(), "Ready");
    fixture.now += 5000;
    assert_eq!(time(fixture.status(), "Ready"), before);
    fixture.settle();
    assert!(time(fixture.status(), "Ready") > before);
}

fn with_init() -> Value {
    json!({"restartPolicy": "Always",
        "initContainers": [{"name": "one", "image": "i:1"}, {"name": "two", "image": "i:1"}],
        "containers": [{"name": "web", "image": "web:1"}]})
}

#[test]
fn init_containers_run_in_order() {
    let mut fixture = Fixture::new(with_init());
    fixture.settle();
    assert!(fixture.actual.containers[0].state.is_running() && !fixture.actual.containers[1].state.is_running());
    assert_eq!(
        (fixture.phase().as_str(), fixture.waits(2).as_str()),
        ("Pending", "PodInitializing")
    );
    assert!(!fixture.condition("Initialized"));
    assert_eq!(fixture.exit(0, 0), [Action::Start { index: 1, attempt: 0 }]);
    let started = fixture.start_report(1, 0);
    fixture.report(started);
    assert_eq!(fixture.exit(1, 0), [Action::Start { index: 2, attempt: 0 }]);
    assert!(fixture.condition("Initialized"));
    let started = fixture.start_report(2, 0);
    fixture.report(started);
    assert_eq!(fixture.phase(), "Running");
    let status = fixture.status();
    assert!(status.init_container_statuses.unwrap().iter().all(|c| c.ready));
}

#[test]
fn a_failing_init_container_is_tried_again_or_fails_the_pod() {
    let mut fixture = Fixture::new(with_init());
    fixture.settle();
    assert_eq!(fixture.exit(0, 1), [Action::Start { index: 0, attempt: 1 }]);
    let started = fixture.start_report(0, 1);
    fixture.report(started);
    assert!(fixture.exit(0, 1).is_empty());
    assert_eq!(fixture.waits(0), "CrashLoopBackOff");
    assert_eq!(fixture.phase(), "Pending");

    let mut spec = with_init();
    spec["restartPolicy"] = json!("Never");
    let mut fixture = Fixture::new(spec);
    fixture.settle();
    assert_eq!(fixture.exit(0, 1), [Action::RemoveSandbox]);
    assert_eq!(fixture.phase(), "Failed");
}

fn with_sidecar(restart: &str) -> Value {
    json!({"restartPolicy": restart,
        "initContainers": [{"name": "proxy", "image": "p:1", "restartPolicy": "Always"}, {"name": "init", "image": "i:1"}],
        "containers": [{"name": "web", "image": "web:1"}]})
}

#[test]
fn a_sidecar_runs_beside_and_ends_last() {
    let mut fixture = Fixture::new(with_sidecar("Never"));
    fixture.settle();
    assert!(fixture.actual.containers[0].state.is_running());
    assert!(
        fixture.actual.containers[1].state.is_running(),
        "the sidecar does not hold up the next"
    );
    assert_eq!(fixture.exit(1, 0), [Action::Start { index: 2, attempt: 0 }]);
    let started = fixture.start_report(2, 0);
    fixture.report(started);
    // It restarts regardless of the pod's policy.
    assert_eq!(fixture.exit(0, 1), [Action::Start { index: 0, attempt: 1 }]);
    let started = fixture.start_report(0, 1);
    fixture.report(started);
    assert_eq!(fixture.exit(2, 0), [Action::Stop { index: 0 }]);
    assert_eq!(fixture.phase(), "Running");
    assert_eq!(fixture.exit(0, 143), [Action::RemoveSandbox]);
    fixture.report(Report::SandboxRemoved);
    assert_eq!(fixture.phase(), "Succeeded");
}

#[test]
fn image_trouble_is_shown_and_backs_off() {
    let mut fixture = Fixture::new(simple("Always"));
    fixture.turn();
    fixture.report(Report::SandboxReady {
        ips: vec!["10.42.0.2".into()],
    });
    fixture.report(Report::Pulling { index: 0 });
    let failed = || Report::ImageFailed {
        index: 0,
        reason: "ErrImagePull",
        message: "no such image".into(),
    };
    assert!(fixture.report(failed()).is_empty());
    assert_eq!(fixture.waits(0), "ErrImagePull");
    assert!(fixture.after(2000).is_empty());
    assert_eq!(fixture.waits(0), "ImagePullBackOff");
    assert!(fixture.has_event("BackOff: Back-off pulling image \"web:1\""));
    assert!(fixture.after(7_999).is_empty());
    assert_eq!(fixture.after(1), [Action::EnsureImage { index: 0 }]);
    fixture.report(failed());
    assert_eq!(fixture.waits(0), "ErrImagePull");
    assert!(fixture.after(19_999).is_empty());
    assert_eq!(fixture.after(1), [Action::EnsureImage { index: 0 }]);
    let ready = fixture.image(0);
    assert_eq!(fixture.report(ready), [Action::Start { index: 0, attempt: 0 }]);
}

#[test]
fn a_sandbox_that_fails_is_tried_again() {
    let mut fixture = Fixture::new(simple("Always"));
    fixture.turn();
    assert!(
        fixture
            .report(Report::SandboxFailed {
                message: "no address".into()
            })
            .is_empty()
    );
    assert!(fixture.has_event("FailedCreatePodSandBox: Failed to create pod sandbox: no address"));
    assert_eq!(fixture.wake_at, Some(fixture.now + 500));
    assert_eq!(fixture.after(500), [Action::CreateSandbox]);
    let waiting = fixture.status().container_statuses.unwrap()[0]
        .state
        .clone()
        .unwrap()
        .waiting
        .unwrap();
    assert!(waiting.message.unwrap().contains("no address"));
}

#[test]
fn a_lost_shim_starts_the_pod_anew() {
    let mut fixture = Fixture::new(with_init());
    fixture.settle();
    fixture.exit(0, 0);
    let started = fixture.start_report(1, 0);
    fixture.report(started);
    fixture.exit(1, 0);
    let started = fixture.start_report(2, 0);
    fixture.report(started);
    assert_eq!(fixture.report(Report::SandboxLost), [Action::CreateSandbox]);
    let again = fixture.report(Report::SandboxReady {
        ips: vec!["10.42.0.3".into()],
    });
    assert_eq!(
        again,
        [Action::Start { index: 0, attempt: 1 }],
        "init containers come first again"
    );
    assert!(fixture.has_event("SandboxChanged"));
}
