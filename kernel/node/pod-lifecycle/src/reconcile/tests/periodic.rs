//! Tests of the periodic work: files that follow ConfigMaps and Secrets, limits of local storage, and the length of
//! termination messages.
use super::*;

fn with_volume(volume: Value) -> Fixture {
    let mut spec = simple("Always");
    spec["volumes"] = json!([volume]);
    let mut fixture = Fixture::new(spec);
    fixture.settle();
    fixture
}

#[test]
fn a_changed_source_ends_the_backoff_of_a_crashing_container() {
    let mut fixture = Fixture::new(simple("Always"));
    fixture.settle();
    fixture.exit(0, 1);
    fixture.settle_start(0);
    fixture.exit(0, 1);
    assert_eq!(fixture.waits(0), "CrashLoopBackOff");
    fixture.report(Report::SourceChanged);
    assert_eq!(fixture.after(1000), [Action::Start { index: 0, attempt: 2 }]);
}

#[test]
fn volumes_are_updated_after_each_change_while_the_pod_runs() {
    let mut fixture = with_volume(json!({"name": "v", "configMap": {"name": "conf"}}));
    assert_eq!(fixture.report(Report::SourceChanged), [Action::UpdateVolumes]);
    assert!(fixture.report(Report::SourceChanged).is_empty(), "one update at a time");
    assert_eq!(fixture.report(Report::VolumesUpdated), [Action::UpdateVolumes]);
    assert!(fixture.report(Report::VolumesFailed).is_empty());
    assert_eq!(fixture.after(10_000), [Action::UpdateVolumes]);
    assert!(fixture.report(Report::VolumesUpdated).is_empty());
    assert_eq!(fixture.wake_at, Some(fixture.now + 300_000));
    fixture.delete(1200);
    assert_eq!(
        fixture.after(300_000),
        [Action::UpdateVolumes],
        "tokens are replaced until the end"
    );

    let mut fixture = with_volume(json!({"name": "v", "emptyDir": {}}));
    assert_eq!((fixture.turn(), fixture.wake_at), (Vec::new(), None));
}

#[test]
fn a_new_agent_updates_volumes_at_once() {
    let mut fixture = with_volume(json!({"name": "v", "secret": {"secretName": "pw"}}));
    let written = fixture.status();
    let survivor = RestoredContainer {
        index: 0,
        attempt: 0,
        container_id: String::new(),
        started_at: fixture.now,
        exit: None,
    };
    fixture.actual = restore(&fixture.desired, &written, vec![survivor], true, fixture.now);
    assert_eq!(fixture.turn(), [Action::UpdateVolumes]);
}

#[test]
fn a_pod_that_exceeds_a_limit_of_storage_is_evicted() {
    let mut fixture = with_volume(json!({"name": "v", "emptyDir": {"sizeLimit": "1Mi"}}));
    assert_eq!(fixture.after(10_000), [Action::MeasureStorage]);
    // A measurement that takes long is repeated rarely.
    fixture.now += 1000;
    assert!(fixture.report(Report::StorageMeasured { excess: None }).is_empty());
    assert_eq!(fixture.wake_at, Some(fixture.now + 50_000));
    assert_eq!(fixture.after(50_000), [Action::MeasureStorage]);
    let message = "Usage of EmptyDir volume \"v\" exceeds the limit \"1Mi\".";
    let excess = Some(message.to_owned());
    assert_eq!(
        fixture.report(Report::StorageMeasured { excess }),
        [Action::Stop { index: 0 }]
    );
    assert!(fixture.has_event(&format!("Evicted: {message}")));
    let status = fixture.status();
    assert_eq!(
        (
            status.phase.as_deref(),
            status.reason.as_deref(),
            status.message.as_deref()
        ),
        (Some("Failed"), Some("Evicted"), Some(message))
    );
    assert_eq!(fixture.after(2000), [Action::Kill { index: 0 }]);
    assert_eq!(fixture.exit(0, 137), [Action::RemoveSandbox]);
    assert!(fixture.report(Report::SandboxRemoved).is_empty(), "its object remains");
}

#[test]
fn the_messages_of_all_containers_have_a_common_limit() {
    let containers: Vec<Value> = (0..6)
        .map(|number| json!({"name": format!("c{number}"), "image": "i:1"}))
        .collect();
    let mut fixture = Fixture::new(json!({"restartPolicy": "Never", "containers": containers}));
    fixture.settle();
    for index in 0..6 {
        let Report::Exited { index, attempt, exit } = fixture.exit_report(index, 1, 0) else {
            unreachable!()
        };
        let message = "é".repeat(2000);
        let exit = Exit { message, ..exit };
        fixture.report(Report::Exited { index, attempt, exit });
    }
    let statuses = fixture.status().container_statuses.unwrap();
    let message = |status: &k8s_openapi::api::core::v1::ContainerStatus| {
        let ended = status.state.as_ref()?.terminated.as_ref()?;
        ended.message.clone()
    };
    assert!(statuses.iter().all(|status| message(status).unwrap().len() == 2048));
}
