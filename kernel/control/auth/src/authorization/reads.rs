//! Authorizes reads. Beside rules, a selector can allow a list, and an agent gets reduced objects where it may not have whole ones.
use super::{Verb, Visibility, check, decide, nodes, workers};
use crate::{audit, pki::Identity};
use sampan_api::{
    ApiError, FieldSelector, Key, Reason, Revision, Selection,
    rbac::{Action, ResourceAction},
    storage,
};
use sampan_state::Snapshot;

/// Checks the read of an object.
///
/// # Errors
/// As [`check`].
pub fn check_get(who: &Identity, key: &Key, state: &Snapshot) -> Result<Visibility, ApiError> {
    check_reducible(who, Verb::Get, key, state)
}

/// Checks a list or a watch. The right to one name suffices if the selection demands that name.
///
/// # Errors
/// As [`check`].
pub fn check_selection(
    who: &Identity,
    verb: Verb,
    selection: &Selection,
    state: &Snapshot,
) -> Result<Visibility, ApiError> {
    let name = selection.fields.name().unwrap_or_default();
    let key = Key::new(&selection.resource, &selection.namespace, name);
    if who.node().is_some_and(|node| nodes::selects_own(node, selection)) || workers::selects_own(who, selection) {
        audit::note(&action(verb, &key), name, true, String::new);
        return Ok(Visibility::Whole);
    }
    if who.node().is_some() && selects_by_reduced(selection) {
        return check_reducible(who, verb, &key, state);
    }
    check(who, verb, &key, state).map(|()| Visibility::Whole)
}

/// Returns whether a selection reads only what reduced objects have. Another selector would tell the values that they lack.
fn selects_by_reduced(selection: &Selection) -> bool {
    let has_fields = |text| FieldSelector::parse(text).is_ok_and(|fields| fields == selection.fields);
    match selection.resource.as_str() {
        "pods" | "nodes" => has_fields("") || has_fields("status.podIP!="),
        resource => *selection == Selection::of(resource),
    }
}

fn action(verb: Verb, key: &Key) -> Action<'_> {
    Action::Resource(ResourceAction::on(verb.in_rules().0, key))
}

fn check_reducible(who: &Identity, verb: Verb, key: &Key, state: &Snapshot) -> Result<Visibility, ApiError> {
    // Clients of the Kubernetes API would take a reduced object for the whole.
    if let Some(node) = who.node().filter(|_| !who.is_rest)
        && matches!(
            (&*key.resource, verb),
            ("pods" | "nodes", _) | (storage::VOLUMES, Verb::Get | Verb::List)
        )
        && !decide(who, &action(verb, key), state).is_allowed()
    {
        audit::note(&action(verb, key), &key.name, true, || {
            "the objects of other nodes are reduced".to_owned()
        });
        return Ok(Visibility::OfNode(node.to_owned()));
    }
    check(who, verb, key, state).map(|()| Visibility::Whole)
}

/// Returns whether a change of a plugin can change the result of [`check_selection`] for a watch of many objects.
fn depends_on_plugins(who: &Identity, selection: &Selection) -> bool {
    who.node().is_some_and(|node| !nodes::selects_own(node, selection))
        && selection.fields.name().is_none()
        && sampan_api::plugin::node_reads::RESOURCES.contains(&selection.resource.as_str())
}

/// Checks that a watch may continue after a revision.
///
/// # Errors
/// `Expired` if the client may have reduced objects from before a plugin that needs whole ones.
pub fn check_resumption(
    who: &Identity,
    selection: &Selection,
    from: Revision,
    state: &Snapshot,
) -> Result<(), ApiError> {
    if depends_on_plugins(who, selection)
        && nodes::widened_at(&selection.resource, state).is_some_and(|revision| revision > from)
    {
        return Err(ApiError::new(
            Reason::Expired,
            "the plugins of the network have changed: list again",
        ));
    }
    Ok(())
}
