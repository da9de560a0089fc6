//! Makes room for a critical pod that names its node, by the kubelet's rules.
use super::allocation::{holds_room, request};
use crate::{
    agent::pod_entry::PodEntry,
    pod::priority::{priority, qos_class},
    reconcile::Desired,
};
use sampan_api::{json::FieldValue, pod_model::qos::QosClass, quantity};
use serde_json::Value;
use std::collections::HashMap;

/// The missing amounts, by resource. None is zero.
type Lacks<'a> = Vec<(&'a str, u64)>;

/// Returns the uids of the pods that must end for a new one, or `None` if all of a lower priority would not suffice. A QoS class
/// gives only what the lower classes cannot.
pub fn victims(wanted: &Desired, allocatable: &Value, pods: &HashMap<String, PodEntry>) -> Option<Vec<String>> {
    let mut others = Vec::from_iter(pods.values().filter(|one| holds_room(one)).map(|one| &one.desired));
    let lacks = Lacks::from_iter(allocatable.entries().filter_map(|(resource, capacity)| {
        let own = request(wanted, resource);
        let capacity = quantity::amount(resource, capacity.as_str()?).unsigned_abs();
        let lack = total(&others, resource).saturating_add(own).saturating_sub(capacity);
        (own > 0 && lack > 0).then_some((resource.as_str(), lack))
    }));
    others.retain(|other| priority(&other.pod) < priority(&wanted.pod));
    // Of two that are equally close, the first is chosen.
    others.sort_by_cached_key(|other| (request(other, "memory"), request(other, "cpu")));
    let mut chosen = Vec::new();
    for class in [QosClass::Guaranteed, QosClass::Burstable, QosClass::BestEffort] {
        let mut candidates = Vec::from_iter(others.extract_if(.., |other| qos_class(&other.pod) == class));
        let mut rest = without(&without(&lacks, &others), &chosen);
        while !rest.is_empty() {
            let distances = candidates.iter().map(|pod| distance(&rest, pod)).enumerate();
            let (closest, _) = distances.min_by(|a, b| a.1.total_cmp(&b.1))?;
            let victim = candidates.remove(closest);
            rest = without(&rest, &[victim]);
            chosen.push(victim);
        }
    }
    Some(chosen.iter().map(|pod| pod.uid.clone()).collect())
}

fn total(pods: &[&Desired], resource: &str) -> u64 {
    pods.iter()
        .map(|pod| request(pod, resource))
        .fold(0, u64::saturating_add)
}

fn without<'a>(lacks: &Lacks<'a>, pods: &[&Desired]) -> Lacks<'a> {
    let rest = lacks
        .iter()
        .map(|&(resource, lack)| (resource, lack.saturating_sub(total(pods, resource))));
    rest.filter(|(_, lack)| *lack > 0).collect()
}

/// Returns the sum of the squared fractions that would still lack after the end of a pod.
fn distance(lacks: &Lacks<'_>, pod: &Desired) -> f64 {
    let fractions = lacks
        .iter()
        .map(|&(resource, lack)| lack.saturating_sub(request(pod, resource)) as f64 / lack as f64);
    fractions.map(|fraction| fraction * fraction).sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reconcile::Actual;
    use serde_json::json;

    #[test]
    fn few_and_small_pods_of_the_lowest_classes_are_chosen() {
        let pod = |uid: &str, cpu: u32, priority: i32| {
            let size = json!({"cpu": cpu.to_string(), "memory": "1Mi"});
            let resources = json!({"requests": size, "limits": (uid == "guaranteed").then_some(&size)});
            let spec = json!({"priority": priority, "containers": [{"name": "c", "resources": resources}]});
            Desired::compact(serde_json::from_value(json!({"metadata": {"uid": uid}, "spec": spec})).unwrap())
        };
        let all = [
            pod("small", 1, 0),
            pod("large", 2, 0),
            pod("guaranteed", 3, 0),
            pod("equal", 4, 9),
        ];
        let pods =
            HashMap::from(all.map(|one| (one.uid.clone(), PodEntry::new(one.clone(), Actual::new(&one, 0), None))));
        let of = |cpu| victims(&pod("new", cpu, 9), &json!({"cpu": "11"}), &pods).map(|uids| uids.join(" "));
        let expected = ["", "small", "large", "large small", "guaranteed small"];
        assert_eq!([1, 2, 3, 4, 5].map(|cpu| of(cpu).unwrap()), expected);
        assert_eq!(of(8), None);
    }
}
