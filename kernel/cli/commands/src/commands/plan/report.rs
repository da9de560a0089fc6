//! Formats the report of a plan, for people and for `-o json`.
use crate::object_names::{short, some_of, with_key};
use sampan_api::rpc::{self, Effect, PlanReport};
use sampan_output::terminal::{self, Color};
use serde_json::{Value, json};

/// A longer name takes the room of its own line only.
const MAX_NAME_WIDTH: usize = 44;

/// Returns the report with the results of its steps. `docs/reference/plan.md` describes the fields.
pub fn value(report: &PlanReport, steps: Vec<Value>) -> Value {
    let keyed = |key: &Option<rpc::Key>, fields| with_key(&key.clone().unwrap_or_default(), fields);
    let effects = report.effects.iter().map(|effect| {
        let fields =
            json!({"type": effect.r#type, "message": effect.message, "harmful": effect.harmful, "pods": effect.pods});
        keyed(&effect.key, fields)
    });
    let workloads = report.workloads.iter().map(|counts| {
        let fields = json!({"podsBefore": counts.pods_before, "podsAfter": counts.pods_after,
            "readyBefore": counts.ready_before, "readyAfter": counts.ready_after, "leastReady": counts.least_ready});
        keyed(&counts.key, fields)
    });
    let deleted = report.deleted.iter().map(|key| with_key(key, Value::Null));
    json!({
        "revision": report.revision,
        "harmful": report.harmful,
        "incomplete": Some(&report.incomplete).filter(|why| !why.is_empty()),
        "steps": steps,
        "effects": Value::from_iter(effects),
        "workloads": Value::from_iter(workloads),
        "deleted": Value::from_iter(deleted),
        "hidden": report.hidden,
        "notSimulated": report.not_simulated,
    })
}

/// Returns a line for each object with its effects, the harmful ones last, then the blind spots and the verdict.
pub fn text(report: &PlanReport, namespace: &str, has_errors: bool) -> String {
    let is_harmed = |effects: &[Effect]| effects.iter().any(|effect| effect.harmful);
    let named = |effects: &[Effect]| short(&effects[0].key.clone().unwrap_or_default(), namespace);
    let objects = report.effects.chunk_by(|one, other| one.key == other.key);
    let mut objects: Vec<_> = objects
        .map(|effects| (is_harmed(effects), named(effects), effects))
        .collect();
    objects.sort_by_key(|(is_harmed, ..)| *is_harmed);

    let widths = objects.iter().map(|(_, name, _)| name.chars().count());
    let width = widths.filter(|width| *width <= MAX_NAME_WIDTH).max().unwrap_or(0);
    let mut lines = vec![(Color::Plain, String::new())];
    for (is_harmed, name, effects) in &objects {
        let messages: Vec<&str> = effects.iter().map(|effect| &*effect.message).collect();
        let colour = if *is_harmed { Color::Bad } else { Color::Plain };
        lines.push((colour, format!("{name:width$}   {}", messages.join("; "))));
        for effect in effects.iter().filter(|effect| !effect.pods.is_empty()) {
            if effect.key.as_ref().is_some_and(|key| key.resource != "pods") {
                let what = role_of_pods(&effect.r#type);
                let pods = some_of(&effect.pods);
                lines.push((Color::Dim, format!("{:width$}   {what}: {pods}", "")));
            }
        }
    }

    if report.hidden > 0 {
        let hidden = format!("effects on objects that you may not read: {}", report.hidden);
        lines.push((Color::Doubtful, hidden));
    }
    let blind_spots = report.not_simulated.iter();
    lines.extend(blind_spots.map(|what| (Color::Dim, format!("not simulated: {what}"))));
    let is_incomplete = !report.incomplete.is_empty();
    if is_incomplete {
        let why = format!(
            "incomplete: the plan has stopped, because {}; the change may do more, also to data",
            report.incomplete
        );
        lines.push((Color::Doubtful, why));
    }

    let harmed = objects.into_iter().filter(|(is_harmed, ..)| *is_harmed);
    let harmed: Vec<String> = harmed.map(|(_, name, _)| name).collect();
    let verdict = match (report.harmful, harmed.is_empty()) {
        (true, false) if is_incomplete => format!("Harm to {}, and maybe to more.", some_of(&harmed)),
        (true, false) => format!("Harm to {}.", some_of(&harmed)),
        (true, true) => "Harm to objects that you may not read.".to_owned(),
        _ if has_errors => "The effects of the steps that failed are missing.".to_owned(),
        _ if is_incomplete => "Whether there is harm is unknown.".to_owned(),
        _ => "No harm found.".to_owned(),
    };
    lines.push((Color::Plain, format!("{verdict} Nothing was changed.")));

    let line = |(colour, line): (Color, String)| {
        let colour = if terminal::colours() { colour } else { Color::Plain };
        terminal::paint(colour, &line.replace(char::is_control, " ")) + "\n"
    };
    lines.into_iter().map(line).collect()
}

/// Returns what happens to the pods that an effect of this type names.
fn role_of_pods(effect: &str) -> &'static str {
    match effect {
        "Pods" => "ending",
        "Preempted" => "preempted",
        "BudgetBlocks" => "blocked",
        _ => "pods",
    }
}
