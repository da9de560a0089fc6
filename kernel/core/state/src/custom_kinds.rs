//! The index of custom kinds. It is derived from the CustomResourceDefinitions, so a kind exists at exactly the revisions at
//! which its definition is established.
use crate::lookup::Lookup;
use imbl::OrdMap;
use sampan_api::{
    Key, Object,
    definition::{self, Definition, Names},
    pod_model::conditions::is_true,
    views::CustomResourceDefinitionStatus,
};
use std::{
    any::Any,
    sync::{Arc, OnceLock},
};

/// A kind that a definition adds.
pub struct CustomKind {
    /// `widgets.example.com`, which is the name of the definition.
    pub resource: Arc<str>,
    /// The spec, with the accepted names in place of the requested ones.
    pub definition: Definition,
    pub is_established: bool,
    /// True if another definition has one of the requested names.
    pub has_conflict: bool,
    pub is_terminating: bool,
    compiled: OnceLock<Box<dyn Any + Send + Sync>>,
}

impl CustomKind {
    /// Reads a stored definition; `None` if it is malformed, or that of VolumeSnapshot, which stays built in.
    pub fn of(object: &Object) -> Option<Self> {
        if object.metadata.name == sampan_api::storage::SNAPSHOTS {
            return None;
        }

        let mut definition = Definition::of(object)?;
        let status = object.field_value("status");
        let accepted = CustomResourceDefinitionStatus::new(&status).accepted_names();
        let accepted: Names = serde_json::from_value(accepted.json().clone()).unwrap_or_default();
        let has_conflict = accepted != definition.names;
        definition.names = accepted;

        Some(CustomKind {
            resource: object.metadata.name.as_str().into(),
            definition,
            is_established: is_true(&status, "Established"),
            has_conflict,
            is_terminating: object.metadata.deletion_timestamp.is_some(),
            compiled: OnceLock::new(),
        })
    }

    /// Returns the key of the definition.
    pub fn key(&self) -> Key {
        Key::new(definition::RESOURCE, "", &self.resource)
    }

    /// Returns the compiled schemas, whose type belongs to the server. They are compiled on their first use, and freed with
    /// this revision of the definition. `None` if they were compiled as another type.
    pub fn compiled<T: Any + Send + Sync>(&self, compile: impl FnOnce() -> T) -> Option<&T> {
        self.compiled.get_or_init(|| Box::new(compile())).downcast_ref()
    }
}

/// All definitions, established or not.
#[derive(Clone, Default)]
pub(crate) struct CustomKinds {
    /// By group and then by name.
    pub groups: OrdMap<Arc<str>, OrdMap<Arc<str>, Arc<CustomKind>>>,
    /// By the [`words`] of their accepted names.
    names: Lookup,
}

impl CustomKinds {
    pub fn change(&mut self, key: &Key, after: Option<&Object>) {
        let group = group_of(&key.name);
        let kinds = self.groups.entry(group.into()).or_default();
        let after = after.and_then(CustomKind::of).map(Arc::new);
        let before = match after.clone() {
            Some(kind) => kinds.insert(key.name.clone(), kind),
            None => kinds.remove(&key.name),
        };
        let [old, new] = [before, after].map(|kind| kind.map(|kind| words(group, &kind.definition.names)));
        self.names.change(key, old.unwrap_or_default(), new.unwrap_or_default());
        if kinds.is_empty() {
            self.groups.remove(group);
        }
    }

    pub fn in_group<'a>(&'a self, group: &str) -> impl Iterator<Item = &'a Arc<CustomKind>> + use<'a> {
        self.groups.get(group).into_iter().flat_map(|kinds| kinds.values())
    }

    /// Returns the kinds of a group that have accepted one of these names, for any use. A kind may come twice.
    pub fn sharing(&self, group: &str, names: &Names) -> Vec<&Arc<CustomKind>> {
        let keys = words(group, names).into_iter().flat_map(|word| self.names.keys(word));
        keys.filter_map(|key| self.groups.get(group)?.get(&key.name)).collect()
    }
}

/// Returns `GROUP/NAME` for each name that can conflict with another.
fn words(group: &str, names: &Names) -> Vec<String> {
    let single = [&names.plural, &names.singular, &names.kind, &names.list_kind];
    let given = single
        .into_iter()
        .chain(&names.short_names)
        .filter(|name| !name.is_empty());
    given.map(|name| format!("{group}/{name}")).collect()
}

pub(crate) fn group_of(resource: &str) -> &str {
    resource.split_once('.').map_or("", |(_, group)| group)
}
