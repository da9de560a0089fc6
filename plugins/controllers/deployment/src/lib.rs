//! The controller `deployment`: creates a ReplicaSet for each pod template, and moves pods from the old ones to the new
//! one as the strategy defines. To roll back, the old template is applied again, and its ReplicaSet is reused.
mod rollout;
mod status;
mod template;

use sampan_sdk::{
    controller::{Controller, Description, Key, Object, Plan, Query, Snapshot, Watch, description},
    pod_model::well_known::{self, REVISION},
    serde_json::json,
};

/// The default of `revisionHistoryLimit`.
const HISTORY: i64 = 10;

#[derive(Default)]
pub struct Deployment;

impl Controller for Deployment {
    const TRACKS_READS: bool = false;

    fn describe() -> Description {
        description(
            "deployment",
            env!("CARGO_PKG_VERSION"),
            "Rolls a Deployment's pods from template to template.",
        )
    }

    fn watches() -> Vec<Watch> {
        vec![Watch::For("deployments.apps"), Watch::Owns("replicasets.apps")]
    }

    fn reconcile(&self, key: &Key, snapshot: &dyn Snapshot, now_ms: u64) -> Result<Plan, String> {
        let mut plan = Plan::default();
        let Some(deployment) = snapshot.get(key).filter(|deployment| !deployment.is_deleting()) else {
            return Ok(plan);
        };
        let mut sets = snapshot.list(&Query::owned("replicasets.apps", &deployment));
        sets.retain(|set| set.controller() == Some(deployment.uid()) && !set.is_deleting());
        adopt(&mut plan, &deployment, &mut sets, snapshot);
        if workload::is_template(&deployment) {
            record_template(&mut plan, deployment, &sets, snapshot);
            return Ok(plan);
        }
        let current = template::current(&deployment, &sets);
        let paused = deployment.spec()["paused"] == true;
        let mut created = None;
        match current {
            None if !paused => created = Some(create(&mut plan, &deployment, &sets, snapshot)),
            _ => {
                let revision = sync_revision(&mut plan, &deployment, &sets, current);
                if paused || rollout::is_rescaled(&deployment, &sets) {
                    rollout::scale_in_proportion(&mut plan, &deployment, &sets, current);
                } else {
                    rollout::advance(&mut plan, &deployment, &sets, current);
                    clean_up(&mut plan, &deployment, &sets, current);
                }
                if let Some(revision) = revision {
                    plan.patch(&deployment, json!({"metadata": {"annotations": {REVISION: revision}}}));
                }
            }
        }
        let shown = status::Shown {
            sets: &sets,
            current,
            created,
        };
        status::report(&mut plan, &deployment, &shown, now_ms);
        Ok(plan)
    }
}

/// Keeps the history of a Deployment whose pods run in the members of a federation, as ReplicaSets without pods.
fn record_template(plan: &mut Plan, mut deployment: Object, sets: &[Object], snapshot: &dyn Snapshot) {
    deployment.json["spec"]["replicas"] = json!(0);
    let current = template::current(&deployment, sets);
    if let Some(revision) = sync_revision(plan, &deployment, sets, current) {
        plan.patch(&deployment, json!({"metadata": {"annotations": {REVISION: revision}}}));
        clean_up(plan, &deployment, sets, current);
    } else if deployment.spec()["paused"] != true {
        create(plan, &deployment, sets, snapshot);
        // Nothing was scaled.
        plan.events.clear();
    }
}

fn revision_of(set: &Object) -> i64 {
    set.annotation(REVISION).and_then(|text| text.parse().ok()).unwrap_or(0)
}

/// Adopts ReplicaSets that match the selector and have no controller, such as those of a Deployment that was deleted
/// with its dependents orphaned.
fn adopt(plan: &mut Plan, deployment: &Object, sets: &mut Vec<Object>, snapshot: &dyn Snapshot) {
    // Only necessary for a new or changed Deployment.
    if deployment.status()["observedGeneration"].as_i64() == Some(deployment.generation()) {
        return;
    }
    let selector = &deployment.spec()["selector"];
    let within =
        Query::in_namespace("replicasets.apps", &deployment.key.namespace).matching_labels(&selector["matchLabels"]);
    for set in snapshot.list(&within) {
        if set.controller().is_none() && !set.is_deleting() && set.matches(selector) {
            let mut owners = set.owners().to_vec();
            owners.push(deployment.controller_owner_ref());
            plan.patch(&set, json!({"metadata": {"ownerReferences": owners}}));
            sets.push(set);
        }
    }
}

/// Creates the ReplicaSet of a new template, with as many pods as the strategy allows at first. Returns its name.
fn create(plan: &mut Plan, deployment: &Object, sets: &[Object], snapshot: &dyn Snapshot) -> String {
    let template = &deployment.spec()["template"];
    // If another template has the same hash, the hash is computed again with a counter.
    let collisions = deployment.status()["collisionCount"].as_i64().unwrap_or(0);
    let (name, hash, collisions) = (collisions..collisions + 16)
        .map(|count| {
            let hash = workload::template::hash(template, count);
            (workload::template::hashed_name(deployment.name(), &hash), hash, count)
        })
        .find(|(name, _, _)| {
            snapshot
                .get(&Key::new("replicasets.apps", &deployment.key.namespace, name))
                .is_none()
        })
        .unwrap_or_default();
    let revision = (sets.iter().map(revision_of).max().unwrap_or(0) + 1).to_string();
    let mut template = template.clone();
    template["metadata"]["labels"][template::HASH_LABEL] = json!(hash);
    let mut selector = deployment.spec()["selector"].clone();
    selector["matchLabels"][template::HASH_LABEL] = json!(hash);
    let replicas = rollout::first_replicas(deployment, sets);
    let mut spec = json!({"replicas": replicas, "selector": selector, "template": template});
    if let Some(seconds) = deployment.spec()["minReadySeconds"].as_i64() {
        spec["minReadySeconds"] = json!(seconds);
    }
    let set = json!({
        "apiVersion": "apps/v1",
        "kind": "ReplicaSet",
        "metadata": {
            "name": name,
            "namespace": deployment.key.namespace,
            "labels": template["metadata"]["labels"],
            "annotations": annotations(deployment, &revision),
            "ownerReferences": [deployment.controller_owner_ref()],
        },
        "spec": spec,
    });
    plan.create("replicasets.apps", &deployment.key.namespace, set);
    plan.patch(deployment, json!({"metadata": {"annotations": {REVISION: revision}}}));
    if collisions > 0 {
        plan.patch_status(deployment, json!({"collisionCount": collisions}));
    }
    plan.normal(
        deployment,
        "ScalingReplicaSet",
        format!("Scaled up replica set {name} from 0 to {replicas}"),
    );
    name
}

/// Returns the annotations for the Deployment's ReplicaSets.
fn annotations(deployment: &Object, revision: &str) -> sampan_sdk::Value {
    let mut annotations = deployment.json["metadata"]["annotations"].clone();
    if !annotations.is_object() {
        annotations = json!({});
    }
    if let Some(map) = annotations.as_object_mut() {
        map.remove(well_known::LAST_APPLIED);
        map.insert(REVISION.to_owned(), json!(revision));
        map.extend(
            rollout::bounds(deployment)
                .annotations()
                .as_object()
                .cloned()
                .unwrap_or_default(),
        );
    }
    annotations
}

/// Gives the current ReplicaSet the highest revision if it is an older one that is reused. Returns the Deployment's
/// revision.
fn sync_revision(plan: &mut Plan, deployment: &Object, sets: &[Object], current: Option<&Object>) -> Option<String> {
    let current = current?;
    let others = sets
        .iter()
        .filter(|set| set.key != current.key)
        .map(revision_of)
        .max()
        .unwrap_or(0);
    let revision = revision_of(current)
        .max(others + i64::from(revision_of(current) <= others))
        .to_string();
    if current.annotation(REVISION) != Some(&revision) {
        let change_cause = deployment.annotation(well_known::CHANGE_CAUSE);
        let annotations = json!({REVISION: revision, well_known::CHANGE_CAUSE: change_cause});
        plan.patch(current, json!({"metadata": {"annotations": annotations}}));
    }
    plan.patch(
        current,
        json!({"spec": {"minReadySeconds": deployment.spec()["minReadySeconds"]}}),
    );
    Some(revision)
}

/// Deletes the oldest ReplicaSets without pods that exceed `revisionHistoryLimit`.
fn clean_up(plan: &mut Plan, deployment: &Object, sets: &[Object], current: Option<&Object>) {
    if !workload::is_template(deployment) && !status::is_complete(deployment, sets, current) {
        return;
    }
    let keep = usize::try_from(deployment.spec_number("/revisionHistoryLimit", HISTORY)).unwrap_or(0);
    let empty =
        |set: &&Object| set.spec_number("/replicas", 0) == 0 && set.status()["replicas"].as_i64().unwrap_or(0) == 0;
    let mut old: Vec<&Object> = sets
        .iter()
        .filter(|set| current.is_some_and(|c| c.key != set.key))
        .filter(empty)
        .collect();
    old.sort_by_key(|set| revision_of(set));
    let beyond = old.len().saturating_sub(keep);
    old.into_iter().take(beyond).for_each(|set| plan.delete(set));
}

sampan_sdk::export_controller!(Deployment);

#[cfg(test)]
mod tests {
    #[test]
    fn golden() {
        sampan_sdk::testing::golden::<super::Deployment>(concat!(env!("CARGO_MANIFEST_DIR"), "/golden"));
    }
}
