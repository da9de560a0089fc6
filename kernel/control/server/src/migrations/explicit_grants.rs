//! Writes out the rights of controllers that were stored without grants. From level 14 on, an empty list allows nothing.
use sampan_api::{
    ApiError, Operation, Selection, Write,
    plugin::{self, PluginSpec, World, access::all_grants},
};
use sampan_state::Snapshot;
use serde_json::json;

pub(super) fn writes(state: &Snapshot) -> Result<Vec<Write>, ApiError> {
    let (plugins, mut writes) = (Selection::of(plugin::RESOURCE), Vec::new());
    for (key, object) in state.list(&plugins) {
        let lacks_grants = |spec: PluginSpec| {
            spec.world == World::Controller && spec.grants.is_empty() && !plugin::is_built_in(&object, &spec)
        };
        if object.field("spec").is_ok_and(lacks_grants) {
            let patch = Operation::Merge(json!({"spec": {"grants": all_grants()}}));
            writes.push(Write::new(key, patch).expecting(object.metadata.resource_version));
        }
    }
    Ok(writes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::new_object;

    #[test]
    fn only_a_users_controller_without_grants_gets_the_rights_that_it_had() {
        let mut state = Snapshot::default();
        for (name, world, grants) in [
            ("old", "controller", json!([])),
            ("built-in", "controller", json!([])),
            ("narrow", "controller", json!(["read:pods"])),
            ("policy", "admission", json!([])),
        ] {
            let spec = json!({"world": world, "digest": name, "grants": grants});
            let mut object = new_object(plugin::RESOURCE, name).unwrap().with_field("spec", &spec);
            object
                .metadata
                .annotations
                .insert(plugin::BUILTIN.to_owned(), "built-in".to_owned());
            let create = Write::new(object.key().unwrap(), Operation::Create(object));
            state = state.after(&create.into(), 0).unwrap();
        }

        let found = writes(&state).unwrap();
        assert_eq!(Vec::from_iter(found.iter().map(|write| &*write.key.name)), ["old"]);

        let key = found[0].key.clone();
        let migrated = state.after(&found.into(), 0).unwrap();
        assert_eq!(
            migrated.get(&key).unwrap().field::<PluginSpec>("spec").unwrap().grants,
            all_grants()
        );
    }
}
