//! The objects that a cascade deletes, each with the deletion that it follows, and the deletions that do not end.
use super::finding::{Finding, named};
use crate::planning::{simulation::Simulation, trace::SLICES, workloads};
use sampan_api::{Key, Object, OwnerReference, Selection, definition, service_account};
use sampan_state::Snapshot;
use std::collections::BTreeSet;

/// Owners can form a cycle, so the search for the first deletion of a cascade ends after this many.
const MAX_DEPTH: usize = 16;

/// Returns the objects of the real state that are deleted. A namespace that waits takes its other objects with it later.
pub fn all(run: &Simulation<'_>, state: &Snapshot) -> BTreeSet<Key> {
    let mut deleted: BTreeSet<Key> = run.trace.deleted.keys().cloned().collect();
    let is_waiting = |key: &&Key| key.resource == "namespaces" && state.get(key).is_some();
    let namespaces: BTreeSet<&str> = run
        .trace
        .deleted
        .keys()
        .filter(is_waiting)
        .map(|key| &*key.name)
        .collect();
    if !namespaces.is_empty() {
        let everything = Selection::of("*");
        let keys = run.trace.base.list(&everything).map(|(key, _)| key);
        deleted.extend(keys.filter(|key| namespaces.contains(&*key.namespace)));
    }
    deleted.extend(doomed(run, state));
    deleted.retain(|key| key.resource != "events");
    deleted
}

/// Returns the objects whose owners are all terminating, and wait for something such as a lost node. They go when these do.
fn doomed(run: &Simulation<'_>, state: &Snapshot) -> BTreeSet<Key> {
    let takes_dependents = |owner: &Object| {
        owner.metadata.deletion_timestamp.is_some() && !owner.metadata.finalizers.iter().any(|name| name == "orphan")
    };
    let waiting = run.trace.deleted.keys().filter_map(|key| state.get(key));
    let mut candidates: Vec<_> = waiting.flat_map(|owner| state.owned_by(&owner.metadata.uid)).collect();
    candidates.extend(
        run.trace
            .changed
            .keys()
            .filter_map(|key| Some((key.clone(), state.get(key)?))),
    );

    let mut doomed = BTreeSet::new();
    while let Some((key, object)) = candidates.pop() {
        let is_going = |owner: &OwnerReference| {
            let key = workloads::key_of(owner, &key.namespace, state);
            key.is_some_and(|key| {
                doomed.contains(&key) || state.get(&key).is_some_and(|owner| takes_dependents(&owner))
            })
        };
        let owners = &object.metadata.owner_references;
        let meta = &object.metadata;
        let is_real = run.trace.real(&key, &object).is_some();
        if is_real
            && meta.deletion_timestamp.is_none()
            && !owners.is_empty()
            && owners.iter().all(is_going)
            && doomed.insert(key)
        {
            candidates.extend(state.owned_by(&meta.uid));
        }
    }
    doomed
}

/// Returns the deleted object that a deletion follows directly.
fn parent(key: &Key, object: &Object, deleted: &BTreeSet<Key>, real: &Snapshot) -> Option<Key> {
    let owners = object.metadata.owner_references.iter();
    let owners = owners.filter_map(|owner| workloads::key_of(owner, &key.namespace, real));
    let claim = (key.resource == sampan_api::storage::VOLUMES).then(|| super::finding::claim_of(object));
    let wholes = [
        Key::new("namespaces", "", &key.namespace),
        Key::new(definition::RESOURCE, "", &key.resource),
    ];
    let mut candidates = wholes.into_iter().chain(owners).chain(claim.flatten());
    candidates.find(|other| other != key && deleted.contains(other))
}

/// Returns the deletion that has started the cascade which takes an object.
pub fn root(key: &Key, deleted: &BTreeSet<Key>, real: &Snapshot) -> Option<Key> {
    let up = |key: &Key| parent(key, &*real.get(key)?, deleted, real);
    std::iter::successors(up(key), up).take(MAX_DEPTH).last()
}

/// `on_data` are the effects on volumes. Those that name the cause of a deletion stand in one line with it.
pub fn effects(run: &Simulation<'_>, deleted: &BTreeSet<Key>, on_data: &[Finding], state: &Snapshot) -> Vec<Finding> {
    let real = &run.trace.base;
    let causes = on_data
        .iter()
        .filter_map(|effect| Some((&effect.key, effect.mentions.first()?)));
    let named_causes = BTreeSet::from_iter(causes);
    let mut effects = Vec::new();
    // The effects on workloads tell of the pods, and those on Services of their slices.
    for key in deleted
        .iter()
        .filter(|key| key.resource != "pods" && key.resource != SLICES)
    {
        let (Some(object), origin) = (real.get(key), run.trace.deleted.get(key)) else {
            continue;
        };
        if origin.is_some_and(|origin| !origin.user.is_empty()) {
            let left = state.get(key).filter(|left| left.metadata.uid == object.metadata.uid);
            effects.extend(
                left.filter(|_| run.incomplete.is_none())
                    .map(|left| unfinished(key, &left)),
            );
            continue;
        }

        let root = root(key, deleted, real);
        let what = match (&root, origin) {
            (Some(root), _) if named_causes.contains(&(key, root)) => "deleted".to_owned(),
            (Some(root), _) => format!("deleted, with {}", named(root)),
            (None, Some(origin)) if !origin.plugin.is_empty() => format!("deleted by the plugin {}", origin.plugin),
            (None, None) => "deleted later, with its owner".to_owned(),
            (None, _) => "deleted".to_owned(),
        };
        let harmful = object.metadata.owner_references.is_empty() && !is_generated(key);
        let mut finding = Finding::note(key, "Deleted", what);
        (finding.harmful, finding.mentions) = (harmful, Vec::from_iter(root));
        effects.push(finding);
    }
    effects
}

/// Returns whether the cluster has made an object that has no owner. The effect on the data of a volume is a finding of its own.
fn is_generated(key: &Key) -> bool {
    matches!(
        (&*key.resource, &*key.name),
        (service_account::RESOURCE, "default")
            | ("configmaps", service_account::AUTHORITY_CONFIG_MAP)
            | (
                "endpoints" | "leases.coordination.k8s.io" | "ipaddresses.networking.k8s.io",
                _
            )
            | (sampan_api::storage::VOLUMES, _)
    )
}

fn unfinished(key: &Key, object: &Object) -> Finding {
    let why = match object.metadata.finalizers.join(", ").as_str() {
        "kubernetes.io/pvc-protection" => "a pod uses it".to_owned(),
        "kubernetes.io/pv-protection" => "its claim exists, or its node is not ready".to_owned(),
        _ if key.resource == "namespaces" => "some of its objects do not go".to_owned(),
        finalizers => format!("it has the finalizers {finalizers}"),
    };
    Finding::harm(key, "Stuck", "stays terminating").because(&why)
}
