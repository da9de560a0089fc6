//! Generated from the schema by `UPDATE_GOLDEN=1 cargo test -p sampan-kinds views`: do not edit.
use crate::{macros::*, *};

view! {
    /// A group of objects whose names are unique within it.
    Namespace {
        /// The group and version of the kind.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind of the object.
        KIND kind: &'a str = "kind";
        /// The object's name, labels and other metadata.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// What keeps the namespace from being removed.
        SPEC spec: NamespaceSpec<'a> = "spec";
        /// Whether the namespace is in use or being removed.
        STATUS status: NamespaceStatus<'a> = "status";
    }
}

view! {
    /// One aspect of a namespace's deletion.
    NamespaceCondition {
        /// When the status last changed.
        LAST_TRANSITION_TIME last_transition_time: Option<&'a str> = "lastTransitionTime";
        /// Why it has this status, for people to read.
        MESSAGE message: &'a str = "message";
        /// Why it has this status, as one word for programs.
        REASON reason: &'a str = "reason";
        /// True, False or Unknown.
        STATUS status: &'a str = "status";
        /// The name of the aspect, such as NamespaceContentRemaining.
        TYPE type_: &'a str = "type";
    }
}

builder! {
    NamespaceConditionBuilder of NamespaceCondition {
        last_transition_time: String = "lastTransitionTime";
        message: String = "message";
        reason: String = "reason";
        status: String = "status";
        type_: String = "type";
    }
}

view! {
    /// What keeps a deleted namespace from being removed.
    NamespaceSpec {
        /// The controllers that must agree before the deleted namespace goes. Only the subresource finalize changes the list.
        FINALIZERS finalizers: List<'a, &'a str> = "finalizers";
    }
}

view! {
    /// The state of a namespace.
    NamespaceStatus {
        /// The progress of the namespace's deletion.
        CONDITIONS conditions: List<'a, NamespaceCondition<'a>> = "conditions";
        /// Active, or Terminating while the namespace is being removed.
        PHASE phase: &'a str = "phase" or "Active";
    }
}

builder! {
    NamespaceStatusBuilder of NamespaceStatus {
        conditions: [NamespaceConditionBuilder] = "conditions";
        phase: String = "phase";
    }
}
