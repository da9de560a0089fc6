//! Generated from the schema by `UPDATE_GOLDEN=1 cargo test -p sampan-kinds views`: do not edit.
use crate::{macros::*, *};

view! {
    /// When the pods of an unready node are evicted; there is at most one object, named default.
    EvictionConfiguration {
        /// The version of the format, sampan.dev/v1.
        API_VERSION api_version: &'a str = "apiVersion";
        /// How long a pod without a toleration of its own stays on a node with the NoExecute taint not-ready or unreachable.
        EVICTION_SECONDS eviction_seconds: i64 = "evictionSeconds" or 300;
        /// The kind, EvictionConfiguration.
        KIND kind: &'a str = "kind";
        /// Name, labels and the like.
        METADATA metadata: ObjectMeta<'a> = "metadata";
    }
}
