//! Tests of the periodic work: files that follow ConfigMaps and Secrets, limits of local storage, and the length of
//! termination messages.
use super::*;

fn with_volume(volume: Value) -> Play {
    let mut spec = simple("Always");
    spec["volumes"] = json!([volume]);
    let mut play = Play::new(spec);
    play.settle();
    play
}

#[test]
fn a_changed_source_ends_the_backoff_of_a_crashing_container() {
    let mut play = Play::new(simple("Always"));
    play.settle();
    play.exit(0, 1);
    play.settle_start(0);
    play.exit(0, 1);
    assert_eq!(play.waits(0), "CrashLoopBackOff");
    play.report(Report::SourceChanged);
    assert_eq!(play.after(1000), [Action::Start { index: 0, attempt: 2 }]);
}

#[test]
fn volumes_are_updated_after_each_change_while_the_pod_runs() {
    let mut play = with_volume(json!({"name": "v", "configMap": {"name": "conf"}}));
    assert_eq!(play.report(Report::SourceChanged), [Action::UpdateVolumes]);
    assert!(play.report(Report::SourceChanged).is_empty(), "one update at a time");
    assert_eq!(play.report(Report::VolumesUpdated), [Action::UpdateVolumes]);
    assert!(play.report(Report::VolumesFailed).is_empty());
    assert_eq!(play.after(10_000), [Action::UpdateVolumes]);
    assert!(play.report(Report::VolumesUpdated).is_empty());
    assert_eq!(play.wake_at, Some(play.now + 300_000));
    play.delete(30);
    assert!(play.after(20_000).is_empty());

    let mut play = with_volume(json!({"name": "v", "emptyDir": {}}));
    assert_eq!((play.turn(), play.wake_at), (Vec::new(), None));
}

#[test]
fn a_new_agent_updates_volumes_at_once() {
    let mut play = with_volume(json!({"name": "v", "secret": {"secretName": "pw"}}));
    let written = play.status();
    let survivor = RestoredContainer {
        index: 0,
        attempt: 0,
        container_id: String::new(),
        started_at: play.now,
        exit: None,
    };
    play.actual = restore(&play.desired, &written, vec![survivor], true, play.now);
    assert_eq!(play.turn(), [Action::UpdateVolumes]);
}

#[test]
fn a_pod_that_exceeds_a_limit_of_storage_is_evicted() {
    let mut play = with_volume(json!({"name": "v", "emptyDir": {"sizeLimit": "1Mi"}}));
    assert_eq!(play.after(10_000), [Action::MeasureStorage]);
    // A measurement that takes long is repeated rarely.
    play.now += 1000;
    assert!(play.report(Report::StorageMeasured { excess: None }).is_empty());
    assert_eq!(play.wake_at, Some(play.now + 50_000));
    assert_eq!(play.after(50_000), [Action::MeasureStorage]);
    let message = "Usage of EmptyDir volume \"v\" exceeds the limit \"1Mi\".";
    let excess = Some(message.to_owned());
    assert_eq!(
        play.report(Report::StorageMeasured { excess }),
        [Action::Stop { index: 0 }]
    );
    assert!(play.said(&format!("Evicted: {message}")));
    let status = play.status();
    assert_eq!(
        (
            status.phase.as_deref(),
            status.reason.as_deref(),
            status.message.as_deref()
        ),
        (Some("Failed"), Some("Evicted"), Some(message))
    );
    assert_eq!(play.after(2000), [Action::Kill { index: 0 }]);
    assert_eq!(play.exit(0, 137), [Action::RemoveSandbox]);
    assert!(play.report(Report::SandboxRemoved).is_empty(), "its object remains");
}

#[test]
fn the_messages_of_all_containers_have_a_common_limit() {
    let containers: Vec<Value> = (0..6)
        .map(|number| json!({"name": format!("c{number}"), "image": "i:1"}))
        .collect();
    let mut play = Play::new(json!({"restartPolicy": "Never", "containers": containers}));
    play.settle();
    for index in 0..6 {
        let Report::Exited { index, attempt, exit } = play.exit_report(index, 1, 0) else {
            unreachable!()
        };
        let message = "é".repeat(2000);
        let exit = Exit { message, ..exit };
        play.report(Report::Exited { index, attempt, exit });
    }
    let statuses = play.status().container_statuses.unwrap();
    let message = |status: &k8s_openapi::api::core::v1::ContainerStatus| {
        let ended = status.state.as_ref()?.terminated.as_ref()?;
        ended.message.clone()
    };
    assert!(statuses.iter().all(|status| message(status).unwrap().len() == 2048));
}
