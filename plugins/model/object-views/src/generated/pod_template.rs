//! Generated from the schema by `UPDATE_GOLDEN=1 cargo test -p sampan-kinds views`: do not edit.
use crate::{macros::*, *};

view! {
    /// A template of pods that other programs read; it creates no pods itself.
    PodTemplate {
        /// The version of the format, v1.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind, PodTemplate.
        KIND kind: &'a str = "kind";
        /// Name, labels and the like.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The metadata and spec of the pods.
        TEMPLATE template: PodTemplateSpec<'a> = "template";
    }
}
