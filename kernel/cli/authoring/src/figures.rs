//! Placement statistics: the current placement of pods beside that of one or two policies.
use sampan_api::rpc::{PlacedAnew, PlacementFigures};
use sampan_output::{Table, progress::size};
use serde_json::{Value, json};

/// Meaning of the figures, for `--help`.
pub const MEANING: &str =
    "Figures: each plugin schedules the pods again from scratch, in a simulation on the existing nodes, so its \
    decisions build on each other. Pods of other schedulers and terminating pods stay where they are. Preempted pods \
    are scheduled again at the end.
  waiting         pods that fit on no node
  preempted       N for M: N pods were preempted to make room for M pods
  refused         decisions that the server would refuse (resources, taints)
  nodes in use    schedulable nodes with pods, of all schedulable nodes
  cpu, memory     requested share of a schedulable node: mean ± deviation
  fragmented      share of the free CPU or memory that is on nodes where a
                  large pod (90th percentile of requests) does not fit
  per node, zone  standard deviation of the number of pods";

/// Formats the heading of the table.
pub fn heading(all: &PlacedAnew) -> String {
    let stay = match all.staying {
        0 => String::new(),
        count => format!("; {count} others stay where they are"),
    };
    let of = match all.revision {
        0 => "at the end of the recording".to_owned(),
        revision => format!("revision {revision}"),
    };
    format!(
        "All {} pods placed anew ({of}{stay}). A large pod requests {}m CPU and {}:",
        all.pods,
        all.large_milli_cpu,
        size(all.large_memory)
    )
}

/// Formats the table, and the errors of policies without figures.
pub fn table(all: &PlacedAnew) -> String {
    let good: Vec<&PlacementFigures> = all.figures.iter().filter(|one| one.problem.is_empty()).collect();
    let headers = good.iter().map(|one| match one.of.as_str() {
        "now" => "NOW".to_owned(),
        name => name.to_owned(),
    });
    let mut table = Table::new(std::iter::once("FIGURE".to_owned()).chain(headers));
    for (name, figure) in ROWS {
        let cells = good.iter().map(|one| figure(one));
        table.row(std::iter::once((*name).to_owned()).chain(cells));
    }
    let mut text = table.to_text(true);
    for one in all.figures.iter().filter(|one| !one.problem.is_empty()) {
        text.push_str(&format!("{} has no figures: {}\n", one.of, one.problem));
    }
    text
}

type Row = (&'static str, fn(&PlacementFigures) -> String);

const ROWS: &[Row] = &[
    ("placed", |one| one.placed.to_string()),
    ("waiting", |one| one.waiting.to_string()),
    ("preempted", |one| match one.of.as_str() {
        "now" => "<none>".to_owned(),
        _ => format!("{} for {}", one.victims, one.preemptors),
    }),
    ("refused", |one| one.refused.to_string()),
    ("nodes in use", |one| format!("{} of {}", one.used_nodes, one.nodes)),
    ("cpu", |one| mean(one.cpu_mean, one.cpu_deviation)),
    ("memory", |one| mean(one.memory_mean, one.memory_deviation)),
    ("cpu fragmented", |one| format!("{:.1} %", one.cpu_fragmented)),
    ("memory fragmented", |one| format!("{:.1} %", one.memory_fragmented)),
    ("pods per node ±", |one| format!("{:.1}", one.pods_on_node_deviation)),
    ("pods per zone ±", |one| match one.zones {
        0 => "<none>".to_owned(),
        _ => format!("{:.1}", one.pods_in_zone_deviation),
    }),
    ("time each", |one| match one.of.as_str() {
        "now" => "<none>".to_owned(),
        _ => micros(one.micros_each),
    }),
];

fn mean(mean: f64, deviation: f64) -> String {
    format!("{mean:.1} % ± {deviation:.1}")
}

/// Formats the time per decision.
pub fn micros(micros: f64) -> String {
    format!("{micros:.1} µs")
}

/// Returns all figures as JSON.
pub fn value(all: &PlacedAnew) -> Value {
    let of = |one: &PlacementFigures| {
        if one.problem.is_empty() {
            json!({
                "of": one.of, "placed": one.placed, "waiting": one.waiting, "preemptors": one.preemptors,
                "victims": one.victims, "refused": one.refused, "nodes": one.nodes, "usedNodes": one.used_nodes,
                "cpu": {"mean": one.cpu_mean, "deviation": one.cpu_deviation, "fragmented": one.cpu_fragmented},
                "memory": {"mean": one.memory_mean, "deviation": one.memory_deviation, "fragmented": one.memory_fragmented},
                "podsPerNodeDeviation": one.pods_on_node_deviation, "podsPerZoneDeviation": one.pods_in_zone_deviation,
                "zones": one.zones, "microsEach": one.micros_each,
            })
        } else {
            json!({"of": one.of, "problem": one.problem})
        }
    };
    json!({
        "revision": all.revision, "pods": all.pods, "staying": all.staying, "elsewhere": all.elsewhere,
        "largePod": {"milliCpu": all.large_milli_cpu, "memory": all.large_memory},
        "figures": all.figures.iter().map(of).collect::<Vec<_>>(),
    })
}
