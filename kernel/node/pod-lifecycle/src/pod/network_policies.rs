//! Finds the NetworkPolicies that restrict a pod, for a node that cannot enforce them.
use k8s_openapi::api::{core::v1::Pod, networking::v1::NetworkPolicySpec};
use sampan_api::{LabelSelector, Object};
use std::collections::BTreeMap;

/// What a policy does to the connections of one direction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Effect {
    None,
    Restricts,
    /// Policies add up, so this outweighs all others.
    AllowsAll,
}

/// A NetworkPolicy, as far as it tells which pods are restricted.
#[derive(Clone, Debug)]
pub struct Policy {
    namespace: String,
    name: String,
    selector: LabelSelector,
    /// On ingress, and on egress.
    effects: [Effect; 2],
}

impl Policy {
    /// Reads an object. One that cannot be read restricts all pods of its namespace.
    pub fn of(object: &Object) -> Self {
        let read = object.field("spec").ok().as_ref().and_then(read);
        let (selector, effects) = read.unwrap_or((LabelSelector::default(), [Effect::Restricts; 2]));
        Policy {
            namespace: object.metadata.namespace.clone(),
            name: object.metadata.name.clone(),
            selector,
            effects,
        }
    }
}

fn read(spec: &NetworkPolicySpec) -> Option<(LabelSelector, [Effect; 2])> {
    fn is_empty<T>(list: &Option<Vec<T>>) -> bool {
        list.as_ref().is_none_or(Vec::is_empty)
    }
    let effect = |direction: &str, by_default: bool, allows_all: bool| {
        let is_listed = spec.policy_types.iter().flatten().any(|listed| listed == direction);
        match (is_listed || (by_default && is_empty(&spec.policy_types)), allows_all) {
            (false, _) => Effect::None,
            (true, false) => Effect::Restricts,
            (true, true) => Effect::AllowsAll,
        }
    };

    let mut ingress = spec.ingress.iter().flatten();
    let mut egress = spec.egress.iter().flatten();
    let admits_all = ingress.any(|rule| is_empty(&rule.from) && is_empty(&rule.ports));
    let reaches_all = egress.any(|rule| is_empty(&rule.to) && is_empty(&rule.ports));
    let effects = [
        effect("Ingress", true, admits_all),
        effect("Egress", !is_empty(&spec.egress), reaches_all),
    ];
    let selector = LabelSelector::from_json(&spec.pod_selector.clone().unwrap_or_default()).ok()?;
    Some((selector, effects))
}

/// Returns the name of a policy that forbids some connection of a pod.
pub fn restricting<'a>(policies: &'a [Policy], pod: &Pod) -> Option<&'a str> {
    let none = BTreeMap::new();
    let namespace = pod.metadata.namespace.as_deref();
    let labels = pod.metadata.labels.as_ref();
    let selects = |policy: &&Policy| {
        namespace == Some(policy.namespace.as_str()) && policy.selector.matches(labels.unwrap_or(&none))
    };
    let with = |direction: usize, effect| {
        policies
            .iter()
            .filter(selects)
            .find(|one| one.effects[direction] == effect)
    };

    let mut closed = (0..2).filter(|direction| with(*direction, Effect::AllowsAll).is_none());
    Some(&closed.find_map(|direction| with(direction, Effect::Restricts))?.name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn is_restricted(namespace: &str, specs: &[Value]) -> bool {
        let policy = |spec: &Value| {
            let object = json!({"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy",
                "metadata": {"name": "p", "namespace": namespace}, "spec": spec});
            Policy::of(&Object::from_value(&object).unwrap())
        };
        let pod = json!({"metadata": {"namespace": "shop", "labels": {"app": "web"}}});
        let policies = Vec::from_iter(specs.iter().map(policy));
        restricting(&policies, &serde_json::from_value(pod).unwrap()).is_some()
    }

    #[test]
    fn a_pod_is_restricted_unless_each_direction_is_open() {
        let of = |app: &str| json!({"podSelector": {"matchLabels": {"app": app}}});
        let closed = json!({"podSelector": {}, "policyTypes": ["Ingress", "Egress"]});
        let (admits, reaches) = (
            json!({"ingress": [{}]}),
            json!({"egress": [{}], "policyTypes": ["Egress"]}),
        );
        assert!(is_restricted("shop", &[of("web")]));
        assert!(!is_restricted("shop", &[of("db")]) && !is_restricted("other", &[of("web")]));
        assert!(is_restricted(
            "shop",
            &[json!({"ingress": [{"ports": [{"port": 80}]}]})]
        ));
        assert!(is_restricted("shop", &[closed.clone(), admits.clone()]));
        assert!(!is_restricted("shop", &[closed, admits, reaches]));
        assert!(is_restricted("shop", &[json!({"podSelector": 7, "ingress": [{}]})]));
    }
}
