//! Tests of deletion, grace periods, deadlines, and stopping all pods of a node.
use super::*;

#[test]
fn deletion_stops_then_kills_then_forgets() {
    let mut fixture = Fixture::new(simple("Always"));
    fixture.settle();
    assert_eq!(fixture.delete(30), [Action::Stop { index: 0 }]);
    assert!(fixture.has_event("Killing: Stopping container web"));
    assert!(fixture.turn().is_empty());
    assert_eq!(fixture.wake_at, Some(fixture.now + 30_000));
    assert!(fixture.after(29_999).is_empty());
    assert_eq!(fixture.after(1), [Action::Kill { index: 0 }]);
    assert!(fixture.turn().is_empty());
    assert_eq!(fixture.exit(0, 137), [Action::RemoveSandbox]);
    assert_eq!(fixture.phase(), "Failed");
    assert_eq!(fixture.report(Report::SandboxRemoved), [Action::Forget]);
    assert!(fixture.after(100_000).is_empty());
}

#[test]
fn a_container_that_ends_within_its_grace_period_is_not_killed() {
    let mut fixture = Fixture::new(simple("Always"));
    fixture.settle();
    fixture.delete(30);
    assert_eq!(fixture.exit(0, 0), [Action::RemoveSandbox]);
    assert_eq!(fixture.phase(), "Succeeded");
}

#[test]
fn a_second_deletion_can_only_shorten() {
    let mut fixture = Fixture::new(simple("Always"));
    fixture.settle();
    fixture.delete(30);
    fixture.now += 1000;
    assert!(fixture.delete(60).is_empty());
    assert_eq!(fixture.wake_at, Some(fixture.now + 29_000));
    assert!(fixture.delete(2).is_empty());
    assert_eq!(fixture.after(2000), [Action::Kill { index: 0 }]);
}

#[test]
fn no_grace_is_a_kill_at_once() {
    let mut fixture = Fixture::new(simple("Always"));
    fixture.settle();
    assert_eq!(fixture.delete(0), [Action::Kill { index: 0 }]);

    let mut fixture = Fixture::new(simple("Always"));
    fixture.settle();
    fixture.desired.deletion = Deletion::Gone;
    assert_eq!(fixture.turn(), [Action::Kill { index: 0 }]);
}

#[test]
fn deleted_before_anything_was_there() {
    let mut fixture = Fixture::new(simple("Always"));
    assert_eq!(fixture.delete(30), [Action::Forget]);
}

#[test]
fn deleted_while_the_sandbox_is_made() {
    let mut fixture = Fixture::new(simple("Always"));
    fixture.turn();
    assert!(fixture.delete(30).is_empty(), "what is under way is waited for");
    assert_eq!(
        fixture.report(Report::SandboxReady {
            ips: vec!["10.42.0.2".into()]
        }),
        [Action::RemoveSandbox]
    );
    assert_eq!(fixture.report(Report::SandboxRemoved), [Action::Forget]);
}

#[test]
fn deleted_while_the_container_is_started() {
    let mut fixture = Fixture::new(simple("Always"));
    fixture.turn();
    fixture.report(Report::SandboxReady {
        ips: vec!["10.42.0.2".into()],
    });
    let ready = fixture.image(0);
    fixture.report(ready);
    assert!(fixture.delete(30).is_empty());
    let started = fixture.start_report(0, 0);
    assert_eq!(fixture.report(started), [Action::Stop { index: 0 }]);
}

#[test]
fn a_container_that_survives_sigkill_is_removed_with_its_sandbox() {
    let mut fixture = Fixture::new(simple("Always"));
    fixture.settle();
    fixture.delete(1);
    assert_eq!(fixture.after(1000), [Action::Kill { index: 0 }]);
    assert_eq!(fixture.after(5000), [Action::RemoveSandbox]);
    assert_eq!(fixture.report(Report::SandboxRemoved), [Action::Forget]);
}

#[test]
fn a_crash_while_stopping_is_not_restarted() {
    let mut fixture =
        Fixture::new(json!({"containers": [{"name": "a", "image": "a:1"}, {"name": "b", "image": "b:1"}]}));
    fixture.settle();
    assert_eq!(
        fixture.delete(30),
        [Action::Stop { index: 0 }, Action::Stop { index: 1 }]
    );
    assert!(fixture.exit(0, 1).is_empty());
    assert_eq!(fixture.exit(1, 0), [Action::RemoveSandbox]);
}

#[test]
fn sidecars_are_stopped_after_the_others() {
    let mut fixture = Fixture::new(json!({
        "initContainers": [{"name": "proxy", "image": "p:1", "restartPolicy": "Always"}],
        "containers": [{"name": "web", "image": "web:1"}]}));
    fixture.settle();
    assert_eq!(fixture.delete(30), [Action::Stop { index: 1 }]);
    assert_eq!(fixture.exit(1, 0), [Action::Stop { index: 0 }]);
    assert_eq!(fixture.exit(0, 0), [Action::RemoveSandbox]);
}

#[test]
fn an_active_deadline_fails_the_pod() {
    let mut spec = simple("Always");
    spec["activeDeadlineSeconds"] = json!(60);
    let mut fixture = Fixture::new(spec);
    fixture.settle();
    assert_eq!(fixture.wake_at, Some(fixture.now + 60_000));
    assert_eq!(fixture.after(60_000), [Action::Stop { index: 0 }]);
    assert_eq!(fixture.exit(0, 143), [Action::RemoveSandbox]);
    assert!(fixture.report(Report::SandboxRemoved).is_empty());
    let status = fixture.status();
    assert_eq!(
        (status.phase.as_deref(), status.reason.as_deref()),
        (Some("Failed"), Some("DeadlineExceeded"))
    );
}

#[test]
fn a_container_that_waits_at_the_deadline_ends_with_its_pod() {
    let mut spec = simple("Never");
    spec["activeDeadlineSeconds"] = json!(5);
    let mut fixture = Fixture::new(spec);
    fixture.turn();
    let ips = vec!["10.42.0.2".into()];
    fixture.report(Report::SandboxReady { ips });
    let (index, reason, message) = (0, "ErrImagePull", "no such image".to_owned());
    fixture.report(Report::ImageFailed { index, reason, message });
    assert_eq!(fixture.waits(0), "ErrImagePull");

    fixture.after(5_000);
    let state = fixture.status().container_statuses.unwrap().remove(0).state.unwrap();
    assert_eq!((fixture.phase().as_str(), state.waiting), ("Failed", None));
    let end = state.terminated.unwrap();
    assert_eq!(
        (end.exit_code, end.reason.unwrap().as_str()),
        (137, "ContainerStatusUnknown")
    );
    assert!(end.message.unwrap().contains("no such image"));
}

#[test]
fn a_node_that_shuts_down_lets_go_of_its_pods() {
    let mut fixture = Fixture::new(simple("Always"));
    fixture.settle();
    fixture.actual.shut_down(StopCause::NodeShutdown, 2000, fixture.now);
    assert_eq!(fixture.turn(), [Action::Stop { index: 0 }]);
    assert_eq!(fixture.after(2000), [Action::Kill { index: 0 }]);
    assert_eq!(fixture.exit(0, 137), [Action::RemoveSandbox]);
    assert_eq!(fixture.report(Report::SandboxRemoved), [Action::Forget]);
}

#[test]
fn a_lost_shim_of_a_deleted_pod_is_still_cleared_away() {
    let mut fixture = Fixture::new(simple("Always"));
    fixture.settle();
    fixture.delete(30);
    assert_eq!(fixture.report(Report::SandboxLost), [Action::RemoveSandbox]);
}

#[test]
fn a_run_that_the_hosts_shutdown_has_ended_is_no_success() {
    for (restart, phase) in [("Always", "Running"), ("OnFailure", "Running"), ("Never", "Failed")] {
        let mut fixture = Fixture::new(simple(restart));
        fixture.settle();
        fixture.actual.shut_down(StopCause::HostShutdown, 30_000, fixture.now);
        assert_eq!(fixture.turn(), [Action::Stop { index: 0 }]);
        assert!(!fixture.status().container_statuses.unwrap()[0].ready);
        assert!(fixture.after(29_999).is_empty());
        assert!(fixture.exit(0, 0).is_empty(), "its volumes stay");
        assert!(fixture.actual.forgotten);

        // The next boot begins with a clock that is behind.
        let written = fixture.status();
        fixture.now -= 3_600_000;
        fixture.actual = restore(&fixture.desired, &written, Vec::new(), false, fixture.now);
        fixture.settle();
        assert_eq!(fixture.phase(), phase, "{restart}");
        let container = &fixture.actual.containers[0];
        assert_eq!(container.state.is_running(), phase == "Running", "{restart}");
        let ended = container.state.ended().or(container.last.as_ref()).unwrap();
        assert_eq!((ended.code, ended.reason.as_str()), (0, "NodeShutdown"));
        assert_eq!(is_disrupted(&mut fixture), phase == "Failed", "{restart}");
    }
}

fn is_disrupted(fixture: &mut Fixture) -> bool {
    let conditions = fixture.status().conditions.unwrap();
    conditions.iter().any(|condition| condition.type_ == "DisruptionTarget")
}

#[test]
fn an_eviction_that_the_servers_have_missed_is_still_one_after_a_restart() {
    let mut fixture = Fixture::new(simple("Never"));
    fixture.settle();
    let message = "low on memory".to_owned();
    fixture.report(Report::Evicted { message });
    let written = fixture.status();
    fixture.actual = restore(&fixture.desired, &written, Vec::new(), false, fixture.now);
    assert!(is_disrupted(&mut fixture));
}
