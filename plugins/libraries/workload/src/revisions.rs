//! The history of a pod template: one ControllerRevision for each template, numbered in the order of their last use.
use crate::{ownership::Dependents, spec, template};
use sampan_sdk::{
    Value,
    controller::{Key, Object, Plan, Snapshot},
    pod_model::well_known::CHANGE_CAUSE,
    serde_json::json,
    views::{ControllerRevision, ObjectMeta, PodTemplateSpec, StatefulSet, StatefulSetSpec, StatefulSetStatus},
};

pub const RESOURCE: &str = "controllerrevisions.apps";

/// The label that names the revision of a pod.
pub const LABEL: &str = "controller-revision-hash";

/// Returns the value of a pod's [`LABEL`].
pub fn of_pod(pod: &Object) -> &str {
    pod.labels().get(LABEL).and_then(Value::as_str).unwrap_or_default()
}

/// Returns the hash at the end of a revision's name.
pub fn hash_of(name: &str) -> &str {
    name.rsplit('-').next().unwrap_or(name)
}

/// The revisions of a StatefulSet or DaemonSet.
pub struct History<'a> {
    owner: &'a Object,
    /// The name of the revision with the owner's template.
    pub newest: String,
    /// The other revisions, oldest first.
    older: Vec<Object>,
}

impl<'a> History<'a> {
    /// Reads the history, and makes the owner's template its newest revision. `None` as for [`Dependents::claim`].
    pub fn record(owner: &'a Object, snapshot: &dyn Snapshot, plan: &mut Plan) -> Option<Self> {
        let revisions = Dependents {
            owner,
            resource: RESOURCE,
            fields: &[],
            may_adopt: &|revision| !revision.is_deleting(),
        };
        let mut older = revisions.claim(snapshot, plan)?;
        let number = |revision: &Object| ControllerRevision::new(&revision.json).revision();
        older.sort_by_key(number);

        let data = restoring_patch(spec(owner).template());
        let known = older
            .iter()
            .rposition(|revision| *ControllerRevision::new(&revision.json).data() == data);
        let known = known.map(|at| older.remove(at));

        let next = older.last().map_or(0, number).saturating_add(1);
        let newest = match known {
            Some(known) => {
                let annotations = json!({CHANGE_CAUSE: owner.annotation(CHANGE_CAUSE)});
                let patch = json!({"revision": next.max(number(&known)), "metadata": {"annotations": annotations}});
                plan.patch(&known, patch);
                known.key.name
            }
            None => create(owner, &data, next, snapshot, plan),
        };
        Some(History { owner, newest, older })
    }

    /// Returns the pod template of a revision other than the newest.
    pub fn older_template(&self, name: &str) -> Option<PodTemplateSpec<'_>> {
        let revision = self.older.iter().find(|revision| revision.name() == name)?;
        let patch = ControllerRevision::new(&revision.json).data();
        Some(StatefulSet::new(patch).spec().template())
    }

    /// Deletes the oldest unused revisions beyond `revisionHistoryLimit`. `is_used` gets the name of a revision.
    pub fn prune(&self, is_used: impl Fn(&str) -> bool, plan: &mut Plan) {
        let limit = StatefulSetSpec::new(self.owner.spec()).revision_history_limit();
        let limit = usize::try_from(limit).unwrap_or(usize::MAX);
        let unused = self
            .older
            .iter()
            .rev()
            .filter(|old| !old.is_deleting() && !is_used(old.name()));
        unused.skip(limit).for_each(|old| plan.delete(old));
    }
}

/// Returns the data of a revision. As in Kubernetes, it is a strategic merge patch that restores the template.
fn restoring_patch(template: PodTemplateSpec<'_>) -> Value {
    let mut template = template.json().clone();
    template["$patch"] = json!("replace");
    json!({"spec": {"template": template}})
}

/// Keeps the history of a workload whose pods run in the members of a federation.
pub fn record_template(owner: &Object, snapshot: &dyn Snapshot, plan: &mut Plan) {
    if let Some(history) = History::record(owner, snapshot, plan) {
        let current = StatefulSetStatus::new(owner.status()).current_revision();
        history.prune(|name| name == current, plan);
    }
}

/// Creates a revision under a free name, and returns the name.
fn create(owner: &Object, data: &Value, number: i64, snapshot: &dyn Snapshot, plan: &mut Plan) -> String {
    let pods = spec(owner).template();
    let namespace = &owner.key.namespace;
    let mut names =
        (0..).map(|collisions| template::hashed_name(owner.name(), &template::hash(pods.json(), collisions)));
    let is_free = |name: &String| snapshot.get(&Key::new(RESOURCE, namespace, name)).is_none();
    let name = names.find(is_free).unwrap_or_default();

    let mut metadata = json!({
        "name": name, "namespace": namespace, "labels": pods.metadata().labels().json(),
        "ownerReferences": [owner.controller_owner_ref()],
    });
    metadata[ObjectMeta::LABELS][LABEL] = json!(hash_of(&name));
    if let Some(cause) = owner.annotation(CHANGE_CAUSE) {
        metadata[ObjectMeta::ANNOTATIONS] = json!({CHANGE_CAUSE: cause});
    }

    let revision = json!({
        "apiVersion": "apps/v1", "kind": "ControllerRevision", "metadata": metadata, "data": data, "revision": number,
    });
    plan.create(RESOURCE, namespace, revision);
    name
}
