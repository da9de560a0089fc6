//! Generated from the schema by `UPDATE_GOLDEN=1 cargo test -p sampan-kinds views`: do not edit.
use crate::{macros::*, *};

view! {
    /// How the volumes of claims are created.
    StorageClass {
        /// Whether bound claims may request a larger size.
        ALLOW_VOLUME_EXPANSION allow_volume_expansion: Option<bool> = "allowVolumeExpansion";
        /// The nodes that may get new volumes; a node must match one term.
        ALLOWED_TOPOLOGIES allowed_topologies: List<'a, TopologySelectorTerm<'a>> = "allowedTopologies";
        /// The group and version of the object's kind.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The object's kind.
        KIND kind: &'a str = "kind";
        /// The object's name, labels and other metadata.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// Options with which the volumes are mounted.
        MOUNT_OPTIONS mount_options: List<'a, &'a str> = "mountOptions";
        /// The driver's parameters.
        PARAMETERS parameters: Map<'a, &'a str> = "parameters";
        /// The driver: the slot of a plugin of the world storage, the name of an external provisioner, or kubernetes.io/no-provisioner.
        PROVISIONER provisioner: &'a str = "provisioner";
        /// What happens to a volume after its claim is deleted: Delete or Retain.
        RECLAIM_POLICY reclaim_policy: &'a str = "reclaimPolicy" or "Delete";
        /// When a claim gets its volume: Immediate, or WaitForFirstConsumer once a pod has a node.
        VOLUME_BINDING_MODE volume_binding_mode: &'a str = "volumeBindingMode" or "Immediate";
    }
    RECLAIM_POLICY_DELETE = "Delete";
    RECLAIM_POLICY_RETAIN = "Retain";
    VOLUME_BINDING_MODE_IMMEDIATE = "Immediate";
    VOLUME_BINDING_MODE_WAIT_FOR_FIRST_CONSUMER = "WaitForFirstConsumer";
}

view! {
    /// Parameters for a driver, which a claim chooses apart from its StorageClass.
    VolumeAttributesClass {
        /// The group and version of the object's kind.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The driver, which must be the provisioner of the claim's StorageClass.
        DRIVER_NAME driver_name: &'a str = "driverName";
        /// The object's kind.
        KIND kind: &'a str = "kind";
        /// The object's name, labels and other metadata.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The driver's parameters, at least one.
        PARAMETERS parameters: Map<'a, &'a str> = "parameters";
    }
}

view! {
    /// Labels that a node must have, all of them.
    TopologySelectorTerm {
        /// The labels.
        MATCH_LABEL_EXPRESSIONS match_label_expressions: List<'a, TopologySelectorLabelRequirement<'a>> = "matchLabelExpressions";
    }
}

view! {
    /// A label that a node must have.
    TopologySelectorLabelRequirement {
        /// The label's key.
        KEY key: &'a str = "key";
        /// The values that it may have.
        VALUES values: List<'a, &'a str> = "values";
    }
}
