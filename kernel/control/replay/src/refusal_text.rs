//! Messages for pods that were not placed in a simulation, worded as in a cluster.
use super::cluster::Cluster;
use sampan_sandbox::scheduler::{Label, Placement, Refusal, Rule, TurnedDown, Unplaced};
use sampan_scheduling::{Symbols, refusal};

/// Returns why a pod was not placed, and which pods it would preempt.
pub fn refusal(placement: &Placement, decision: &Unplaced, world: &Cluster) -> String {
    let Some(why) = placement.refusals.get(decision.refusal as usize) else {
        return "the plugin gives no reason".to_owned();
    };

    // The message is created from symbols: these are the ones that the refusal uses.
    let mut symbols = Symbols::default();
    let of = |symbol: u32, symbols: &mut Symbols| symbols.number(world.text(symbol));
    let rule = |one: &TurnedDown, symbols: &mut Symbols| TurnedDown {
        nodes: one.nodes,
        rule: match one.rule {
            Rule::Taint(taint) => Rule::Taint(Label {
                key: of(taint.key, symbols),
                value: of(taint.value, symbols),
            }),
            Rule::Extended(name) => Rule::Extended(of(name, symbols)),
            other => other,
        },
    };
    let renamed = Refusal {
        nodes: why.nodes,
        turned_down: why.turned_down.iter().map(|one| rule(one, &mut symbols)).collect(),
        for_its_group: why.for_its_group,
    };

    let preemption = refusal::Preemption {
        node: (decision.nominated != 0).then(|| world.node_name(decision.nominated).to_owned()),
        victims: decision.victims.len(),
        never: false,
    };
    refusal::text(&renamed, &preemption, &symbols)
}
