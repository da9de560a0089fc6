//! The journal through restarts, damage, new keys, a full disk and more changes than it has room for.
use super::*;
use crate::history::search::Query;
use sampan_api::{
    Key, Object, Operation, Plan, Write, kinds,
    rpc::{HistoryResponse, Period, history_request::About},
};
use sampan_state::{Command, Store};
use serde_json::json;
use std::fs;
use test_support::seeded::Random;

struct Fixture {
    dir: tempfile::TempDir,
    keys: EncryptionKeys,
    store: Store,
    now: Circumstances,
}

impl Fixture {
    fn new() -> Self {
        let mut fixture = Fixture {
            dir: tempfile::tempdir().unwrap(),
            keys: EncryptionKeys::default(),
            store: Store::new("test"),
            now: Circumstances::default(),
        };
        fixture.commit(Operation::Create(Object::new(
            kinds::of_resource("namespaces").unwrap(),
            "",
            "shop",
        )));
        fixture
    }

    fn commit(&mut self, operation: Operation) {
        self.write(Key::new("namespaces", "", "shop"), operation);
    }

    /// Creates an object in the namespace, and deletes it.
    fn delete(&mut self, resource: &str, name: &str, metadata: serde_json::Value) {
        let key = Key::new(resource, "shop", name);
        let object = Object::new(kinds::of_resource(resource).unwrap(), "shop", name);
        self.write(
            key.clone(),
            Operation::Create(object.with_field("data", &json!({"a": "hunter2"}))),
        );
        self.write(key.clone(), Operation::Merge(json!({"metadata": metadata})));
        self.write(key, Operation::Delete(Default::default()));
    }

    /// Returns the names of the deleted objects that the journal keeps.
    fn kept(&self, journal: &mut Journal) -> Vec<String> {
        self.read(journal);
        let objects = journal.deleted.open_files(0).batches().flat_map(|batch| batch.objects);
        let names = objects.map(|kept| Object::from_stored(&kept.before).unwrap().metadata.name);
        names.collect()
    }

    fn write(&mut self, key: Key, operation: Operation) {
        let index = self.store.applied() + 1;
        let command = Command {
            now_ms: 1000 * index,
            plans: vec![Plan::from(Write::new(key, operation))],
            ..Command::default()
        };
        self.store.apply(index, command).results[0].as_ref().unwrap();
    }

    fn change(&mut self) {
        let label = format!("value-{}", self.store.applied());
        self.commit(Operation::Merge(json!({"metadata": {"labels": {"a": label}}})));
    }

    /// Returns the journal of a server that has just started.
    fn journal(&self) -> Journal {
        Journal {
            free_bytes: |_| Ok(u64::MAX),
            ..Journal::new(self.dir.path(), &self.keys)
        }
    }

    fn read(&self, journal: &mut Journal) -> HistoryResponse {
        journal.catch_up(&self.store.snapshot(), self.now);
        let query = Query {
            about: &About::Key((&Key::new("namespaces", "", "shop")).into()),
            limit: 1000,
            state: &self.store.snapshot(),
            now_ms: self.now.now_ms,
            is_readable: &|_| true,
        };
        query.answer(journal.open_records())
    }

    fn files(&self) -> Vec<u8> {
        let folders = ["", "changed", "deleted"].map(|name| fs::read_dir(self.dir.path().join(name)).unwrap());
        let paths = folders.into_iter().flatten().map(|file| file.unwrap().path());
        let files = paths.filter(|path| path.is_file());
        files.flat_map(|path| fs::read(path).unwrap()).collect()
    }
}

fn revisions(response: &HistoryResponse) -> Vec<Revision> {
    response.records.iter().map(|record| record.revision).collect()
}

#[test]
fn a_file_that_is_cut_or_damaged_anywhere_is_completed_from_the_state() {
    for seed in 0..100 {
        let (mut fixture, mut random) = (Fixture::new(), Random::new(seed));
        if seed % 2 == 0 {
            fixture.keys.push(b"key");
        }
        let mut journal = fixture.journal();
        for _ in 0..4 {
            fixture.change();
            fixture.read(&mut journal);
        }
        let mut bytes = fixture.files();
        let at = random.index(bytes.len());
        match seed % 3 {
            0 => bytes.truncate(at),
            1 => bytes[at..].fill(0),
            _ => bytes[at] ^= 0x10,
        }
        fs::write(journal.records.path(0), bytes).unwrap();
        let response = fixture.read(&mut fixture.journal());
        assert_eq!(
            (revisions(&response), response.gaps),
            (vec![1, 2, 3, 4, 5], vec![]),
            "seed {seed}"
        );
    }
}

#[test]
fn changes_that_the_state_has_dropped_are_a_gap() {
    let mut fixture = Fixture::new();
    fixture.read(&mut fixture.journal());
    fixture.change();
    fixture.store.clear_history();
    fixture.change();
    let response = fixture.read(&mut fixture.journal());
    assert_eq!((revisions(&response), response.since_ms), (vec![1, 3], 1000));
    assert_eq!(
        response.gaps,
        [Period {
            from_ms: 1000,
            to_ms: 3000
        }]
    );
}

#[test]
fn the_oldest_records_make_room() {
    let mut fixture = Fixture::new();
    let mut journal = fixture.journal();
    journal.records.max_bytes = 16 << 10;
    for _ in 0..500 {
        fixture.change();
        journal.catch_up(&fixture.store.snapshot(), fixture.now);
        assert!(fixture.files().len() <= 16 << 10);
    }
    let response = fixture.read(&mut journal);
    assert_eq!(revisions(&response), Vec::from_iter(response.since_ms / 1000..=501));
    assert!(
        (50..200).contains(&response.records.len()),
        "{}",
        response.records.len()
    );
}

#[test]
fn a_full_disk_pauses_the_journal_and_it_catches_up_when_there_is_room() {
    let mut fixture = Fixture::new();
    let mut journal = fixture.journal();
    fixture.read(&mut journal);
    journal.free_bytes = |_| Ok(0);
    fixture.change();
    assert_eq!(revisions(&fixture.read(&mut journal)), [1]);
    assert!(journal.problem.as_ref().unwrap().contains("MiB free"));
    journal.free_bytes = |_| Ok(u64::MAX);
    assert_eq!(revisions(&fixture.read(&mut journal)), [1, 2]);
    assert_eq!(journal.problem, None);
}

#[test]
fn the_journal_gives_way_only_to_a_log_that_stays_stuck_and_gains_from_it() {
    for (is_log_stuck, waited_ms, useful_bytes, stays) in [
        (false, LOG_TIMEOUT_MS, 1, true),
        (true, LOG_TIMEOUT_MS - 1, 1, true),
        (true, LOG_TIMEOUT_MS, USEFUL_BYTES, true),
        (true, LOG_TIMEOUT_MS, 1, false),
    ] {
        let mut fixture = Fixture::new();
        let mut journal = fixture.journal();
        fixture.read(&mut journal);
        journal.free_bytes = |_| Ok(0);
        journal.useful_bytes = useful_bytes;
        fixture.now.is_log_stuck = is_log_stuck;
        fixture.read(&mut journal);
        fixture.now.now_ms += waited_ms;
        fixture.read(&mut journal);
        assert_eq!(
            !fixture.files().is_empty(),
            stays,
            "{is_log_stuck} {waited_ms} {useful_bytes}"
        );
    }
}

#[test]
fn a_deleted_secret_is_kept_only_encrypted_through_rotations_and_for_a_day() {
    let mut fixture = Fixture::new();
    let mut journal = fixture.journal();
    fixture.delete("secrets", "plain", json!({}));
    assert!(fixture.kept(&mut journal).is_empty());

    fixture.keys.push(b"one");
    fixture.delete("secrets", "sealed", json!({}));
    fixture.read(&mut journal);
    fixture.keys.push(b"two");
    fixture.read(&mut journal);
    assert!(!String::from_utf8_lossy(&fixture.files()).contains("hunter2"));

    fixture.keys = EncryptionKeys::default();
    fixture.keys.push(b"two");
    let mut journal = fixture.journal();
    fixture.now.now_ms = LIFETIME_MS;
    assert_eq!(fixture.kept(&mut journal), ["sealed"]);
    fixture.delete("secrets", "later", json!({}));
    fixture.read(&mut journal);

    journal.free_bytes = |_| Ok(0);
    fixture.now.now_ms += FILE_PERIOD_MS;
    assert_eq!(fixture.kept(&mut journal), ["later"]);
}

#[test]
fn what_controllers_create_again_is_not_kept() {
    let mut fixture = Fixture::new();
    let owner = json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "a", "uid": "1", "controller": true});
    fixture.delete("pods", "of-a-set", json!({"ownerReferences": [owner]}));
    fixture.delete("configmaps", "kube-root-ca.crt", json!({}));
    fixture.delete("pods", "bare", json!({}));
    fixture.delete("configmaps", "owned", json!({"ownerReferences": [owner]}));
    assert_eq!(fixture.kept(&mut fixture.journal()), ["bare", "owned"]);
}

#[test]
fn a_new_key_replaces_plain_files_and_the_older_key() {
    let mut fixture = Fixture::new();
    let mut journal = fixture.journal();
    fixture.change();
    fixture.read(&mut journal);
    assert!(String::from_utf8_lossy(&fixture.files()).contains("value-1"));
    for key in [b"one", b"two"] {
        fixture.keys.push(key);
        fixture.read(&mut journal);
        assert!(!String::from_utf8_lossy(&fixture.files()).contains("value-1"));
    }
    fixture.store.clear_history();
    fixture.keys = EncryptionKeys::default();
    fixture.keys.push(b"two");
    assert_eq!(revisions(&fixture.read(&mut fixture.journal())), [1, 2]);
}
