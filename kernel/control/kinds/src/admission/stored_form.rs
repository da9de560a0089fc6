//! Chooses the form in which the object of a call is stored, so that another spelling of the same object is no change. Plans
//! are stored as they are written, since controllers compare their own JSON with the stored one.
use super::{strategy_of, template};
use crate::{Document, Request, go_types};
use sampan_api::{
    Key, Object, Selection,
    pod_model::well_known,
    views::{
        ControllerRevision, DeploymentSpec, ObjectMeta, PodTemplateSpec, ReplicaSetSpec, StatefulSet, StatefulSetSpec,
    },
};
use serde_json::Value;

/// Removes the zeros that Kubernetes does not store, and gives unchanged fields their stored form. It precedes
/// [`check`](super::check).
pub fn normalize_values(stored: Option<&Document>, next: &mut Document) {
    go_types::normalize(stored, next);
    if let Some(stored) = stored {
        go_types::keep_stored(stored, next);
    }
}

/// Gives the fields that are unchanged with their defaults their stored form, and a pod template the form that it has in the
/// workload's history. It follows [`check`](super::check).
pub fn keep_stored_form(request: &Request<'_>, next: &mut Document) {
    if let Some(stored) = request.stored {
        go_types::keep_stored(stored, next);
    }

    let is_new = |stored: &Document| !stored.has_same(next, "spec") && template(stored) != template(next);
    if let Some(history) = strategy_of(next).history
        && request.stored.is_none_or(is_new)
        && let Some(known) = known_template(request, history, template(next))
    {
        next.set_in_spec(DeploymentSpec::TEMPLATE.name, known);
    }
}

/// Returns the equivalent template of the newest revision that a workload has, or may adopt. Older servers have made revisions
/// that differ only in their form, and pods may still run from the newest.
fn known_template(request: &Request<'_>, history: &str, wanted: &Value) -> Option<Value> {
    let Request { key, state, .. } = *request;
    let selection = Selection::within(history, &key.namespace);
    let prefix = Key::new(history, &key.namespace, &format!("{}-", key.name));
    let named = state.list_after(&selection, Some(&prefix));
    let named = named.take_while(|(found, _)| found.name.starts_with(&*prefix.name));
    let named = named.filter(|(_, revision)| {
        revision
            .metadata
            .controller()
            .is_none_or(|owner| *owner.name == *key.name)
    });

    // An adopted revision has any name.
    let owned = request
        .stored
        .into_iter()
        .flat_map(|stored| state.owned_by(&stored.metadata.uid));

    named
        .chain(owned.filter(|(found, _)| *found.resource == *history))
        .filter_map(|(_, revision)| Some((number_of(&revision), template_of(&revision)?)))
        .filter(|(_, known)| go_types::is_same_template(known, wanted))
        .max_by_key(|(number, _)| *number)
        .map(|(_, known)| known)
}

/// Returns the number of a ReplicaSet or ControllerRevision in its workload's history.
fn number_of(revision: &Object) -> Option<i64> {
    match revision.metadata.annotations.get(well_known::REVISION) {
        Some(text) if revision.kind == "ReplicaSet" => text.parse().ok(),
        _ => revision.field_value(ControllerRevision::REVISION.name).as_i64(),
    }
}

/// Returns the template of a ReplicaSet or ControllerRevision, without the additions of its controller.
fn template_of(revision: &Object) -> Option<Value> {
    if revision.kind == "ReplicaSet" {
        let mut template = revision
            .field_value("spec")
            .get_mut(ReplicaSetSpec::TEMPLATE.name)?
            .take();
        let metadata = template.get_mut(PodTemplateSpec::METADATA.name)?;
        let labels = metadata.get_mut(ObjectMeta::LABELS.name)?.as_object_mut()?;
        labels.remove("pod-template-hash");
        return Some(template);
    }

    // The data is a patch of the workload.
    let mut data = revision.field_value(ControllerRevision::DATA.name);
    let mut template = data
        .get_mut(StatefulSet::SPEC.name)?
        .get_mut(StatefulSetSpec::TEMPLATE.name)?
        .take();
    template.as_object_mut()?.remove("$patch");
    Some(template)
}
