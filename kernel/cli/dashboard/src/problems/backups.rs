//! Describes the scheduled snapshots of the servers.
use sampan_api::rpc;
use sampan_printers::age;

/// Returns a line for each server that takes snapshots.
pub fn backups(servers: &rpc::StatusResponse) -> Vec<String> {
    let span = |seconds: u64| age::human(seconds.cast_signed());
    let line = |member: &rpc::Member| {
        let taken = member.snapshots.as_ref()?;
        Some(format!(
            "{} by {}, every {} to {}, {}{}",
            taken
                .age_seconds
                .map_or("none yet".to_owned(), |age| format!("{} ago", span(age))),
            member.name,
            span(taken.interval_seconds),
            taken.location,
            if taken.encrypted { "encrypted" } else { "not encrypted" },
            if taken.failure.is_empty() { "" } else { ", failing" },
        ))
    };
    servers.members.iter().filter_map(line).collect()
}
