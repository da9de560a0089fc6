//! Golden cases, and CronJobs that are reconciled minute by minute.
use super::*;
use sampan_sdk::controller::{FakeSnapshot, Operation};

#[test]
fn golden() {
    sampan_sdk::testing::golden::<CronJob>(concat!(env!("CARGO_MANIFEST_DIR"), "/golden"));
}

fn cron(start: &str, mut spec: Value) -> Value {
    spec["jobTemplate"] = json!({"spec": {"template": {}}});
    json!({"apiVersion": "batch/v1", "kind": "CronJob", "spec": spec,
        "metadata": {"name": "a", "namespace": "default", "uid": "a", "creationTimestamp": start}})
}

/// Follows the requeues of a CronJob for some hours. Returns the time and the reason of each event.
fn events(start: &str, hours: u64, spec: Value) -> Vec<String> {
    events_of(&cron(start, spec), start, hours)
}

fn events_of(cron: &Value, start: &str, hours: u64) -> Vec<String> {
    let (mut state, key) = (
        FakeSnapshot::from_json(&json!([cron])),
        Key::new(CRON_JOBS, "default", "a"),
    );
    let (mut now_ms, mut events) = (time::parse(start).unwrap(), Vec::new());
    let end_ms = now_ms + hours * 3_600_000;
    while now_ms < end_ms {
        let plan = CronJob.reconcile(&key, &state, now_ms).unwrap();
        let now = time::format(now_ms);
        events.extend(
            plan.events
                .iter()
                .map(|event| format!("{} {}", &now[8..16], event.reason)),
        );
        state.apply(&plan);
        now_ms += plan.wake_ups.iter().map(|(_, after)| *after).min().unwrap();
    }
    events
}

#[test]
fn each_night_has_one_job_when_the_clocks_change() {
    let nightly = json!({"schedule": "30 2 * * *", "timeZone": "Europe/Berlin"});
    for (start, times) in [
        ("2026-03-28T00:00:00Z", ["28T01:30", "29T01:30", "30T00:30"]),
        ("2026-10-24T00:00:00Z", ["24T00:30", "25T00:30", "26T01:30"]),
    ] {
        assert_eq!(
            events(start, 72, nightly.clone()),
            times.map(|time| format!("{time} SuccessfulCreate"))
        );
    }
}

#[test]
fn a_time_without_a_job_has_one_event_for_each_reason() {
    let spec = json!({"schedule": "@hourly", "concurrencyPolicy": "Forbid", "startingDeadlineSeconds": 600});
    let expected = [
        "01T01:00 SuccessfulCreate",
        "01T02:00 JobAlreadyActive",
        "01T02:11 MissSchedule",
    ];
    assert_eq!(events("2026-03-01T00:00:00Z", 3, spec), expected);
}

#[test]
fn a_finished_job_is_pruned_by_a_plan_that_no_quota_refuses() {
    let start = "2026-03-01T00:00:00Z";
    let owner = json!({"kind": "CronJob", "name": "a", "uid": "a", "controller": true});
    let job = json!({"kind": "Job", "metadata": {"name": "old", "namespace": "default", "ownerReferences": [owner]},
        "status": {"conditions": [{"type": "Complete", "status": "True"}]}});
    let cron = cron(start, json!({"schedule": "@hourly", "successfulJobsHistoryLimit": 0}));
    let (mut state, key) = (
        FakeSnapshot::from_json(&json!([cron, job])),
        Key::new(CRON_JOBS, "default", "a"),
    );
    let mut next = || {
        let plan = CronJob
            .reconcile(&key, &state, time::parse(start).unwrap() + 3_600_000)
            .unwrap();
        state.apply(&plan);
        let has = |is: fn(&Operation) -> bool| plan.writes.iter().any(|write| is(&write.operation));
        let deletes = has(|operation| *operation == Operation::Delete);
        (
            deletes,
            has(|operation| matches!(operation, Operation::Create(_))),
            plan.wake_ups.contains(&(key.clone(), 0)),
        )
    };
    assert_eq!([next(), next()], [(true, false, true), (false, true, false)]);
}

#[test]
fn a_time_from_a_clock_that_was_far_ahead_is_not_waited_for() {
    for (schedule, last, times) in [
        ("@hourly", "2027-03-01T00:00:00Z", &["01T01:00", "01T02:00"][..]),
        ("@every 1h", "2027-03-01T00:00:00Z", &["01T01:00", "01T02:00"]),
        ("@hourly", "2026-03-01T01:00:00Z", &["01T02:00"]),
    ] {
        let created = cron(last, json!({"schedule": schedule}));
        let mut ran = cron("2026-01-01T00:00:00Z", json!({"schedule": schedule}));
        ran["status"] = json!({"lastScheduleTime": last});
        let expected = Vec::from_iter(times.iter().map(|time| format!("{time} SuccessfulCreate")));
        for cron in [created, ran] {
            assert_eq!(events_of(&cron, "2026-03-01T00:30:00Z", 2), expected, "{cron}");
        }
    }
}

#[test]
fn times_before_a_change_of_the_schedule_were_not_missed() {
    let noon = "2026-03-01T12:00:00Z";
    for (observed, times) in [
        (json!({"schedule": "0 18 * * *"}), &["02T11:00"][..]),
        (
            json!({"schedule": "0 11 * * *", "timeZone": "America/Lima"}),
            &["02T11:00"],
        ),
        (json!({"schedule": "0 11 * * *"}), &["01T12:00", "02T11:00"]),
    ] {
        let mut cron = cron("2026-03-01T00:00:00Z", json!({"schedule": "0 11 * * *"}));
        cron["status"] = json!({"observedSchedule": observed});
        let expected = Vec::from_iter(times.iter().map(|time| format!("{time} SuccessfulCreate")));
        assert_eq!(events_of(&cron, noon, 24), expected, "{cron}");
    }
}

#[test]
fn a_deleted_job_has_one_event() {
    let start = "2026-03-01T00:00:00Z";
    let mut cron = cron(start, json!({"schedule": "@daily"}));
    cron["status"] = json!({"active": [{"name": "a-1", "uid": "gone"}]});
    assert_eq!(events_of(&cron, start, 1), ["01T00:00 MissingJob"]);
}

/// Returns, for each half hour from 01:00, the missed runs of an hourly CronJob whose Job of 00:30 never ends, and whether the Job
/// is overdue. An earlier Job has taken some hours.
fn behind_a_hung_job(spec: Value, earlier_hours: u64) -> Vec<(u64, bool)> {
    let start = "2026-03-01T00:30:00Z";
    let start_ms = time::parse(start).unwrap();
    let owners = json!([{"kind": "CronJob", "name": "a", "uid": "a", "controller": true}]);
    let job = |name: &str, created_ms: u64, status: Value| {
        json!({"kind": "Job", "status": status, "metadata": {"name": name, "uid": name, "namespace": "default",
            "ownerReferences": owners, "creationTimestamp": time::format(created_ms)}})
    };
    let complete = json!({"completionTime": start, "conditions": [{"type": "Complete", "status": "True"}]});
    let earlier = job("earlier", start_ms - earlier_hours * 3_600_000, complete);
    let mut cron = cron(start, spec);
    cron["spec"]["successfulJobsHistoryLimit"] = json!(3);
    let mut state = FakeSnapshot::from_json(&json!([cron, earlier, job("hung", start_ms, json!({}))]));

    let key = Key::new(CRON_JOBS, "default", "a");
    Vec::from_iter((1..=9).map(|halves| {
        let plan = CronJob.reconcile(&key, &state, start_ms + halves * 1_800_000).unwrap();
        state.apply(&plan);
        let cron = state.get(&key).unwrap();
        let job = &CronJobStatus::new(cron.status()).last_skipped()["blockedBy"];
        assert_eq!(job["name"], "hung");
        (job["missedRuns"].as_u64().unwrap(), job["isOverdue"] == true)
    }))
}

#[test]
fn a_job_is_overdue_after_three_runs_and_twice_the_usual_time() {
    let forbid = json!({"schedule": "@hourly", "concurrencyPolicy": "Forbid"});
    let mut with_deadline = forbid.clone();
    with_deadline["startingDeadlineSeconds"] = json!(60);

    for (spec, earlier_hours, first_overdue) in [(&forbid, 0, 4), (&with_deadline, 0, 4), (&forbid, 2, 8)] {
        let expected = Vec::from_iter((0..9).map(|half| (half / 2 + 1, half >= first_overdue)));
        assert_eq!(behind_a_hung_job(spec.clone(), earlier_hours), expected, "{spec}");
    }
}
