//! Namespaces.
//!
//! The state waits for `metadata.finalizers` alone. So a namespace has the finalizer `kubernetes` there, too, and the garbage
//! collector removes it once the namespace is empty and `spec.finalizers` has no others.
use crate::{Causes, Document, FieldValue, Strategy, ingress::owned_hosts, names::is_qualified_name};
use sampan_api::{
    ApiError, Key, Meta, Object, Operation, Reason, Write,
    pod_model::well_known,
    views::{Namespace, NamespaceSpec, ObjectMeta},
};
use sampan_printers::columns::{AGE, NAME, standard};
use serde_json::{Value, json};

/// Finalizer that keeps a namespace until its objects are deleted.
pub const FINALIZER: &str = "kubernetes";

/// The namespace of the cluster's own workloads.
pub const SYSTEM_NAMESPACE: &str = "sampan-system";

/// The namespace of the nodes' Leases.
pub const LEASE_NAMESPACE: &str = "kube-node-lease";

/// The namespaces of Kubernetes besides `default`.
pub const OF_KUBERNETES: [&str; 3] = ["kube-system", "kube-public", LEASE_NAMESPACE];

/// The namespaces that the servers create, and that cannot be deleted.
pub const PROTECTED: [&str; 5] = [
    "default",
    "sampan-system",
    "kube-system",
    "kube-public",
    "kube-node-lease",
];

pub(crate) const NAMESPACE: Strategy = Strategy {
    kinds: &["Namespace"],
    validate,
    prepare_creation,
    keep_protected: |stored, next| {
        keep_finalizers(stored, next);
        owned_hosts::keep_record(stored, next);
    },
    // The label with its name and the record of its hosts must stay.
    guards_metadata: |_, _| true,
    admit: |request, namespace| {
        label_with_name(namespace);
        owned_hosts::check_release(request, namespace)
    },
    check_deletion,
    before_deletion: |key, _| Some(terminating(key)),
    is_deleted_as_collection: false,
    columns: &[
        NAME,
        standard("STATUS", |o, _| namespace_status(Namespace::new(o))),
        AGE,
    ],
    ..Strategy::DEFAULT
};

/// Returns a new namespace, as a creation stores it.
pub fn new(name: &str) -> Object {
    let mut namespace = Document::default();
    "v1".clone_into(&mut namespace.api_version);
    "Namespace".clone_into(&mut namespace.kind);
    name.clone_into(&mut namespace.metadata.name);
    prepare_creation(&mut namespace);
    namespace.into_object()
}

fn validate(object: &Document, causes: &mut Causes) {
    for (at, name) in finalizers(object).iter().enumerate() {
        let text = name.text();
        if text != FINALIZER && !(text.contains('/') && is_qualified_name(text)) {
            let message =
                format!("{name} is neither \"kubernetes\" nor a name with a domain, such as example.com/backup");
            causes.add(format!("spec.finalizers[{at}]"), message);
        }
    }
}

fn finalizers(namespace: &Document) -> &[Value] {
    namespace.get(Namespace::SPEC).finalizers().as_slice()
}

fn set_finalizers(namespace: &mut Document, finalizers: &[Value]) {
    namespace.set_in_spec(
        NamespaceSpec::FINALIZERS.name,
        (!finalizers.is_empty()).then_some(finalizers).into(),
    );
}

/// Gives a new namespace its finalizer and its phase.
fn prepare_creation(namespace: &mut Document) {
    if !waits_for_objects(&namespace.metadata) {
        namespace.metadata.finalizers.push(FINALIZER.to_owned());
    }

    let mut given = finalizers(namespace).to_vec();
    if !given.contains(&FINALIZER.into()) {
        given.push(FINALIZER.into());
    }
    set_finalizers(namespace, &given);

    namespace.set("status", json!({"phase": "Active"}));
    label_with_name(namespace);
}

/// Undoes a change of `spec.finalizers`, and the removal of `kubernetes` from the metadata. Only the subresource `finalize` ends
/// the wait for the namespace's objects, which would otherwise show in the next namespace of this name.
fn keep_finalizers(stored: Option<&Document>, next: &mut Document) {
    let Some(stored) = stored else { return };
    set_finalizers(next, finalizers(stored));
    if waits_for_objects(&stored.metadata) && !waits_for_objects(&next.metadata) {
        next.metadata.finalizers.push(FINALIZER.to_owned());
    }
}

/// Returns whether the deletion of a namespace waits until it is empty.
pub fn waits_for_objects(namespace: &Meta) -> bool {
    namespace.finalizers.iter().any(|known| known == FINALIZER)
}

/// Takes the finalizers of a write to the subresource `finalize`. Without any, a deleted namespace goes even if it is not empty.
pub fn finalize(namespace: &mut Document, given: &Document) {
    let had = finalizers(namespace);
    let kept = finalizers(given);

    // A namespace of an older server lacks `kubernetes` in its spec, and still waits for its objects.
    let waits_for_others_only = !had.is_empty() && !had.contains(&FINALIZER.into());
    if kept.is_empty() && !waits_for_others_only && namespace.metadata.deletion_timestamp.is_some() {
        namespace.metadata.finalizers.retain(|known| known != FINALIZER);
    }
    set_finalizers(namespace, kept);
}

fn terminating(key: &Key) -> Write {
    let status = Operation::MergeStatus(json!({"status": {"phase": "Terminating"}}));
    Write::new(key.clone(), status)
}

/// Adds the label by which NetworkPolicies select a namespace.
fn label_with_name(namespace: &mut Document) {
    let name = namespace.metadata.name.clone();
    namespace
        .metadata
        .labels
        .insert(well_known::NAMESPACE_NAME.to_owned(), name);
}

fn check_deletion(key: &Key) -> Result<(), ApiError> {
    if PROTECTED.contains(&&*key.name) {
        let message = format!("{key} cannot be deleted: the cluster needs it");
        return Err(ApiError::new(Reason::Forbidden, message));
    }
    Ok(())
}

fn namespace_status(namespace: Namespace<'_>) -> String {
    if namespace.metadata().has(ObjectMeta::DELETION_TIMESTAMP) {
        return "Terminating".to_owned();
    }
    namespace.status().phase().to_owned()
}
