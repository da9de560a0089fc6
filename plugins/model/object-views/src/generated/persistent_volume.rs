//! Generated from the schema by `UPDATE_GOLDEN=1 cargo test -p sampan-kinds views`: do not edit.
use crate::{macros::*, *};

view! {
    /// A piece of storage that outlives pods.
    PersistentVolume {
        /// The group and version of the object's kind.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The object's kind.
        KIND kind: &'a str = "kind";
        /// The object's name, labels and other metadata.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// Its size, and where its data is.
        SPEC spec: PersistentVolumeSpec<'a> = "spec";
        /// Its phase, and the state of its data.
        STATUS status: PersistentVolumeStatus<'a> = "status";
    }
}

view! {
    /// The size of a volume, and where its data is.
    PersistentVolumeSpec {
        /// How it can be mounted: ReadWriteOnce, ReadWriteOncePod, ReadOnlyMany, ReadWriteMany.
        ACCESS_MODES access_modes: List<'a, &'a str> = "accessModes";
        /// A disk of Amazon EBS.
        AWS_ELASTIC_BLOCK_STORE aws_elastic_block_store: &'a Value = "awsElasticBlockStore";
        /// A disk of Azure.
        AZURE_DISK azure_disk: &'a Value = "azureDisk";
        /// A share of Azure Files.
        AZURE_FILE azure_file: &'a Value = "azureFile";
        /// Its size, under the key storage.
        CAPACITY capacity: Map<'a, &'a Value> = "capacity";
        /// A directory of CephFS.
        CEPHFS cephfs: &'a Value = "cephfs";
        /// A disk of OpenStack Cinder.
        CINDER cinder: &'a Value = "cinder";
        /// The claim that it is bound to; without a uid, the claim that it is reserved for.
        CLAIM_REF claim_ref: ObjectReference<'a> = "claimRef";
        /// A volume of a storage driver, on the node that the label storage.sampan.dev/node names. Without the label it is that of a CSI driver.
        CSI csi: CSIPersistentVolumeSource<'a> = "csi";
        /// A disk of a Fibre Channel network.
        FC fc: &'a Value = "fc";
        /// A volume that a program on the node provides.
        FLEX_VOLUME flex_volume: &'a Value = "flexVolume";
        /// A volume of Flocker.
        FLOCKER flocker: &'a Value = "flocker";
        /// A disk of Google Compute Engine.
        GCE_PERSISTENT_DISK gce_persistent_disk: &'a Value = "gcePersistentDisk";
        /// A volume of GlusterFS.
        GLUSTERFS glusterfs: &'a Value = "glusterfs";
        /// A directory of whichever node runs the pod.
        HOST_PATH host_path: HostPathVolumeSource<'a> = "hostPath";
        /// An iSCSI disk.
        ISCSI iscsi: &'a Value = "iscsi";
        /// A directory of the nodes that nodeAffinity selects.
        LOCAL local: LocalVolumeSource<'a> = "local";
        /// Options of the mount, for the volume of a driver or an NFS server.
        MOUNT_OPTIONS mount_options: List<'a, &'a str> = "mountOptions";
        /// A directory of an NFS server, which nodes mount through the driver shared.
        NFS nfs: NFSVolumeSource<'a> = "nfs";
        /// The nodes that can reach it.
        NODE_AFFINITY node_affinity: VolumeNodeAffinity<'a> = "nodeAffinity";
        /// What happens to it after its claim is deleted: Retain or Delete.
        PERSISTENT_VOLUME_RECLAIM_POLICY persistent_volume_reclaim_policy: &'a str = "persistentVolumeReclaimPolicy" or "Retain";
        /// A disk of Photon Controller.
        PHOTON_PERSISTENT_DISK photon_persistent_disk: &'a Value = "photonPersistentDisk";
        /// A volume of Portworx.
        PORTWORX_VOLUME portworx_volume: &'a Value = "portworxVolume";
        /// A volume of Quobyte.
        QUOBYTE quobyte: &'a Value = "quobyte";
        /// A block device of Ceph.
        RBD rbd: &'a Value = "rbd";
        /// A volume of ScaleIO.
        SCALE_IO scale_io: &'a Value = "scaleIO";
        /// Its class; only claims of that class are bound to it.
        STORAGE_CLASS_NAME storage_class_name: &'a str = "storageClassName";
        /// A volume of StorageOS.
        STORAGEOS storageos: &'a Value = "storageos";
        /// The VolumeAttributesClass whose parameters it has; only claims of that class are bound to it.
        VOLUME_ATTRIBUTES_CLASS_NAME volume_attributes_class_name: Option<&'a str> = "volumeAttributesClassName";
        /// Whether the volume is a file system or a block device.
        VOLUME_MODE volume_mode: &'a str = "volumeMode" or "Filesystem";
        /// A disk of vSphere.
        VSPHERE_VOLUME vsphere_volume: &'a Value = "vsphereVolume";
    }
    ACCESS_MODES_READ_ONLY_MANY = "ReadOnlyMany";
    ACCESS_MODES_READ_WRITE_MANY = "ReadWriteMany";
    ACCESS_MODES_READ_WRITE_ONCE = "ReadWriteOnce";
    ACCESS_MODES_READ_WRITE_ONCE_POD = "ReadWriteOncePod";
    PERSISTENT_VOLUME_RECLAIM_POLICY_DELETE = "Delete";
    PERSISTENT_VOLUME_RECLAIM_POLICY_RETAIN = "Retain";
    VOLUME_MODE_BLOCK = "Block";
    VOLUME_MODE_FILESYSTEM = "Filesystem";
}

view! {
    /// The observed state of a volume.
    PersistentVolumeStatus {
        /// The nodes that use a volume on a file server.
        ATTACHMENTS attachments: VolumeAttachments<'a> = "attachments";
        /// What the node reports about the volume of a driver.
        DATA data: VolumeDataStatus<'a> = "data";
        /// When the phase last changed.
        LAST_PHASE_TRANSITION_TIME last_phase_transition_time: Option<&'a str> = "lastPhaseTransitionTime";
        /// Why the volume has failed, or how far its move to another node is.
        MESSAGE message: &'a str = "message";
        /// The node's answer to a change of the claim's VolumeAttributesClass.
        MODIFICATION modification: VolumeModification<'a> = "modification";
        /// Pending, Available, Bound, Released or Failed.
        PHASE phase: &'a str = "phase";
        /// Why the volume has failed, as one word.
        REASON reason: &'a str = "reason";
    }
}

builder! {
    PersistentVolumeStatusBuilder of PersistentVolumeStatus {
        attachments: VolumeAttachmentsBuilder = "attachments";
        data: VolumeDataStatusBuilder = "data";
        last_phase_transition_time: String = "lastPhaseTransitionTime";
        message: String = "message";
        modification: VolumeModificationBuilder = "modification";
        phase: String = "phase";
        reason: String = "reason";
    }
}

view! {
    /// What a node reports about the data of a volume or snapshot.
    VolumeDataStatus {
        /// The size of the data; missing until it exists.
        BYTES bytes: Option<i64> = "bytes";
        /// Whether the data has been deleted.
        DELETED deleted: Option<bool> = "deleted";
        /// Why the last attempt to create, expand or delete the data failed.
        ERROR error: &'a str = "error";
        /// Whether the data is on a file server, so that other nodes can use it.
        REMOTE remote: Option<bool> = "remote";
        /// The labels that a node needs to reach the file server.
        TOPOLOGY topology: Map<'a, &'a str> = "topology";
    }
}

builder! {
    VolumeDataStatusBuilder of VolumeDataStatus {
        bytes: i64 = "bytes";
        deleted: bool = "deleted";
        error: String = "error";
        remote: bool = "remote";
        topology: Value = "topology";
    }
}

view! {
    /// A node's answer to a change of a volume's parameters.
    VolumeModification {
        /// The VolumeAttributesClass that was asked for.
        CLASS class: &'a str = "class";
        /// Why the volume cannot have its parameters.
        ERROR error: &'a str = "error";
    }
}

builder! {
    VolumeModificationBuilder of VolumeModification {
        class: String = "class";
        error: String = "error";
    }
}

view! {
    /// The nodes that use a volume on a file server.
    VolumeAttachments {
        /// The number of the last attachment; it only rises.
        EPOCH epoch: Option<i64> = "epoch";
        /// The epoch of each attached node.
        NODES nodes: Map<'a, i64> = "nodes";
    }
}

builder! {
    VolumeAttachmentsBuilder of VolumeAttachments {
        epoch: i64 = "epoch";
        nodes: Value = "nodes";
    }
}

view! {
    /// A volume of a storage driver.
    CSIPersistentVolumeSource {
        /// A Secret that a CSI driver needs to expand the volume.
        CONTROLLER_EXPAND_SECRET_REF controller_expand_secret_ref: SecretReference<'a> = "controllerExpandSecretRef";
        /// A Secret that a CSI driver needs to attach the volume.
        CONTROLLER_PUBLISH_SECRET_REF controller_publish_secret_ref: SecretReference<'a> = "controllerPublishSecretRef";
        /// The slot of a plugin of the world storage, or the name of a CSI driver.
        DRIVER driver: &'a str = "driver";
        /// The file system of a CSI driver's volume.
        FS_TYPE fs_type: &'a str = "fsType";
        /// A Secret that a CSI driver needs to grow the file system of the volume.
        NODE_EXPAND_SECRET_REF node_expand_secret_ref: SecretReference<'a> = "nodeExpandSecretRef";
        /// A Secret that a CSI driver needs to mount the volume.
        NODE_PUBLISH_SECRET_REF node_publish_secret_ref: SecretReference<'a> = "nodePublishSecretRef";
        /// A Secret that a CSI driver needs to stage the volume.
        NODE_STAGE_SECRET_REF node_stage_secret_ref: SecretReference<'a> = "nodeStageSecretRef";
        /// Whether pods can only read the volume.
        READ_ONLY read_only: bool = "readOnly";
        /// The driver's parameters.
        VOLUME_ATTRIBUTES volume_attributes: Map<'a, &'a str> = "volumeAttributes";
        /// The name of the data; for a plugin, it must be the volume's name.
        VOLUME_HANDLE volume_handle: &'a str = "volumeHandle";
    }
}

view! {
    /// The namespace and the name of a Secret.
    SecretReference {
        /// The Secret's name.
        NAME name: &'a str = "name";
        /// The Secret's namespace.
        NAMESPACE namespace: &'a str = "namespace";
    }
}

view! {
    /// A directory or a block device of a node.
    LocalVolumeSource {
        /// The file system of a block device.
        FS_TYPE fs_type: Option<&'a str> = "fsType";
        /// The path on the node.
        PATH path: &'a str = "path";
    }
}

view! {
    /// The nodes that can reach a volume.
    VolumeNodeAffinity {
        /// The only nodes that pods with this volume may get.
        REQUIRED required: NodeSelector<'a> = "required";
    }
}
