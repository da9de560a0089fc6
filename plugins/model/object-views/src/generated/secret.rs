//! Generated from the schema by `UPDATE_GOLDEN=1 cargo test -p sampan-kinds views`: do not edit.
use crate::{macros::*, *};

view! {
    /// Passwords, keys and other confidential data, for pods to read as files or environment variables.
    Secret {
        /// The group and version of the kind.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The values, in base64.
        DATA data: Map<'a, &'a str> = "data";
        /// Whether the content can no longer change.
        IMMUTABLE immutable: Option<bool> = "immutable";
        /// The kind of the object.
        KIND kind: &'a str = "kind";
        /// The object's name, labels and other metadata.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// Values as plain text, which the server moves to data.
        STRING_DATA string_data: Map<'a, &'a str> = "stringData";
        /// What the Secret is for, which cannot change.
        TYPE type_: &'a str = "type" or "Opaque";
    }
}
