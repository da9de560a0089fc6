//! `status`: shows the state of the cluster and of each server, and the problems that the dashboard shows.
mod direct_routes;

use crate::commands::version::print;
use anyhow::{Result, ensure};
use clap::Args;
use direct_routes::DirectRoutes;
use sampan_api::{
    ingress_limits, plugin, rpc,
    time::Timestamp,
    views::{NetworkConfiguration, Node},
};
use sampan_health::{self as problems, Report};
use sampan_manifests::doc::{Doc, is_true};
use sampan_output::{
    Table,
    formats::{Format, merged},
    progress::size,
    tabwriter, terminal,
};
use sampan_printers::age;
use sampan_session::{ContextSelection, PAGE, Session};
use serde_json::{Value, json};

/// A clock that differs less from the cluster's time is not named. Some of the difference is the time that answers take.
const MAX_CLOCK_SKEW_MS: i64 = 10_000;

/// Limit of the lines for each list of findings.
const MAX_FINDINGS: usize = 50;

#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  sampan status -o json\n  sampan status --check -n shop\n  sampan status --all-contexts"
)]
pub struct StatusArgs {
    /// Output format: yaml, json, jsonpath=…
    #[arg(short = 'o', long, value_name = "FORMAT", value_parser = Format::parse)]
    output: Option<Format>,
    /// Do not look for problems, which reads all pods and workloads, or those of -n
    #[arg(long)]
    servers_only: bool,
    /// Exit with 1 unless the cluster is healthy
    #[arg(long, conflicts_with = "servers_only")]
    check: bool,
    #[command(flatten)]
    pub contexts: ContextSelection,
}

/// All that the command has found out.
struct Overview {
    found: rpc::StatusResponse,
    time: Option<String>,
    clocks: Option<Vec<String>>,
    direct: DirectRoutes,
    /// The names and the warnings of the plugins that widen what nodes may read.
    widening: Vec<(String, String)>,
    ready: usize,
    nodes: usize,
    health: Option<Report>,
}

pub async fn run(args: &StatusArgs, session: &Session) -> Result<()> {
    let overview = Overview::read(args, session).await?;
    let is_healthy = overview.health.as_ref().is_some_and(Report::is_healthy);
    show(overview, args, session)?;
    ensure!(is_healthy || !args.check, "the cluster is not healthy");
    Ok(())
}

fn show(overview: Overview, args: &StatusArgs, session: &Session) -> Result<()> {
    let value = overview.to_json(session);
    if !merged::is_active() {
        return print(args.output.as_ref(), &value, || overview.to_text(session));
    }

    match &args.output {
        Some(format) if matches!(format, Format::Json | Format::Yaml | Format::Template(_)) => {
            merged::items(format, [value], Vec::new())
        }
        None => {
            let nodes = format!("{}/{}", overview.ready, overview.nodes);
            summarize(&overview.found, nodes, overview.clocks, session);
            overview.health.iter().for_each(warn_of_objects);
        }
        unsupported => print(unsupported.as_ref(), &value, String::new)?,
    }
    Ok(())
}

impl Overview {
    async fn read(args: &StatusArgs, session: &Session) -> Result<Self> {
        let found = session.status().await?;
        let (time, clocks) = time(&found, jiff::Timestamp::now().as_millisecond()).unzip();

        let configuration = network_configuration(&found, session).await.unwrap_or_default();
        let mut direct = DirectRoutes::new(NetworkConfiguration::new(&configuration));
        let widening = widening_plugins(session).await?;
        let (ready, nodes) = count_nodes(session, &mut direct).await?;

        let namespace = session.namespace_given.then_some(session.namespace.as_str());
        let health = if args.servers_only {
            None
        } else {
            Some(problems::check(&found, namespace.unwrap_or_default(), session).await)
        };

        Ok(Overview {
            found,
            time,
            clocks,
            direct,
            widening,
            ready,
            nodes,
            health,
        })
    }

    fn to_json(&self, session: &Session) -> Value {
        let found = &self.found;
        let next = next_level(&found.members).filter(|next| *next > found.level);
        json!({
            "cluster": found.cluster_name, "server": session.server, "answeredBy": found.server,
            "version": found.version, "revision": found.revision, "compactedRevision": found.compacted_revision,
            "objects": found.objects, "logBytes": found.log_bytes,
            "raft": {"term": found.raft_term, "index": found.raft_index, "leader": found.leader},
            "features": {"level": found.level, "next": next, "behind": behind(&found.members)},
            "members": found.members.iter().map(to_json).collect::<Vec<_>>(),
            "time": self.time, "clockWarnings": self.clocks,
            "nodes": {"ready": self.ready, "all": self.nodes}, "unencryptedPeers": self.direct.unencrypted,
            "nodeReadsWidenedBy": self.widening, "health": self.health,
        })
    }

    fn to_text(&self, session: &Session) -> String {
        let found = &self.found;
        let mut text = [
            format!("Cluster:\t{}\n", found.cluster_name),
            format!("Server:\t{}\n", session.server),
            format!("Version:\t{}\n", found.version),
            format!("Features:\t{}\n", features(found.level, &found.members)),
            format!("Leader:\t{}, term {}\n", leader(found), found.raft_term),
            format!("Nodes:\t{} of {} ready\n", self.ready, self.nodes),
            format!(
                "Revision:\t{} (watchable from {})\n",
                found.revision, found.compacted_revision
            ),
            format!("Objects:\t{}\n", found.objects),
            format!("Log:\t{}, index {}\n", size(found.log_bytes), found.raft_index),
        ]
        .concat();

        let access = |(name, warning): &(String, String)| format!("Access:\tplugin {name}: {warning}\n");
        text.extend(self.time.iter().map(|time| format!("Time:\t{time}\n")));
        text.extend(
            self.clocks
                .iter()
                .flatten()
                .map(|warning| format!("Clock:\t{warning}\n")),
        );
        text.extend(problems::backups(found).iter().map(|line| format!("Backup:\t{line}\n")));
        text.extend(self.widening.iter().map(access));
        text.push_str(&self.direct.lines());
        text.extend(self.health.iter().map(health_lines));

        format!("{}\n{}", tabwriter::align(&text, 2), table(&found.members, true))
    }
}

/// Returns a stale read, since the status must also be available without a leader.
fn stale_list(resource: &str) -> rpc::ListRequest {
    rpc::ListRequest {
        selection: Some(rpc::Selection::of(resource)),
        stale: true,
        limit: PAGE,
        ..rpc::ListRequest::default()
    }
}

/// Returns the NetworkConfiguration, if there is one that the user may read. It only explains why a node has no direct routes.
async fn network_configuration(found: &rpc::StatusResponse, session: &Session) -> Option<Value> {
    // A server that lacks the kind waits for a leader before it says so, also in a stale read.
    if !found.admits(ingress_limits::RESOURCE) {
        return None;
    }

    let mut pages = session.pages(stale_list(ingress_limits::RESOURCE)).await.ok()?;
    let page = pages.next().await.ok()??;
    Some(Doc::from_message(page.objects.first()?).ok()?.value)
}

/// Returns the name and the warning of each plugin that widens what nodes may read.
async fn widening_plugins(session: &Session) -> Result<Vec<(String, String)>> {
    let mut pages = session.pages(stale_list(plugin::RESOURCE)).await?;
    let mut names = Vec::new();
    while let Some(page) = pages.next().await? {
        for listed in &page.objects {
            let object = listed.object()?;
            let warning = plugin::node_reads::warning(&object).filter(|_| !plugin::node_reads::of(&object).is_empty());
            names.extend(warning.map(|warning| (object.metadata.name, warning)));
        }
    }
    Ok(names)
}

/// Returns the number of ready nodes and of all, and passes each node to `direct`.
async fn count_nodes(session: &Session, direct: &mut DirectRoutes) -> Result<(usize, usize)> {
    let mut pages = session.pages(stale_list("nodes")).await?;
    let mut ready = 0;
    let mut all = 0;
    while let Some(page) = pages.next().await? {
        for node in &page.objects {
            let node = Doc::from_message(node)?;
            ready += usize::from(is_true(&node.value, "Ready"));
            direct.add_node(Node::new(&node.value));
        }
        all += page.objects.len();
    }
    Ok((ready, all))
}

/// Returns a line for each finding. They stand above the table of servers, which scripts read to the end of the output.
fn health_lines(report: &Report) -> String {
    let line = |label: &str, text: &str| format!("{label}:\t{}\n", text.replace(char::is_control, " "));
    let mut text = String::from_iter(report.is_healthy().then(|| line("Problems", "none")));
    for (label, all) in [("Problem", &report.problems), ("Waiting", &report.in_progress)] {
        text.extend(
            all.iter()
                .take(MAX_FINDINGS)
                .map(|finding| line(label, &finding.to_string())),
        );
        if all.len() > MAX_FINDINGS {
            text += &line(
                label,
                &format!("and {} more: use -n or -o yaml", all.len() - MAX_FINDINGS),
            );
        }
    }
    text.extend(report.not_checked.iter().map(|error| line("Unread", error)));
    text
}

fn warn_of_objects(report: &Report) {
    let objects = report.problems.iter().filter(|finding| finding.is_object());
    objects.for_each(|finding| terminal::warn(&finding.to_string()));
    report.not_checked.iter().for_each(|error| terminal::warn(error));
}

/// Prints the row of one of several clusters, and warns of its clocks, of failed backups and of servers that are not active.
fn summarize(found: &rpc::StatusResponse, nodes: String, clocks: Option<Vec<String>>, session: &Session) {
    let troubled: Vec<_> = found
        .members
        .iter()
        .filter(|member| state(member) != "active")
        .collect();
    let all = found.members.len();
    let mut table = Table::new(["VERSION", "LEADER", "SERVERS", "NODES", "OBJECTS", "ADDRESS"]);
    table.row([
        found.version.clone(),
        leader(found),
        format!("{}/{all}", all - troubled.len()),
        nodes,
        found.objects.to_string(),
        session.server.clone(),
    ]);
    merged::table(&mut table, true, Vec::new());
    let servers = troubled
        .into_iter()
        .map(|member| format!("server {}: {}", member.name, state(member)));
    let backups = found.members.iter().filter_map(|member| {
        let failure = &member.snapshots.as_ref()?.failure;
        (!failure.is_empty()).then(|| format!("server {}: {failure}", member.name))
    });
    for warning in servers.chain(backups).chain(clocks.into_iter().flatten()) {
        terminal::warn(&warning);
    }
}

/// Returns the cluster's time, and warnings about its last jump and about clocks that differ from it. `own_ms` is this
/// machine's clock.
fn time(found: &rpc::StatusResponse, own_ms: i64) -> Option<(String, Vec<String>)> {
    let time_ms = found.time_ms?;
    let span = |millis: i64| age::human(millis.saturating_abs().saturating_add(500) / 1000);
    let jump = found.time_jump.map(|jump| {
        let what = if jump.by_ms < 0 { "was set back" } else { "jumped ahead" };
        format!(
            "the cluster's time {what} by {}, {} ago",
            span(jump.by_ms),
            span(jump.ago_ms.cast_signed())
        )
    });
    let of_server = |member: &rpc::Member| Some((format!("server {}", member.name), member.clock_ms?.cast_signed()));
    let servers = found.members.iter().filter_map(of_server);
    let differing = servers
        .chain([("this machine".to_owned(), own_ms)])
        .filter_map(|(whose, clock_ms)| {
            let skew_ms = clock_ms.saturating_sub(time_ms.cast_signed());
            let side = if skew_ms < 0 { "behind" } else { "ahead of" };
            let warning = format!(
                "{whose} is {} {side} the cluster's time: synchronise the clocks",
                span(skew_ms)
            );
            (skew_ms.saturating_abs() > MAX_CLOCK_SKEW_MS).then_some(warning)
        });
    Some((
        Timestamp::from_millis(time_ms).to_string(),
        jump.into_iter().chain(differing).collect(),
    ))
}

/// Formats the servers as a table. With `wide`, it has columns for disk usage and version.
pub fn table(members: &[rpc::Member], wide: bool) -> String {
    let mut headers = vec!["NAME", "ROLE", "ADDRESS", "APPLIED", "LAG", "STATE"];
    if wide {
        headers.extend(["STATE SIZE", "QUOTA", "LOG+SNAPSHOTS", "DISK FREE", "VERSION", "LEVEL"]);
    }
    headers.push("ID");
    let mut table = Table::new(headers);

    let number = |number: Option<u64>| number.map_or_else(|| "-".to_owned(), |number| number.to_string());
    for member in members {
        let mut row = vec![
            member.name.clone(),
            role(member),
            member.address.clone(),
            number(member.applied),
            number(member.lag),
            state(member),
        ];
        if wide {
            let bytes = |of: fn(&rpc::Disk) -> u64| {
                let known = member.disk.as_ref().map(of);
                known.map_or_else(|| "-".to_owned(), size)
            };
            row.extend([bytes(|disk| disk.state_bytes), bytes(|disk| disk.quota_bytes)]);
            row.extend([bytes(|disk| disk.used_bytes), bytes(|disk| disk.free_bytes)]);
            row.extend([member.version.clone(), member.level.to_string()]);
        }
        row.push(format!("{:x}", member.id));
        table.row(row);
    }
    table.to_text(true)
}

fn role(member: &rpc::Member) -> String {
    if member.standby && member.role == "learner" {
        "standby".to_owned()
    } else {
        member.role.clone()
    }
}

/// State of a server; if it does not respond, with the time since its last message to the leader.
fn state(member: &rpc::Member) -> String {
    match member.stuck_cause() {
        _ if member.stuck.is_empty() => {}
        rpc::StuckCause::DiskStalled => return "disk stalled".to_owned(),
        rpc::StuckCause::LogFailed => return "log failed".to_owned(),
        rpc::StuckCause::NoRoom | rpc::StuckCause::Unspecified => return "no room".to_owned(),
    }
    if member.away.is_empty() {
        if member.is_cut_off() {
            return "cut off".to_owned();
        }
        // The error of a rejected write says how to proceed.
        return if member.is_at_quota() {
            "quota reached"
        } else {
            "active"
        }
        .to_owned();
    }
    match member.silent_ms {
        // The leader reaches this member, but the server that answered the request does not.
        Some(_) if member.active => "unreachable".to_owned(),
        Some(silent) => format!(
            "away for {}",
            age::human(i64::try_from(silent / 1000).unwrap_or(i64::MAX))
        ),
        None => "away".to_owned(),
    }
}

/// Returns a server in the format of `-o json`.
pub fn to_json(member: &rpc::Member) -> Value {
    let disk = member.disk.as_ref();
    let disk = disk.map(|disk| {
        json!({"usedBytes": disk.used_bytes, "freeBytes": disk.free_bytes,
        "stateBytes": disk.state_bytes, "quotaBytes": disk.quota_bytes})
    });
    let snapshots = member.snapshots.as_ref().map(|taken| {
        json!({"location": taken.location, "encrypted": taken.encrypted, "intervalSeconds": taken.interval_seconds,
        "keyFile": (!taken.key_file.is_empty()).then_some(&taken.key_file), "onOwnDisk": taken.on_own_disk,
        "ageSeconds": taken.age_seconds, "failure": (!taken.failure.is_empty()).then_some(&taken.failure)})
    });
    let reachable = member.away.is_empty();
    json!({"id": member.id, "name": member.name, "role": member.role, "standby": member.standby, "address": member.address,
        "applied": member.applied, "lag": member.lag, "active": member.active, "reachable": reachable,
        "away": (!reachable).then_some(&member.away), "silentMillis": member.silent_ms,
        "stuck": (!member.stuck.is_empty()).then_some(&member.stuck), "disk": disk, "snapshots": snapshots,
        "historyProblem": (!member.history_problem.is_empty()).then_some(&member.history_problem),
        "version": member.version, "level": member.level})
}

fn leader(found: &rpc::StatusResponse) -> String {
    let leader = found.members.iter().find(|member| member.id == found.leader);
    leader.map_or_else(|| "none".to_owned(), |leader| leader.name.clone())
}

/// Returns the feature level that all servers support.
fn next_level(members: &[rpc::Member]) -> Option<u32> {
    members.iter().map(|member| member.level).min()
}

/// Returns the servers that do not support the newest feature level yet.
fn behind(members: &[rpc::Member]) -> Vec<&str> {
    let newest = members.iter().map(|member| member.level).max().unwrap_or(0);
    let old = members.iter().filter(|member| member.level < newest);
    old.map(|member| member.name.as_str()).collect()
}

fn features(level: u32, members: &[rpc::Member]) -> String {
    let newest = members.iter().map(|member| member.level).max().unwrap_or(level);
    match behind(members).as_slice() {
        _ if newest <= level => format!("level {level}"),
        [] => format!("level {level}, about to rise to {newest}"),
        behind => format!(
            "level {level}; {newest} once {} {} a newer build",
            behind.join(", "),
            if behind.len() == 1 { "has" } else { "have" }
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(name: &str, level: u32) -> rpc::Member {
        rpc::Member {
            name: name.to_owned(),
            level,
            ..rpc::Member::default()
        }
    }

    #[test]
    fn jumps_of_the_time_and_clocks_that_differ_are_named() {
        let with_clock = |name, clock_ms| rpc::Member {
            clock_ms,
            ..member(name, 1)
        };
        let found = rpc::StatusResponse {
            time_ms: Some(3_600_000),
            time_jump: Some(rpc::TimeJump {
                by_ms: -14_399_990,
                ago_ms: 30_000,
            }),
            members: vec![
                with_clock("s1", Some(3_601_000)),
                with_clock("s2", Some(0)),
                with_clock("s3", None),
            ],
            ..rpc::StatusResponse::default()
        };
        let (now, warnings) = time(&found, 3_660_000).unwrap();
        assert_eq!(now, "1970-01-01T01:00:00Z");
        let expected = [
            "the cluster's time was set back by 4h, 30s ago",
            "server s2 is 60m behind the cluster's time: synchronise the clocks",
            "this machine is 60s ahead of the cluster's time: synchronise the clocks",
        ];
        assert_eq!(warnings, expected);
        assert_eq!(time(&rpc::StatusResponse::default(), 0), None);
    }

    #[test]
    fn the_servers_that_keep_the_level_low_are_named() {
        assert_eq!(features(2, &[member("s1", 2), member("s2", 2)]), "level 2");
        assert_eq!(features(1, &[member("s1", 2)]), "level 1, about to rise to 2");
        let mixed = [member("s1", 3), member("s2", 2), member("s3", 3)];
        assert_eq!(features(2, &mixed), "level 2; 3 once s2 has a newer build");
    }

    #[test]
    fn it_says_since_when_one_is_away() {
        let mut away = member("s1", 1);
        assert_eq!(state(&away), "active");
        (away.lag, away.silent_ms) = (Some(7), Some(4000));
        assert_eq!(state(&away), "cut off");
        away.away = "connection refused".to_owned();
        away.silent_ms = Some(125_000);
        assert_eq!(state(&away), "away for 2m5s");
        away.active = true;
        assert_eq!(state(&away), "unreachable");
        away.stuck = "full".to_owned();
        assert_eq!(state(&away), "no room");
        away.set_stuck_cause(rpc::StuckCause::DiskStalled);
        assert_eq!(state(&away), "disk stalled");
    }
}
