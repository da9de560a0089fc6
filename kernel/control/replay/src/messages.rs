//! Converts the simulated placements of a scenario to protocol messages.
use super::{Figures, PodSimulationResult, Scenario, SimulationError, SimulationResult};
use sampan_api::rpc::{PlacedAnew, PlacementFigures};

/// Returns the figures of the current placement and of each simulated one, or its error. `elsewhere` compares the first
/// two simulations.
pub fn to_message(scenario: &Scenario, placed: &[(&str, Result<SimulationResult, SimulationError>)]) -> PlacedAnew {
    let mut figures = vec![now(scenario)];
    for (name, outcome) in placed {
        figures.push(match outcome {
            Ok(outcome) => self::placed(name, scenario, outcome),
            Err(problem) => PlacementFigures {
                of: (*name).to_owned(),
                problem: problem.to_string(),
                ..PlacementFigures::default()
            },
        });
    }

    let elsewhere = match placed {
        [(_, Ok(one)), (_, Ok(other)), ..] => {
            let pairs = one.answers.iter().zip(&other.answers);
            pairs.filter(|(one, other)| moved(one, other)).count() as u32
        }
        _ => 0,
    };

    let large = scenario.large();
    PlacedAnew {
        revision: scenario.revision,
        pods: scenario.pods.len() as u32,
        staying: scenario.staying() as u32,
        elsewhere,
        large_milli_cpu: large.milli_cpu,
        large_memory: large.memory,
        figures,
    }
}

/// Returns whether a pod has a node in both placements, but not the same.
fn moved(one: &PodSimulationResult, other: &PodSimulationResult) -> bool {
    !one.node.is_empty() && !other.node.is_empty() && one.node != other.node
}

fn now(scenario: &Scenario) -> PlacementFigures {
    let (there, waiting): (Vec<_>, Vec<_>) = scenario.pods.iter().partition(|one| !one.on.is_empty());
    PlacementFigures {
        placed: there.len() as u32,
        waiting: waiting.len() as u32,
        ..of("now", &scenario.now())
    }
}

/// Returns the figures of a simulated placement.
fn placed(name: &str, scenario: &Scenario, outcome: &SimulationResult) -> PlacementFigures {
    PlacementFigures {
        placed: outcome.placed,
        waiting: outcome.waiting,
        preemptors: outcome.preemptors,
        victims: outcome.victims,
        refused: outcome.refused,
        micros_each: outcome.took.micros_each(outcome.decisions),
        ..of(name, &scenario.figures(outcome))
    }
}

fn of(name: &str, figures: &Figures) -> PlacementFigures {
    PlacementFigures {
        of: name.to_owned(),
        nodes: figures.nodes,
        used_nodes: figures.used_nodes,
        cpu_mean: figures.cpu.mean,
        cpu_deviation: figures.cpu.deviation,
        memory_mean: figures.memory.mean,
        memory_deviation: figures.memory.deviation,
        cpu_fragmented: figures.cpu_fragmented,
        memory_fragmented: figures.memory_fragmented,
        pods_on_node_deviation: figures.pods_on_node.deviation,
        pods_in_zone_deviation: figures.pods_in_zone.deviation,
        zones: figures.zones,
        ..PlacementFigures::default()
    }
}
