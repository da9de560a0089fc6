//! Names what reacts to a change in a real cluster, and not in its fork.
use super::finding::named;
use crate::planning::{budget::HORIZON, simulation::Simulation};
use sampan_api::{
    Key, Selection, definition, kinds,
    plugin::{self, PluginSpec},
    rpc,
    views::HorizontalPodAutoscalerSpec,
};
use sampan_state::{ADMISSION_GROUP, Snapshot};
use std::collections::{BTreeMap, BTreeSet};

const AUTOSCALERS: &str = "horizontalpodautoscalers.autoscaling";

/// The number of objects that a line names.
const MAX_NAMED: usize = 3;

/// Returns the blind spots, each with the object that it tells of. The last is that of every plan.
pub fn all(
    run: &Simulation<'_>,
    workloads: &BTreeMap<Key, rpc::WorkloadCounts>,
    state: &Snapshot,
) -> Vec<(Option<Key>, String)> {
    let mut found: BTreeMap<String, Key> = BTreeMap::new();
    let touched = run.trace.written.iter().chain(run.trace.deleted.keys());
    for key in touched.chain(workloads.keys()) {
        found.extend(of_object(key, run, state).map(|text| (text, key.clone())));
    }
    for namespace in workloads.keys().map(|key| &*key.namespace).collect::<BTreeSet<&str>>() {
        for (key, autoscaler) in state.list(&Selection::within(AUTOSCALERS, namespace)) {
            let spec = autoscaler.field_value("spec");
            let target = HorizontalPodAutoscalerSpec::new(&spec).scale_target_ref();
            let kind = kinds::of_manifest(target.api_version(), target.kind());
            if kind.is_ok_and(|kind| workloads.contains_key(&Key::new(kind.resource, namespace, target.name()))) {
                found.insert(
                    format!("the {}, which may set another number of replicas", named(&key)),
                    key,
                );
            }
        }
    }

    let mut all: Vec<_> = found.into_iter().map(|(text, key)| (Some(key), text)).collect();
    for (finalizer, holder) in &run.nodes.removed_finalizers {
        let text = format!("the program behind the finalizer {finalizer}, which is taken to remove it");
        all.push((Some(holder.clone()), text));
    }
    if run.has_rivals && !run.trace.workloads.is_empty() {
        let race = "races with the work that waits in the cluster already, for free quota or room on nodes";
        all.push((None, race.to_owned()));
    }

    let always = format!(
        "image pulls, the checks of nodes, probes, crashes and Jobs that end by themselves; operators and CSI drivers in pods; plugins on \
         nodes; future metrics; timers beyond {} minutes",
        HORIZON.as_secs() / 60
    );
    all.push((None, always));
    all
}

/// Returns the texts of blind spots. Many that differ only in the name at their end become one.
pub fn summarize(spots: &[(Option<Key>, String)]) -> Vec<String> {
    let mut lines = Vec::new();
    for alike in spots.chunk_by(|one, other| without_name(one) == without_name(other)) {
        if alike.len() <= MAX_NAMED {
            lines.extend(alike.iter().map(|(_, text)| text.clone()));
            continue;
        }
        let keys = alike.iter().filter_map(|(key, _)| key.as_ref());
        let names = Vec::from_iter(keys.take(MAX_NAMED).map(|key| &*key.name)).join(", ");
        let more = alike.len() - MAX_NAMED;
        lines.push(format!("{}{names} and {more} more", without_name(&alike[0])));
    }
    lines
}

fn without_name((key, text): &(Option<Key>, String)) -> &str {
    let start = key.as_ref().and_then(|key| text.strip_suffix(&*key.name));
    start.unwrap_or(text)
}

fn of_object(key: &Key, run: &Simulation<'_>, state: &Snapshot) -> Option<String> {
    let resource = &*key.resource;
    if kinds::of_resource(resource).is_none() && !run.server.policies.watches(resource) {
        return Some(format!("the operator of {resource}"));
    }

    let is_real = run.trace.base.get(key).is_some();
    let what = match (resource, state.get(key).is_some()) {
        ("services", false) => "the clients and the Ingresses of",
        ("serviceaccounts", false) => "the tokens and the later pods of",
        ("networkpolicies.networking.k8s.io" | "ingresses.networking.k8s.io", _) => "the traffic under",
        ("cronjobs.batch", true) => "the later Jobs of",
        (definition::RESOURCE, true) if is_real => "the stored objects under the new schema of",
        _ => "",
    };
    if !what.is_empty() && run.trace.written.contains(key) {
        return Some(format!("{what} the {}", named(key)));
    }

    let object = state.get(key)?;
    if resource.ends_with(ADMISSION_GROUP) && resource.contains("webhook") {
        return Some(format!("the new or changed webhooks of {}", key.name));
    }
    let spec: PluginSpec = object.field("spec").ok().filter(|_| resource == plugin::RESOURCE)?;
    if spec.is_pending() {
        return Some(format!("the {}, whose image a plan does not pull", named(key)));
    }
    if spec.world == plugin::World::Scheduler && spec.mode == plugin::Mode::Active {
        return Some(format!(
            "where {0} puts later pods, which `sampan plugin diff {0}` shows",
            key.name
        ));
    }
    spec.world
        .runs_on_nodes()
        .then(|| format!("the {}, which runs on nodes", named(key)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_alike_become_one_line() {
        let spot = |what: &str, name: char| {
            (
                Some(Key::new("any", "shop", &name.to_string())),
                format!("{what} {name}"),
            )
        };
        let mut spots = Vec::from_iter(('a'..='e').map(|name| spot("the ingress", name)));
        spots.extend([
            spot("the cronjob", 'a'),
            spot("the cronjob", 'b'),
            (None, "probes".to_owned()),
        ]);
        assert_eq!(
            summarize(&spots),
            [
                "the ingress a, b, c and 2 more",
                "the cronjob a",
                "the cronjob b",
                "probes"
            ]
        );
    }
}
