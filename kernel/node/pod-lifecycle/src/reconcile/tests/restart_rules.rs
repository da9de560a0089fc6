//! Tests of restarts by exit code.
use super::*;

fn rule(action: &str, operator: &str, values: &[i32]) -> Value {
    json!({"action": action, "exitCodes": {"operator": operator, "values": values}})
}

/// Returns a running pod with an init container, a container with rules, and one without.
fn running() -> Fixture {
    let rules = [
        rule("Restart", "In", &[3]),
        rule("RestartAllContainers", "NotIn", &[0, 1]),
    ];
    let mut pod = Fixture::new(
        json!({"restartPolicy": "Never", "initContainers": [{"name": "init", "image": "i:1"}],
        "containers": [{"name": "a", "image": "i:1", "restartPolicy": "Never", "restartPolicyRules": rules},
            {"name": "b", "image": "i:1", "lifecycle": {"preStop": {"sleep": {"seconds": 9}}}}]}),
    );
    pod.settle();
    initialize(&mut pod);
    pod
}

fn initialize(pod: &mut Fixture) {
    pod.exit(0, 0);
    pod.settle_start(1);
    pod.settle_start(2);
}

#[test]
fn the_first_rule_that_matches_an_exit_code_decides() {
    let mut pod = running();
    assert_eq!(pod.exit(1, 3), [Action::Start { index: 1, attempt: 1 }]);
    pod.settle_start(1);
    assert_eq!(pod.exit(1, 1), []);
    pod.exit(2, 0);
    assert_eq!(pod.phase(), "Failed");
}

#[test]
fn all_containers_restart_in_order_and_back_off_up_to_the_limit_of_the_node() {
    let mut pod = running();
    pod.actual.max_restart_delay = Some(4_000);
    assert_eq!(pod.exit(1, 42), [Action::Kill { index: 2 }]);
    assert!(pod.condition("AllContainersRestarting") && pod.condition("PodReadyToStartContainers"));
    assert_eq!(pod.exit(2, 137), [Action::Start { index: 0, attempt: 1 }]);
    assert!(!pod.condition("AllContainersRestarting") && pod.phase() == "Running");
    pod.settle_start(0);
    initialize(&mut pod);
    pod.exit(1, 42);
    assert_eq!(pod.exit(2, 137), []);
    assert_eq!(pod.wake_at, Some(pod.now + 4_000));
    assert_eq!(pod.after(4_000), [Action::Start { index: 0, attempt: 2 }]);
}

#[test]
fn a_new_agent_does_not_take_a_killed_container_for_failed() {
    let mut pod = running();
    pod.exit(1, 42);
    pod.exit(2, 137);
    let killed = RestoredContainer {
        index: 2,
        attempt: 0,
        container_id: pod.actual.containers[2].container_id.clone(),
        started_at: pod.now,
        exit: Some(Exit {
            code: 137,
            ..Exit::default()
        }),
    };
    let written = pod.status();
    pod.actual = restore(&pod.desired, &written, vec![killed], true, pod.now);
    pod.settle();
    initialize(&mut pod);
    assert!(pod.condition("Ready"));
}
