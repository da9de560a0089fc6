//! The loss of the majority of the servers. The fork stops there, so the pods of the lost nodes stay in its state as they were.
use super::finding::{Finding, count_pods};
use crate::planning::{simulation::Simulation, trace::SLICES, workloads};
use sampan_api::{
    Key, Selection,
    pod_model::well_known::SERVICE_NAME,
    rpc,
    views::{Endpoint, EndpointSlice},
};
use sampan_state::{Snapshot, node_of};
use std::collections::BTreeMap;

/// Returns the effects of the loss, if there is one, and sets the counts of the workloads that lose pods.
pub fn effects(run: &Simulation<'_>, counts: &mut BTreeMap<Key, rpc::WorkloadCounts>) -> Vec<Finding> {
    let Some(loss) = run.lost_majority() else {
        return Vec::new();
    };
    let what = format!("NO MAJORITY, with {} of {} servers left", loss.left, loss.voters);
    let why = "pods on other nodes go on, but nothing is written, and no pod is replaced until servers return";
    let mut effects = vec![Finding::harm(&Key::new("nodes", "", &loss.server), "NoQuorum", what).because(why)];

    let real = &run.trace.base;
    for (key, (lost, left)) in lost_pods(&run.steps.lost_nodes, real) {
        let what = format!("{} lost, and not replaced without a majority", count_pods(lost.len()));
        effects.push(Finding::harm(&key, "NoQuorum", what).of_pods(lost));
        counts.insert(key, left);
    }

    let unserved = unserved(&run.steps.lost_nodes, real);
    effects.extend(unserved.map(|key| Finding::harm(&key, "NoEndpoints", "no endpoints")));
    effects
}

/// Returns the names of the pods on these nodes and the counts, for each workload that has some.
fn lost_pods(nodes: &[String], real: &Snapshot) -> BTreeMap<Key, (Vec<String>, rpc::WorkloadCounts)> {
    let mut all: BTreeMap<Key, (Vec<String>, rpc::WorkloadCounts)> = BTreeMap::new();
    let pods = Selection::of("pods");
    for (key, pod) in real.list(&pods).filter(|(_, pod)| workloads::is_running(pod)) {
        let workload = workloads::of(&key, &pod, [real; 2]);
        let (lost, counts) = all.entry(workload.clone()).or_default();
        counts.key.get_or_insert_with(|| (&workload).into());

        let ready = u32::from(workloads::is_ready(&pod));
        counts.pods_before += 1;
        counts.ready_before += ready;
        if node_of(&pod).is_some_and(|node| nodes.contains(&node)) {
            lost.push(key.name.to_string());
        } else {
            counts.pods_after += 1;
            counts.ready_after += ready;
            counts.least_ready += ready;
        }
    }
    all.retain(|_, (lost, _)| !lost.is_empty());
    all
}

/// Returns the Services whose ready endpoints are all on these nodes.
fn unserved(nodes: &[String], real: &Snapshot) -> impl Iterator<Item = Key> + use<> {
    let mut is_served: BTreeMap<Key, bool> = BTreeMap::new();
    for (key, slice) in real.list(&Selection::of(SLICES)) {
        let Some(service) = slice.metadata.labels.get(SERVICE_NAME) else {
            continue;
        };
        let endpoints = slice.field_value(EndpointSlice::ENDPOINTS.name);
        let endpoints = EndpointSlice::ENDPOINTS.read(&endpoints).iter();
        for endpoint in endpoints.filter(|endpoint| endpoint.conditions().ready() != Some(false)) {
            let node = endpoint.json()[Endpoint::NODE_NAME].as_str();
            let is_lost = nodes.iter().any(|lost| Some(lost.as_str()) == node);
            *is_served
                .entry(Key::new("services", &key.namespace, service))
                .or_default() |= !is_lost;
        }
    }
    is_served
        .into_iter()
        .filter(|(_, is_served)| !is_served)
        .map(|(key, _)| key)
}
