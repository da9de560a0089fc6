//! Object metadata.
use crate::{Revision, Shared, time::Timestamp};
use pod_model::well_known;
use serde::{Deserialize, Serialize};
use serde_json::value::{RawValue, to_raw_value};
use std::{collections::BTreeMap, ops::Deref, sync::Arc};

/// Annotation with the manifest of the last client-side apply; kubectl's, so that both can be used on one object.
pub const LAST_APPLIED: &str = well_known::LAST_APPLIED;

/// Kubernetes' ObjectMeta. The obsolete `selfLink` of a manifest is dropped.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Meta {
    #[serde(deserialize_with = "null_as_default", skip_serializing_if = "String::is_empty")]
    pub name: String,
    #[serde(deserialize_with = "null_as_default", skip_serializing_if = "String::is_empty")]
    pub generate_name: String,
    #[serde(deserialize_with = "null_as_default", skip_serializing_if = "String::is_empty")]
    pub namespace: String,
    #[serde(deserialize_with = "null_as_default", skip_serializing_if = "String::is_empty")]
    pub uid: String,
    /// The revision of the last write; 0 if the object was never stored. A string in JSON, as in Kubernetes.
    #[serde(with = "revision_text", skip_serializing_if = "is_zero")]
    pub resource_version: Revision,
    /// Increases with every change outside of metadata and status.
    #[serde(skip_serializing_if = "is_zero_i64")]
    pub generation: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub creation_timestamp: Option<Timestamp>,
    /// Set while a finalizer or a grace period delays a requested deletion.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deletion_timestamp: Option<Timestamp>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deletion_grace_period_seconds: Option<i64>,
    #[serde(skip_serializing_if = "Shared::is_empty")]
    pub labels: Shared<BTreeMap<String, String>>,
    #[serde(skip_serializing_if = "Shared::is_empty")]
    pub annotations: Shared<BTreeMap<String, String>>,
    #[serde(deserialize_with = "exact_list", skip_serializing_if = "Shared::is_empty")]
    pub owner_references: Shared<Vec<OwnerReference>>,
    #[serde(skip_serializing_if = "Shared::is_empty")]
    pub finalizers: Shared<Vec<String>>,
    /// The owners of fields. Empty until a creation names a manager, or a server-side apply.
    #[serde(deserialize_with = "malformed_as_empty", skip_serializing_if = "Shared::is_empty")]
    pub managed_fields: Shared<Vec<ManagedFieldsEntry>>,
}

/// The fields that one manager owns.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ManagedFieldsEntry {
    pub manager: String,
    pub operation: ManagedOperation,
    pub api_version: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time: Option<Timestamp>,
    pub fields_type: String,
    #[serde(skip_serializing_if = "str::is_empty")]
    pub fields_v1: FieldsV1,
    /// `status` if the manager wrote that subresource; else empty.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub subresource: String,
}

/// A set of fields as JSON text, which takes a small part of the memory of its tree. The text of an absent set is empty.
#[derive(Clone, Debug, Default)]
pub struct FieldsV1(Option<Arc<RawValue>>);

impl FieldsV1 {
    pub fn of(fields: &impl Serialize) -> Self {
        FieldsV1(to_raw_value(fields).ok().map(Arc::from))
    }
}

impl Deref for FieldsV1 {
    type Target = str;

    fn deref(&self) -> &str {
        self.0.as_deref().map_or("", RawValue::get)
    }
}

impl PartialEq for FieldsV1 {
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}

impl Serialize for FieldsV1 {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.as_deref().serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for FieldsV1 {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(FieldsV1::of(&serde_json::Value::deserialize(deserializer)?))
    }
}

/// The kind of write by which a manager got its fields.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ManagedOperation {
    Apply,
    #[default]
    Update,
}

/// The owner of an object.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct OwnerReference {
    pub api_version: String,
    pub kind: String,
    pub name: String,
    pub uid: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub controller: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub block_owner_deletion: Option<bool>,
}

impl Meta {
    /// Returns the owner reference with `controller: true`.
    pub fn controller(&self) -> Option<&OwnerReference> {
        self.owner_references
            .iter()
            .find(|owner| owner.controller == Some(true))
    }

    /// Returns only what tells this revision of the object from others, and the time of its creation.
    #[must_use]
    pub fn identity(&self) -> Meta {
        Meta {
            name: self.name.clone(),
            namespace: self.namespace.clone(),
            uid: self.uid.clone(),
            resource_version: self.resource_version,
            creation_timestamp: self.creation_timestamp,
            ..Meta::default()
        }
    }

    /// Uses the allocations of other metadata for the collections that are equal.
    pub(crate) fn share_with(&mut self, other: &Meta) {
        self.labels.share_with(&other.labels);
        self.annotations.share_with(&other.annotations);
        self.owner_references.share_with(&other.owner_references);
        self.finalizers.share_with(&other.finalizers);
        if self.managed_fields.share_with(&other.managed_fields) || self.managed_fields.is_empty() {
            return;
        }
        // Entries often differ only in their times.
        for (entry, other) in self.managed_fields.iter_mut().zip(&other.managed_fields) {
            if entry.fields_v1 == other.fields_v1 {
                entry.fields_v1.clone_from(&other.fields_v1);
            }
        }
    }
}

pub(crate) fn null_as_default<'de, D, T>(deserializer: D) -> Result<T, D::Error>
where
    D: serde::Deserializer<'de>,
    T: Default + Deserialize<'de>,
{
    Ok(Option::deserialize(deserializer)?.unwrap_or_default())
}

/// Reads a list without spare capacity. Most objects have one owner, and a parsed list has room for four.
fn exact_list<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<Shared<Vec<OwnerReference>>, D::Error> {
    let mut list: Vec<OwnerReference> = null_as_default(deserializer)?;
    list.shrink_to_fit();
    Ok(list.into())
}

/// Ignores a malformed record, as Kubernetes does. Patches in the logs of older servers may hold any value here.
fn malformed_as_empty<'de, D: serde::Deserializer<'de>>(
    deserializer: D,
) -> Result<Shared<Vec<ManagedFieldsEntry>>, D::Error> {
    let value = serde_json::Value::deserialize(deserializer)?;
    Ok(serde_json::from_value(value).unwrap_or_default())
}

fn is_zero(value: &u64) -> bool {
    *value == 0
}

fn is_zero_i64(value: &i64) -> bool {
    *value == 0
}

mod revision_text {
    //! Serialises a revision as a string, as Kubernetes does.
    use super::Revision;
    use crate::json::Text;
    use serde::{Deserialize, Deserializer, Serializer, de::Error};

    pub fn serialize<S: Serializer>(value: &Revision, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(value)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Revision, D::Error> {
        let text = Option::<Text<'de>>::deserialize(deserializer)?.map(|text| text.0);
        match text.as_deref() {
            None | Some("") => Ok(0),
            Some(text) => text
                .parse()
                .map_err(|_| D::Error::custom("resourceVersion must be a decimal number in quotes")),
        }
    }
}
