//! Converts a pod's spec to its class.
use super::{LimitExceeded, MAX_ITEMS, check, resources, select};
use crate::symbols::Symbols;
use k8s_openapi::api::core::v1::{
    Affinity, NodeSelectorTerm, PodAffinityTerm, PodSpec, PreferredSchedulingTerm, Toleration,
    TopologySpreadConstraint, WeightedPodAffinityTerm,
};
use sampan_api::{
    Object,
    pod_model::{containers::Role, tolerations},
    quantity::containers,
};
use sampan_sandbox::scheduler::{self as wire, MAX_LABELS, MAX_SPREAD, MAX_TERMS};
use std::collections::BTreeMap;

/// The system PriorityClasses.
const SYSTEM: [(&str, i32); 2] = [
    ("system-cluster-critical", 2_000_000_000),
    ("system-node-critical", 2_000_001_000),
];

/// Returns a pod's class without id and siblings, and the only node that its affinity allows, if it names just one.
pub fn read(
    spec: &PodSpec,
    namespace: &str,
    labels: &BTreeMap<String, String>,
    owner: Option<&str>,
    symbols: &mut Symbols,
) -> Result<(wire::PodClass, Option<String>), LimitExceeded> {
    let (asks, scored_cpu, scored_memory) =
        resources::of_pod(spec).map_err(|error| LimitExceeded(error.to_string()))?;

    let none = Affinity::default();
    let affinity = spec.affinity.as_ref().unwrap_or(&none);
    let constraints = spec.topology_spread_constraints.as_deref().unwrap_or_default();
    let (required_nodes, pinned) = required_nodes(affinity, constraints.is_empty(), symbols)?;

    let mut class = wire::PodClass {
        id: 0,
        namespace: symbols.number(namespace),
        labels: named(labels, symbols),
        owner: owner.map_or(0, |owner| symbols.number(owner)),
        siblings: None,
        priority: priority(spec),
        may_preempt: spec.preemption_policy.as_deref() != Some("Never"),
        requests: asks.resources,
        scored_cpu,
        scored_memory,
        extended: asks.extended(symbols),
        ports: ports(spec, symbols)?,
        node_selector: named(spec.node_selector.as_ref().unwrap_or(&BTreeMap::new()), symbols),
        required_nodes,
        preferred_nodes: preferred_nodes(affinity, symbols)?,
        tolerations: tolerations(spec, symbols)?,
        affinity: Vec::new(),
        anti_affinity: Vec::new(),
        preferred_affinity: Vec::new(),
        preferred_anti_affinity: Vec::new(),
        spread: Vec::new(),
        images: images(spec, symbols),
    };

    check("labels of the node selector", class.node_selector.len(), MAX_LABELS)?;
    check("extended resources", class.extended.len(), MAX_ITEMS)?;
    near(affinity, &mut class, symbols)?;
    check("spread constraints", constraints.len(), MAX_SPREAD)?;
    for constraint in constraints {
        class.spread.push(spread(constraint, symbols)?);
    }
    Ok((class, pinned))
}

/// Returns a class within the limits for a pod beyond them. Such a pod is not scheduled, but it may be bound all the same,
/// and then takes room on its node.
pub fn reduced(spec: &PodSpec, pod: &Object, symbols: &mut Symbols) -> Result<wire::PodClass, LimitExceeded> {
    let meta = &pod.metadata;
    let (mut class, _) = read(&PodSpec::default(), &meta.namespace, &meta.labels, None, symbols)?;
    let (asks, ..) = resources::of_pod(spec).unwrap_or_default();
    (class.requests, class.extended) = (asks.resources, asks.extended(symbols));
    (class.priority, class.ports) = (priority(spec), ports(spec, symbols).unwrap_or_default());
    Ok(class)
}

pub fn priority(spec: &PodSpec) -> i32 {
    let by_name = || {
        let name = spec.priority_class_name.as_deref();
        SYSTEM.iter().find(|(known, _)| Some(*known) == name)
    };
    spec.priority
        .or_else(|| by_name().map(|(_, value)| *value))
        .unwrap_or_default()
}

pub fn named(labels: &BTreeMap<String, String>, symbols: &mut Symbols) -> Vec<wire::Label> {
    let label = |(key, value): (&String, &String)| wire::Label {
        key: symbols.number(key),
        value: symbols.number(value),
    };
    labels.iter().map(label).collect()
}

/// Returns the terms of which one must match. A single term that names a node, as DaemonSets write it, becomes that
/// name instead.
fn required_nodes(
    affinity: &Affinity,
    may_pin: bool,
    symbols: &mut Symbols,
) -> Result<(Option<Vec<wire::NodeTerm>>, Option<String>), LimitExceeded> {
    let node = affinity.node_affinity.as_ref();
    let Some(required) = node.and_then(|n| n.required_during_scheduling_ignored_during_execution.as_ref()) else {
        return Ok((None, None));
    };

    let terms = &required.node_selector_terms;
    if let [term] = terms.as_slice()
        && may_pin
        && let Some(name) = only_name(term)
    {
        let rest = NodeSelectorTerm {
            match_expressions: term.match_expressions.clone().filter(|all| !all.is_empty()),
            match_fields: None,
        };
        let rest = match rest.match_expressions {
            None => None,
            Some(_) => Some(select::node_terms(&rest, symbols)?),
        };
        return Ok((rest, Some(name)));
    }

    let mut all = Vec::new();
    for term in terms {
        all.extend(select::node_terms(term, symbols)?);
        check("terms of node affinity", all.len(), MAX_TERMS)?;
    }
    Ok((Some(all), None))
}

fn only_name(term: &NodeSelectorTerm) -> Option<String> {
    match term.match_fields.as_deref() {
        Some([field]) if field.key == "metadata.name" && field.operator == "In" => match field.values.as_deref() {
            Some([name]) => Some(name.clone()),
            _ => None,
        },
        _ => None,
    }
}

fn preferred_nodes(affinity: &Affinity, symbols: &mut Symbols) -> Result<Vec<wire::PreferredNode>, LimitExceeded> {
    let node = affinity.node_affinity.as_ref();
    let preferred = node.and_then(|n| n.preferred_during_scheduling_ignored_during_execution.as_deref());
    let mut all = Vec::new();
    for PreferredSchedulingTerm { weight, preference } in preferred.unwrap_or_default() {
        let terms = select::node_terms(preference, symbols)?.into_iter();
        all.extend(terms.map(|term| wire::PreferredNode { weight: *weight, term }));
        check("preferred terms of node affinity", all.len(), MAX_TERMS)?;
    }
    Ok(all)
}

fn tolerations(spec: &PodSpec, symbols: &mut Symbols) -> Result<Vec<wire::Toleration>, LimitExceeded> {
    let all = spec.tolerations.as_deref().unwrap_or_default();
    check("tolerations", all.len(), MAX_ITEMS)?;
    let one = |one: &Toleration| {
        let fields = [&one.key, &one.operator, &one.value, &one.effect].map(Option::as_deref);
        let one = tolerations::Toleration::parse(fields)?;
        Some(wire::Toleration {
            key: one.key.map(|key| symbols.number(key)),
            value: one.value.map(|value| symbols.number(value)),
            effect: one.effect.map(effect),
        })
    };
    Ok(all.iter().filter_map(one).collect())
}

/// Reads pod affinity and anti-affinity into a class.
fn near(affinity: &Affinity, class: &mut wire::PodClass, symbols: &mut Symbols) -> Result<(), LimitExceeded> {
    let required_pods = |what: &'static str, all: &[PodAffinityTerm], symbols: &mut Symbols| {
        check(what, all.len(), MAX_TERMS)?;
        let terms = all.iter().map(|term| select::pod_term(term, symbols));
        terms.collect::<Result<Vec<_>, LimitExceeded>>()
    };
    let weighed = |all: Option<&Vec<WeightedPodAffinityTerm>>, symbols: &mut Symbols| {
        let all = all.map(Vec::as_slice).unwrap_or_default();
        check("preferred terms of pod affinity", all.len(), MAX_TERMS)?;
        let one = |one: &WeightedPodAffinityTerm| {
            Ok(wire::PreferredPod {
                weight: one.weight,
                term: select::pod_term(&one.pod_affinity_term, symbols)?,
            })
        };
        all.iter().map(one).collect::<Result<Vec<_>, LimitExceeded>>()
    };

    if let Some(to) = &affinity.pod_affinity {
        let terms = to.required_during_scheduling_ignored_during_execution.as_deref();
        class.affinity = required_pods("terms of pod affinity", terms.unwrap_or_default(), symbols)?;
        class.preferred_affinity = weighed(
            to.preferred_during_scheduling_ignored_during_execution.as_ref(),
            symbols,
        )?;
    }
    if let Some(from) = &affinity.pod_anti_affinity {
        let terms = from.required_during_scheduling_ignored_during_execution.as_deref();
        class.anti_affinity = required_pods("terms of pod anti-affinity", terms.unwrap_or_default(), symbols)?;
        class.preferred_anti_affinity = weighed(
            from.preferred_during_scheduling_ignored_during_execution.as_ref(),
            symbols,
        )?;
    }
    Ok(())
}

fn spread(given: &TopologySpreadConstraint, symbols: &mut Symbols) -> Result<wire::SpreadConstraint, LimitExceeded> {
    let keys = given.match_label_keys.as_deref().unwrap_or_default();
    check("label keys of a spread constraint", keys.len(), MAX_LABELS)?;
    let inclusion = |text: &Option<String>, usual| match text.as_deref() {
        Some("Honor") => wire::Inclusion::Honor,
        Some("Ignore") => wire::Inclusion::Ignore,
        _ => usual,
    };
    let count = |number: i32| u32::try_from(number).unwrap_or_default().max(1);
    Ok(wire::SpreadConstraint {
        max_skew: count(given.max_skew),
        topology_key: symbols.number(&given.topology_key),
        when_unsatisfiable: match given.when_unsatisfiable.as_str() {
            "ScheduleAnyway" => wire::Unsatisfiable::ScheduleAnyway,
            _ => wire::Unsatisfiable::DoNotSchedule,
        },
        selector: given
            .label_selector
            .as_ref()
            .map(|all| select::selector(all, symbols))
            .transpose()?,
        match_label_keys: keys.iter().map(|key| symbols.number(key)).collect(),
        min_domains: count(given.min_domains.unwrap_or(1)),
        node_affinity_policy: inclusion(&given.node_affinity_policy, wire::Inclusion::Honor),
        node_taints_policy: inclusion(&given.node_taints_policy, wire::Inclusion::Ignore),
    })
}

fn ports(spec: &PodSpec, symbols: &mut Symbols) -> Result<Vec<wire::HostPort>, LimitExceeded> {
    let running = containers(spec).filter(|(role, _)| *role != Role::Init);
    let ports = running.flat_map(|(_, container)| container.ports.iter().flatten());
    let mut all = Vec::new();
    for port in ports {
        let number = port.host_port.and_then(|number| u32::try_from(number).ok());
        let Some(number) = number.filter(|number| *number > 0) else {
            continue;
        };
        let address = port.host_ip.as_deref().filter(|address| *address != "0.0.0.0");
        all.push(wire::HostPort {
            port: number,
            protocol: match port.protocol.as_deref() {
                Some("UDP") => wire::Protocol::Udp,
                Some("SCTP") => wire::Protocol::Sctp,
                _ => wire::Protocol::Tcp,
            },
            address: address.map_or(0, |address| symbols.number(address)),
        });
    }
    check("host ports", all.len(), MAX_ITEMS)?;
    Ok(all)
}

/// Images only change scores, so those of very many containers are left out.
fn images(spec: &PodSpec, symbols: &mut Symbols) -> Vec<u32> {
    let containers = spec.init_containers.iter().flatten().chain(&spec.containers);
    let images = containers
        .filter_map(|container| container.image.as_deref())
        .take(MAX_LABELS);
    images
        .map(|image| symbols.number(&resources::image_name(image)))
        .collect()
}

/// Reads the effect of a taint or a toleration.
pub fn effect(text: &str) -> wire::Effect {
    match text {
        "PreferNoSchedule" => wire::Effect::PreferNoSchedule,
        "NoExecute" => wire::Effect::NoExecute,
        _ => wire::Effect::NoSchedule,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    /// Returns the JSON pointers of all texts and numbers.
    fn leaves(value: &Value, at: &str) -> Vec<String> {
        let below = |name: String, value: &Value| leaves(value, &format!("{at}/{name}"));
        match value {
            Value::Object(fields) => fields.iter().flat_map(|(name, one)| below(name.clone(), one)).collect(),
            Value::Array(items) => items
                .iter()
                .enumerate()
                .flat_map(|(number, one)| below(number.to_string(), one))
                .collect(),
            _ => vec![at.to_owned()],
        }
    }

    #[test]
    fn each_field_of_affinity_and_spread_reaches_the_scheduler() {
        let requirements = json!([{"key": "k", "operator": "NotIn", "values": ["v"]}]);
        let nodes = json!({"matchExpressions": requirements, "matchFields": requirements});
        let selector = json!({"matchLabels": {"a": "b"}, "matchExpressions": requirements});
        let term = json!({"labelSelector": selector, "namespaceSelector": selector, "namespaces": ["n"],
            "matchLabelKeys": ["m"], "mismatchLabelKeys": ["o"], "topologyKey": "zone"});
        let both = |required: Value, preferred: Value| {
            json!({"requiredDuringSchedulingIgnoredDuringExecution": required,
                "preferredDuringSchedulingIgnoredDuringExecution": [preferred]})
        };
        let of_nodes = both(
            json!({"nodeSelectorTerms": [nodes]}),
            json!({"weight": 1, "preference": nodes}),
        );
        let of_pods = both(json!([term]), json!({"weight": 1, "podAffinityTerm": term}));
        let spec = json!({"containers": [],
            "affinity": {"nodeAffinity": of_nodes, "podAffinity": of_pods, "podAntiAffinity": of_pods},
            "topologySpreadConstraints": [{"labelSelector": selector, "matchLabelKeys": ["m"], "maxSkew": 1, "minDomains": 1,
                "nodeAffinityPolicy": "Ignore", "nodeTaintsPolicy": "Honor", "topologyKey": "zone",
                "whenUnsatisfiable": "ScheduleAnyway"}]});
        let mut symbols = Symbols::default();
        let mut class = |spec: &Value| {
            let spec: PodSpec = serde_json::from_value(spec.clone()).unwrap();
            format!(
                "{:?}",
                read(&spec, "default", &BTreeMap::new(), None, &mut symbols).unwrap()
            )
        };
        let whole = class(&spec);
        assert_eq!(class(&spec), whole);
        for pointer in leaves(&spec, "") {
            let mut changed = spec.clone();
            let leaf = changed.pointer_mut(&pointer).unwrap();
            *leaf = if leaf.is_number() { json!(2) } else { json!("other") };
            assert_ne!(class(&changed), whole, "{pointer}");
        }
    }
}
