//! `plugin replay`: runs scheduler plugins on a recording or on the pods of a snapshot, without a cluster.
use crate::{
    args::ReplayArgs,
    component,
    figures::{self, micros},
    plugin_test::harness::Component,
};
use anyhow::{Context, Result, anyhow, bail};
use sampan_api::rpc::PlacedAnew;
use sampan_manifests::json::pretty;
use sampan_output::{Table, formats::Format};
use sampan_printers::columns::{or_none, short_digest};
use sampan_replay::{self as replay, Compared, Difference, Recording, Replayable, Scenario, SimulationResult};
use sampan_sandbox::Precompiled;
use serde_json::{Value, json};
use std::{path::Path, process::ExitCode};

/// Maximum number of decisions without `-o wide`.
const FEW: usize = 20;

/// Built-in scheduler plugins.
const BUILT_IN: [&str; 3] = ["scheduler", "spread", "binpack"];

/// A loaded scheduler plugin.
struct Policy {
    name: String,
    digest: String,
    component: Component,
}

/// Comparison of a plugin's decisions with a recording.
struct Replayed<'a> {
    policy: &'a Policy,
    compared: Compared,
}

/// `key_dir` has the user's key for snapshots.
///
/// # Errors
/// If a file cannot be read, or a plugin fails.
pub fn run(args: &ReplayArgs, key_dir: Option<&Path>, precompiled: Precompiled) -> Result<ExitCode> {
    let source = replay::read(&args.from, &args.slot, key_dir)?;
    let recording = match &source {
        Replayable::Recording(recording) => Some(&**recording),
        Replayable::Snapshot(_) if args.check => {
            bail!("--check needs a recording (`sampan plugin record`): a snapshot has no decisions")
        }
        Replayable::Snapshot(_) => None,
    };

    let load = |named, config| policy(named, config, recording, precompiled);
    let mut policies = vec![load(args.policy.as_str(), args.plugin_config.as_deref())?];
    if let Some(other) = &args.against {
        policies.push(load(other.as_str(), args.against_config.as_deref())?);
    }

    let [first, rest @ ..] = policies.as_mut_slice() else {
        return Ok(ExitCode::FAILURE);
    };
    for (number, other) in rest
        .iter_mut()
        .enumerate()
        .filter(|(_, other)| other.name == first.name)
    {
        // The same plugin with two configs gets two names.
        other.name = format!("{}-{}", other.name, number + 2);
    }

    let mut replayed = Vec::new();
    if let Some(recording) = recording {
        for policy in &policies {
            let compared = replay::compare(recording, policy.component.plugin()?).context(policy.name.clone())?;
            replayed.push(Replayed { policy, compared });
        }
    }

    let scenario = match (&source, replayed.first()) {
        (Replayable::Snapshot(scenario), _) => &**scenario,
        (Replayable::Recording(_), Some(replayed)) => &replayed.compared.scenario,
        (Replayable::Recording(_), None) => return Ok(ExitCode::FAILURE),
    };
    let report = ReplayReport::new(scenario, &policies, recording)?;

    match args.output.clone().unwrap_or_default() {
        Format::Json => println!("{}", pretty(&report.value(args, recording, &replayed))),
        Format::Yaml => print!(
            "{}",
            sampan_manifests::yaml::to_text(&report.value(args, recording, &replayed))?
        ),
        format @ (Format::Table | Format::Wide) => {
            print!("{}", report.text(args, recording, &replayed, format == Format::Wide));
        }
        _ => bail!("unsupported output format: use wide, json or yaml"),
    }

    let differs = replayed.iter().any(|one| !one.compared.all_the_same());
    Ok(if args.check && differs {
        ExitCode::FAILURE
    } else {
        ExitCode::SUCCESS
    })
}

/// Loads a plugin from a file, or a built-in one by name.
fn policy(
    named: &str,
    config: Option<&str>,
    recording: Option<&Recording>,
    precompiled: Precompiled,
) -> Result<Policy> {
    let path = Path::new(named);
    let bytes = if BUILT_IN.contains(&named) && !path.exists() {
        sampan_builtin::component(sampan_builtin::PLUGINS, named)
            .unwrap_or_default()
            .to_vec()
    } else {
        component::read(path).with_context(|| {
            format!(
                "\"{named}\" is neither a plugin file nor one of {}",
                BUILT_IN.join(", ")
            )
        })?
    };
    let digest = sampan_sandbox::digest_of(&bytes);
    let recorded = recording.filter(|recording| recording.header.digest == digest);
    let config = match (config, recorded) {
        (Some(config), _) => component::config(config)?,
        (None, Some(recording)) if !recording.header.config.is_null() => recording.header.config.to_string(),
        (None, _) => "{}".to_owned(),
    };
    let component = Component::load(&bytes, &config, precompiled).with_context(|| named.to_owned())?;
    Ok(Policy {
        name: component.name().to_owned(),
        digest,
        component,
    })
}

/// Placements of all pods by each plugin, and their statistics.
struct ReplayReport<'a> {
    scenario: &'a Scenario,
    names: Vec<&'a str>,
    digests: Vec<&'a str>,
    outcomes: Vec<SimulationResult>,
    anew: PlacedAnew,
}

impl<'a> ReplayReport<'a> {
    fn new(scenario: &'a Scenario, policies: &'a [Policy], recording: Option<&Recording>) -> Result<Self> {
        let mut placed = Vec::new();
        for policy in policies {
            let outcome = replay::simulate_placement(scenario, policy.component.plugin()?);
            let outcome = outcome.map_err(|error| anyhow!("{}: {error}", policy.name))?;
            placed.push((policy.name.as_str(), Ok(outcome)));
        }
        let mut anew = replay::to_message(scenario, &placed);
        if recording.is_some() {
            // The placement is at the end of the recording, whose revision is unknown.
            anew.revision = 0;
        }
        Ok(ReplayReport {
            scenario,
            names: placed.iter().map(|(name, _)| *name).collect(),
            digests: policies.iter().map(|policy| policy.digest.as_str()).collect(),
            outcomes: placed.into_iter().filter_map(|(_, outcome)| outcome.ok()).collect(),
            anew,
        })
    }

    fn text(&self, args: &ReplayArgs, recording: Option<&Recording>, replayed: &[Replayed<'_>], wide: bool) -> String {
        let mut text = String::new();
        if let Some(recording) = recording {
            text.push_str(&headline(&args.from, recording));
        }
        for one in replayed {
            text.push_str(&decisions(one));
            text.push_str(&differences(&one.compared.differences, &one.policy.name, wide));
        }
        if self.scenario.pods.is_empty() {
            text.push_str("No figures: none of the requested pods exists at the end of the recording.\n");
            return text;
        }
        text.push_str(&format!(
            "{}\n{}",
            figures::heading(&self.anew),
            figures::table(&self.anew)
        ));
        text.push_str(&self.elsewhere(wide));
        text
    }

    /// Formats the pods that the two plugins place on different nodes.
    fn elsewhere(&self, wide: bool) -> String {
        let (Some(one), Some(other)) = (self.outcomes.first(), self.outcomes.get(1)) else {
            return String::new();
        };
        let pairs = self.scenario.pods.iter().zip(one.answers.iter().zip(&other.answers));
        let moved: Vec<_> = pairs.filter(|(_, (one, other))| one.node != other.node).collect();
        let shown = if wide { moved.len() } else { moved.len().min(FEW) };
        let mut table = Table::new(headers(["POD", "NOW"], &self.names, wide));
        for (pod, (one, other)) in moved.iter().take(shown) {
            let why = if other.node.is_empty() { &other.why } else { &one.why };
            let mut row = vec![
                pod.name.clone(),
                or_none(&pod.on),
                or_none(&one.node),
                or_none(&other.node),
            ];
            row.extend(wide.then(|| or_none(why)));
            table.row(row);
        }
        format!(
            "{} of {} pods are on another node{}\n{}",
            moved.len(),
            self.scenario.pods.len(),
            more(shown, moved.len()),
            if shown > 0 { table.to_text(true) } else { String::new() }
        )
    }

    fn value(&self, args: &ReplayArgs, recording: Option<&Recording>, replayed: &[Replayed<'_>]) -> Value {
        let pods = self.scenario.pods.iter().enumerate().map(|(at, pod)| {
            let answers = self.outcomes.iter().filter_map(|outcome| outcome.answers.get(at));
            let places = answers.map(|answer| json!({"node": answer.node, "why": answer.why}));
            json!({"name": pod.name, "now": pod.on, "places": places.collect::<Vec<_>>()})
        });
        let policies = self.names.iter().zip(&self.digests);
        json!({
            "kind": "Replay", "from": args.from.display().to_string(),
            "recording": recording.map(|recording| json!({
                "header": recording.header, "decisions": recording.decisions(), "ended": recording.end.why,
            })),
            "policies": policies.map(|(name, digest)| json!({"name": name, "digest": digest})).collect::<Vec<_>>(),
            "replayed": replayed.iter().map(compared).collect::<Vec<_>>(),
            "placedAnew": figures::value(&self.anew),
            "pods": pods.collect::<Vec<_>>(),
        })
    }
}

fn compared(one: &Replayed<'_>) -> Value {
    let difference = |one: &Difference| json!({"line": one.line, "pod": one.pod, "recorded": one.recorded, "said": one.replayed, "why": one.why});
    let all = &one.compared;
    json!({
        "policy": one.policy.name, "decisions": all.decisions, "allTheSame": all.all_the_same(),
        "preemptions": all.preemptions, "recordedPreemptions": all.recorded_preemptions,
        "microsEach": all.took.micros_each(all.decisions),
        "recordedMicrosEach": all.recorded_took.micros_each(all.decisions),
        "differences": all.differences.iter().map(difference).collect::<Vec<_>>(),
    })
}

fn headline(file: &Path, recording: &Recording) -> String {
    let header = &recording.header;
    let early = match recording.end.why.as_str() {
        "" => String::new(),
        why => format!("; ended early: {why}"),
    };
    format!(
        "{}: {} decisions of {} ({}), slot {}, cluster {}{early}\n",
        file.display(),
        recording.decisions(),
        header.policy,
        short_digest(&header.digest),
        header.slot,
        header.cluster
    )
}

/// Formats the comparison of a plugin's decisions with the recorded ones, as one line.
fn decisions(one: &Replayed<'_>) -> String {
    let all = &one.compared;
    let how = match (all.differences.len(), all.forms) {
        (0, 0) => "all as recorded, byte for byte".to_owned(),
        (0, forms) => format!("the same placements, but {forms} responses of another form"),
        (differ, _) => format!("{differ} differ from the recording"),
    };
    format!(
        "{}: {} decisions, {how}; {} each (recorded: {}), {} preemptions (recorded: {})\n",
        one.policy.name,
        all.decisions,
        micros(all.took.micros_each(all.decisions)),
        micros(all.recorded_took.micros_each(all.decisions)),
        all.preemptions,
        all.recorded_preemptions
    )
}

fn differences(all: &[Difference], policy: &str, wide: bool) -> String {
    if all.is_empty() {
        return String::new();
    }
    let shown = if wide { all.len() } else { all.len().min(FEW) };
    let mut table = Table::new(headers(["LINE", "POD"], &["RECORDED", policy], wide));
    for one in all.iter().take(shown) {
        let mut row = vec![
            one.line.to_string(),
            one.pod.clone(),
            or_none(&one.recorded),
            or_none(&one.replayed),
        ];
        row.extend(wide.then(|| or_none(&one.why)));
        table.row(row);
    }
    let more = more(shown, all.len());
    let more = more.trim_start_matches("; ");
    let more = if more.is_empty() {
        String::new()
    } else {
        format!("{more}\n")
    };
    format!("{}{more}\n", table.to_text(true))
}

fn headers(first: [&str; 2], names: &[&str], wide: bool) -> Vec<String> {
    let all = first.iter().chain(names).chain(wide.then_some(&"WHY"));
    all.map(|text| (*text).to_owned()).collect()
}

fn more(shown: usize, all: usize) -> String {
    if shown < all {
        format!("; the first {shown} of {all} (-o wide shows all)")
    } else {
        String::new()
    }
}
