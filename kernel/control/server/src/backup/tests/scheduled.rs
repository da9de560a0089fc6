//! Scheduled snapshots are due at full intervals, are kept by count, and report their failures.
use super::*;
use crate::backup::schedule::{MIN_RETRY_DELAY, Recipients, SnapshotSchedule, Snapshots, add_metrics, next_due};
use jiff::Timestamp;
use std::{sync::Arc, time::Duration};
use tokio_util::sync::CancellationToken;

fn time(text: &str) -> Timestamp {
    format!("2020-11-{text}Z").parse().unwrap()
}

fn snapshots(dir: &Path, data: &Path, recipient: Option<Recipient>) -> Arc<Snapshots> {
    let schedule = SnapshotSchedule {
        every: Duration::from_secs(365 * 86_400),
        keep: 2,
        target: Target::Directory(dir.to_owned()),
        recipients: recipient.map_or(Recipients::OwnKey(data.join(KEY_FILE)), |one| {
            Recipients::Named(vec![one])
        }),
        with_keys: false,
    };
    let own = peers::LocalMember {
        cluster: "lab-1".to_owned(),
        name: "s1".to_owned(),
        member: 1,
        address: String::new(),
    };
    Snapshots::new(
        schedule,
        sampan_auth::keys::KeyFiles::open(data, None).unwrap(),
        "lab",
        &own,
    )
}

#[test]
fn they_are_due_at_full_intervals() {
    for (now, due) in [
        ("25T05:59:59", "25T06:00:00"),
        ("25T06:00:00", "25T12:00:00"),
        ("25T18:00:01", "26T00:00:00"),
    ] {
        assert_eq!(next_due(Duration::from_secs(6 * 3600), time(now)), time(due));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_newest_are_kept_and_other_files_are_left_alone() {
    let (data, dir) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let replica = ReplicaHandle::open(&ReplicaConfig::first_member(data.path(), "lab-1")).unwrap();
    let cluster = crate::cluster_object::first(&crate::cluster_object::Build::this(), &Default::default());
    replica.commit_one(cluster.unwrap().into()).await.unwrap();
    let others = [
        "lab-by-hand.snap",
        // Of an earlier version, another cluster, and another server.
        "lab-20200101T000000Z.snap",
        "lab-20200101T000000Z-2-s1.snap",
        "lab-20200101T000000Z-1-s2.snap",
        "lab-20200101T000000Z-1-s1.snap.gz",
        "lab-2-20200101T000000Z.snap",
    ];
    for name in others.iter().chain(&["lab-20201125T055900Z-1-s1.tmp"]) {
        fs::write(dir.path().join(name), "mine").unwrap();
    }
    let snapshots = snapshots(dir.path(), data.path(), None);
    // The clock is set back before the last one.
    for now in [5, 6, 7, 1].map(|minute| time(&format!("25T06:0{minute}:00"))) {
        snapshots.take(&replica, now).await.unwrap();
        snapshots.remove_old(now).await.unwrap();
    }
    for path in [7, 1].map(|minute| dir.path().join(format!("lab-20201125T060{minute}00Z-1-s1.snap"))) {
        assert!(matches!(inspect(&path), Err(BackupError::NoIdentity(_))));
        let own = Identities::found_in([data.path().join(KEY_FILE)]);
        assert_eq!(SnapshotFile::open(&path, &own).unwrap().contents.cluster, "lab-1");
    }

    fs::remove_file(data.path().join(KEY_FILE)).unwrap();
    let error = snapshots.take(&replica, time("25T06:08:00")).await.unwrap_err();
    assert!(error.to_string().contains("put your copy back"), "{error}");
    assert!(others.iter().all(|name| dir.path().join(name).exists()));
    assert_eq!(fs::read_dir(&dir).unwrap().count(), others.len() + 2);
    replica.shutdown().await;
}

#[tokio::test]
async fn a_failure_is_reported_until_a_retry_succeeds_and_the_age_outlives_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let replica = ReplicaHandle::open(&ReplicaConfig::first_member(&dir.path().join("server"), "lab-1")).unwrap();
    let place = dir.path().join("unmounted");
    let start = || {
        let snapshots = snapshots(&place, dir.path(), None);
        tokio::spawn(snapshots.clone().run(replica.clone(), CancellationToken::new()));
        snapshots
    };
    let (first, limit) = (start(), Duration::from_secs(60));
    test_support::until_async!(first.status().failure.contains("unmounted"), within limit, every 20 ms, "no failure");
    let mut exposition = sampan_metrics::Exposition::default();
    add_metrics(&mut exposition, Some(&first));
    assert!(exposition.text().contains("\nsampan_snapshot_failed 1\n"));

    fs::create_dir(&place).unwrap();
    // The clock runs again afterwards: a paused one would skip to each timeout while the replica's thread works.
    tokio::time::pause();
    tokio::time::advance(MIN_RETRY_DELAY).await;
    tokio::time::resume();
    test_support::until_async!(first.status().age_seconds.is_some(), within limit, every 20 ms, "no retry");
    assert_eq!(first.status().failure, "");

    // Without a replica the age can only come from the file.
    replica.shutdown().await;
    let second = start();
    test_support::until_async!(second.status().age_seconds.is_some(), within limit, every 20 ms, "no age");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_with_a_new_recipient_takes_a_snapshot() {
    let data = tempfile::tempdir().unwrap();
    let replica = ReplicaHandle::open(&ReplicaConfig::first_member(data.path(), "lab-1")).unwrap();
    let to_new_key = || Some(super::encrypted::new_key(&data.path().join("key")));
    for before in [None, to_new_key()] {
        let dir = tempfile::tempdir().unwrap();
        let earlier = Timestamp::now() - Duration::from_secs(2);
        let first = snapshots(dir.path(), data.path(), before);
        first.take(&replica, earlier).await.unwrap();
        let second = snapshots(dir.path(), data.path(), to_new_key());
        tokio::spawn(second.clone().run(replica.clone(), CancellationToken::new()));
        test_support::until_async!(second.status().age_seconds.is_some(), within Duration::from_secs(60), every 20 ms, "no age");
        assert_eq!(fs::read_dir(&dir).unwrap().count(), 2);
    }
    replica.shutdown().await;
}
