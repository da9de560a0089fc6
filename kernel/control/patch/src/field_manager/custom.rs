//! The facts about a custom kind by which server-side apply divides its objects.
use serde_json::Value;

/// A version of a custom kind.
pub trait CustomVersion {
    fn schema(&self) -> &dyn CustomSchema;
    /// Reports whether the status is a subresource.
    fn has_status(&self) -> bool;
    /// Returns the field that the subresource `scale` sets, such as `.spec.replicas`.
    fn replicas_path(&self) -> Option<&str>;
}

/// The schema of a value in a custom object.
pub trait CustomSchema {
    /// Returns the schema of a struct's field, or of a map's values.
    fn field(&self, name: &str) -> Option<&dyn CustomSchema>;
    fn items(&self) -> Option<&dyn CustomSchema>;
    fn list_type(&self) -> &ListType;
    /// Returns the fields that identify an item of this list, with their defaults; `None` if the list is no map.
    fn key_of(&self, item: &Value) -> Option<Value>;
    fn is_nullable(&self) -> bool;
    /// Reports whether a map or struct has one owner as a whole.
    fn is_atomic(&self) -> bool;
}

/// The value of `x-kubernetes-list-type`.
#[derive(Default)]
pub enum ListType {
    #[default]
    Atomic,
    Set,
    /// The items are identified by these fields.
    Map(Vec<String>),
}
