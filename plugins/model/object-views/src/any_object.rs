//! The view of an object whose kind is not known.
use crate::generated::{Condition, ObjectMeta, OwnerReference, Pod, PodCondition};
use serde_json::Value;

/// Returns the `apiVersion` of an object of any kind.
pub fn api_version_of(object: &Value) -> &str {
    AnyObject::new(object).api_version()
}

/// Returns the `kind` of an object.
pub fn kind_of(object: &Value) -> &str {
    AnyObject::new(object).kind()
}

/// Returns the metadata of an object of any kind.
pub fn metadata_of(object: &Value) -> ObjectMeta<'_> {
    AnyObject::new(object).metadata()
}

/// The fields that objects of all kinds have in the same places as a pod, also custom ones.
#[derive(Clone, Copy, Debug)]
pub struct AnyObject<'a>(Pod<'a>);

impl<'a> AnyObject<'a> {
    /// The names of the fields, for writes.
    pub const API_VERSION: &'static str = Pod::API_VERSION.name;
    pub const KIND: &'static str = Pod::KIND.name;
    pub const METADATA: &'static str = Pod::METADATA.name;
    pub const SPEC: &'static str = Pod::SPEC.name;
    pub const STATUS: &'static str = Pod::STATUS.name;

    pub fn new(value: &'a Value) -> Self {
        AnyObject(Pod::new(value))
    }

    pub fn json(self) -> &'a Value {
        self.0.json()
    }

    pub fn api_version(self) -> &'a str {
        self.0.api_version()
    }

    pub fn kind(self) -> &'a str {
        self.0.kind()
    }

    pub fn metadata(self) -> ObjectMeta<'a> {
        self.0.metadata()
    }

    /// Returns the time of the creation in RFC 3339, or an empty text.
    pub fn created(self) -> &'a str {
        self.metadata().creation_timestamp().unwrap_or_default()
    }

    /// Returns the owner reference of the object's controller.
    pub fn controller(self) -> Option<OwnerReference<'a>> {
        let mut owners = self.metadata().owner_references().iter();
        owners.find(|owner| owner.controller() == Some(true))
    }

    /// Returns the status as JSON, since each kind has its own.
    pub fn status(self) -> &'a Value {
        self.0.status().json()
    }

    /// Returns the condition of that type. Its fields are empty if there is none.
    pub fn condition(self, name: &str) -> Condition<'a> {
        let mut conditions = self.0.status().conditions().iter();
        let found = conditions.find(|condition| condition.type_() == name);
        Condition::new(found.map_or(&Value::Null, PodCondition::json))
    }
}
