//! Tests of damaged files: each loss is noticed, and a repair keeps the records before it.
use super::{close, config, create, open, put};
use crate::{
    Lock, OpenError, ReplicaConfig, ReplicaHandle, Salvage, clock::now_millis, peers, replace_state, write_checkpoint,
};
use sampan_api::{Key, Object, Operation, Write, kinds};
use std::{fs, os::unix::fs::symlink, path::Path};

const SEGMENT: &str = "log/0000000000000001.log";
const CHECKPOINT: &str = "snap/0000000000000006.checkpoint";

fn checkpoint(replica: &ReplicaHandle, dir: &Path) {
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let (header, store) = runtime.block_on(replica.state()).unwrap();
    write_checkpoint(&dir.join("snap"), &header, &store, &config(dir).keys).unwrap();
}

/// Creates eight objects, with a checkpoint after the fourth.
fn fill(dir: &Path) {
    let replica = open(dir);
    for number in 1..=8 {
        put(&replica, create(&format!("object-{number}"), 10));
        if number == 4 {
            checkpoint(&replica, dir);
        }
    }
    close(&replica);
}

/// Changes a file at the first place that has a text.
fn edit(path: &Path, text: &str, change: fn(&mut Vec<u8>, usize)) {
    let mut bytes = fs::read(path).unwrap();
    let at = bytes.windows(text.len()).position(|part| part == text.as_bytes());
    change(&mut bytes, at.unwrap());
    fs::write(path, bytes).unwrap();
}

fn flip(path: &Path, text: &str) {
    edit(path, text, |bytes, at| bytes[at] ^= 1);
}

/// Repairs a directory that must count as damaged. Returns the numbers of objects and of lost entries, and the revision.
fn repair(dir: &Path) -> (usize, u64, u64) {
    for _ in 0..2 {
        assert!(matches!(ReplicaHandle::open(&config(dir)), Err(OpenError::Damaged(_))));
    }
    let (lock, log) = (Lock::take(dir).unwrap(), fs::read(dir.join(SEGMENT)).ok());
    let salvage = Salvage::read(&config(dir), &lock).unwrap().unwrap();
    let kept = replace_state(&config(dir), &lock, &salvage.header, &salvage.store).unwrap();
    drop(lock);
    let replica = open(dir);
    let state = replica.snapshot();
    put(&replica, create("after", 10));
    close(&replica);
    assert!(fs::read(kept.join(SEGMENT)).ok() == log, "the old log is kept");
    (state.len(), salvage.lost_entries.unwrap(), state.revision())
}

#[track_caller]
fn assert_keeps(objects: usize, damage: impl Fn(&Path)) {
    let dir = tempfile::tempdir().unwrap();
    fill(dir.path());
    damage(dir.path());
    assert_eq!(repair(dir.path()), (objects, 8 - objects as u64, 1_000_000_008));
}

#[test]
fn a_changed_record_loses_none_before_it() {
    assert_keeps(7, |dir| flip(&dir.join(SEGMENT), "object-8"));
    assert_keeps(6, |dir| flip(&dir.join(SEGMENT), "object-7"));
}

#[test]
fn a_lost_end_of_the_log_is_no_torn_write() {
    assert_keeps(7, |dir| {
        edit(&dir.join(SEGMENT), "object-8", |bytes, at| bytes[at..].fill(0))
    });
    assert_keeps(5, |dir| edit(&dir.join(SEGMENT), "object-6", Vec::truncate));
    assert_keeps(4, |dir| fs::remove_dir_all(dir.join("log")).unwrap());
}

#[test]
fn damage_that_another_file_covers_loses_nothing() {
    assert_keeps(8, |dir| flip(&dir.join(SEGMENT), "object-2"));
    assert_keeps(8, |dir| flip(&dir.join(SEGMENT), "SAMPLOG"));
    assert_keeps(8, |dir| flip(&dir.join(CHECKPOINT), "object-2"));
    assert_keeps(8, |dir| fs::remove_dir_all(dir.join("snap")).unwrap());
}

#[test]
fn a_second_repair_raises_the_revision_again() {
    let dir = tempfile::tempdir().unwrap();
    fill(dir.path());
    flip(&dir.path().join(SEGMENT), "object-8");
    repair(dir.path());
    flip(&dir.path().join(SEGMENT), "after");
    assert_eq!(repair(dir.path()), (7, 1, 2_000_000_009));
}

#[test]
fn a_damaged_watermark_is_ignored() {
    let dir = tempfile::tempdir().unwrap();
    fill(dir.path());
    fs::write(dir.path().join("watermark"), [9; 40]).unwrap();
    close(&open(dir.path()));
}

#[test]
fn a_file_with_a_bad_sector_is_damaged() {
    for (file, objects) in [(CHECKPOINT, 8), (SEGMENT, 4)] {
        assert_keeps(objects, |dir| {
            fs::remove_file(dir.join(file)).unwrap();
            // Nothing is mapped at the address 0, so a read fails with EIO.
            symlink("/proc/self/mem", dir.join(file)).unwrap();
        });
    }
}

#[test]
fn two_members_that_go_on_alone_one_after_the_other_share_no_revision() {
    let go_on_alone = || {
        let dir = tempfile::tempdir().unwrap();
        let replica = open(dir.path());
        let other = Object::new(kinds::of_resource(peers::RESOURCE).unwrap(), "", "other");
        let other = other.with_field("spec", &serde_json::json!({"id": 2, "address": "other:7443"}));
        put(
            &replica,
            Write::new(Key::new(peers::RESOURCE, "", "other"), Operation::Create(other)).into(),
        );
        checkpoint(&replica, dir.path());
        close(&replica);
        let alone = ReplicaConfig {
            alone: true,
            ..config(dir.path())
        };
        let replica = ReplicaHandle::open(&alone).unwrap();
        let first = replica.snapshot().revision();
        put(&replica, create("after", 10));
        close(&replica);
        (first, replica.snapshot().revision())
    };
    let ((_, used), ended) = (go_on_alone(), now_millis());
    while now_millis() == ended {
        std::thread::yield_now();
    }
    assert!(go_on_alone().0 > used);
}
