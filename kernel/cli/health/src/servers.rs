//! The problem that the report of a server shows.
use super::{Problem, backups};
use sampan_api::rpc;
use sampan_printers::size;

/// The free space that a server wants besides that for checkpoints. Its history needs half of this.
const SPARE_BYTES: u64 = 256 << 20;

/// Returns a server's most important problem.
///
/// - Problem of servers: The server is down (`Away`), or the leader does not hear from it (`CutOff`).
/// - Problem of servers: The server cannot store entries of the Raft log (`Stuck`).
/// - Problem of servers: The state has reached its quota (`QuotaReached`).
/// - Problem of servers: The disk has less free space than 256 MiB plus the size of the state (`DiskNearlyFull`).
/// - Problem of servers: The scheduled snapshots fail (`BackupFailed`).
/// - Problem of servers: The snapshots are stored elsewhere, but only a key on this server opens them (`BackupKeyOnlyOnServer`).
/// - Problem of servers: The server records no history of objects (`HistoryNotRecorded`).
pub fn problem(member: &rpc::Member) -> Option<Problem> {
    let only_if = |is_so: bool, message| if is_so { message } else { "" };
    let key_at_risk = backups::key_at_risk(member);
    let history = history(member).unwrap_or_default();
    let full_disk = full_disk(member, &history).unwrap_or_default();
    let causes = [
        ("Stuck", member.stuck.as_str()),
        ("Away", &member.away),
        (
            "CutOff",
            only_if(member.is_cut_off(), "the leader does not hear from it"),
        ),
        (
            "QuotaReached",
            only_if(member.is_at_quota(), "the state has reached its quota"),
        ),
        ("DiskNearlyFull", &full_disk),
        (
            "BackupFailed",
            member.snapshots.as_ref().map_or("", |taken| &taken.failure),
        ),
        ("HistoryNotRecorded", &history),
        ("BackupKeyOnlyOnServer", &key_at_risk),
    ];

    let (reason, message) = causes.into_iter().find(|(_, message)| !message.is_empty())?;
    Some(Problem::wrong(reason, message))
}

fn history(member: &rpc::Member) -> Option<String> {
    let why = &member.history_problem;
    (!why.is_empty()).then(|| format!("it records no history, so `sampan undo` lacks the latest changes: {why}"))
}

fn full_disk(member: &rpc::Member, history: &str) -> Option<String> {
    let disk = member.disk.as_ref()?;
    // A checkpoint is written beside the one that it replaces.
    let wanted = disk.state_bytes.saturating_add(SPARE_BYTES);
    let separator = if history.is_empty() { "" } else { "; " };

    (disk.free_bytes < wanted).then(|| {
        format!(
            "its disk has {} free, and writes will fail when it is full: make room for at least {}{separator}{history}",
            size(disk.free_bytes),
            size(wanted)
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(free_mib: u64, state_mib: u64, history_problem: &str) -> Option<Problem> {
        let disk = rpc::Disk {
            free_bytes: free_mib << 20,
            state_bytes: state_mib << 20,
            quota_bytes: u64::MAX,
            ..rpc::Disk::default()
        };
        problem(&rpc::Member {
            disk: Some(disk),
            history_problem: history_problem.to_owned(),
            ..rpc::Member::default()
        })
    }

    #[test]
    fn a_disk_is_a_problem_before_the_history_or_a_checkpoint_lacks_room() {
        assert!(found(300, 1, "").is_none());
        assert_eq!(found(200, 1, "").unwrap().reason, "DiskNearlyFull");
        assert_eq!(found(1000, 900, "").unwrap().reason, "DiskNearlyFull");
    }

    #[test]
    fn a_history_that_records_nothing_is_named_with_any_disk() {
        for (free_mib, reason) in [(0, "DiskNearlyFull"), (9000, "HistoryNotRecorded")] {
            let problem = found(free_mib, 1, "why").unwrap();
            assert_eq!(problem.reason, reason);
            assert!(problem.message.ends_with("latest changes: why"), "{problem:?}");
        }
    }
}
