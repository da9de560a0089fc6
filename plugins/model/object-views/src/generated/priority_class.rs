//! Generated from the schema by `UPDATE_GOLDEN=1 cargo test -p sampan-kinds views`: do not edit.
use crate::{macros::*, *};

view! {
    /// Names a priority for pods.
    PriorityClass {
        /// The version of the format, scheduling.k8s.io/v1.
        API_VERSION api_version: &'a str = "apiVersion";
        /// A text for users that says which pods the class is for.
        DESCRIPTION description: &'a str = "description";
        /// Whether pods without a class get this one; only one class can be the default.
        GLOBAL_DEFAULT global_default: bool = "globalDefault";
        /// The kind, PriorityClass.
        KIND kind: &'a str = "kind";
        /// Name, labels and the like.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// Whether pods of the class may preempt pods of a lower priority (PreemptLowerPriority) or not (Never).
        PREEMPTION_POLICY preemption_policy: &'a str = "preemptionPolicy" or "PreemptLowerPriority";
        /// The priority; pods with a higher one are placed first.
        VALUE value: i64 = "value";
    }
    PREEMPTION_POLICY_NEVER = "Never";
    PREEMPTION_POLICY_PREEMPT_LOWER_PRIORITY = "PreemptLowerPriority";
}
