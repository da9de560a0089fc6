//! Generated from the schema by `UPDATE_GOLDEN=1 cargo test -p sampan-kinds views`: do not edit.
use crate::{macros::*, *};

view! {
    /// One pod template in the history of a StatefulSet or DaemonSet.
    ControllerRevision {
        /// The version of the format, apps/v1.
        API_VERSION api_version: &'a str = "apiVersion";
        /// A patch that restores the template; it cannot be changed.
        DATA data: &'a Value = "data";
        /// The kind, ControllerRevision.
        KIND kind: &'a str = "kind";
        /// Name, labels and the like.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The position in the history; the newest revision has the highest.
        REVISION revision: i64 = "revision";
    }
}
