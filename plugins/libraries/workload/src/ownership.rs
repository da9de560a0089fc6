//! Adoption and release: an owner controls the objects that match its selector and have no other controller.
use crate::{MAX_BATCH, pods::is_live, spec};
use sampan_sdk::{
    Value,
    controller::{Key, Object, Plan, Query, Snapshot},
    serde_json::json,
    views::OwnerReference,
};

/// The labels that controllers set to a value for each pod or revision, whatever the template says.
const GENERATED_LABELS: [&str; 4] = [
    "controller-revision-hash",
    "statefulset.kubernetes.io/pod-name",
    "apps.kubernetes.io/pod-index",
    "batch.kubernetes.io/job-completion-index",
];

/// Returns whether an owner's selector is sure to match the objects that it creates. Any other owner must release none, or it
/// would release and replace them without end.
fn selects_replacements(owner: &Object) -> bool {
    let selector = spec(owner).selector();
    let names = |label: &str| {
        selector.match_labels().contains_key(label) || selector.match_expressions().iter().any(|one| one.key() == label)
    };
    let labels = spec(owner).template().metadata().labels().json();
    let replacement = Object::new(Key::default(), 0, json!({"metadata": {"labels": labels}}));

    // A Job selects by labels that its template may lack, so its controller tests a whole pod before it claims any.
    !GENERATED_LABELS.into_iter().any(names)
        && (owner.key.resource == "jobs.batch" || replacement.matches(selector.json()))
}

/// Returns whether an object has all of these labels.
pub fn has_labels(object: &Object, labels: &Value) -> bool {
    let mut labels = labels.as_object().into_iter().flatten();
    labels.all(|(name, value)| object.labels().get(name) == Some(value))
}

/// The objects of one resource that an owner controls.
pub struct Dependents<'a> {
    pub owner: &'a Object,
    pub resource: &'static str,
    /// The fields to read, as in [`Query::only`].
    pub fields: &'static [&'static str],
    /// A condition of adoption besides the selector.
    pub may_adopt: &'a dyn Fn(&Object) -> bool,
}

impl Dependents<'_> {
    /// Returns the objects. Releases live ones that no longer match the selector, and adopts matching ones without a
    /// controller. An owner that is being deleted does neither. `None` if that fills the plan; the owner is requeued then.
    pub fn claim(&self, snapshot: &dyn Snapshot, plan: &mut Plan) -> Option<Vec<Object>> {
        let owner = self.owner;
        let mut owned = snapshot.list(&Query::owned(self.resource, owner).only(self.fields));
        owned.retain(|object| object.controller() == Some(owner.uid()));
        if owner.is_deleting() {
            return Some(owned);
        }

        let orphans = self.orphans(&owned, snapshot);
        let others = |object: &Object| -> Vec<Value> {
            let others = object
                .owners()
                .iter()
                .filter(|other| OwnerReference::new(other).uid() != owner.uid());
            others.cloned().collect()
        };
        owned.retain(|object| {
            let stays =
                !is_live(object) || object.matches(spec(owner).selector().json()) || !selects_replacements(owner);
            if !stays {
                plan.patch(object, json!({"metadata": {"ownerReferences": others(object)}}));
            }
            stays
        });

        for orphan in orphans {
            let mut owners = others(&orphan);
            owners.push(owner.controller_owner_ref());
            plan.patch(&orphan, json!({"metadata": {"ownerReferences": owners}}));
            owned.push(orphan);
        }

        if plan.writes.len() > MAX_BATCH {
            plan.writes.truncate(MAX_BATCH);
            plan.requeue_after(&owner.key, 0);
            return None;
        }
        Some(owned)
    }

    /// Returns the objects to adopt.
    fn orphans(&self, owned: &[Object], snapshot: &dyn Snapshot) -> Vec<Object> {
        let namespace = &self.owner.key.namespace;
        let selector = spec(self.owner).selector();
        let labels = selector.match_labels().json();
        let labelled = Query::in_namespace(self.resource, namespace).matching_labels(labels);

        // Counting is much faster than reading, and mostly the owner controls all of these objects.
        let known = owned.iter().filter(|object| object.key.namespace == *namespace);
        if snapshot.count(&labelled) == known.filter(|object| has_labels(object, labels)).count() {
            return Vec::new();
        }

        let mut found = snapshot.list(&labelled.only(self.fields));
        found.retain(|object| {
            object.controller().is_none() && (self.may_adopt)(object) && object.matches(selector.json())
        });
        found
    }
}
