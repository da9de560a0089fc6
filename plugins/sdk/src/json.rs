//! Reads JSON values whose parts may be absent.
use crate::Value;
use object_views::ObjectMeta;

/// Returns the items of a list; none if the value is absent or is not a list.
///
/// ```
/// use sampan_sdk::{items, serde_json::json};
///
/// let spec = json!({"ports": [80, 443]});
/// assert_eq!(items(&spec["ports"]).len(), 2);
/// assert!(items(&spec["rules"]).is_empty());
/// ```
pub fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

/// Returns the metadata of an object of any kind.
///
/// ```
/// use sampan_sdk::{metadata_of, serde_json::json};
///
/// assert_eq!(metadata_of(&json!({"kind": "Widget", "metadata": {"name": "a"}})).name(), "a");
/// ```
pub fn metadata_of(object: &Value) -> ObjectMeta<'_> {
    ObjectMeta::new(&object["metadata"])
}
