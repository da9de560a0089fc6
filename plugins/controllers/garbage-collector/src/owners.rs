//! Handles objects with owners: checks whether these still exist.
use super::delete;
use sampan_sdk::{
    Value,
    controller::{Key, Object, Plan, Snapshot},
    serde_json::json,
    views::{APIResourceList, OwnerReference},
};
use std::collections::BTreeMap;

/// The finalizer of objects whose dependents are deleted first.
pub const FOREGROUND: &str = "foregroundDeletion";

/// The resource of the server's discovery documents: one for each apiVersion, with its kinds.
const DISCOVERY: &str = "APIResourceList";

/// The state of an owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    Living,
    /// Being deleted, after its dependents.
    Waiting,
    /// Deleted, or replaced by another object of the same name.
    Gone,
    /// Of a kind that the cluster does not have, so it cannot be looked up.
    UnknownKind,
    /// Of a namespaced kind, while the dependent has no namespace in which to look it up.
    Namespaced,
    /// The reference lacks the name or the uid, so no object would match it.
    Incomplete,
}

impl State {
    /// Returns whether such an owner keeps its dependents.
    pub fn keeps(self) -> bool {
        !matches!(self, State::Waiting | State::Gone)
    }
}

/// Deletes an object if none of its owners exists; otherwise removes the references to missing owners. An object with an
/// owner that cannot be looked up is left alone, with a warning.
pub fn reconcile(object: &Object, snapshot: &dyn Snapshot) -> Plan {
    let mut plan = Plan::default();
    let states = states(object, snapshot);
    let unresolved = states
        .iter()
        .find(|(_, state)| matches!(state, State::UnknownKind | State::Namespaced | State::Incomplete));
    if let Some((owner, state)) = unresolved {
        warn(&mut plan, object, *owner, *state);
        return plan;
    }

    let gone: Vec<&str> = states
        .iter()
        .filter(|(_, state)| !state.keeps())
        .map(|(owner, _)| owner.uid())
        .collect();
    if gone.is_empty() {
        return plan;
    }
    if gone.len() < states.len() {
        unlink(&mut plan, object, &gone);
    } else {
        let foreground = states.iter().any(|(_, state)| *state == State::Waiting);
        delete(&mut plan, object, foreground, snapshot);
    }
    plan
}

/// Warns of an owner that cannot be looked up.
fn warn(plan: &mut Plan, object: &Object, owner: OwnerReference<'_>, state: State) {
    let version = owner.api_version();
    let kind = owner.kind();
    let name = owner.name();
    let (reason, message) = if state == State::Namespaced {
        let message = format!("A cluster-scoped object cannot have the namespaced owner {kind} \"{name}\"");
        ("OwnerRefInvalidNamespace", message)
    } else if state == State::Incomplete {
        let message = format!("The owner {kind} \"{name}\" cannot be looked up: its reference needs a name and a uid");
        ("OwnerRefIncomplete", message)
    } else {
        let message = format!("The owner \"{name}\" cannot be looked up: {version} has no kind \"{kind}\"");
        ("OwnerRefUnknownKind", message)
    };
    plan.warning(object, reason, message);
}

/// Returns an object's owner references with the state of each owner.
pub fn states<'a>(object: &'a Object, snapshot: &dyn Snapshot) -> Vec<(OwnerReference<'a>, State)> {
    let mut documents: BTreeMap<&str, Option<Object>> = BTreeMap::new();
    let state_of = |owner: OwnerReference<'a>| {
        let version = owner.api_version();
        let document = documents
            .entry(version)
            .or_insert_with(|| snapshot.get(&Key::new(DISCOVERY, "", version)));
        let kind = document.as_ref().and_then(|document| kind_of(owner, document));
        (owner, state(owner, kind, object, snapshot))
    };
    object.metadata().owner_references().iter().map(state_of).collect()
}

/// Returns the resource of an owner, and whether it is namespaced; `None` if the document does not have its kind.
fn kind_of(owner: OwnerReference<'_>, document: &Object) -> Option<(String, bool)> {
    let kinds = APIResourceList::new(&document.json).resources();
    let kind = kinds.iter().find(|kind| kind.kind() == owner.kind())?;
    let plural = kind.name();
    let resource = match document.name().split_once('/') {
        Some((group, _)) => format!("{plural}.{group}"),
        None => plural.to_owned(),
    };
    Some((resource, kind.namespaced()))
}

fn state(
    owner: OwnerReference<'_>,
    kind: Option<(String, bool)>,
    dependent: &Object,
    snapshot: &dyn Snapshot,
) -> State {
    let Some((resource, namespaced)) = kind else {
        return State::UnknownKind;
    };
    if owner.name().is_empty() || owner.uid().is_empty() {
        return State::Incomplete;
    }

    let namespace = if namespaced { &*dependent.key.namespace } else { "" };
    if namespaced && namespace.is_empty() {
        return State::Namespaced;
    }

    match snapshot.get(&Key::new(&resource, namespace, owner.name())) {
        Some(found) if found.uid() != owner.uid() => State::Gone,
        Some(found) if waits_for_dependents(&found) => State::Waiting,
        Some(_) => State::Living,
        None => State::Gone,
    }
}

/// Returns whether an object is being deleted after its dependents.
pub fn waits_for_dependents(object: &Object) -> bool {
    object.is_deleting() && object.finalizers().contains(&FOREGROUND)
}

/// Removes owners from an object's references.
pub fn unlink(plan: &mut Plan, object: &Object, uids: &[&str]) {
    let kept = |owner: &&Value| !uids.contains(&OwnerReference::new(owner).uid());
    let owners: Vec<&Value> = object.owners().iter().filter(kept).collect();
    plan.patch(object, json!({"metadata": {"ownerReferences": owners}}));
}
