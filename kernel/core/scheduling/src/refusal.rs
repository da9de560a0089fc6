//! Messages for unschedulable pods, worded as in Kubernetes and with a remedy, and the cluster events that such pods
//! wait for.
use crate::{
    mirror::{ClusterEvents, nodes},
    symbols::Symbols,
};
use sampan_sandbox::scheduler::{Label, Refusal, Rule};

/// Returns whether preemption cannot help against a rule.
fn is_unresolvable(rule: &Rule) -> bool {
    matches!(
        rule,
        Rule::NodeName | Rule::Unschedulable | Rule::Taint(_) | Rule::NodeAffinity | Rule::SpreadLabel
    )
}

/// The outcome of preemption for a pod that was not placed.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Preemption {
    /// The node where victims, or pods that are already terminating, make room.
    pub node: Option<String>,
    pub victims: usize,
    /// Whether the pod must not preempt others.
    pub never: bool,
}

/// `0/12 nodes are available: 3 node(s) had untolerated taint {k: v}, 9 Insufficient cpu. preemption: … Remedy: …`
pub fn text(refusal: &Refusal, preemption: &Preemption, symbols: &Symbols) -> String {
    let mut text = summary(refusal, symbols);
    if let Some(message) = preempted(refusal, preemption) {
        text.push_str(&format!(" preemption: {message}"));
    }
    if let Some(remedy) = remedy(refusal, preemption, symbols) {
        text.push_str(&format!(" Remedy: {remedy}."));
    }
    text
}

/// Returns the first sentence of [`text`]: the rules that excluded nodes.
pub fn summary(refusal: &Refusal, symbols: &Symbols) -> String {
    let all = refusal.nodes;
    let mut reasons: Vec<String> = refusal
        .turned_down
        .iter()
        .map(|one| format!("{} {}", one.nodes, reason(&one.rule, symbols)))
        .collect();
    // Sorted as text, as in Kubernetes.
    reasons.sort();
    if refusal.for_its_group {
        reasons.push("too few other pods of its group could be placed".to_owned());
    }
    if reasons.is_empty() {
        format!("0/{all} nodes are available.")
    } else {
        format!("0/{all} nodes are available: {}.", reasons.join(", "))
    }
}

fn preempted(refusal: &Refusal, preemption: &Preemption) -> Option<String> {
    let all = refusal.nodes;
    match (&preemption.node, preemption.victims) {
        (Some(node), 0) => return Some(format!("terminating pods make room on {node}.")),
        (Some(node), victims) => return Some(format!("{victims} pod(s) of lower priority make room on {node}.")),
        (None, _) if refusal.for_its_group || all == 0 => return None,
        (None, _) if preemption.never => return Some("not eligible due to preemptionPolicy=Never.".to_owned()),
        (None, _) => {}
    }
    let lasting = refusal
        .turned_down
        .iter()
        .filter(|one| is_unresolvable(&one.rule))
        .map(|one| one.nodes);
    let lasting = lasting.sum::<u32>().min(all);
    let mut parts = Vec::new();
    if lasting > 0 {
        parts.push(format!("{lasting} Preemption is not helpful for scheduling"));
    }
    if all > lasting {
        let others = all - lasting;
        parts.push(format!("{others} No preemption victims found for incoming pod"));
    }
    Some(format!("0/{all} nodes are available: {}.", parts.join(", ")))
}

/// Returns Kubernetes' message for a rule.
pub fn reason(rule: &Rule, symbols: &Symbols) -> String {
    let fixed = match rule {
        Rule::NodeName => "node(s) didn't match the requested node name",
        Rule::Unschedulable => "node(s) were unschedulable",
        Rule::Taint(Label { key: 0, .. }) => "node(s) had untolerated taint(s)",
        Rule::Taint(taint) => {
            let key = symbols.text(taint.key);
            let value = symbols.text(taint.value);
            return format!("node(s) had untolerated taint {{{key}: {value}}}");
        }
        Rule::NodeAffinity => "node(s) didn't match Pod's node affinity/selector",
        Rule::Ports => "node(s) didn't have free ports for the requested pod ports",
        Rule::Pods => "Too many pods",
        Rule::Cpu => "Insufficient cpu",
        Rule::Memory => "Insufficient memory",
        Rule::EphemeralStorage => "Insufficient ephemeral-storage",
        Rule::Extended(name) => return format!("Insufficient {}", symbols.text(*name)),
        Rule::SpreadLabel => "node(s) didn't match pod topology spread constraints (missing required label)",
        Rule::Spread => "node(s) didn't match pod topology spread constraints",
        Rule::Affinity => "node(s) didn't match pod affinity rules",
        Rule::AntiAffinity => "node(s) didn't match pod anti-affinity rules",
        Rule::ExistingAntiAffinity => "node(s) didn't satisfy existing pods anti-affinity rules",
    };
    fixed.to_owned()
}

/// Returns a remedy for the rule that excluded the most nodes. Of equals it is the rule that is checked last, since the
/// nodes it excluded passed the others. If only one node is allowed, it is the rule that excluded that one.
fn remedy(refusal: &Refusal, preemption: &Preemption, symbols: &Symbols) -> Option<String> {
    if preemption.node.is_some() {
        return None;
    }
    if refusal.nodes == 0 {
        return Some("add a node (sampan join)".to_owned());
    }

    let rules = refusal.turned_down.iter();
    let most = rules.max_by_key(|one| (one.rule != Rule::NodeName, one.nodes))?;
    let fixed = match &most.rule {
        Rule::NodeName => "check that the node which the pod or its volume names exists and accepts pods",
        Rule::Unschedulable => "sampan uncordon NODE",
        Rule::Taint(taint) if symbols.text(taint.key) == nodes::NOT_READY => {
            "see why the nodes are not ready (sampan describe node NODE)"
        }
        Rule::Taint(_) => "add a toleration to the pod, or remove the taint from a node",
        Rule::NodeAffinity => {
            "label a node to match the pod's nodeSelector and node affinity (sampan label node NODE KEY=VALUE)"
        }
        Rule::Ports => "free the host port, use another, or add a node",
        Rule::Pods => "add a node, or delete pods",
        Rule::Cpu | Rule::Memory | Rule::EphemeralStorage | Rule::Extended(_) => {
            let name = resource(&most.rule, symbols);
            return Some(format!(
                "lower the pod's request for {name}, delete pods, or add a node"
            ));
        }
        Rule::SpreadLabel => "label the nodes with the constraint's topologyKey",
        Rule::Spread => "add nodes to the topology domain with the fewest such pods, or raise maxSkew",
        Rule::Affinity => "start the pods that its podAffinity selects, or change the podAffinity",
        Rule::AntiAffinity | Rule::ExistingAntiAffinity => "add a node, or change the podAntiAffinity",
    };
    Some(fixed.to_owned())
}

fn resource<'a>(rule: &Rule, symbols: &'a Symbols) -> &'a str {
    match rule {
        Rule::Cpu => "cpu",
        Rule::Memory => "memory",
        Rule::Extended(name) => symbols.text(*name),
        _ => "ephemeral-storage",
    }
}

/// Returns the events that could make the pod schedulable. A new node always could.
pub fn wake_events(refusal: &Refusal) -> ClusterEvents {
    if refusal.for_its_group {
        return ClusterEvents(!ClusterEvents::POLICY_CHANGED.0);
    }
    let of = |rule: &Rule| match rule {
        Rule::NodeName | Rule::Unschedulable | Rule::Taint(_) | Rule::NodeAffinity | Rule::SpreadLabel => {
            ClusterEvents::NODE_CHANGED
        }
        Rule::Ports | Rule::Pods | Rule::Cpu | Rule::Memory | Rule::EphemeralStorage | Rule::Extended(_) => {
            ClusterEvents::CAPACITY_FREED
        }
        // Node labels define the topology domains.
        Rule::Spread => ClusterEvents::NODE_CHANGED
            .and(ClusterEvents::POD_BOUND)
            .and(ClusterEvents::POD_REMOVED),
        Rule::Affinity => ClusterEvents::NODE_CHANGED.and(ClusterEvents::POD_BOUND),
        Rule::AntiAffinity | Rule::ExistingAntiAffinity => ClusterEvents::NODE_CHANGED.and(ClusterEvents::POD_REMOVED),
    };
    let all = refusal.turned_down.iter().map(|one| of(&one.rule));
    all.fold(ClusterEvents::NODE_ADDED, ClusterEvents::and)
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_sandbox::scheduler::TurnedDown;

    fn refusal(nodes: u32, rules: &[(Rule, u32)]) -> Refusal {
        let one = |(rule, nodes): &(Rule, u32)| TurnedDown {
            rule: *rule,
            nodes: *nodes,
        };
        Refusal {
            nodes,
            turned_down: rules.iter().map(one).collect(),
            for_its_group: false,
        }
    }

    #[test]
    fn it_says_what_kubernetes_says_and_what_would_help() {
        let mut symbols = Symbols::default();
        let (key, value) = (symbols.number("k"), symbols.number("v"));
        let refusal = refusal(12, &[(Rule::Taint(Label { key, value }), 3), (Rule::Cpu, 9)]);
        assert_eq!(
            text(&refusal, &Preemption::default(), &symbols),
            "0/12 nodes are available: 3 node(s) had untolerated taint {k: v}, 9 Insufficient cpu. preemption: 0/12 nodes \
             are available: 3 Preemption is not helpful for scheduling, 9 No preemption victims found for incoming pod. \
             Remedy: lower the pod's request for cpu, delete pods, or add a node."
        );
        let nominated = Preemption {
            node: Some("n".to_owned()),
            victims: 2,
            never: false,
        };
        assert!(
            text(&refusal, &nominated, &symbols).ends_with("preemption: 2 pod(s) of lower priority make room on n.")
        );
    }

    #[test]
    fn the_remedy_is_for_the_only_allowed_node() {
        let refusal = refusal(3, &[(Rule::NodeName, 2), (Rule::NodeAffinity, 1)]);
        let message = text(&refusal, &Preemption::default(), &Symbols::default());
        assert!(message.contains("Remedy: label a node"), "{message}");
    }

    #[test]
    fn a_cluster_without_nodes_has_its_own_message() {
        let message = text(&refusal(0, &[]), &Preemption::default(), &Symbols::default());
        assert_eq!(message, "0/0 nodes are available. Remedy: add a node (sampan join).");
    }

    #[test]
    fn each_rule_names_the_events_that_can_resolve_it() {
        let cpu = wake_events(&refusal(2, &[(Rule::Cpu, 2)]));
        assert!(cpu.meets(ClusterEvents::CAPACITY_FREED) && cpu.meets(ClusterEvents::NODE_ADDED));
        assert!(
            !cpu.meets(ClusterEvents::NODE_CHANGED)
                && !cpu.meets(ClusterEvents::POD_BOUND)
                && !cpu.meets(ClusterEvents::POD_REMOVED)
        );
        let both = wake_events(&refusal(2, &[(Rule::NodeAffinity, 1), (Rule::Affinity, 1)]));
        assert!(
            both.meets(ClusterEvents::NODE_CHANGED)
                && both.meets(ClusterEvents::POD_BOUND)
                && !both.meets(ClusterEvents::CAPACITY_FREED)
        );
    }
}
