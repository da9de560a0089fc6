//! Generated from the schema by `UPDATE_GOLDEN=1 cargo test -p sampan-kinds views`: do not edit.
use crate::{macros::*, *};

view! {
    /// The name of an object in the same namespace.
    LocalObjectReference {
        /// The name of the object.
        NAME name: &'a str = "name";
    }
}

view! {
    /// A reference to an object, or to a part of it.
    ObjectReference {
        /// The group and version of its kind.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The part of the object that is meant, such as spec.containers{web}.
        FIELD_PATH field_path: &'a str = "fieldPath";
        /// Its kind.
        KIND kind: &'a str = "kind";
        /// Its name.
        NAME name: &'a str = "name";
        /// Its namespace.
        NAMESPACE namespace: &'a str = "namespace";
        /// The revision of the object that is meant.
        RESOURCE_VERSION resource_version: &'a str = "resourceVersion";
        /// Its uid.
        UID uid: &'a str = "uid";
    }
}

builder! {
    ObjectReferenceBuilder of ObjectReference {
        api_version: String = "apiVersion";
        field_path: String = "fieldPath";
        kind: String = "kind";
        name: String = "name";
        namespace: String = "namespace";
        resource_version: String = "resourceVersion";
        uid: String = "uid";
    }
}

view! {
    /// The kind and name of an object in the same namespace.
    TypedLocalObjectReference {
        /// The API group of its kind; none for the kinds of v1.
        API_GROUP api_group: Option<&'a str> = "apiGroup";
        /// Its kind.
        KIND kind: &'a str = "kind";
        /// Its name.
        NAME name: &'a str = "name";
    }
}

view! {
    /// The metadata that every object has.
    ObjectMeta {
        /// Notes of tools and users, which cannot be selected by.
        ANNOTATIONS annotations: Map<'a, &'a str> = "annotations";
        /// CreationTimestamp is a timestamp of when the object was created; the server sets it.
        CREATION_TIMESTAMP creation_timestamp: Option<&'a str> = "creationTimestamp";
        /// How many seconds a deleted pod has to end; the server sets it.
        DELETION_GRACE_PERIOD_SECONDS deletion_grace_period_seconds: Option<i64> = "deletionGracePeriodSeconds";
        /// When the deleted object is due to go; the server sets it.
        DELETION_TIMESTAMP deletion_timestamp: Option<&'a str> = "deletionTimestamp";
        /// Who must agree, by removing their entry, before the deleted object goes.
        FINALIZERS finalizers: List<'a, &'a str> = "finalizers";
        /// The beginning of a name that the server completes, if there is no name.
        GENERATE_NAME generate_name: &'a str = "generateName";
        /// A number that grows with every change outside of metadata and status; the server sets it.
        GENERATION generation: i64 = "generation";
        /// Pairs of keys and values to select objects by.
        LABELS labels: Map<'a, &'a str> = "labels";
        /// Which manager owns which fields, from the first server-side apply on; the server sets it.
        MANAGED_FIELDS managed_fields: &'a Value = "managedFields";
        /// The object's name, unique for its kind and namespace.
        NAME name: &'a str = "name";
        /// The object's namespace.
        NAMESPACE namespace: &'a str = "namespace";
        /// The objects that it belongs to; it is deleted once none of them exists.
        OWNER_REFERENCES owner_references: List<'a, OwnerReference<'a>> = "ownerReferences";
        /// The revision of the last write; an update that names an older one is refused.
        RESOURCE_VERSION resource_version: &'a str = "resourceVersion";
        /// The path of the object in Kubernetes' API.
        SELF_LINK self_link: &'a str = "selfLink";
        /// An id that no other object ever has, not even a later one of the same name; the server sets it.
        UID uid: &'a str = "uid";
    }
}

view! {
    /// An object that another one belongs to.
    OwnerReference {
        /// The group and version of the owner's kind.
        API_VERSION api_version: &'a str = "apiVersion";
        /// Whether an owner that is deleted in the foreground waits until this object is gone.
        BLOCK_OWNER_DELETION block_owner_deletion: Option<bool> = "blockOwnerDeletion";
        /// Whether the owner is the one that manages this object.
        CONTROLLER controller: Option<bool> = "controller";
        /// The owner's kind.
        KIND kind: &'a str = "kind";
        /// The owner's name.
        NAME name: &'a str = "name";
        /// The owner's uid.
        UID uid: &'a str = "uid";
    }
}

view! {
    /// One aspect of an object's state.
    Condition {
        /// When the status last changed.
        LAST_TRANSITION_TIME last_transition_time: Option<&'a str> = "lastTransitionTime";
        /// Why it has this status, for people to read.
        MESSAGE message: &'a str = "message";
        /// The generation of the object that the condition was determined for.
        OBSERVED_GENERATION observed_generation: i64 = "observedGeneration";
        /// Why it has this status, as one word for programs.
        REASON reason: &'a str = "reason";
        /// True, False or Unknown.
        STATUS status: &'a str = "status";
        /// The name of the aspect, such as DisruptionAllowed.
        TYPE type_: &'a str = "type";
    }
}

builder! {
    ConditionBuilder of Condition {
        last_transition_time: String = "lastTransitionTime";
        message: String = "message";
        observed_generation: i64 = "observedGeneration";
        reason: String = "reason";
        status: String = "status";
        type_: String = "type";
    }
}

view! {
    /// Selects objects by their labels; they must meet all requirements.
    LabelSelector {
        /// Requirements with an operator.
        MATCH_EXPRESSIONS match_expressions: List<'a, LabelSelectorRequirement<'a>> = "matchExpressions";
        /// Labels that the objects must have, with these values.
        MATCH_LABELS match_labels: Map<'a, &'a str> = "matchLabels";
    }
}

builder! {
    LabelSelectorBuilder of LabelSelector {
        match_expressions: [LabelSelectorRequirementBuilder] = "matchExpressions";
        match_labels: Value = "matchLabels";
    }
}

view! {
    /// A requirement on the label with one key.
    LabelSelectorRequirement {
        /// The label's key.
        KEY key: &'a str = "key";
        /// In, NotIn, Exists or DoesNotExist.
        OPERATOR operator: &'a str = "operator";
        /// The values for In and NotIn.
        VALUES values: List<'a, &'a str> = "values";
    }
    OPERATOR_DOES_NOT_EXIST = "DoesNotExist";
    OPERATOR_EXISTS = "Exists";
    OPERATOR_IN = "In";
    OPERATOR_NOT_IN = "NotIn";
}

builder! {
    LabelSelectorRequirementBuilder of LabelSelectorRequirement {
        key: String = "key";
        operator: String = "operator";
        values: [String] = "values";
    }
}
