//! Generated from the schema by `UPDATE_GOLDEN=1 cargo test -p sampan-kinds views`: do not edit.
use crate::{macros::*, *};

view! {
    /// Describes a CSI driver.
    CSIDriver {
        /// The version of the format, storage.k8s.io/v1.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind, CSIDriver.
        KIND kind: &'a str = "kind";
        /// Name, labels and the like.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The abilities and needs of the driver.
        SPEC spec: CSIDriverSpec<'a> = "spec";
    }
}

view! {
    /// The CSI drivers of the node with this name.
    CSINode {
        /// The version of the format, storage.k8s.io/v1.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind, CSINode.
        KIND kind: &'a str = "kind";
        /// Name, labels and the like.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The drivers.
        SPEC spec: CSINodeSpec<'a> = "spec";
        /// The health that the drivers report; nodes do not ask for it.
        STATUS status: CSINodeStatus<'a> = "status";
    }
}

view! {
    /// The free space of a StorageClass on some nodes.
    CSIStorageCapacity {
        /// The version of the format, storage.k8s.io/v1.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The free space.
        CAPACITY capacity: &'a Value = "capacity";
        /// The kind, CSIStorageCapacity.
        KIND kind: &'a str = "kind";
        /// The size of the largest volume that can be created.
        MAXIMUM_VOLUME_SIZE maximum_volume_size: &'a Value = "maximumVolumeSize";
        /// Name, labels and the like.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The nodes that reach the storage; it cannot be changed.
        NODE_TOPOLOGY node_topology: LabelSelector<'a> = "nodeTopology";
        /// The StorageClass; it cannot be changed.
        STORAGE_CLASS_NAME storage_class_name: &'a str = "storageClassName";
    }
}

view! {
    /// Asks a CSI driver to attach a volume to a node.
    VolumeAttachment {
        /// The version of the format, storage.k8s.io/v1.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind, VolumeAttachment.
        KIND kind: &'a str = "kind";
        /// Name, labels and the like.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The volume and the node; they cannot be changed.
        SPEC spec: VolumeAttachmentSpec<'a> = "spec";
        /// The result, which the attacher sets.
        STATUS status: VolumeAttachmentStatus<'a> = "status";
    }
}

view! {
    /// The abilities and needs of a CSI driver.
    CSIDriverSpec {
        /// Whether a volume is attached to the node before it is mounted.
        ATTACH_REQUIRED attach_required: bool = "attachRequired" or true;
        /// When a volume gets the pod's fsGroup: ReadWriteOnceWithFSType, File or None.
        FS_GROUP_POLICY fs_group_policy: &'a str = "fsGroupPolicy" or "ReadWriteOnceWithFSType";
        /// The time between updates of the number of volumes that a node can have, 10 or more. Without it, nodes ask only when the driver registers.
        NODE_ALLOCATABLE_UPDATE_PERIOD_SECONDS node_allocatable_update_period_seconds: Option<i64> = "nodeAllocatableUpdatePeriodSeconds";
        /// Whether the driver is told the pod's name, namespace and uid.
        POD_INFO_ON_MOUNT pod_info_on_mount: bool = "podInfoOnMount" or false;
        /// Whether pods with its volumes avoid nodes without the driver.
        PREVENT_POD_SCHEDULING_IF_MISSING prevent_pod_scheduling_if_missing: Option<bool> = "preventPodSchedulingIfMissing";
        /// Whether the driver is called again and again for a mounted volume.
        REQUIRES_REPUBLISH requires_republish: bool = "requiresRepublish" or false;
        /// Whether its volumes can be mounted with an SELinux context.
        SE_LINUX_MOUNT se_linux_mount: bool = "seLinuxMount" or false;
        /// Whether the tokens are passed as secrets instead of in the volume's context.
        SERVICE_ACCOUNT_TOKEN_IN_SECRETS service_account_token_in_secrets: Option<bool> = "serviceAccountTokenInSecrets";
        /// Whether the scheduler considers its CSIStorageCapacities.
        STORAGE_CAPACITY storage_capacity: bool = "storageCapacity" or false;
        /// The tokens of the pod's ServiceAccount that the driver gets.
        TOKEN_REQUESTS token_requests: List<'a, CSITokenRequest<'a>> = "tokenRequests";
        /// Persistent, Ephemeral or both.
        VOLUME_LIFECYCLE_MODES volume_lifecycle_modes: List<'a, &'a str> = "volumeLifecycleModes";
    }
    FS_GROUP_POLICY_FILE = "File";
    FS_GROUP_POLICY_NONE = "None";
    FS_GROUP_POLICY_READ_WRITE_ONCE_WITH_FS_TYPE = "ReadWriteOnceWithFSType";
    VOLUME_LIFECYCLE_MODES_EPHEMERAL = "Ephemeral";
    VOLUME_LIFECYCLE_MODES_PERSISTENT = "Persistent";
}

view! {
    /// A token that a CSI driver gets.
    CSITokenRequest {
        /// The token's audience; if empty, the API server.
        AUDIENCE audience: &'a str = "audience";
        /// The token's lifetime, 600 or more.
        EXPIRATION_SECONDS expiration_seconds: Option<i64> = "expirationSeconds";
    }
}

view! {
    /// The CSI drivers of a node.
    CSINodeSpec {
        /// One entry for each driver.
        DRIVERS drivers: List<'a, CSINodeDriver<'a>> = "drivers";
    }
}

view! {
    /// A CSI driver on a node.
    CSINodeDriver {
        /// The limits of the driver on this node.
        ALLOCATABLE allocatable: VolumeNodeResources<'a> = "allocatable";
        /// The driver's name.
        NAME name: &'a str = "name";
        /// The driver's name for the node.
        NODE_ID node_id: &'a str = "nodeID";
        /// The keys of the node's labels that say where volumes are accessible.
        TOPOLOGY_KEYS topology_keys: List<'a, &'a str> = "topologyKeys";
    }
}

view! {
    /// The limits of a CSI driver on a node.
    VolumeNodeResources {
        /// The most volumes of the driver that the node can use.
        COUNT count: Option<i64> = "count";
    }
}

view! {
    /// The health that the CSI drivers of a node report.
    CSINodeStatus {
        /// One entry for each driver.
        STORAGE_HEALTH storage_health: List<'a, StorageHealth<'a>> = "storageHealth";
    }
}

view! {
    /// The health of a driver's storage, as a node sees it.
    StorageHealth {
        /// The faults.
        HEALTH_CONDITIONS health_conditions: List<'a, StorageHealthCondition<'a>> = "healthConditions";
        /// The driver's name.
        NAME name: &'a str = "name";
    }
}

view! {
    /// A fault of a driver's storage.
    StorageHealthCondition {
        /// The access mode of the affected volumes.
        ACCESS_MODE access_mode: Option<&'a str> = "accessMode";
        /// When the fault began.
        LAST_TRANSITION_TIME last_transition_time: Option<&'a str> = "lastTransitionTime";
        /// The fault, for people to read.
        MESSAGE message: &'a str = "message";
        /// The fault, as one word for programs.
        REASON reason: &'a str = "reason";
        /// The category of the fault.
        STATUS status: &'a str = "status";
        /// The mode of the affected volumes.
        VOLUME_MODE volume_mode: Option<&'a str> = "volumeMode";
    }
}

view! {
    /// A volume and the node that it is to be attached to.
    VolumeAttachmentSpec {
        /// The name of the driver.
        ATTACHER attacher: &'a str = "attacher";
        /// The node.
        NODE_NAME node_name: &'a str = "nodeName";
        /// The volume.
        SOURCE source: VolumeAttachmentSource<'a> = "source";
    }
}

view! {
    /// The volume of an attachment; exactly one field is set.
    VolumeAttachmentSource {
        /// The spec of a PersistentVolume, for a volume that a pod describes itself.
        INLINE_VOLUME_SPEC inline_volume_spec: &'a Value = "inlineVolumeSpec";
        /// The name of a PersistentVolume.
        PERSISTENT_VOLUME_NAME persistent_volume_name: Option<&'a str> = "persistentVolumeName";
    }
}

view! {
    /// The result of attaching a volume.
    VolumeAttachmentStatus {
        /// The last failure to attach it.
        ATTACH_ERROR attach_error: VolumeError<'a> = "attachError";
        /// Whether the volume is attached.
        ATTACHED attached: bool = "attached" or false;
        /// Data that the driver needs to mount it.
        ATTACHMENT_METADATA attachment_metadata: Map<'a, &'a str> = "attachmentMetadata";
        /// The last failure to detach it.
        DETACH_ERROR detach_error: VolumeError<'a> = "detachError";
    }
}

builder! {
    VolumeAttachmentStatusBuilder of VolumeAttachmentStatus {
        attach_error: VolumeErrorBuilder = "attachError";
        attached: bool = "attached";
        attachment_metadata: Value = "attachmentMetadata";
        detach_error: VolumeErrorBuilder = "detachError";
    }
}

view! {
    /// A failure to attach or detach a volume.
    VolumeError {
        /// The gRPC code that the driver returned.
        ERROR_CODE error_code: Option<i64> = "errorCode";
        /// The failure, for people to read.
        MESSAGE message: &'a str = "message";
        /// When it happened.
        TIME time: Option<&'a str> = "time";
    }
}

builder! {
    VolumeErrorBuilder of VolumeError {
        error_code: i64 = "errorCode";
        message: String = "message";
        time: String = "time";
    }
}
