//! Gives the finalizer `kubernetes` back to the namespaces that lost it in an update below level 14. Without it, a deletion
//! removes the namespace at once, and its objects show in the next one of that name.
use sampan_api::{ApiError, Operation, Selection, Write};
use sampan_kinds::namespace::{FINALIZER, waits_for_objects};
use sampan_state::Snapshot;
use serde_json::json;

pub(super) fn writes(state: &Snapshot) -> Result<Vec<Write>, ApiError> {
    let (namespaces, mut writes) = (Selection::of("namespaces"), Vec::new());
    for (key, namespace) in state.list(&namespaces) {
        let meta = &namespace.metadata;
        if meta.deletion_timestamp.is_some() || waits_for_objects(meta) {
            continue;
        }

        let finalizers = Vec::from_iter(meta.finalizers.iter().map(String::as_str).chain([FINALIZER]));
        let patch = Operation::Merge(json!({"metadata": {"finalizers": finalizers}}));
        writes.push(Write::new(key, patch).expecting(meta.resource_version));
    }
    Ok(writes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_api::Plan;
    use sampan_kinds::namespace;

    #[test]
    fn only_a_namespace_without_the_finalizer_gets_it() {
        let mut bare = namespace::new("bare");
        bare.metadata.finalizers.clear();
        let creations =
            [bare, namespace::new("whole")].map(|one| Write::new(one.key().unwrap(), Operation::Create(one)));
        let state = Snapshot::default().after(&Plan::from(Vec::from(creations)), 0).unwrap();

        let repairs = writes(&state).unwrap();
        assert_eq!(Vec::from_iter(repairs.iter().map(|write| &*write.key.name)), ["bare"]);
        assert!(
            writes(&state.after(&Plan::from(repairs), 0).unwrap())
                .unwrap()
                .is_empty()
        );
    }
}
