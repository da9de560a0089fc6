//! Tests of deleted volumes: what a crash leaves, the order of erasures, and expiry.
use super::{FOLDER, MAX_RECORDS, RECORD, Record, Time};
use crate::{StorageConfig, store::Store};
use sampan_node_plugins::storage::{Backing, Layout};
use std::{
    fs,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    sync::atomic::Ordering::Relaxed,
};

const DAY: u64 = 86_400;

/// Opens the store, as an agent does after its start.
fn open(data: &Path) -> Store {
    fs::create_dir_all(data.join("pods")).unwrap();
    Store::new(&StorageConfig {
        name: "n1".to_owned(),
        boot: String::new(),
        rootless: true,
        data: data.to_owned(),
        pods_dir: data.join("pods"),
        kubelet_dir: PathBuf::new(),
        runtime_cgroup: Default::default(),
        min_free_bytes: 0,
        min_free_inodes: 0,
    })
}

fn time(boot: &str, uptime_seconds: u64, unix_seconds: u64) -> Time {
    Time {
        boot: boot.to_owned(),
        uptime_seconds,
        unix_seconds,
    }
}

fn record(name: &str) -> Record {
    Record {
        volume: name.to_owned(),
        uid: format!("uid-{name}"),
        deleted: time("first", 100, 10 * DAY),
        keep_seconds: DAY,
        ..Record::default()
    }
}

/// Creates a volume whose file has its name.
fn create(store: &Store, name: &str) {
    let layout = Layout {
        backing: Backing::Directory,
        bytes: 1,
    };
    let entry = store.lock(name).unwrap();
    assert!(entry.admit("local", None).unwrap());
    entry.create(&layout, None).unwrap();
    fs::write(store.directory(name).unwrap().join("file"), name).unwrap();
}

fn create_and_delete(store: &Store, record: Record) {
    create(store, &record.volume);
    store.lock(&record.volume).unwrap().keep(record).unwrap();
}

/// Returns the file of a volume after it has asked for the data of this uid.
fn restored(store: &Store, name: &str, uid: &str) -> Option<String> {
    store.lock(name).unwrap().take_back(uid).unwrap();
    fs::read_to_string(store.directory(name)?.join("file")).ok()
}

fn kept(store: &Store) -> Vec<String> {
    store.deleted.all().into_iter().map(|record| record.volume).collect()
}

#[test]
fn only_the_name_and_the_uid_of_a_deleted_volume_get_its_data() {
    let data = tempfile::tempdir().unwrap();
    let store = open(data.path());
    create_and_delete(&store, record("a"));
    assert!(store.originals().is_empty(), "it is no orphan");
    assert!(!store.is_at_limit("local", Some(1)));
    let folder = store.root.join(FOLDER);
    assert_eq!(folder.metadata().unwrap().permissions().mode() & 0o777, 0o700);
    store.measure_deleted(&record("a")).unwrap();

    let store = open(data.path());
    assert!(store.deleted.disk_bytes.load(Relaxed) > 0);
    assert_eq!(restored(&store, "b", "uid-a"), None);
    assert_eq!(restored(&store, "a", "uid-b"), None);
    assert!(store.lock("a").unwrap().take_back("../a").is_err());
    assert_eq!(restored(&store, "a", "uid-a").unwrap(), "a");
    assert_eq!(store.deleted.disk_bytes.load(Relaxed), 0);
    assert!(kept(&store).is_empty() && kept(&open(data.path())).is_empty());
}

#[test]
fn a_volume_with_data_keeps_it_and_an_archive_comes_back() {
    let data = tempfile::tempdir().unwrap();
    let store = open(data.path());
    create_and_delete(&store, record("a"));
    create(&store, "a");
    fs::write(store.directory("a").unwrap().join("file"), "newer").unwrap();
    assert_eq!(restored(&store, "a", "uid-a").unwrap(), "newer");

    store.lock("a").unwrap().archive().unwrap();
    assert!(store.directory("a").is_none());
    store.lock("a").unwrap().take_back_archive().unwrap();
    store.lock("a").unwrap().keep(record("a")).unwrap();
    assert_eq!(kept(&store), ["a"]);
    assert_eq!(restored(&store, "a", "uid-a").unwrap(), "newer");
}

#[test]
fn a_crash_leaves_a_whole_volume_or_none() {
    let data = tempfile::tempdir().unwrap();
    let store = open(data.path());
    // The first has its record and its old place, as before the rename of a deletion and after that of a restore.
    create(&store, "live");
    store.lock("live").unwrap().write_record(&record("live")).unwrap();
    for name in ["erasing", "damaged", "whole"] {
        create_and_delete(&store, record(name));
    }
    let dir = |name: &str| data.path().join("volumes").join(FOLDER).join(format!("uid-{name}"));
    fs::remove_file(dir("erasing").join(RECORD)).unwrap();
    fs::write(dir("damaged").join(RECORD), "{").unwrap();

    let store = open(data.path());
    assert_eq!(kept(&store), ["whole"]);
    assert_eq!(restored(&store, "erasing", "uid-erasing"), None);
    store.erase_remains().unwrap();
    assert!(!dir("erasing").exists() && dir("damaged").join("files/file").exists());
    store.lock("live").unwrap().keep(record("live")).unwrap();
    for name in ["live", "whole"] {
        assert_eq!(restored(&store, name, &format!("uid-{name}")).unwrap(), name);
    }
}

#[test]
fn the_oldest_go_first_whatever_the_clock_did_and_none_goes_in_vain() {
    let data = tempfile::tempdir().unwrap();
    let store = open(data.path());
    let remote = Record {
        remote_spec: Some(serde_json::json!({})),
        ..record("remote")
    };
    create_and_delete(&store, remote);
    for (name, unix_seconds) in [("c", 30), ("a", 20), ("d", 10), ("b", 0)] {
        let deleted = time("first", 0, unix_seconds);
        create_and_delete(
            &store,
            Record {
                deleted,
                ..record(name)
            },
        );
        store.measure_deleted(&record(name)).unwrap();
    }

    let store = open(data.path());
    store.make_room(u64::MAX);
    store.erase_while(|| kept(&store).len() > 3);
    assert_eq!(kept(&store), ["remote", "d", "b"]);
    store.erase_while(|| true);
    assert_eq!(kept(&store), ["remote"]);
    assert_eq!(fs::read_dir(store.root.join(FOLDER)).unwrap().count(), 1);
}

#[test]
fn a_jump_of_the_clock_neither_shortens_nor_lengthens_the_day() {
    let record = record("a");
    for (now, left) in [
        (time("first", 100 + DAY - 1, 11 * DAY - 1), 1),
        (time("first", 100 + DAY, 11 * DAY), 0),
        (time("first", 200, 900 * DAY), DAY - 100),
        (time("first", 100 + DAY, 0), 0),
        (time("second", 1000, 10 * DAY + 5000), DAY - 5000),
        // The clock is wrong after a boot: too early for good, or too late for some minutes.
        (time("second", DAY, 0), 0),
        (time("second", 60, 900 * DAY), 540),
        (time("second", 600, 12 * DAY), 0),
    ] {
        assert_eq!(record.seconds_left(&now), left, "{now:?}");
    }
}

#[test]
fn volumes_expire_by_their_time_and_by_their_number() {
    let data = tempfile::tempdir().unwrap();
    let store = open(data.path());
    let mut records = Vec::from_iter((0..=MAX_RECORDS).map(|number| record(&number.to_string())));
    records[7].keep_seconds = 60;
    store.deleted.change(|all| *all = records);
    let expired = |uptime| {
        let expired = store.deleted.expired(&time("first", uptime, 0));
        Vec::from_iter(expired.into_iter().map(|record| record.volume))
    };
    assert_eq!(expired(159), ["0"]);
    assert_eq!(expired(160), ["0", "7"]);
}
