//! `plugin diff`: compares a plugin with the active one of its slot. For schedulers and controllers it compares
//! decisions on live requests, and for schedulers also the placement of all pods; for plugins that run on nodes, the
//! tables of each node.
mod nodes;

use anyhow::{Result, bail};
use clap::Args;
use sampan_api::{
    rpc::{PluginDiff, PluginDiffRequest, PluginDiffSide, PluginDifference},
    time::Timestamp,
};
use sampan_authoring::figures::{self, micros};
use sampan_manifests::json::pretty;
use sampan_output::{Table, formats::Format, tabwriter};
use sampan_printers::columns::{or_none, short_digest};
use sampan_session::Session;
use serde_json::{Value, json};

/// Maximum number of decisions without `-o wide`.
const FEW: usize = 10;

const HELP: &str = "The leading server sends each request for a decision, such as a pod to schedule, to the active \
    plugin and to the shadow, and counts how often the two differ. The shadow's decisions are not applied, so it always \
    sees the state that the active plugin produced. To show the resulting cluster, both scheduler plugins also simulate \
    scheduling all pods from scratch, in the order of their creation; --live omits this.

Network and ingress plugins run on nodes. Each ready node starts a new instance of the plugin, validates the routes and \
    rules that it computes, and compares them with the current ones: added (+), removed (-) and changed (~) entries. \
    For an ipam plugin it compares the addresses that the node's pods would get if they started again. \
    This changes nothing on the nodes, and the plugin need not be a shadow.";

const EXAMPLES: &str = "Examples:
  sampan plugin shadow binpack && sampan plugin diff binpack
  sampan plugin diff binpack -o wide              # all differences, with their times
  sampan plugin diff binpack --live -o json
  sampan plugin diff hub-and-spoke                # a network plugin: changes on each node
  sampan plugin diff hub-and-spoke --node n2 -o wide
  sampan plugin activate binpack";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES, after_long_help = format!("{HELP}\n\n{}\n\n{EXAMPLES}", figures::MEANING))]
pub struct DiffArgs {
    /// Name of the plugin: a shadow, or any inactive plugin that runs on nodes
    name: String,
    /// Only compare on this node (plugins that run on nodes)
    #[arg(long, value_name = "NAME", conflicts_with = "live")]
    node: Option<String>,
    /// Only compare decisions on live requests
    #[arg(long)]
    live: bool,
    /// Output format: wide, yaml, json
    #[arg(short = 'o', long, value_name = "FORMAT", value_parser = Format::parse)]
    output: Option<Format>,
}

pub async fn run(args: DiffArgs, session: &Session) -> Result<()> {
    let request = PluginDiffRequest {
        name: args.name.clone(),
        what_if: !args.live,
        most: 0,
        node: args.node.clone().unwrap_or_default(),
    };
    let diff = session.once(session.plugins().diff(request)).await?;
    match args.output.unwrap_or_default() {
        Format::Json => println!("{}", pretty(&value(&diff))),
        Format::Yaml => print!("{}", sampan_manifests::yaml::to_text(&value(&diff))?),
        format @ (Format::Table | Format::Wide) => print!("{}", text(&diff, format == Format::Wide)),
        _ => bail!("unsupported output format: use wide, json or yaml"),
    }
    Ok(())
}

/// Returns the comparison of a shadow on live requests: a summary that changes only with the differences, and the whole text.
pub async fn differences(name: &str, session: &Session) -> Result<(String, String)> {
    let request = PluginDiffRequest {
        name: name.to_owned(),
        ..PluginDiffRequest::default()
    };
    let diff = session.once(session.plugins().diff(request)).await?;
    let summary = if diff.nodes.is_empty() {
        format!(
            "{} {}",
            all(&diff) > 0,
            diff.otherwise + diff.only_candidate + diff.only_active
        )
    } else {
        nodes::text(&diff, false)
    };
    Ok((summary, text(&diff, false)))
}

fn text(diff: &PluginDiff, wide: bool) -> String {
    let mut text = tabwriter::align(&head(diff), 2);
    if !diff.nodes.is_empty() {
        text.push_str(&nodes::text(diff, wide));
        return text;
    }

    let differed = diff.otherwise + diff.only_candidate + diff.only_active;
    let shown = if wide {
        diff.differences.len()
    } else {
        diff.differences.len().min(FEW)
    };
    if shown > 0 {
        text.push('\n');
        text.push_str(&table(diff, shown, wide).to_text(true));
        if differed > shown as u64 {
            let more = if wide {
                "older ones are not kept"
            } else {
                "-o wide shows more"
            };
            text.push_str(&format!("the last {shown} of {differed} differences; {more}\n"));
        }
    }

    if let Some(anew) = diff.placed_anew.as_ref().filter(|anew| anew.pods > 0) {
        text.push_str(&format!("\n{}\n{}", figures::heading(anew), figures::table(anew)));
        if anew.figures.len() == 3 && anew.figures.iter().all(|one| one.problem.is_empty()) {
            text.push_str(&format!("{} of them on another node\n", anew.elsewhere));
        }
    }
    text
}

fn head(diff: &PluginDiff) -> String {
    let digest = |digest: &str| match digest {
        "" => String::new(),
        digest => format!(" ({})", short_digest(digest)),
    };
    let mut text = format!(
        "Slot:\t{} ({})\nCandidate:\t{}{}\nActive:\t{}{}\n",
        diff.slot,
        diff.world,
        diff.candidate,
        digest(&diff.candidate_digest),
        or_none(&diff.active),
        digest(&diff.active_digest)
    );

    if !diff.nodes.is_empty() {
        text.push_str(&nodes::head(diff));
        return text;
    }

    let all = all(diff);
    if all == 0 {
        text.push_str("Decisions:\tnone compared yet: no request since the plugin became a shadow\n");
        return text;
    }

    text.push_str(&format!("Since:\t{}\n", Timestamp::from_millis(diff.since_ms)));
    if diff.world != "scheduler" {
        text.push_str(&format!(
            "Decisions:\t{all} compared: {} the same plan, {} another\n",
            diff.same, diff.otherwise
        ));
        text.push_str(&format!("Time each:\t{}\n", times(diff)));
        return text;
    }

    text.push_str(&format!(
        "Decisions:\t{all} compared: {} the same, {} elsewhere, {} placed by {} alone, {} by {} alone, {} by neither\n",
        diff.same, diff.otherwise, diff.only_candidate, diff.candidate, diff.only_active, diff.active, diff.neither
    ));
    text.push_str(&format!("Time each:\t{}\n", times(diff)));

    let side = |side: &Option<PluginDiffSide>| side.map(|side| side.preemptions).unwrap_or_default();
    text.push_str(&format!(
        "Preemptions:\t{} by {}, {} by {}\n",
        side(&diff.active_side),
        diff.active,
        side(&diff.candidate_side),
        diff.candidate
    ));
    text
}

fn times(diff: &PluginDiff) -> String {
    let of = |side: &Option<PluginDiffSide>| micros(side.map(|side| side.micros_each).unwrap_or_default());
    format!(
        "{} {}, {} {}",
        of(&diff.active_side),
        diff.active,
        of(&diff.candidate_side),
        diff.candidate
    )
}

fn all(diff: &PluginDiff) -> u64 {
    diff.same + diff.otherwise + diff.only_candidate + diff.only_active + diff.neither
}

fn table(diff: &PluginDiff, shown: usize, wide: bool) -> Table {
    let who = if diff.world == "scheduler" { "POD" } else { "OBJECT" };
    let mut headers = vec![who.to_owned(), diff.active.clone(), diff.candidate.clone()];
    let has_why = wide || diff.differences.iter().take(shown).any(|one| !one.why.is_empty());
    headers.extend(wide.then(|| "AT".to_owned()));
    headers.extend(has_why.then(|| "WHY".to_owned()));
    let mut table = Table::new(headers);
    for one in diff.differences.iter().take(shown) {
        let mut row = vec![object(one), or_none(&one.active), or_none(&one.candidate)];
        row.extend(wide.then(|| Timestamp::from_millis(one.at_ms).to_string()));
        row.extend(has_why.then(|| or_none(&one.why)));
        table.row(row);
    }
    table
}

fn object(one: &PluginDifference) -> String {
    let path = match one.namespace.as_str() {
        "" => one.name.clone(),
        namespace => format!("{namespace}/{}", one.name),
    };
    match one.resource.as_str() {
        "pods" => path,
        resource => format!("{resource} {path}"),
    }
}

/// Returns a comparison in the format of `-o json`.
pub fn value(diff: &PluginDiff) -> Value {
    if !diff.nodes.is_empty() {
        return nodes::value(diff);
    }

    let side = |name: &str, digest: &str, side: &Option<PluginDiffSide>| {
        let side = side.unwrap_or_default();
        json!({
            "name": name, "digest": digest, "decisions": side.decisions, "preemptions": side.preemptions,
            "microsEach": side.micros_each,
        })
    };
    let difference = |one: &PluginDifference| {
        json!({
            "resource": one.resource, "namespace": one.namespace, "name": one.name, "active": one.active,
            "candidate": one.candidate, "why": one.why, "at": Timestamp::from_millis(one.at_ms).to_string(),
        })
    };

    let since = (diff.since_ms > 0).then(|| Timestamp::from_millis(diff.since_ms).to_string());
    json!({
        "kind": "PluginDiff", "world": diff.world, "slot": diff.slot, "since": since,
        "candidate": side(&diff.candidate, &diff.candidate_digest, &diff.candidate_side),
        "active": side(&diff.active, &diff.active_digest, &diff.active_side),
        "decisions": {
            "compared": all(diff), "same": diff.same, "otherwise": diff.otherwise, "onlyCandidate": diff.only_candidate,
            "onlyActive": diff.only_active, "neither": diff.neither,
        },
        "differences": diff.differences.iter().map(difference).collect::<Vec<_>>(),
        "placedAnew": diff.placed_anew.as_ref().map(figures::value),
    })
}
