//! Tests of a full disk, a damaged one, and checkpoints.
use super::{
    close, config, create, has, key, open, put, relabel,
    stepped::{Stepped, propose},
};
use crate::{
    Damage, OpenError, ReplicaConfig, ReplicaHandle, ReplicaStatus,
    driver::{Driver, waiters::PendingReply},
    write_ahead_log::faults,
};
use bytes::Bytes;
use sampan_api::{Operation, Plan, Reason, Write};
use sampan_state::{
    encode_checkpoint,
    eraftpb::{Entry, Message, MessageType},
};
use std::{
    path::{Path, PathBuf},
    process::Command,
    time::{Duration, Instant},
};
use tokio::sync::{mpsc, oneshot};

const DIR: &str = "SAMPAN_TEST_FULL_DIR";

/// Runs [`child_on_a_small_disk`] on a tmpfs of 8 MiB in its own mount namespace.
#[test]
fn a_full_disk_refuses_writes_and_no_more() {
    if !rustix::process::geteuid().is_root() {
        test_support::skip!("needs root, to mount a small disk in a namespace of its own");
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let script = "mount -t tmpfs -o size=8m tmpfs \"$1\" && exec \"$2\" tests::disk::child_on_a_small_disk \
                  --exact --nocapture";
    let done = Command::new("unshare")
        .args(["--mount", "--propagation", "private", "sh", "-c", script, "sh"])
        .arg(dir.path())
        .arg(std::env::current_exe().unwrap())
        .env(DIR, dir.path())
        .output()
        .unwrap();
    let out = String::from_utf8_lossy(&done.stdout);
    assert!(
        done.status.success() && out.contains("recovered"),
        "{out}\n{}",
        String::from_utf8_lossy(&done.stderr)
    );
}

#[test]
fn child_on_a_small_disk() {
    let Ok(dir) = std::env::var(DIR) else { return };
    let dir = Path::new(&dir);
    let filler = dir.join("filler");
    std::fs::write(&filler, vec![1; 3 << 20]).unwrap();
    let replica = open(dir);
    put(&replica, create("kept", 1));
    put(&replica, set_finalizers(&["example.com/keep"]));
    let mut written = 1;
    let error = loop {
        match replica.commit_blocking(vec![create(&format!("n{written}"), 200_000)]) {
            Ok(results) => assert!(results[0].is_ok()),
            Err(error) => break error,
        }
        written += 1;
        assert!(written < 1000, "the disk is never full");
    };
    assert_eq!(error.reason, Reason::Unavailable);
    assert!(error.message.contains("free space"), "{error}");
    assert!(written > 5 && has(&replica, "n1"), "reads go on");
    assert_eq!(replica.snapshot().len(), written);
    let replica = deletions_and_starts_go_on(replica, dir);
    written -= 1;
    std::fs::remove_file(&filler).unwrap();
    put(&replica, create("after", 200_000));
    close(&replica);
    let again = open(dir);
    assert_eq!(again.snapshot().len(), written + 1);
    close(&again);
    println!("recovered after {written} writes");
}

fn set_finalizers(names: &[&str]) -> Plan {
    let patch = serde_json::json!({"metadata": {"finalizers": names}});
    Write::new(key("kept"), Operation::Merge(patch)).into()
}

/// Takes all space that ordinary writes and other processes can get, before each step of a deletion.
fn deletions_and_starts_go_on(mut replica: ReplicaHandle, dir: &Path) -> ReplicaHandle {
    let delete = Write::new(key("kept"), Operation::Delete(Default::default()));
    let status = Operation::MergeStatus(serde_json::json!({"status": {"phase": "Terminating"}}));
    let steps = [
        delete.into(),
        Write::new(key("kept"), status).into(),
        set_finalizers(&[]),
    ];
    for (number, step) in steps.into_iter().enumerate() {
        let _ = std::fs::write(dir.join(format!("other-{number}")), vec![1; 8 << 20]);
        for bytes in [50_000, 2_000, 0] {
            let patch = serde_json::json!({"spec": "x".repeat(bytes)});
            let change = Plan::from(Write::new(key("n1"), Operation::Merge(patch)));
            while replica.commit_blocking(vec![change.clone()]).is_ok() {}
        }
        put(&replica, step);
        close(&replica);
        replica = open(dir);
        let error = replica.commit_blocking(vec![create("new", 200_000)]).unwrap_err();
        assert!(error.message.contains("Deletions are still accepted"), "{error}");
    }
    assert!(!has(&replica, "kept"));
    replica
}

/// Waits until the status of a replica is as it should be.
fn wait_for(replica: &ReplicaHandle, what: &str, holds: impl Fn(&ReplicaStatus) -> bool) {
    test_support::until!(holds(&replica.status()),
        within Duration::from_secs(30), every 1 ms, "{what}: {:?}", replica.status());
}

#[test]
fn a_disk_that_has_room_again_is_noticed_without_a_write() {
    let dir = tempfile::tempdir().unwrap();
    let replica = open(dir.path());
    let full = dir.path().join("log").join(faults::FULL);
    std::fs::write(&full, "").unwrap();
    let refused = (0..10).find_map(|at| replica.commit_blocking(vec![create(&format!("n{at}"), 500_000)]).err());
    assert!(refused.unwrap().message.contains("free space there"));
    wait_for(&replica, "full", |status| status.stuck.is_some());
    std::fs::remove_file(&full).unwrap();
    wait_for(&replica, "room", |status| status.stuck.is_none());
    put(&replica, create("after", 500_000));
    close(&replica);
}

#[test]
fn a_failed_write_stays_the_reason_until_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let (replica, mut stepped) = Stepped::open(&config(dir.path()), Box::new(drop));
    let mut commit = |plan: Plan| {
        let mut answer = propose(&replica, plan);
        stepped.round();
        answer.try_recv().unwrap()
    };
    let log = dir.path().join("log");
    std::fs::write(log.join(faults::FULL), "").unwrap();
    let refused = (0..10).find_map(|at| commit(create(&format!("n{at}"), 500_000)).err());
    assert!(refused.unwrap().message.contains("free space there"));
    std::fs::write(log.join(faults::BROKEN_SYNC), "").unwrap();
    // A small record still fits into the reserved space.
    let error = commit(create("small", 1)).unwrap_err();
    let is_reason = |why: &str| why.contains("a test has broken this disk");
    assert!(is_reason(&error.message), "{error}");
    let is_shown = |status: &ReplicaStatus| status.stuck.as_deref().is_some_and(is_reason);
    assert!(is_shown(&replica.status()), "{:?}", replica.status());
    assert!(replica.status().has_log_failed);
    // A full disk is looked at every second.
    stepped.driver.poll_free_space(Instant::now() + Duration::from_secs(2));
    stepped.round();
    assert!(is_shown(&replica.status()), "{:?}", replica.status());
}

/// A follower without room for entries cannot answer reads, and their callers ask another server.
#[test]
fn reads_are_forgotten_with_their_callers() {
    let dir = tempfile::tempdir().unwrap();
    let mut driver = Driver::open(&config(dir.path()), Box::new(drop)).unwrap();
    let (reply, caller) = oneshot::channel();
    driver.reads.confirmed.push((u64::MAX, PendingReply::Nothing(reply)));
    driver.tick();
    assert_eq!(driver.reads.confirmed.len(), 1);
    drop(caller);
    driver.tick();
    assert_eq!(driver.reads.confirmed.len(), 0);
}

/// Raft's own records, such as a vote, cannot be refused. One that finds no room waits for it.
#[test]
fn a_follower_whose_own_records_found_no_room_goes_on_once_there_is_some() {
    let dir = tempfile::tempdir().unwrap();
    let joined = ReplicaConfig {
        member: 2,
        joins: true,
        ..config(dir.path())
    };
    let replica = ReplicaHandle::open(&joined).unwrap();
    let full = dir.path().join("log").join(faults::FULL);
    std::fs::write(&full, "").unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let deliver = |kind: MessageType, term: u64, entries: Vec<Entry>| {
        let mut message = Message {
            from: 1,
            to: 2,
            term,
            entries,
            ..Message::default()
        };
        message.set_msg_type(kind);
        runtime.block_on(replica.step(vec![message])).unwrap();
    };
    // This entry takes most of the reserved space. Then each new term takes a little more.
    let entry = Entry {
        term: 1,
        index: 1,
        data: vec![0; 3_125_000].into(),
        ..Entry::default()
    };
    deliver(MessageType::MsgAppend, 1, vec![entry]);
    wait_for(&replica, "the entry", |status| status.last_index == 1);
    let is_blocked = |status: &ReplicaStatus| status.stuck.as_ref().is_some_and(|why| !why.contains("Deletions"));
    let mut term = 1;
    while !is_blocked(&replica.status()) {
        term += 1;
        assert!(term < 2000, "the disk is never full");
        deliver(MessageType::MsgHeartbeat, term, Vec::new());
        wait_for(&replica, "the term", |status| status.term == term || is_blocked(status));
    }
    deliver(MessageType::MsgHeartbeat, term + 10, Vec::new());
    std::fs::remove_file(&full).unwrap();
    wait_for(&replica, "room", |status| status.stuck.is_none());
    assert_eq!(replica.status().term, term, "what came meanwhile counts as lost");
    deliver(MessageType::MsgHeartbeat, term + 20, Vec::new());
    wait_for(&replica, "the next term", |status| status.term == term + 20);
    close(&replica);
    let again = ReplicaHandle::open(&joined).unwrap();
    assert_eq!((again.status().term, again.status().last_index), (term + 20, 1));
    close(&again);
}

fn files(dir: &Path, ending: &str) -> Vec<PathBuf> {
    let mut found: Vec<_> = dir.read_dir().unwrap().map(|entry| entry.unwrap().path()).collect();
    found.retain(|path| path.to_string_lossy().ends_with(ending));
    found.sort();
    found
}

/// Writes until there is a new checkpoint.
fn write_much(replica: &ReplicaHandle, dir: &Path, from: usize) -> usize {
    let newest = |dir: &Path| files(&dir.join("snap"), ".checkpoint").pop();
    let before = newest(dir);
    let (mut at, begun) = (from, Instant::now());
    while newest(dir) == before {
        put(replica, create(&format!("n{at}"), 1_000_000));
        replica.trim(0);
        at += 1;
        assert!(
            begun.elapsed() < Duration::from_secs(120),
            "no checkpoint after {} MB",
            at - from
        );
    }
    at
}

#[test]
fn checkpoints_are_written_aside_and_the_log_behind_them_goes() {
    let dir = tempfile::tempdir().unwrap();
    let replica = open(dir.path());
    let mut count = write_much(&replica, dir.path(), 0);
    count = write_much(&replica, dir.path(), count);
    // The checkpoint has its name before its thread ends, and the driver checks for that end only after a request.
    let first_segment = dir.path().join("log/0000000000000001.log");
    wait_for(&replica, "the first segment is removed", |_| {
        put(&replica, relabel("n0", 0));
        !first_segment.exists()
    });
    put(&replica, create("last", 1));
    put(&replica, create("very-last", 1));
    assert_eq!(
        files(&dir.path().join("snap"), "").len(),
        2,
        "the newest, and the one before"
    );
    close(&replica);
    let again = open(dir.path());
    assert_eq!(again.snapshot().len(), count + 2);
    close(&again);
    // A damaged checkpoint is refused by name. Without it, the one before and the log give the same state.
    let newest = files(&dir.path().join("snap"), ".checkpoint").pop().unwrap();
    let mut bytes = std::fs::read(&newest).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(&newest, bytes).unwrap();
    let error = ReplicaHandle::open(&config(dir.path())).err().unwrap();
    assert!(
        matches!(error, OpenError::Damaged(Damage::Checkpoint { .. })),
        "{error}"
    );
    std::fs::rename(&newest, dir.path().join("away")).unwrap();
    let again = open(dir.path());
    assert_eq!(again.snapshot().len(), count + 2);
    close(&again);
}

#[test]
fn damage_is_refused_with_the_place_and_the_way_back() {
    let dir = tempfile::tempdir().unwrap();
    let replica = open(dir.path());
    (0..20).for_each(|at| put(&replica, create(&format!("n{at}"), 500)));
    close(&replica);
    let log = files(&dir.path().join("log"), ".log").pop().unwrap();
    let whole = std::fs::read(&log).unwrap();
    let mut damaged = whole.clone();
    damaged[3000] ^= 1;
    std::fs::write(&log, &damaged).unwrap();
    let error = ReplicaHandle::open(&config(dir.path())).err().unwrap().to_string();
    assert!(error.contains("0001.log") && error.contains("at byte"), "{error}");
    assert_eq!(std::fs::read(&log).unwrap(), damaged, "and nothing is changed");
    std::fs::write(&log, &whole).unwrap();
    let snap = dir.path().join("snap");
    std::fs::rename(&snap, dir.path().join("away")).unwrap();
    let error = ReplicaHandle::open(&config(dir.path())).err().unwrap();
    assert!(matches!(error, OpenError::Damaged(Damage::NoCheckpoint(_))), "{error}");
    std::fs::remove_dir_all(&snap).unwrap();
    std::fs::rename(dir.path().join("away"), &snap).unwrap();
    let again = open(dir.path());
    assert_eq!(again.snapshot().len(), 20);
    close(&again);
}

#[tokio::test]
async fn a_state_that_does_not_come_whole_leaves_nothing() {
    let (dir, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (replica, far) = (open(dir.path()), open(other.path()));
    for at in 0..20 {
        far.commit_one(create(&format!("n{at}"), 1000)).await.unwrap();
    }
    let (header, store) = far.state().await.unwrap();
    let state: Vec<u8> = encode_checkpoint(&header, &store).flatten().collect();
    let mut message = Message::default();
    message.set_msg_type(MessageType::MsgSnapshot);
    let mut changed = state.clone();
    changed[state.len() / 2] ^= 1;
    for (bad, why) in [(&state[..state.len() - 9], "cut short"), (&changed[..], "damaged")] {
        let (sender, receiver) = mpsc::channel(1);
        let chunks: Vec<Bytes> = bad.chunks(1000).map(Bytes::copy_from_slice).collect();
        let send = async move {
            for chunk in chunks {
                let _ = sender.send(chunk).await;
            }
        };
        let ((), stepped) = tokio::join!(send, replica.step_state(message.clone(), receiver));
        let error = stepped.unwrap_err();
        assert!(error.message.contains("could not be received: it is"), "{error}: {why}");
        assert_eq!(files(&dir.path().join("snap"), ".received"), Vec::<PathBuf>::new());
    }
    replica.commit_one(create("after", 1)).await.unwrap();
    tokio::join!(replica.shutdown(), far.shutdown());
}
