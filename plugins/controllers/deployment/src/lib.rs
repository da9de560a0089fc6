//! The controller `deployment`: creates a ReplicaSet for each pod template, and moves pods from the old ones to the new
//! one as the strategy defines. To roll back, the old template is applied again, and its ReplicaSet is reused.
//! A rollout begins with a trial of the first new pods.
mod rollout;
mod status;
mod template;
mod trial;

use rollout::{replicas, revision_of, set_status, spec};
use rollout_model::{PROMOTE, Trial};
use sampan_sdk::{
    Value,
    controller::{Controller, Description, Key, Object, Plan, Query, Snapshot, Watch, description},
    pod_model::well_known::{self, REVISION},
    serde_json::json,
    views::{self, DeploymentSpec, DeploymentStatus, LabelSelector, ObjectMeta, PodTemplateSpec, ReplicaSetSpec},
};
use trial::{Review, Stage};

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
        let mut created = None;
        let mut stage = Stage::Absent;
        if current.is_none() && !spec(&deployment).paused() {
            let trial = trial::begin(&deployment, &sets, now_ms);
            created = Some(create(&mut plan, &deployment, &sets, trial, snapshot));
        } else {
            stage = scale_sets(&mut plan, &deployment, &sets, current, snapshot, now_ms);
        }

        let shown = status::Shown {
            sets: &sets,
            current,
            created,
            stage,
        };
        status::report(&mut plan, &deployment, &shown, now_ms);
        Ok(plan)
    }
}

/// Takes the next step of the trial and of the rollout.
fn scale_sets(
    plan: &mut Plan,
    deployment: &Object,
    sets: &[Object],
    current: Option<&Object>,
    snapshot: &dyn Snapshot,
    now_ms: u64,
) -> Stage {
    let revision = sync_revision(plan, deployment, sets, current);
    let mut stage = Stage::Absent;
    if let Some((current, revision)) = current.zip(revision.as_deref()) {
        let old = Vec::from_iter(sets.iter().filter(|set| set.key != current.key));
        let is_promoted = trial::take_promotion(plan, deployment, revision);
        let is_reused = current.annotation(REVISION) != Some(revision) && replicas(current) == 0;
        let begun = is_reused.then(|| trial::begin(deployment, old.iter().copied(), now_ms));

        let review = Review {
            deployment,
            current,
            old: &old,
            snapshot,
            now_ms,
        };
        if let Some(trial) = begun.flatten().or_else(|| trial::of(current)) {
            stage = review.run(plan, trial, is_promoted);
        }
    }

    if !trial::end_superseded(plan, deployment, sets, current) {
        scale_for(plan, deployment, sets, current, &stage);
    }
    if let Some(revision) = revision {
        plan.patch(deployment, json!({"metadata": {"annotations": {REVISION: revision}}}));
    }
    stage
}

/// Scales as far as the trial allows. It only follows the replicas while the Deployment is paused or was scaled.
fn scale_for(plan: &mut Plan, deployment: &Object, sets: &[Object], current: Option<&Object>, stage: &Stage) {
    match (stage, current) {
        (Stage::Stopped { fallback: None, .. }, _) => {}
        (Stage::Stopped { fallback, .. }, Some(stopped)) => {
            rollout::scale(plan, deployment, stopped, 0);
            let old = Vec::from_iter(sets.iter().filter(|set| set.key != stopped.key).cloned());
            let fallback = old.iter().find(|set| Some(revision_of(set)) == *fallback);
            if rollout::is_frozen(deployment, &old) {
                rollout::scale_in_proportion(plan, deployment, &old, fallback);
            } else {
                rollout::advance(plan, deployment, &old, fallback);
            }
        }
        _ if rollout::is_frozen(deployment, sets) => rollout::scale_in_proportion(plan, deployment, sets, current),
        (Stage::Comparing { is_blocked }, Some(current)) => rollout::hold(plan, deployment, sets, current, *is_blocked),
        _ => {
            rollout::advance(plan, deployment, sets, current);
            clean_up(plan, deployment, sets, current);
        }
    }
}

/// Keeps the history of a Deployment whose pods run in the members of a federation, as ReplicaSets without pods.
fn record_template(plan: &mut Plan, mut deployment: Object, sets: &[Object], snapshot: &dyn Snapshot) {
    deployment.json[views::Deployment::SPEC][DeploymentSpec::REPLICAS] = json!(0);

    let current = template::current(&deployment, sets);
    if let Some(revision) = sync_revision(plan, &deployment, sets, current) {
        plan.patch(&deployment, json!({"metadata": {"annotations": {REVISION: revision}}}));
        clean_up(plan, &deployment, sets, current);
    } else if !spec(&deployment).paused() {
        create(plan, &deployment, sets, None, snapshot);
        // Nothing was scaled.
        plan.events.clear();
    }
}

/// Adopts ReplicaSets that match the selector and have no controller, such as those of a Deployment that was deleted
/// with its dependents orphaned.
fn adopt(plan: &mut Plan, deployment: &Object, sets: &mut Vec<Object>, snapshot: &dyn Snapshot) {
    // Only necessary for a new or changed Deployment.
    if DeploymentStatus::new(deployment.status()).observed_generation() == deployment.generation() {
        return;
    }

    let selector = spec(deployment).selector();
    let query = Query::in_namespace("replicasets.apps", &deployment.key.namespace);
    for set in snapshot.list(&query.matching_labels(selector.match_labels().json())) {
        if set.controller().is_none() && !set.is_deleting() && set.matches(selector.json()) {
            let mut owners = set.owners().to_vec();
            owners.push(deployment.controller_owner_ref());
            plan.patch(&set, json!({"metadata": {"ownerReferences": owners}}));
            sets.push(set);
        }
    }
}

/// Creates the ReplicaSet of a new template, with as many pods as the strategy allows at first. Returns its name.
fn create(
    plan: &mut Plan,
    deployment: &Object,
    sets: &[Object],
    trial: Option<Trial>,
    snapshot: &dyn Snapshot,
) -> String {
    let (name, hash, collisions) = free_name(deployment, snapshot);
    let revision = (sets.iter().map(revision_of).max().unwrap_or(0) + 1).to_string();
    let replicas = rollout::first_replicas(deployment, sets, trial.is_some());

    let set_spec = new_spec(spec(deployment), &hash, replicas);
    let mut labels = ReplicaSetSpec::new(&set_spec)
        .template()
        .metadata()
        .labels()
        .json()
        .clone();
    for (key, value) in Trial::labels(trial).into_iter().filter(|(_, value)| value.is_some()) {
        labels[key] = json!(value);
    }

    let set = json!({
        "apiVersion": "apps/v1",
        "kind": "ReplicaSet",
        "metadata": {
            "name": name,
            "namespace": deployment.key.namespace,
            "labels": labels,
            "annotations": annotations(deployment, &revision),
            "ownerReferences": [deployment.controller_owner_ref()],
        },
        "spec": set_spec,
    });
    plan.create("replicasets.apps", &deployment.key.namespace, set);

    plan.patch(deployment, json!({"metadata": {"annotations": {REVISION: revision}}}));
    if collisions > 0 {
        let status = DeploymentStatus::builder().collision_count(collisions);
        plan.patch_status(deployment, status.build());
    }
    let message = format!("Scaled up replica set {name} from 0 to {replicas}");
    plan.normal(deployment, "ScalingReplicaSet", message);
    name
}

/// Returns the name of a new ReplicaSet, the hash in it, and the count of collisions that went into the hash. If another
/// template has the same hash, the count grows.
fn free_name(deployment: &Object, snapshot: &dyn Snapshot) -> (String, String, i64) {
    let template = spec(deployment).template().json();
    let collisions = DeploymentStatus::new(deployment.status())
        .collision_count()
        .unwrap_or(0);
    let mut candidates = (collisions..collisions + 16).map(|count| {
        let hash = workload::template::hash(template, count);
        (workload::template::hashed_name(deployment.name(), &hash), hash, count)
    });

    let key = |name: &str| Key::new("replicasets.apps", &deployment.key.namespace, name);
    let free = candidates.find(|(name, _, _)| snapshot.get(&key(name)).is_none());
    free.unwrap_or_default()
}

/// Returns the spec of a new ReplicaSet, which selects only the pods with its hash.
fn new_spec(deployment: DeploymentSpec<'_>, hash: &str, replicas: i64) -> Value {
    let mut template = deployment.template().json().clone();
    template[PodTemplateSpec::METADATA][ObjectMeta::LABELS][template::HASH_LABEL] = json!(hash);

    let mut selector = deployment.selector().json().clone();
    selector[LabelSelector::MATCH_LABELS][template::HASH_LABEL] = json!(hash);

    let mut spec = json!({"replicas": replicas, "selector": selector, "template": template});
    if deployment.has(DeploymentSpec::MIN_READY_SECONDS) {
        spec[ReplicaSetSpec::MIN_READY_SECONDS] = json!(deployment.min_ready_seconds());
    }
    spec
}

/// Returns the annotations for the Deployment's ReplicaSets.
fn annotations(deployment: &Object, revision: &str) -> Value {
    let own = deployment.metadata().annotations().iter();
    let mut annotations = Value::from_iter(own.filter(|(key, _)| ![well_known::LAST_APPLIED, PROMOTE].contains(key)));

    annotations[REVISION] = json!(revision);
    for (key, value) in rollout::bounds(deployment).annotations() {
        annotations[key] = json!(value);
    }
    annotations
}

/// Gives the current ReplicaSet the highest revision if it is an older one that is reused. Returns the Deployment's
/// revision.
fn sync_revision(plan: &mut Plan, deployment: &Object, sets: &[Object], current: Option<&Object>) -> Option<String> {
    let current = current?;
    let others = sets.iter().filter(|set| set.key != current.key);
    let highest_other = others.map(revision_of).max().unwrap_or(0);
    let revision = revision_of(current).max(highest_other + 1).to_string();

    if current.annotation(REVISION) != Some(&revision) {
        let change_cause = deployment.annotation(well_known::CHANGE_CAUSE);
        let annotations = json!({REVISION: revision, well_known::CHANGE_CAUSE: change_cause});
        plan.patch(current, json!({"metadata": {"annotations": annotations}}));
    }

    let seconds = &deployment.spec()[DeploymentSpec::MIN_READY_SECONDS];
    plan.patch(current, json!({"spec": {ReplicaSetSpec::MIN_READY_SECONDS: seconds}}));
    Some(revision)
}

/// Deletes the oldest ReplicaSets without pods that exceed `revisionHistoryLimit`.
fn clean_up(plan: &mut Plan, deployment: &Object, sets: &[Object], current: Option<&Object>) {
    if !workload::is_template(deployment) && !status::is_complete(deployment, sets, current) {
        return;
    }

    let is_old = |set: &Object| current.is_some_and(|current| current.key != set.key);
    let is_empty = |set: &Object| replicas(set) == 0 && set_status(set).replicas() == 0;
    let mut old = Vec::from_iter(sets.iter().filter(|set| is_old(set) && is_empty(set)));
    old.sort_by_key(|set| revision_of(set));

    let keep = usize::try_from(spec(deployment).revision_history_limit()).unwrap_or(0);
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
