//! Tests of agents that take over the pods of an earlier one.
use super::*;

#[test]
fn the_state_is_restored_from_the_written_status() {
    let mut fixture = Fixture::new(simple("Always"));
    fixture.settle();
    fixture.exit(0, 1);
    let started = fixture.start_report(0, 1);
    fixture.report(started);
    let written = fixture.status();
    let survivor = |attempt, exit| RestoredContainer {
        index: 0,
        attempt,
        container_id: format!("sampan://u1/0-{attempt}"),
        started_at: fixture.now,
        exit,
    };
    let run = |survivors: Option<Vec<_>>| {
        let lives = survivors.is_some();
        restore(
            &fixture.desired,
            &written,
            survivors.unwrap_or_default(),
            lives,
            fixture.now + 1000,
        )
    };

    let adopted = run(Some(vec![survivor(0, Some(Exit::default())), survivor(1, None)]));
    assert_eq!(adopted.sandbox, Sandbox::Ready);
    assert!(adopted.containers[0].state.is_running() && adopted.containers[0].ready);
    assert_eq!((adopted.containers[0].attempt, adopted.ip().as_str()), (1, "10.42.0.2"));
    assert_eq!(adopted.containers[0].last.as_ref().unwrap().code, 1);

    let exited = run(Some(vec![survivor(
        1,
        Some(Exit {
            code: 7,
            ..Exit::default()
        }),
    )]));
    assert_eq!(exited.containers[0].state.ended().unwrap().code, 7);

    // The shim is gone, or the node was rebooted.
    let mut lost = run(None);
    assert_eq!(
        lost.containers[0].state.ended().unwrap().reason,
        "ContainerStatusUnknown"
    );
    let step = reconcile(&fixture.desired, &mut lost, fixture.now + 11_000);
    assert!(step.actions.contains(&Action::CreateSandbox), "{step:?}");
}

#[test]
fn a_finished_pod_is_not_run_again_by_a_new_agent() {
    let mut fixture = Fixture::new(simple("Never"));
    fixture.settle();
    fixture.exit(0, 0);
    fixture.report(Report::SandboxRemoved);
    let written = fixture.status();
    let mut again = restore(&fixture.desired, &written, Vec::new(), false, fixture.now);
    let actions = reconcile(&fixture.desired, &mut again, fixture.now).actions;
    assert_eq!(actions, [Action::RemoveSandbox], "what may be left is cleared away");
    let shown = status(&fixture.desired, &mut again, &["192.0.2.1".to_owned()], fixture.now);
    assert_eq!(shown, fixture.status());
}

#[test]
fn a_pod_that_never_restarts_fails_with_the_node() {
    let mut fixture = Fixture::new(simple("Never"));
    fixture.settle();
    let written = fixture.status();
    fixture.actual = restore(&fixture.desired, &written, Vec::new(), false, fixture.now);
    assert_eq!(fixture.turn(), [Action::RemoveSandbox]);
    assert_eq!(fixture.phase(), "Failed");
}

/// A Job's pod with an init container and a sidecar, whose work has ended.
fn finished_with_sidecar(code: i32) -> Fixture {
    let helper = json!({"name": "helper", "image": "h:1", "restartPolicy": "Always"});
    let mut fixture = Fixture::new(json!({"restartPolicy": "Never",
        "initContainers": [{"name": "first", "image": "i:1"}, helper],
        "containers": [{"name": "work", "image": "w:1"}]}));
    fixture.settle();
    fixture.exit(0, 0);
    fixture.settle_start(1);
    fixture.settle_start(2);
    fixture.exit(2, code);
    fixture
}

#[test]
fn a_finished_pod_with_a_sidecar_stays_as_it_is() {
    for (code, phase) in [(0, "Succeeded"), (3, "Failed")] {
        let mut fixture = finished_with_sidecar(code);
        assert_eq!(fixture.exit(1, 143), [Action::RemoveSandbox]);
        fixture.report(Report::SandboxRemoved);
        let before = fixture.status();
        assert_eq!(before.phase.as_deref(), Some(phase));
        fixture.restart_agent();
        assert_eq!(
            fixture.turn(),
            [Action::RemoveSandbox],
            "what may be left is cleared away"
        );
        fixture.report(Report::SandboxRemoved);
        assert_eq!(fixture.status(), before);
    }
}

#[test]
fn a_pod_whose_work_has_ended_finishes_although_its_sidecar_was_lost() {
    let mut fixture = finished_with_sidecar(0);
    assert_eq!(fixture.phase(), "Running");
    fixture.restart_agent();
    assert_eq!(fixture.turn(), [Action::RemoveSandbox], "it is not run again");
    assert_eq!(fixture.phase(), "Succeeded");
    assert!(fixture.condition("Initialized"));
    let status = fixture.status();
    let first = &status.init_container_statuses.unwrap()[0];
    assert_eq!(first.state.as_ref().unwrap().terminated.as_ref().unwrap().exit_code, 0);
}

#[test]
fn a_pod_that_never_restarts_keeps_its_init_containers_when_its_shim_is_lost() {
    let mut fixture = Fixture::new(json!({"restartPolicy": "Never",
        "initContainers": [{"name": "first", "image": "i:1"}], "containers": [{"name": "work", "image": "w:1"}]}));
    fixture.settle();
    fixture.exit(0, 0);
    fixture.settle_start(1);
    assert_eq!(fixture.report(Report::SandboxLost), [Action::RemoveSandbox]);
    assert_eq!(fixture.phase(), "Failed");
    assert!(fixture.condition("Initialized") && !fixture.has_event("SandboxChanged"));
}

#[test]
fn a_pod_that_only_finalizers_keep_is_left_alone() {
    let mut fixture = Fixture::new(simple("Never"));
    fixture.settle();
    let kept = |fixture: &mut Fixture, grace| {
        fixture.delete(grace);
        let mut pod = (*fixture.desired.pod).clone();
        pod.status = Some(fixture.status());
        Desired::new(Arc::new(pod)).is_kept_by_finalizers()
    };
    assert!(!kept(&mut fixture, 0), "it still runs");
    fixture.exit(0, 137);
    assert!(kept(&mut fixture, 0));
    assert!(!kept(&mut fixture, 30), "its node has not reported its end yet");
}

#[test]
fn times_from_a_clock_that_was_ahead_are_not_restored() {
    let mut fixture = Fixture::new(simple("Always"));
    fixture.settle();
    fixture.exit(0, 1);
    let written = fixture.status();
    fixture.now -= 7_200_000;
    fixture.actual = restore(&fixture.desired, &written, Vec::new(), false, fixture.now);
    assert_eq!(fixture.status().start_time, Some(status::time(fixture.now)));
    fixture.actual.sandbox = Sandbox::Absent { not_before: 0 };
    fixture.settle();
    assert!(fixture.actual.containers[0].state.is_running());
}

#[test]
fn times_of_this_agent_follow_the_wall_clock_and_those_of_earlier_ones_stay() {
    let mut fixture = Fixture::new(simple("Never"));
    let (accepted, begun) = (fixture.now, fixture.now + 60_000);
    fixture.now = begun;
    fixture.settle();
    let offset_ms = -7_200_000;
    fixture.actual.wall = WallTime { begun, offset_ms };
    let (shown, corrected) = (fixture.status(), Some(status::time(begun - 7_200_000)));
    assert_eq!(shown.start_time, Some(status::time(accepted)));
    assert_eq!(shown.conditions.unwrap()[2].last_transition_time, corrected);
    let state = shown.container_statuses.unwrap().remove(0).state.unwrap();
    assert_eq!(state.running.unwrap().started_at, corrected);
}
