//! Gives a Gateway or ListenerSet a condition while one of its certificates is near its end or past it.
use crate::{conditions::Conditions, objects::Objects};
use gateway_model::{Cluster, Problem, items, text};
use network_annotations::certificates;
use sampan_sdk::{
    Value,
    controller::{Key, Object},
    pod_model::conditions,
    views::Condition,
};

const CONDITION: &str = "sampan.dev/CertificateProblem";

/// Sets or removes the condition in the new status of an object. Returns the time at which it may change.
pub fn check(parent: &Object, status: &mut Value, objects: &Objects<'_>) -> Option<u64> {
    // A reference without a grant must tell nothing about its Secret.
    let is_resolved = |listener: &&Value| {
        let own = items(&status["listeners"])
            .iter()
            .find(|one| one["name"] == listener["name"]);
        own.and_then(|own| conditions::find(own, "ResolvedRefs"))
            .is_some_and(|found| Condition::new(found).status() == "True")
    };
    let listeners = items(&parent.spec()["listeners"]).iter().filter(is_resolved);

    let mut problem = None;
    let mut changes = Vec::new();
    for reference in listeners.flat_map(|listener| items(&listener["tls"]["certificateRefs"])) {
        let namespace = reference["namespace"].as_str().unwrap_or(&parent.key.namespace);
        let name = text(&reference["name"]);
        if let Some(description) = objects.get(&Key::new("secrets", namespace, &format!("{name}/certificate"))) {
            problem = problem.or_else(|| certificates::of_time(name, &description.json, objects.now_ms));
            changes.extend(certificates::next_change(&description.json, objects.now_ms));
        }
    }

    let mut conditions = Conditions::new(parent, status, objects);
    conditions.only_with(
        CONDITION,
        problem.map(|(reason, message)| Problem { reason, message }).as_ref(),
    );
    status["conditions"] = conditions.all.into();
    changes.into_iter().min()
}
