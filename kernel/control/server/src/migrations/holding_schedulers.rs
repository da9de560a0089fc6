//! Level 11 rolls back a scheduler that leaves pods waiting, unless it has an annotation. Those that exist get it.
use sampan_api::{
    ApiError, Key, Object, Operation, Selection, Write,
    plugin::{self, HOLDS_PODS, PluginSpec, World},
};
use sampan_state::Snapshot;
use serde_json::json;

pub(super) fn writes(state: &Snapshot) -> Result<Vec<Write>, ApiError> {
    let all = Selection::of(plugin::RESOURCE);
    let allowed = state
        .list(&all)
        .filter_map(|(key, object)| allow_holding_pods(key, &object));
    Ok(allowed.collect())
}

/// Returns the write that lets a user's scheduler go on holding pods back, as it could under the lower level. `None` for
/// other plugins, and if the user has set the annotation.
fn allow_holding_pods(key: Key, object: &Object) -> Option<Write> {
    let (spec, annotations) = (object.field::<PluginSpec>("spec").ok()?, &object.metadata.annotations);
    if spec.world != World::Scheduler || plugin::is_built_in(object, &spec) || annotations.contains_key(HOLDS_PODS) {
        return None;
    }
    let patch = json!({"metadata": {"annotations": {HOLDS_PODS: "true"}}});
    Some(Write::new(key, Operation::Merge(patch)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_schedulers_of_users_may_go_on_holding_pods() {
        let is_allowed = |world: &str, annotation: (&str, &str)| {
            let mut object = Object::default().with_field("spec", &json!({"world": world, "digest": "sha256:a"}));
            object
                .metadata
                .annotations
                .insert(annotation.0.to_owned(), annotation.1.to_owned());
            allow_holding_pods(Key::new(plugin::RESOURCE, "", "mine"), &object).is_some()
        };
        assert!(is_allowed("scheduler", ("team", "a")));
        assert!(is_allowed("scheduler", (plugin::BUILTIN, "sha256:replaced")));
        assert!(!is_allowed("scheduler", (plugin::BUILTIN, "sha256:a")));
        assert!(!is_allowed("scheduler", (HOLDS_PODS, "false")));
        assert!(!is_allowed("controller", ("team", "a")));
    }
}
