//! The rules that keep an object with its owners.
use crate::{Causes, Document};
use sampan_api::{ApiError, Key, LabelSelector, Meta, OwnerReference, Reason, kinds};
use sampan_state::Snapshot;

/// The path of owner references in errors. As in Kubernetes 1.34, it has no number of an item.
const FIELD: &str = "metadata.ownerReferences";

/// Returns whether a garbage collector can look for the owner.
fn has_type(owner: &OwnerReference) -> bool {
    !owner.api_version.is_empty() && !owner.kind.is_empty()
}

/// Refuses the references that match no object of their kind, since their owner would seem to be gone.
pub(crate) fn validate(meta: &Meta, causes: &mut Causes) {
    for owner in meta.owner_references.iter().filter(|owner| has_type(owner)) {
        for (field, text) in [("name", &owner.name), ("uid", &owner.uid)] {
            if text.is_empty() {
                let message = format!("required: the metadata.{field} of the owning {:.128}", owner.kind);
                causes.add(format_args!("{FIELD}.{field}"), message);
            }
        }
    }
}

/// Checks that a mutation leaves a new object within the selector of its controller, which would otherwise release the object and
/// create the next one without end.
///
/// # Errors
/// `Forbidden`, with the selector.
pub fn check_mutation(before: &Document, mutated: &Document, state: &Snapshot) -> Result<(), ApiError> {
    let given = &before.metadata;
    let labels = &mutated.metadata.labels;

    // Only these kinds are released when their labels change.
    let is_at_risk = matches!(before.kind.as_str(), "Pod" | "ControllerRevision") && given.labels != *labels;
    let Some(owner) = given.controller().filter(|_| is_at_risk) else {
        return Ok(());
    };

    let kind = kinds::of_manifest(&owner.api_version, &owner.kind).ok();
    let stored = kind.and_then(|kind| state.get(&Key::new(kind.resource, &given.namespace, &owner.name)));
    match stored.and_then(|stored| LabelSelector::of(&stored)) {
        Some(selector) if selector.matches(&given.labels) && !selector.matches(labels) => {
            let message = format!(
                "a mutating webhook, policy or plugin changes the labels, so that they do not match the selector of {} \"{}\": \
                 {selector}",
                owner.kind, owner.name
            );
            Err(ApiError::new(Reason::Forbidden, message))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        testing::{cluster, with, workload_spec, wrong_fields},
        validate,
    };
    use serde_json::{Value, json};

    fn owned(kind: &str, without: &str) -> Value {
        let mut owner =
            json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "a", "uid": "1", "controller": true});
        owner.as_object_mut().unwrap().remove(without);
        json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": "b", "namespace": "default", "ownerReferences": [owner]}})
    }

    #[test]
    fn a_reference_without_name_or_uid_is_refused_unless_it_is_stored() {
        let document = |without| Document::from_value(owned("ConfigMap", without)).unwrap();
        for field in ["name", "uid"] {
            assert_eq!(wrong_fields(&owned("ConfigMap", field)), [format!("{FIELD}.{field}")]);
            let (whole, wrong) = (document(""), document(field));
            assert!(validate::update(&whole, &wrong).is_err() && validate::planned(&wrong).is_err());
            validate::update(&wrong, &wrong).unwrap();
            validate::metadata_update(&wrong.to_object(), &wrong.to_object()).unwrap();
        }
    }

    #[test]
    fn a_mutation_may_not_take_a_pod_from_its_controller() {
        let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "default"}});
        let set = json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "metadata": {"name": "a", "namespace": "default"},
            "spec": workload_spec()});
        let state = with(&with(&cluster(), &namespace), &set);
        let pod = |labels: Value| {
            let mut pod = owned("Pod", "");
            pod["metadata"]["labels"] = labels;
            Document::from_value(pod).unwrap()
        };
        let passes = |labels| check_mutation(&pod(json!({"app": "a"})), &pod(labels), &state).is_ok();
        assert!(passes(json!({"app": "a", "team": "b"})));
        assert!(!passes(json!({"app": "b"})));
    }
}
