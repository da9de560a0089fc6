//! Generated from the schema by `UPDATE_GOLDEN=1 cargo test -p sampan-kinds views`: do not edit.
use crate::{macros::*, *};

view! {
    /// A request for a volume, which pods mount by the claim's name.
    PersistentVolumeClaim {
        /// The group and version of the object's kind.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The object's kind.
        KIND kind: &'a str = "kind";
        /// The object's name, labels and other metadata.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The volume that is requested.
        SPEC spec: PersistentVolumeClaimSpec<'a> = "spec";
        /// The volume that the claim has.
        STATUS status: PersistentVolumeClaimStatus<'a> = "status";
    }
}

view! {
    /// The volume that a claim requests.
    PersistentVolumeClaimSpec {
        /// How it must be mountable: ReadWriteOnce, ReadWriteOncePod, ReadOnlyMany, ReadWriteMany.
        ACCESS_MODES access_modes: List<'a, &'a str> = "accessModes";
        /// A VolumeSnapshot or another claim whose data the new volume begins with.
        DATA_SOURCE data_source: TypedLocalObjectReference<'a> = "dataSource";
        /// As dataSource, or an object of any custom kind, whose populator fills the volume.
        DATA_SOURCE_REF data_source_ref: TypedObjectReference<'a> = "dataSourceRef";
        /// Its size.
        RESOURCES resources: VolumeResourceRequirements<'a> = "resources";
        /// Labels that an existing volume must have; no volume is created for such a claim.
        SELECTOR selector: LabelSelector<'a> = "selector";
        /// Its StorageClass: the default one if missing, none if empty.
        STORAGE_CLASS_NAME storage_class_name: Option<&'a str> = "storageClassName";
        /// A VolumeAttributesClass, whose parameters override those of the StorageClass.
        VOLUME_ATTRIBUTES_CLASS_NAME volume_attributes_class_name: Option<&'a str> = "volumeAttributesClassName";
        /// Whether the volume is a file system or a block device.
        VOLUME_MODE volume_mode: &'a str = "volumeMode" or "Filesystem";
        /// The PersistentVolume that the claim is bound to, or asks for.
        VOLUME_NAME volume_name: &'a str = "volumeName";
    }
    ACCESS_MODES_READ_ONLY_MANY = "ReadOnlyMany";
    ACCESS_MODES_READ_WRITE_MANY = "ReadWriteMany";
    ACCESS_MODES_READ_WRITE_ONCE = "ReadWriteOnce";
    ACCESS_MODES_READ_WRITE_ONCE_POD = "ReadWriteOncePod";
    VOLUME_MODE_BLOCK = "Block";
    VOLUME_MODE_FILESYSTEM = "Filesystem";
}

view! {
    /// The kind and name of an object.
    TypedObjectReference {
        /// The API group of its kind; none for the kinds of v1.
        API_GROUP api_group: Option<&'a str> = "apiGroup";
        /// Its kind.
        KIND kind: &'a str = "kind";
        /// Its name.
        NAME name: &'a str = "name";
        /// Its namespace.
        NAMESPACE namespace: Option<&'a str> = "namespace";
    }
}

view! {
    /// The size of a claim's volume.
    VolumeResourceRequirements {
        /// The largest size.
        LIMITS limits: Map<'a, &'a Value> = "limits";
        /// The smallest size, under the key storage. A larger one expands the volume.
        REQUESTS requests: Map<'a, &'a Value> = "requests";
    }
}

view! {
    /// The volume that a claim has.
    PersistentVolumeClaimStatus {
        /// How the volume can be mounted.
        ACCESS_MODES access_modes: List<'a, &'a str> = "accessModes";
        /// How far the expansion of a CSI driver's volume is.
        ALLOCATED_RESOURCE_STATUSES allocated_resource_statuses: Map<'a, &'a str> = "allocatedResourceStatuses";
        /// The size that the expansion of a CSI driver's volume aims at.
        ALLOCATED_RESOURCES allocated_resources: Map<'a, &'a Value> = "allocatedResources";
        /// The volume's size; it changes after the file system has grown.
        CAPACITY capacity: Map<'a, &'a Value> = "capacity";
        /// Resizing during an expansion, or NodeResizeError while it fails.
        CONDITIONS conditions: List<'a, PersistentVolumeClaimCondition<'a>> = "conditions";
        /// The VolumeAttributesClass of the volume.
        CURRENT_VOLUME_ATTRIBUTES_CLASS_NAME current_volume_attributes_class_name: Option<&'a str> = "currentVolumeAttributesClassName";
        /// The problems of the volume.
        HEALTH_STATUS health_status: &'a Value = "healthStatus";
        /// How far a change of the VolumeAttributesClass is: Pending, InProgress or Infeasible.
        MODIFY_VOLUME_STATUS modify_volume_status: &'a Value = "modifyVolumeStatus";
        /// Pending, Bound, or Lost if its volume is gone.
        PHASE phase: &'a str = "phase";
    }
}

builder! {
    PersistentVolumeClaimStatusBuilder of PersistentVolumeClaimStatus {
        access_modes: [String] = "accessModes";
        allocated_resource_statuses: Value = "allocatedResourceStatuses";
        allocated_resources: Value = "allocatedResources";
        capacity: Value = "capacity";
        conditions: [PersistentVolumeClaimConditionBuilder] = "conditions";
        current_volume_attributes_class_name: String = "currentVolumeAttributesClassName";
        health_status: Value = "healthStatus";
        modify_volume_status: Value = "modifyVolumeStatus";
        phase: String = "phase";
    }
}

view! {
    /// One aspect of a claim's state.
    PersistentVolumeClaimCondition {
        /// When it was last checked.
        LAST_PROBE_TIME last_probe_time: Option<&'a str> = "lastProbeTime";
        /// When the status last changed.
        LAST_TRANSITION_TIME last_transition_time: Option<&'a str> = "lastTransitionTime";
        /// Why it has this status, for people to read.
        MESSAGE message: &'a str = "message";
        /// Why it has this status, as one word.
        REASON reason: &'a str = "reason";
        /// True, False or Unknown.
        STATUS status: &'a str = "status";
        /// The name of the aspect.
        TYPE type_: &'a str = "type";
    }
}

builder! {
    PersistentVolumeClaimConditionBuilder of PersistentVolumeClaimCondition {
        last_probe_time: String = "lastProbeTime";
        last_transition_time: String = "lastTransitionTime";
        message: String = "message";
        reason: String = "reason";
        status: String = "status";
        type_: String = "type";
    }
}
