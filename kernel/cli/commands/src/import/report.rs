//! The report of an import, as text and as JSON.
use super::{
    item::{Fate, Item, Outcome},
    plan::{ImportPlan, Section},
};
use ipnet::IpNet;
use sampan_output::terminal::printable;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// The objects that a finding names without `-o wide`.
const MAX_NAMED: usize = 4;

fn fate(item: &Item) -> &'static str {
    match item.fate {
        _ if item.moves() && !item.held_by.is_empty() => "held back",
        Fate::Unchanged => "unchanged",
        Fate::Translated => "translated",
        Fate::Replaced(_) => "replaced",
        Fate::Derived => "made anew by the cluster",
        Fate::Fails | Fate::Refused => "not copied",
    }
}

fn outcome(outcome: Outcome) -> &'static str {
    match outcome {
        Outcome::Created => "created",
        Outcome::Changed => "changed",
        Outcome::Existed => "already there",
        Outcome::Differs => "there with other content",
        Outcome::Waits => "waiting for a run without --hold",
        Outcome::Failed => "failed",
    }
}

fn title(section: Section) -> &'static str {
    match section {
        Section::Translated => "Translated",
        Section::Replaced => "Replaced by Sampan",
        Section::Attention => "Needs attention",
        Section::WillNotWork => "Will not work",
        Section::Accepted => "Accepted",
        Section::Differs => "There with other content",
        Section::Held => "Held back",
        Section::Failed => "Failed",
    }
}

fn install_line(plan: &ImportPlan) -> String {
    let ranges = |flag: &str, all: &[IpNet]| {
        let all = Vec::from_iter(all.iter().map(ToString::to_string));
        (!all.is_empty()).then(|| format!("{flag} {}", all.join(",")))
    };
    let ranges = [
        ranges("--cluster-cidr", &plan.pod_ranges),
        ranges("--service-cidr", &plan.service_ranges),
    ];
    let words = ["sampan install".to_owned()]
        .into_iter()
        .chain(ranges.into_iter().flatten());
    Vec::from_iter(words.chain(plan.flags.iter().cloned())).join(" ")
}

/// Returns a text such as `3 ConfigMap, 1 Secret`.
fn counts<'a>(words: impl Iterator<Item = &'a str>) -> String {
    let mut counts = BTreeMap::<_, usize>::new();
    words.for_each(|word| *counts.entry(word).or_default() += 1);
    Vec::from_iter(counts.into_iter().map(|(word, count)| format!("{count} {word}"))).join(", ")
}

fn named<'a>(ids: impl ExactSizeIterator<Item = &'a String>, is_wide: bool) -> String {
    let more = if is_wide {
        0
    } else {
        ids.len().saturating_sub(MAX_NAMED)
    };
    let shown = ids.len() - more;
    let names = Vec::from_iter(ids.take(shown).map(String::as_str)).join(", ");
    if more == 0 {
        names
    } else {
        format!("{names} and {more} more")
    }
}

/// Returns the ids of the objects that are held back because of some others.
fn held<'a>(plan: &'a ImportPlan, causes: &BTreeSet<String>) -> Vec<&'a String> {
    let held = plan
        .items
        .iter()
        .filter(|item| item.moves() && !item.held_by.is_disjoint(causes));
    held.map(|item| &item.id).collect()
}

fn accept_flag(causes: &BTreeSet<String>) -> String {
    let quoted = causes.iter().filter_map(|cause| shlex::try_quote(cause).ok());
    format!("--accept {}", Vec::from_iter(quoted).join(","))
}

fn summary(plan: &ImportPlan) -> String {
    if !plan.is_applied {
        return "No cluster was changed. Add --apply to copy the objects.".to_owned();
    }
    let outcomes = counts(plan.items.iter().filter_map(|item| item.outcome).map(outcome));
    let outcomes = if outcomes.is_empty() {
        "none of the objects"
    } else {
        &outcomes
    };
    let verdict = if plan.is_complete() { "complete" } else { "incomplete" };
    format!("In the cluster: {outcomes}. The import is {verdict}.")
}

pub fn report_text(plan: &ImportPlan, is_wide: bool) -> String {
    let of_source = || plan.items.iter().filter(|item| !item.is_added);
    let unchanged = Vec::from_iter(of_source().filter(|item| fate(item) == "unchanged"));
    let mut lines = vec![format!(
        "Objects of the source: {} ({}).",
        of_source().count(),
        counts(of_source().map(fate))
    )];

    let is_applied = plan.is_applied;
    if !is_applied {
        lines.extend([
            String::new(),
            "Install Sampan with:".to_owned(),
            format!("  {}", install_line(plan)),
        ]);
    }
    if !unchanged.is_empty() {
        let kinds = counts(unchanged.iter().map(|item| item.any_kind()));
        lines.extend([String::new(), "Moves unchanged:".to_owned(), format!("  {kinds}")]);
        lines.extend(is_wide.then(|| format!("  {}", named(unchanged.iter().map(|item| &item.id), true))));
    }

    let mut section = None;
    for (finding, ids) in &plan.findings {
        if section.replace(finding.section) != Some(finding.section) {
            lines.extend([String::new(), format!("{}:", title(finding.section))]);
        }
        lines.push(format!("- {}", finding.message));
        let is_held = finding.section == Section::Held;
        lines.extend((!ids.is_empty()).then(|| format!("    Objects: {}", named(ids.iter(), is_wide || is_held))));
        let held = if is_held { held(plan, ids) } else { Vec::new() };
        lines.extend((!held.is_empty()).then(|| format!("    Holds:   {}", named(held.into_iter(), is_wide))));
        let mut next = finding.next.lines();
        lines.extend(next.next().map(|first| format!("    Next:    {first}")));
        lines.extend(next.map(|line| format!("             {line}")));
        lines.extend(
            finding
                .section
                .needs_acceptance()
                .then(|| format!("    Accept:  {}", accept_flag(ids))),
        );
    }

    lines.push(String::new());
    lines.push(summary(plan));
    lines.iter().map(|line| printable(line) + "\n").collect()
}

pub fn report_json(plan: &ImportPlan) -> Value {
    let object = |item: &Item| {
        json!({"id": item.id, "apiVersion": item.api_version(), "fate": fate(item), "added": item.is_added,
            "heldBy": item.held_by, "outcome": item.outcome.map(outcome)})
    };
    let findings = plan.findings.iter().map(|(finding, ids)| {
        json!({"section": finding.section, "message": finding.message, "next": finding.next, "objects": ids})
    });
    json!({"kind": "ImportReport", "complete": plan.is_complete(), "install": install_line(plan), "findings": Vec::from_iter(findings),
        "objects": Vec::from_iter(plan.items.iter().map(object))})
}
