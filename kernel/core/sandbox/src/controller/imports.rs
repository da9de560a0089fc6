//! Imports of controllers: reads of the snapshot, server-side apply and secret bytes, within the grants.
use super::{
    additions::sampan::controller0_2_0::label_reader,
    bindings::sampan::controller::{reader, types},
    plan, planning,
};
use label_selector::Operator;
use sampan_api::{
    ApiError, Key, Object, Write, definition, kinds,
    plugin::access::{Access, AccessVerb},
};
use sha2::{Digest, Sha256};
use std::{collections::BTreeMap, sync::Arc};
use wasmtime::component::Resource;

/// A condition on the labels of an object.
pub use label_reader::Requirement as LabelRequirement;

/// Stands for all resources in a query.
const EVERY: &str = "*";

/// Filters of a list; an object must match all of them.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Query {
    /// `*` selects every resource.
    pub resource: String,
    pub namespace: Option<String>,
    /// Uid of an owner.
    pub owner: Option<String>,
    /// The node that a pod is bound to. Selects pods only.
    pub on_node: Option<String>,
    pub labels: Vec<(String, String)>,
    /// Further conditions on the labels.
    pub requirements: Vec<LabelRequirement>,
}

impl LabelRequirement {
    /// Returns whether an object with these labels meets the condition.
    pub fn is_met_by(&self, labels: &BTreeMap<String, String>) -> bool {
        let (name, operator, values): (_, _, &[String]) = match self {
            LabelRequirement::In((name, values)) => (name, Operator::In, values),
            LabelRequirement::NotIn((name, values)) => (name, Operator::NotIn, values),
            LabelRequirement::Exists(name) => (name, Operator::Exists, &[]),
            LabelRequirement::DoesNotExist(name) => (name, Operator::DoesNotExist, &[]),
        };
        operator.holds(labels.get(name), |value| values.contains(value))
    }
}

/// The cluster's state at one revision, for the duration of a call.
pub trait SnapshotReader: Send + Sync {
    fn revision(&self) -> u64;
    fn get(&self, key: &Key) -> Option<Arc<Object>>;
    fn list(&self, query: &Query) -> Vec<(Key, Arc<Object>)>;
    fn count(&self, query: &Query) -> u32;

    /// Returns what serves the interface `planning`. Without it, a controller gets errors from that interface.
    fn applier(&self) -> Option<&dyn Applier> {
        None
    }
}

/// The part of a call's snapshot that knows kinds and schemas, and the call's source of secrets.
pub trait Applier {
    /// Returns the key of a manifest's object.
    ///
    /// # Errors
    /// If the kind is not known, or the manifest lacks its name or namespace.
    fn key_of(&self, manifest: &Object) -> Result<Key, ApiError>;

    /// Returns the creation or merge patch that applies a manifest, unless it would change nothing.
    ///
    /// # Errors
    /// If the manifest is invalid, or the object belongs to another owner.
    fn apply(&self, key: &Key, manifest: &[u8]) -> Result<Option<Write>, ApiError>;

    /// Returns the secret of the call, from which the bytes for each label are derived.
    fn seed(&self) -> [u8; 32];
}

/// The guest's handle to the snapshot. There is one, that of the current call.
pub struct SnapshotResource;

/// The snapshot of the current call, if there is one, and what the controller may read of it.
#[derive(Default)]
pub struct Imports {
    pub(super) reader: Option<Arc<dyn SnapshotReader>>,
    pub(super) access: Access,
    /// The first read of the current call that was not allowed.
    denied: Option<String>,
}

/// Returns the error for a read or write that is not among a controller's grants.
pub(super) fn forbidden(verb: AccessVerb, resource: &str) -> String {
    format!("it may not {verb} {resource}: the grants of its Plugin object lack {verb}:{resource}")
}

impl Imports {
    fn reader(&self) -> wasmtime::Result<&dyn SnapshotReader> {
        self.reader
            .as_deref()
            .ok_or_else(|| wasmtime::Error::msg("the snapshot was read outside of a call"))
    }

    /// Returns whether the controller may read a resource. A denied read finds nothing, and the call fails at its end:
    /// the contract has no error for it.
    fn may_read(&mut self, resource: &str) -> bool {
        // A resource that is no kind has no stored objects.
        let is_stored = || kinds::of_resource(resource).is_some() || definition::is_custom_resource(resource);
        let allowed = self.access.allows(AccessVerb::Read, resource) || !is_stored();
        if !allowed && self.denied.is_none() {
            self.denied = Some(forbidden(AccessVerb::Read, resource));
        }
        allowed
    }

    /// Returns the selected objects. Of all resources, these are the ones that the controller may read.
    fn select(&mut self, query: &Query) -> Vec<(Key, Arc<Object>)> {
        let every = query.resource == EVERY;
        if !every && !self.may_read(&query.resource) {
            return Vec::new();
        }
        let mut objects = self.reader().map(|reader| reader.list(query)).unwrap_or_default();
        if every && !self.access.is_everything() {
            objects.retain(|(key, _)| self.access.allows(AccessVerb::Read, &key.resource));
        }
        objects
    }

    /// Returns the selected objects for the guest.
    fn guest_objects(&mut self, query: &Query) -> Vec<types::Object> {
        let objects = self.select(query);
        objects.iter().map(|(key, object)| guest_object(key, object)).collect()
    }

    /// Returns the number of selected objects.
    fn count_selected(&mut self, query: &Query) -> u32 {
        if query.resource == EVERY && !self.access.is_everything() {
            return u32::try_from(self.select(query).len()).unwrap_or(u32::MAX);
        }
        if query.resource != EVERY && !self.may_read(&query.resource) {
            return 0;
        }
        self.reader().map(|reader| reader.count(query)).unwrap_or_default()
    }

    /// Returns the first read since the last call of this function that was not allowed.
    pub(super) fn take_denied(&mut self) -> Option<String> {
        self.denied.take()
    }
}

impl types::Host for Imports {}
impl reader::Host for Imports {}

impl reader::HostSnapshot for Imports {
    fn revision(&mut self, _: Resource<SnapshotResource>) -> u64 {
        self.reader.as_ref().map_or(0, |reader| reader.revision())
    }

    fn get(&mut self, _: Resource<SnapshotResource>, key: types::Key) -> Option<types::Object> {
        let key = plan::kernel_key(&key);
        if !self.may_read(&key.resource) {
            return None;
        }
        let object = self.reader().ok()?.get(&key)?;
        Some(guest_object(&key, &object))
    }

    fn list(&mut self, _: Resource<SnapshotResource>, query: types::Query) -> Vec<types::Object> {
        self.guest_objects(&kernel_query(query, Vec::new()))
    }

    fn count(&mut self, _: Resource<SnapshotResource>, query: types::Query) -> u32 {
        self.count_selected(&kernel_query(query, Vec::new()))
    }

    fn drop(&mut self, _: Resource<SnapshotResource>) -> wasmtime::Result<()> {
        Ok(())
    }
}

impl label_reader::Host for Imports {
    fn list(
        &mut self,
        _: Resource<SnapshotResource>,
        query: types::Query,
        requirements: Vec<LabelRequirement>,
    ) -> Vec<types::Object> {
        self.guest_objects(&kernel_query(query, requirements))
    }

    fn count(
        &mut self,
        _: Resource<SnapshotResource>,
        query: types::Query,
        requirements: Vec<LabelRequirement>,
    ) -> u32 {
        self.count_selected(&kernel_query(query, requirements))
    }
}

impl planning::Host for Imports {
    fn apply(&mut self, manifest: String) -> Result<Option<types::Write>, String> {
        let reader = self.reader.clone();
        let applier = reader.as_deref().and_then(SnapshotReader::applier);
        let applier = applier.ok_or("a manifest can be applied only within `reconcile`")?;
        let object = Object::from_json(manifest.as_bytes()).map_err(|error| error.message)?;
        let key = applier.key_of(&object).map_err(|error| error.message)?;
        if !self.may_read(&key.resource) {
            return Err(forbidden(AccessVerb::Read, &key.resource));
        }
        let write = applier.apply(&key, manifest.as_bytes());
        Ok(write.map_err(|error| error.to_string())?.and_then(plan::guest_write))
    }

    fn secret_bytes(&mut self, label: String) -> Vec<u8> {
        // A shadow gets the same bytes as the active plugin, so it must be trusted with the Secret that they go into.
        let is_allowed = self.may_read("secrets");
        let applier = self.reader.as_deref().and_then(SnapshotReader::applier);
        let Some(applier) = applier.filter(|_| is_allowed) else {
            return Vec::new();
        };
        // The second hash keeps the bytes of one label from being extended to those of a longer one.
        Sha256::digest(Sha256::new_with_prefix(applier.seed()).chain_update(label).finalize()).to_vec()
    }
}

fn kernel_query(query: types::Query, requirements: Vec<LabelRequirement>) -> Query {
    let labels = query.labels.into_iter().map(|label| (label.key, label.value)).collect();
    Query {
        resource: query.resource,
        namespace: query.namespace,
        owner: query.owner,
        on_node: query.on_node,
        labels,
        requirements,
    }
}

fn guest_object(key: &Key, object: &Object) -> types::Object {
    let json = String::from_utf8(object.to_json()).unwrap_or_default();
    types::Object {
        key: plan::guest_key(key),
        revision: object.metadata.resource_version,
        json,
    }
}
