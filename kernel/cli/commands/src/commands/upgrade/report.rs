//! Runs the checks, and formats what they find for people and for `-o json`.
use super::{
    checks::{self, Check, Finding},
    inventory::Inventory,
};
use crate::object_names::{short, some_of, with_key};
use sampan_api::{FEATURE_LEVEL, version};
use sampan_manifests::doc::Doc;
use sampan_output::terminal::{self, Color};
use serde_json::{Value, json};

/// Limit of the objects that the text names for one change.
const MAX_NAMED: usize = 20;

/// What no client can read.
const BLIND_SPOTS: &str =
    "the flags and firewalls of nodes, and what scripts and applications rely on: read CHANGELOG.md";

pub struct Report {
    from: String,
    /// The nodes that are left once all servers are upgraded.
    behind: Vec<String>,
    /// The harmful ones come last.
    changes: Vec<(&'static Check, Vec<Finding>)>,
    not_checked: Vec<String>,
}

impl Report {
    pub fn of(inventory: &Inventory) -> Self {
        let mut report = Report {
            from: inventory.status.version.clone(),
            behind: Vec::new(),
            changes: Vec::new(),
            not_checked: Vec::new(),
        };
        let is_behind = |node: &&Doc| checks::agent_level(node).is_some_and(|level| level < FEATURE_LEVEL);
        if inventory.status.level >= FEATURE_LEVEL {
            report.behind.extend(
                inventory
                    .all("nodes")
                    .filter(is_behind)
                    .map(|node| node.name().to_owned()),
            );
            if report.behind.is_empty() {
                return report;
            }
        }

        let found = checks::all().map(|check| (check, (check.find)(inventory)));
        report
            .changes
            .extend(found.filter(|(_, findings)| !findings.is_empty()));
        report.changes.sort_by_key(|(check, _)| check.is_harmful);

        report.not_checked.clone_from(&inventory.unread);
        report.not_checked.push(BLIND_SPOTS.to_owned());
        report
    }

    pub fn is_harmful(&self) -> bool {
        self.changes.iter().any(|(check, _)| check.is_harmful)
    }

    /// `docs/reference/plan.md` describes the fields.
    pub fn value(&self) -> Value {
        let object = |finding: &Finding| with_key(&(&finding.key).into(), json!({"detail": finding.detail}));
        let changes = self.changes.iter().map(|(check, findings)| {
            json!({"type": check.name, "harmful": check.is_harmful, "message": check.change, "step": check.step,
                "objects": Value::from_iter(findings.iter().map(object))})
        });
        json!({
            "from": self.from,
            "to": version::full(),
            "nodesLeft": self.behind,
            "harmful": self.is_harmful(),
            "changes": Value::from_iter(changes),
            "notChecked": self.not_checked,
        })
    }

    pub fn text(&self) -> String {
        let title = if self.behind.is_empty() {
            format!("Upgrade from {} to {}", self.from, version::full())
        } else {
            let nodes = some_of(&self.behind);
            format!(
                "The servers run {}, and their changes are in force. These nodes are left: {nodes}",
                self.from
            )
        };
        let mut lines = vec![(Color::Plain, title)];
        for (check, findings) in &self.changes {
            lines.push((Color::Plain, String::new()));
            lines.extend(lines_of(check, findings));
        }

        lines.push((Color::Plain, String::new()));
        lines.extend(
            self.not_checked
                .iter()
                .map(|what| (Color::Dim, format!("not checked: {what}"))),
        );

        let harmful = self.changes.iter().filter(|(check, _)| check.is_harmful);
        let verdict = match Vec::from_iter(harmful.map(|(check, _)| check.name.to_owned())) {
            names if names.is_empty() => "No harm found.".to_owned(),
            names => format!("Harm by {}.", some_of(&names)),
        };
        lines.push((Color::Plain, format!("{verdict} Nothing was changed.")));

        let line = |(colour, line): (Color, String)| {
            let colour = if terminal::colours() { colour } else { Color::Plain };
            terminal::paint(colour, &line.replace(char::is_control, " ")) + "\n"
        };
        lines.into_iter().map(line).collect()
    }
}

fn lines_of(check: &Check, findings: &[Finding]) -> Vec<(Color, String)> {
    let colour = if check.is_harmful { Color::Bad } else { Color::Plain };
    let mut lines = vec![(colour, format!("{}: {}", check.name, check.change))];

    for Finding { key, detail } in findings.iter().take(MAX_NAMED) {
        let separator = if detail.is_empty() { "" } else { ": " };
        lines.push((Color::Plain, format!("  {}{separator}{detail}", short(&key.into(), ""))));
    }
    if findings.len() > MAX_NAMED {
        let more = findings.len() - MAX_NAMED;
        lines.push((Color::Dim, format!("  and {more} more, which -o yaml lists")));
    }

    lines.push((Color::Plain, format!("  Step: {}", check.step)));
    lines
}
