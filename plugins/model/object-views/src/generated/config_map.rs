//! Generated from the schema by `UPDATE_GOLDEN=1 cargo test -p sampan-kinds views`: do not edit.
use crate::{macros::*, *};

view! {
    /// Configuration as pairs of keys and values, for pods to read as files or environment variables.
    ConfigMap {
        /// The group and version of the kind.
        API_VERSION api_version: &'a str = "apiVersion";
        /// Values that are not text, in base64.
        BINARY_DATA binary_data: Map<'a, &'a str> = "binaryData";
        /// Values that are text.
        DATA data: Map<'a, &'a str> = "data";
        /// Whether the content can no longer change.
        IMMUTABLE immutable: Option<bool> = "immutable";
        /// The kind of the object.
        KIND kind: &'a str = "kind";
        /// The object's name, labels and other metadata.
        METADATA metadata: ObjectMeta<'a> = "metadata";
    }
}
