//! Finds the default among StorageClasses or IngressClasses.
use sampan_api::Selection;
use sampan_state::Snapshot;
use std::cmp::Reverse;

/// Returns the name of the newest object of a resource that has this annotation with the value `true`. Among those of one
/// second the lowest name counts, as in Kubernetes.
pub fn name(resource: &str, annotation: &str, state: &Snapshot) -> Option<String> {
    let selection = Selection::of(resource);
    let classes = state.list(&selection).map(|(_, class)| class);
    let defaults = classes.filter(|class| {
        class
            .metadata
            .annotations
            .get(annotation)
            .is_some_and(|is| is == "true")
    });
    let ranked = defaults.map(|class| {
        let second = class.metadata.creation_timestamp.map(|time| time.as_millis() / 1000);
        (Reverse(second), class.metadata.name.clone())
    });
    ranked.min().map(|(_, name)| name)
}
