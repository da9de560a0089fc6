//! Tests of servers with full disks and damaged logs.
use crate::multi_node::{
    group::{Group, TIMEOUT, with_group},
    load::{Load, commit, create},
    nodes::until,
    server_crashes::MAX_WRITE_GAP,
};
use serde_json::json;
use std::{
    fs,
    io::Write,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

/// Bytes of a log that has many records.
const MANY_RECORDS: u64 = 10_000;

/// Returns the path of the file that fills a server's disk.
fn filler(group: &Group, host: usize) -> PathBuf {
    group.data(host).join("server/filler")
}

/// Fills a server's disk.
pub fn fill(group: &Group, host: usize) {
    let mut file = fs::File::create(filler(group, host)).unwrap();
    for size in [1 << 16, 1 << 12, 1] {
        while file.write_all(&vec![1; size]).is_ok() {}
    }
}

/// Frees the disk again.
pub fn free(group: &Group, host: usize) {
    fs::remove_file(filler(group, host)).unwrap();
}

/// Returns the newest file of a server's log.
fn log_file(group: &Group, host: usize) -> PathBuf {
    let files = fs::read_dir(group.data(host).join("server/log")).unwrap().flatten();
    files.map(|entry| entry.path()).max().expect("a log")
}

/// Writes large objects, so that a server with a full disk uses up the reserve of its log.
pub async fn write_much(group: &Group, prefix: &str) {
    let text = "x".repeat(200_000);
    let began = Instant::now();
    let mut at = 0;
    for count in 0..18 {
        let name = format!("{prefix}-{count}");
        let write = create(&name, &json!({}), &json!({"value": text}));
        while let Err(error) = commit(&group.session(at), write.clone(), &name).await {
            at = (at + 1) % 3;
            let late = began.elapsed() > TIMEOUT;
            assert!(!late, "{name} was not written: {error:#}\n{}", group.all_output());
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
    println!("{prefix}: 18 large writes took {:?}", began.elapsed());
}

/// A server that cannot catch up refuses reads at once, and clients that know other servers read there.
async fn reads_elsewhere(group: &Group, full: usize) {
    let began = Instant::now();
    loop {
        let asked = Instant::now();
        if let Err(error) =
            crate::multi_node::load::read(&group.session(full).with_min_timeout(TIMEOUT), "no-such").await
        {
            let (message, took) = (format!("{error:#}"), asked.elapsed());
            println!("the full follower, after {took:?}: {message}");
            assert!(
                message.contains("cannot catch up") && message.contains("free space there"),
                "{message}"
            );
            // Much less than the 15 seconds after which a client is told that there is no leader.
            assert!(took < Duration::from_secs(10), "{took:?}");
            break;
        }
        assert!(
            began.elapsed() < TIMEOUT,
            "s{full} answers reads though its disk is full"
        );
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let is_listed = || group.ok((full + 1) % 3, "member list").contains("no room");
    until(group, "the full disk is listed", is_listed).await;
    let selection = sampan_api::rpc::Selection {
        resource: "namespaces".to_owned(),
        ..Default::default()
    };
    let found = group
        .session_from(full)
        .with_min_timeout(TIMEOUT)
        .list(&selection)
        .await
        .unwrap();
    assert!(!found.objects.is_empty());
}

#[test]
fn a_full_disk_of_one_server_does_not_stop_writes() {
    with_group(Some("40m"), async |group| {
        let load = Load::start(group).await;
        for leads in [false, true] {
            let leader = group.leader().await;
            let full = if leads { leader } else { (leader + 1) % 3 };
            let what = if leads { "leader" } else { "follower" };
            fill(group, full);
            write_much(group, &format!("full-{what}")).await;
            let held = load.resumed(Instant::now()).await;
            assert!(held < MAX_WRITE_GAP);
            if !leads {
                reads_elsewhere(group, full).await;
            }
            free(group, full);
            let freed = Instant::now();
            group.settled().await;
            println!(
                "the full {what} s{full} has caught up {:?} after its disk was freed",
                freed.elapsed()
            );
        }
        load.end(group).await;
    });
}

/// Returns the offset behind the last record of a log, after which the file has only zeros.
fn end_of_records(path: &Path) -> u64 {
    let bytes = fs::read(path).unwrap();
    let last = bytes.iter().rposition(|byte| *byte != 0).unwrap();
    (last as u64 + 1).next_multiple_of(8)
}

/// Returns the offset of a byte within a record near the middle. A zero byte may be padding between records.
fn middle_of_records(path: &Path) -> u64 {
    let bytes = fs::read(path).unwrap();
    let half = usize::try_from(end_of_records(path) / 2).unwrap();
    let found = bytes[half..].iter().position(|byte| *byte != 0).unwrap();
    (half + found) as u64
}

fn flip(path: &Path, at: u64) {
    let file = fs::OpenOptions::new().read(true).write(true).open(path).unwrap();
    let mut byte = [0];
    file.read_exact_at(&mut byte, at).unwrap();
    file.write_all_at(&[byte[0] ^ 0x10], at).unwrap();
}

#[test]
fn a_torn_log_is_cut_and_a_damaged_server_repairs_itself_from_the_others() {
    with_group(None, async |group| {
        let load = Load::start(group).await;
        for (victim, what) in [(1, "torn"), (1, "last record"), (1, "end"), (0, "checkpoints")] {
            let path = log_file(group, victim);
            until(group, "the log has records", || end_of_records(&path) > MANY_RECORDS).await;
            group.kill(victim);
            let path = log_file(group, victim);
            let end = end_of_records(&path);
            let file = fs::OpenOptions::new().write(true).open(&path).unwrap();
            match what {
                "torn" => file.write_all_at(&[0xa5; 100], end).unwrap(),
                "last record" => flip(&path, end - 9),
                "end" => file.set_len(end / 2).unwrap(),
                _ => fs::remove_dir_all(group.data(victim).join("server/snap")).unwrap(),
            }
            let before = group.output(victim).len();
            group.start(victim).await;
            let message = group.output_since(victim, before);
            let expected = if what == "torn" {
                "a torn record at the end of the log was cut"
            } else {
                "repaired from server"
            };
            assert!(message.contains(expected), "{what}: {message}");
            group.settled().await;
        }

        // The absent server may be the only other one with an entry, so the damaged one must not help to elect a leader.
        group.kill(2);
        group.kill(0);
        let path = log_file(group, 2);
        flip(&path, middle_of_records(&path));
        let before = group.output(2).len();
        group.launch(2, false);
        group
            .wait_for_output(2, before, "once the others have a majority")
            .await;
        group.wait_for_output(2, before, "intact up to entry ").await;
        group.start(0).await;
        group.wait_for_output(2, before, "is ready on").await;
        group.settled().await;

        group.kill(2);
        group.move_data_away(2);
        let before = group.output(2).len();
        let by = group.leader_of(&[0, 1]).await;
        group.launch(2, false);
        assert_eq!(group.wait_for_exit(2).await, Some(1));
        assert!(group.output_since(2, before).contains("sampan member remove s2"));
        group.remove(by, 2).await;
        let token = group.ok(by, "token create --role server --single-use");
        group.join(2, &token, by).await;
        group.settled().await;
        load.end(group).await;
    });
}
