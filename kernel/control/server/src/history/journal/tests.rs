//! The journal through restarts, damage, new keys, a full disk and more changes than it has room for.
use super::*;
use sampan_api::{Object, Operation, Plan, Write, kinds};
use sampan_state::{Command, Store};
use serde_json::json;
use test_support::seeded::Random;

struct Fixture {
    dir: tempfile::TempDir,
    keys: EncryptionKeys,
    store: Store,
}

impl Fixture {
    fn new() -> Self {
        let mut fixture = Fixture {
            dir: tempfile::tempdir().unwrap(),
            keys: EncryptionKeys::default(),
            store: Store::new("test"),
        };
        fixture.commit(Operation::Create(Object::new(
            kinds::of_resource("namespaces").unwrap(),
            "",
            "shop",
        )));
        fixture
    }

    fn commit(&mut self, operation: Operation) {
        let index = self.store.applied() + 1;
        let command = Command {
            now_ms: 1000 * index,
            plans: vec![Plan::from(Write::new(Key::new("namespaces", "", "shop"), operation))],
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
            min_free_bytes: 0,
            ..Journal::new(self.dir.path().to_owned(), self.keys.clone())
        }
    }

    fn read(&self, journal: &mut Journal) -> HistoryResponse {
        journal.catch_up(&self.store.snapshot(), false);
        journal.open_files().read(&Query {
            about: &About::Key((&Key::new("namespaces", "", "shop")).into()),
            limit: 1000,
            state: &self.store.snapshot(),
            is_readable: &|_, _| true,
        })
    }

    fn files(&self) -> Vec<u8> {
        let files = fs::read_dir(self.dir.path()).unwrap();
        files.flat_map(|file| fs::read(file.unwrap().path()).unwrap()).collect()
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
        fs::write(journal.path(0), bytes).unwrap();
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
    journal.max_bytes = 16 << 10;
    for _ in 0..500 {
        fixture.change();
        journal.catch_up(&fixture.store.snapshot(), false);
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
fn a_full_disk_takes_the_history_and_the_journal_goes_on_when_there_is_room() {
    let mut fixture = Fixture::new();
    let mut journal = fixture.journal();
    fixture.read(&mut journal);
    journal.min_free_bytes = u64::MAX;
    fixture.change();
    assert!(fixture.read(&mut journal).problem.contains("MiB free"));
    assert!(fixture.files().is_empty());
    journal.min_free_bytes = 0;
    let response = fixture.read(&mut journal);
    assert_eq!((revisions(&response), &*response.problem), (vec![2], ""));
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
