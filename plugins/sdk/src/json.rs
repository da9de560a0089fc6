//! Reads JSON values whose parts may be absent.
use crate::Value;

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
