//! Describes the scheduled snapshots of the servers.
use sampan_api::rpc;
use sampan_printers::age;

/// Returns a line for each server that takes snapshots, or one that says that none does.
pub fn backups(servers: &rpc::StatusResponse) -> Vec<String> {
    let line = |member: &rpc::Member| Some(describe(&member.name, member.snapshots.as_ref()?));
    let mut lines = Vec::from_iter(servers.members.iter().filter_map(line));

    let have_all_answered = servers.members.iter().all(|member| member.applied.is_some());
    if lines.is_empty() && !servers.members.is_empty() && have_all_answered {
        lines.push("none, since no server takes snapshots: set --snapshot-every".to_owned());
    }
    lines
}

fn describe(server: &str, taken: &rpc::ScheduledSnapshots) -> String {
    let span = |seconds: u64| age::human(seconds.cast_signed());
    let encryption = match (taken.encrypted, taken.key_file.as_str()) {
        (false, _) => "not encrypted".to_owned(),
        (true, "") => "encrypted".to_owned(),
        (true, key) => format!("encrypted to {key}"),
    };
    format!(
        "{} by {server}, every {} to {}{}, {encryption}{}",
        taken
            .age_seconds
            .map_or("none yet".to_owned(), |age| format!("{} ago", span(age))),
        span(taken.interval_seconds),
        taken.location,
        if taken.on_own_disk {
            " (only on the server's own disk)"
        } else {
            ""
        },
        if taken.failure.is_empty() { "" } else { ", failing" },
    )
}

/// Returns a message if a server's snapshots are meant to outlast it, but may have no key that does; else an empty text.
pub fn key_at_risk(member: &rpc::Member) -> String {
    let at_risk = member
        .snapshots
        .as_ref()
        .filter(|taken| !taken.on_own_disk && !taken.key_file.is_empty());
    at_risk.map_or(String::new(), |taken| {
        format!(
            "only {} on this server opens the snapshots in {}: copy it to another machine, and give the public key in its \
             first line as --snapshot-recipient",
            taken.key_file, taken.location
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshots_that_are_lost_with_their_server_are_named() {
        let member = |on_own_disk, key_file: &str| rpc::Member {
            applied: Some(1),
            snapshots: Some(rpc::ScheduledSnapshots {
                encrypted: true,
                key_file: key_file.to_owned(),
                on_own_disk,
                ..Default::default()
            }),
            ..Default::default()
        };
        let line = |member| {
            backups(&rpc::StatusResponse {
                members: vec![member],
                ..Default::default()
            })
            .concat()
        };

        assert!(line(member(true, "/key")).ends_with("own disk), encrypted to /key"));
        assert!(
            line(rpc::Member {
                snapshots: None,
                ..member(true, "")
            })
            .starts_with("none, since")
        );
        assert!(key_at_risk(&member(false, "/key")).contains("only /key on this server"));
        assert_eq!(
            [member(true, "/key"), member(false, "")].map(|one| key_at_risk(&one)),
            ["", ""]
        );
    }
}
