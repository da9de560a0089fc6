//! The running pods that lose a ConfigMap, a Secret or a key of these, and so could not start again.
use super::finding::Finding;
use crate::planning::{
    pod_needs::{SETTINGS, missing_settings},
    trace::Trace,
    workloads,
};
use sampan_api::{Key, Selection};
use sampan_state::Snapshot;
use std::collections::{BTreeMap, BTreeSet};

pub fn effects(trace: &Trace, state: &Snapshot) -> Vec<Finding> {
    let changed = trace.changed.keys().filter(|key| SETTINGS.contains(&&*key.resource));
    let mut affected: BTreeMap<Key, (String, Vec<String>)> = BTreeMap::new();
    for namespace in changed.map(|key| &*key.namespace).collect::<BTreeSet<&str>>() {
        for (key, pod) in state.list(&Selection::within("pods", namespace)) {
            let is_real = trace.real(&key, &pod).is_some();
            let why = (is_real && workloads::is_running(&pod)).then(|| missing_settings(&pod, state));
            if let Some(why) = why.flatten().filter(|_| missing_settings(&pod, &trace.base).is_none()) {
                let workload = workloads::of(&key, &pod, [&trace.base, state]);
                affected
                    .entry(workload)
                    .or_insert((why, Vec::new()))
                    .1
                    .push(key.name.to_string());
            }
        }
    }
    let finding = |(key, (why, pods)): (Key, (String, Vec<String>))| {
        Finding::harm(&key, "NotRestarting", "runs on, but could not start again")
            .because(&why)
            .of_pods(pods)
    };
    affected.into_iter().map(finding).collect()
}
