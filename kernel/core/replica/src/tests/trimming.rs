//! Tests of trimming: it frees old events and the log, and loses neither recent events nor writes.
use super::{
    close, config, create, key, open, put, relabel,
    stepped::{Stepped, propose},
};
use crate::{CHECKPOINTS, LOG, ReplicaHandle, write_ahead_log::faults};
use sampan_api::{Operation, Reason, Write, plan::Deletion};
use std::{
    fs,
    time::{Duration, Instant},
};

/// Creates and deletes twelve objects of 1 MB.
fn churn(replica: &ReplicaHandle) {
    for _ in 0..12 {
        put(replica, create("large", 1_000_000));
        let deletion = Deletion {
            final_: true,
            ..Deletion::default()
        };
        put(replica, Write::new(key("large"), Operation::Delete(deletion)).into());
    }
}

#[test]
fn only_old_events_are_dropped_and_only_if_they_are_large() {
    let dir = tempfile::tempdir().unwrap();
    let replica = open(dir.path());
    put(&replica, create("small", 10));
    // Requests are handled in order, so the trim is done once the next write is.
    let trim = |old: u64, label: usize| {
        replica.trim(old);
        put(&replica, relabel("small", label));
        replica.snapshot()
    };
    assert_eq!(trim(u64::MAX, 1).compacted(), 0);
    churn(&replica);
    let old = replica.snapshot().revision() - 4;
    assert_eq!(trim(old, 2).since(old).unwrap().len(), 5);
    assert_eq!(replica.watch(old - 1).err().unwrap().reason, Reason::Expired);
    assert!(trim(u64::MAX, 3).history_bytes() < 1 << 20);
}

#[test]
fn a_burst_of_writes_gets_its_checkpoint_at_the_next_trim_or_at_its_limit() {
    for waits_for_trim in [true, false] {
        let dir = tempfile::tempdir().unwrap();
        let (replica, mut stepped) = Stepped::open(&config(dir.path()), Box::new(drop));
        stepped.driver.burst_bytes = 40 << 20;
        let mut write_up_to = |bytes: u64| {
            while replica.status().log_bytes < bytes {
                assert!(!stepped.driver.background.is_busy());
                let _answer = propose(&replica, create("large", 1_000_000));
                stepped.round();
                stepped.driver.checkpoint_if_due();
            }
        };

        write_up_to(if waits_for_trim { 34 << 20 } else { 40 << 20 });
        if waits_for_trim {
            assert!(!stepped.driver.background.is_busy());
            replica.trim(0);
            stepped.round();
        }
        assert!(stepped.driver.background.is_busy());
    }
}

/// Trims, and waits for the checkpoint that this starts. Returns whether it was written.
fn checkpoint_at_trim(replica: &ReplicaHandle, stepped: &mut Stepped) -> bool {
    replica.trim(0);
    stepped.round();
    assert!(stepped.driver.background.is_busy());

    let mut has_ended = || {
        stepped.driver.checkpoint_if_due();
        !stepped.driver.background.is_busy()
    };
    test_support::until!(has_ended(), within Duration::from_secs(60), every 10 ms, "the checkpoint does not end");
    stepped.driver.checkpoint_failed.is_none()
}

#[test]
fn a_disk_that_fills_during_a_burst_loses_nothing_and_gets_its_checkpoint_later() {
    let dir = tempfile::tempdir().unwrap();
    let (replica, mut stepped) = Stepped::open(&config(dir.path()), Box::new(drop));
    let is_answered = |stepped: &mut Stepped, name: &str| {
        let mut answer = propose(&replica, create(name, 1_000_000));
        stepped.round();
        answer.try_recv().unwrap().is_ok()
    };
    while replica.status().log_bytes < 32 << 20 {
        assert!(is_answered(&mut stepped, "large"));
    }

    // The log cannot grow, and a checkpoint fails without its directory.
    let full = dir.path().join(LOG).join(faults::FULL);
    let [checkpoints, away] = [CHECKPOINTS, "away"].map(|name| dir.path().join(name));
    fs::write(&full, "").unwrap();
    fs::rename(&checkpoints, &away).unwrap();
    let acknowledged = (0..50).position(|at| !is_answered(&mut stepped, &format!("n{at}")));
    assert!(!checkpoint_at_trim(&replica, &mut stepped));

    // A minute later there is room.
    let minute = Duration::from_secs(60);
    fs::remove_file(&full).unwrap();
    fs::rename(&away, &checkpoints).unwrap();
    stepped.driver.checkpoint_failed = Instant::now().checked_sub(minute);
    stepped.driver.poll_free_space(Instant::now() + minute);
    assert_eq!(stepped.driver.why_full(), None);
    assert!(is_answered(&mut stepped, "after"));
    assert!(checkpoint_at_trim(&replica, &mut stepped));

    drop(stepped);
    let again = open(dir.path());
    assert_eq!(again.snapshot().len(), acknowledged.unwrap() + 2);
    close(&again);
}

#[test]
fn a_quiet_replica_frees_its_log_and_starts_again() {
    let dir = tempfile::tempdir().unwrap();
    let replica = open(dir.path());
    put(&replica, create("small", 10));
    churn(&replica);
    let trimmed_log = || {
        replica.trim(0);
        replica.status().log_bytes
    };
    test_support::until!(trimmed_log() < 1 << 20, within Duration::from_secs(60), every 10 ms, "the log stays large");
    let revision = replica.snapshot().revision();
    close(&replica);
    assert_eq!(open(dir.path()).snapshot().revision(), revision);
}
