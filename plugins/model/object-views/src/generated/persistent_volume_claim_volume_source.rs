//! Generated from the schema by `UPDATE_GOLDEN=1 cargo test -p sampan-kinds views`: do not edit.
use crate::{macros::*, *};

view! {
    /// The volume of a claim in the pod's namespace.
    PersistentVolumeClaimVolumeSource {
        /// The name of the claim.
        CLAIM_NAME claim_name: &'a str = "claimName";
        /// Whether all containers can only read the volume.
        READ_ONLY read_only: bool = "readOnly";
    }
}

view! {
    /// A claim that is made for a pod and goes with it.
    EphemeralVolumeSource {
        /// The claim, which is named POD-VOLUME.
        VOLUME_CLAIM_TEMPLATE volume_claim_template: PersistentVolumeClaimTemplate<'a> = "volumeClaimTemplate";
    }
}

view! {
    /// The claim of an ephemeral volume.
    PersistentVolumeClaimTemplate {
        /// Its labels and annotations.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The volume that it requests.
        SPEC spec: PersistentVolumeClaimSpec<'a> = "spec";
    }
}

view! {
    /// A directory or file that the containers of a pod can mount.
    Volume {
        /// A disk of Amazon EBS.
        AWS_ELASTIC_BLOCK_STORE aws_elastic_block_store: &'a Value = "awsElasticBlockStore";
        /// A disk of Azure.
        AZURE_DISK azure_disk: &'a Value = "azureDisk";
        /// A share of Azure Files.
        AZURE_FILE azure_file: &'a Value = "azureFile";
        /// A directory of CephFS.
        CEPHFS cephfs: &'a Value = "cephfs";
        /// A disk of OpenStack Cinder.
        CINDER cinder: &'a Value = "cinder";
        /// Files with the content of a ConfigMap, which follow its changes.
        CONFIG_MAP config_map: ConfigMapVolumeSource<'a> = "configMap";
        /// A volume that a CSI driver makes for the pod.
        CSI csi: CSIVolumeSource<'a> = "csi";
        /// Files with facts about the pod itself.
        DOWNWARD_API downward_api: DownwardAPIVolumeSource<'a> = "downwardAPI";
        /// A directory that is empty at first and goes with the pod.
        EMPTY_DIR empty_dir: EmptyDirVolumeSource<'a> = "emptyDir";
        /// A PersistentVolumeClaim that is made for the pod and goes with it.
        EPHEMERAL ephemeral: EphemeralVolumeSource<'a> = "ephemeral";
        /// A disk of a Fibre Channel network.
        FC fc: &'a Value = "fc";
        /// A volume that a program on the node provides.
        FLEX_VOLUME flex_volume: &'a Value = "flexVolume";
        /// A volume of Flocker.
        FLOCKER flocker: &'a Value = "flocker";
        /// A disk of Google Compute Engine.
        GCE_PERSISTENT_DISK gce_persistent_disk: &'a Value = "gcePersistentDisk";
        /// A copy of a Git repository.
        GIT_REPO git_repo: &'a Value = "gitRepo";
        /// A volume of GlusterFS.
        GLUSTERFS glusterfs: &'a Value = "glusterfs";
        /// A file or directory of the node.
        HOST_PATH host_path: HostPathVolumeSource<'a> = "hostPath";
        /// The files of an image, which containers can only read.
        IMAGE image: ImageVolumeSource<'a> = "image";
        /// An iSCSI disk.
        ISCSI iscsi: &'a Value = "iscsi";
        /// The name that volumeMounts refer to, unique in the pod.
        NAME name: &'a str = "name";
        /// A directory of an NFS server, which nodes mount through the driver shared.
        NFS nfs: NFSVolumeSource<'a> = "nfs";
        /// The volume of a PersistentVolumeClaim.
        PERSISTENT_VOLUME_CLAIM persistent_volume_claim: PersistentVolumeClaimVolumeSource<'a> = "persistentVolumeClaim";
        /// A disk of Photon Controller.
        PHOTON_PERSISTENT_DISK photon_persistent_disk: &'a Value = "photonPersistentDisk";
        /// A volume of Portworx.
        PORTWORX_VOLUME portworx_volume: &'a Value = "portworxVolume";
        /// Files from several sources in one directory.
        PROJECTED projected: ProjectedVolumeSource<'a> = "projected";
        /// A volume of Quobyte.
        QUOBYTE quobyte: &'a Value = "quobyte";
        /// A block device of Ceph.
        RBD rbd: &'a Value = "rbd";
        /// A volume of ScaleIO.
        SCALE_IO scale_io: &'a Value = "scaleIO";
        /// Files with the content of a Secret, which follow its changes.
        SECRET secret: SecretVolumeSource<'a> = "secret";
        /// A volume of StorageOS.
        STORAGEOS storageos: &'a Value = "storageos";
        /// A disk of vSphere.
        VSPHERE_VOLUME vsphere_volume: &'a Value = "vsphereVolume";
    }
}

view! {
    /// A volume that a CSI driver makes for a pod.
    CSIVolumeSource {
        /// The name of the driver.
        DRIVER driver: &'a str = "driver";
        /// The file system that the driver is to create.
        FS_TYPE fs_type: Option<&'a str> = "fsType";
        /// A Secret that the driver needs to mount the volume.
        NODE_PUBLISH_SECRET_REF node_publish_secret_ref: LocalObjectReference<'a> = "nodePublishSecretRef";
        /// Whether containers can only read the volume.
        READ_ONLY read_only: Option<bool> = "readOnly";
        /// The driver's parameters.
        VOLUME_ATTRIBUTES volume_attributes: Map<'a, &'a str> = "volumeAttributes";
    }
}

view! {
    /// What a storage driver says about the health of one of the pod's volumes.
    PodVolumeHealth {
        /// The problems of the volume.
        HEALTH_CONDITIONS health_conditions: &'a Value = "healthConditions";
        /// When these problems first appeared.
        LAST_TRANSITION_TIME last_transition_time: Option<&'a str> = "lastTransitionTime";
        /// The name of the volume.
        NAME name: &'a str = "name";
    }
}

view! {
    /// A volume that a container uses as a block device.
    VolumeDevice {
        /// The path of the device in the container.
        DEVICE_PATH device_path: &'a str = "devicePath";
        /// The name of the volume.
        NAME name: &'a str = "name";
    }
}

view! {
    /// Where a container sees one of the pod's volumes.
    VolumeMount {
        /// Further options of the mount: noexec, nodev or nosuid.
        BIND_MOUNT_OPTIONS bind_mount_options: List<'a, &'a str> = "bindMountOptions";
        /// The path in the container.
        MOUNT_PATH mount_path: &'a str = "mountPath";
        /// Whether later mounts below it are passed on: None, HostToContainer, or Bidirectional for a privileged container.
        MOUNT_PROPAGATION mount_propagation: Option<&'a str> = "mountPropagation";
        /// The name of the volume.
        NAME name: &'a str = "name";
        /// Whether the container can only read the volume.
        READ_ONLY read_only: bool = "readOnly";
        /// Whether readOnly also holds for what is mounted below the volume's directory; it does unless this is Disabled.
        RECURSIVE_READ_ONLY recursive_read_only: Option<&'a str> = "recursiveReadOnly";
        /// A path in the volume, to mount that file or directory alone.
        SUB_PATH sub_path: &'a str = "subPath";
        /// The same as subPath, with $(NAME) for the container's environment variables.
        SUB_PATH_EXPR sub_path_expr: &'a str = "subPathExpr";
    }
    MOUNT_PROPAGATION_BIDIRECTIONAL = "Bidirectional";
    MOUNT_PROPAGATION_HOST_TO_CONTAINER = "HostToContainer";
    MOUNT_PROPAGATION_NONE = "None";
    RECURSIVE_READ_ONLY_DISABLED = "Disabled";
    RECURSIVE_READ_ONLY_ENABLED = "Enabled";
    RECURSIVE_READ_ONLY_IF_POSSIBLE = "IfPossible";
}

view! {
    /// Files with the content of a ConfigMap.
    ConfigMapVolumeSource {
        /// The permissions of files that have none of their own.
        DEFAULT_MODE default_mode: i64 = "defaultMode" or 420;
        /// The user id of the files' owner.
        DEFAULT_USER default_user: Option<i64> = "defaultUser";
        /// The keys to write, with their paths; all keys if there are none.
        ITEMS items: List<'a, KeyToPath<'a>> = "items";
        /// The name of the ConfigMap.
        NAME name: &'a str = "name";
        /// Whether the pod starts although the ConfigMap or one of the keys does not exist.
        OPTIONAL optional: Option<bool> = "optional";
    }
}

view! {
    /// Files with facts about the pod itself.
    DownwardAPIVolumeSource {
        /// The permissions of files that have none of their own.
        DEFAULT_MODE default_mode: i64 = "defaultMode" or 420;
        /// The user id of the files' owner.
        DEFAULT_USER default_user: Option<i64> = "defaultUser";
        /// The files.
        ITEMS items: List<'a, DownwardAPIVolumeFile<'a>> = "items";
    }
}

view! {
    /// A directory that is empty at first and goes with the pod.
    EmptyDirVolumeSource {
        /// What holds the files: the node's disk if it is empty, Memory, or huge pages from the pod's limits: HugePages, or with their size HugePages-2Mi.
        MEDIUM medium: &'a str = "medium";
        /// The permissions of the directory.
        MODE mode: Option<i64> = "mode";
        /// The most that the files may take; a pod that exceeds it on disk is evicted.
        SIZE_LIMIT size_limit: &'a Value = "sizeLimit";
    }
}

view! {
    /// A directory of an NFS server.
    NFSVolumeSource {
        /// The absolute path on the server.
        PATH path: &'a str = "path";
        /// Whether containers can only read the volume.
        READ_ONLY read_only: bool = "readOnly";
        /// The server's name or address, which the node resolves.
        SERVER server: &'a str = "server";
    }
}

view! {
    /// A file or directory of the node.
    HostPathVolumeSource {
        /// The path on the node.
        PATH path: &'a str = "path";
        /// What must be at the path, or is created there: for example Directory, DirectoryOrCreate, File or Socket.
        TYPE type_: &'a str = "type" or "";
    }
    TYPE_BLOCK_DEVICE = "BlockDevice";
    TYPE_CHAR_DEVICE = "CharDevice";
    TYPE_DIRECTORY = "Directory";
    TYPE_DIRECTORY_OR_CREATE = "DirectoryOrCreate";
    TYPE_FILE = "File";
    TYPE_FILE_OR_CREATE = "FileOrCreate";
    TYPE_SOCKET = "Socket";
}

view! {
    /// The files of an image.
    ImageVolumeSource {
        /// When the registry is asked: Always, IfNotPresent or Never. Always is the default for the tag latest.
        PULL_POLICY pull_policy: &'a str = "pullPolicy";
        /// The name of the image.
        REFERENCE reference: &'a str = "reference";
    }
    PULL_POLICY_ALWAYS = "Always";
    PULL_POLICY_IF_NOT_PRESENT = "IfNotPresent";
    PULL_POLICY_NEVER = "Never";
}

view! {
    /// Files from several sources in one directory.
    ProjectedVolumeSource {
        /// The permissions of files that have none of their own.
        DEFAULT_MODE default_mode: i64 = "defaultMode" or 420;
        /// The user id of the files' owner.
        DEFAULT_USER default_user: Option<i64> = "defaultUser";
        /// The sources of the files.
        SOURCES sources: List<'a, VolumeProjection<'a>> = "sources";
    }
}

view! {
    /// Files with the content of a Secret.
    SecretVolumeSource {
        /// The permissions of files that have none of their own.
        DEFAULT_MODE default_mode: i64 = "defaultMode" or 420;
        /// The user id of the files' owner.
        DEFAULT_USER default_user: Option<i64> = "defaultUser";
        /// The keys to write, with their paths; all keys if there are none.
        ITEMS items: List<'a, KeyToPath<'a>> = "items";
        /// Whether the pod starts although the Secret or one of the keys does not exist.
        OPTIONAL optional: Option<bool> = "optional";
        /// The name of the Secret.
        SECRET_NAME secret_name: &'a str = "secretName";
    }
}

view! {
    /// How a volume was mounted in a container.
    VolumeMountStatus {
        /// The path in the container.
        MOUNT_PATH mount_path: &'a str = "mountPath";
        /// The name of the volume.
        NAME name: &'a str = "name";
        /// Whether the container can only read the volume.
        READ_ONLY read_only: bool = "readOnly";
        /// Whether that also holds for what is mounted below it.
        RECURSIVE_READ_ONLY recursive_read_only: Option<&'a str> = "recursiveReadOnly";
        /// What applies to volumes of one kind only.
        VOLUME_STATUS volume_status: &'a Value = "volumeStatus";
    }
}

builder! {
    VolumeMountStatusBuilder of VolumeMountStatus {
        mount_path: String = "mountPath";
        name: String = "name";
        read_only: bool = "readOnly";
        recursive_read_only: String = "recursiveReadOnly";
        volume_status: Value = "volumeStatus";
    }
}

view! {
    /// A key of a ConfigMap or Secret that is written as a file.
    KeyToPath {
        /// The key.
        KEY key: &'a str = "key";
        /// The permissions of the file, instead of the volume's defaultMode.
        MODE mode: Option<i64> = "mode";
        /// The path of the file in the volume.
        PATH path: &'a str = "path";
        /// The user id of the file's owner.
        USER user: Option<i64> = "user";
    }
}

view! {
    /// A file with one fact about the pod.
    DownwardAPIVolumeFile {
        /// The field of the pod that the file contains.
        FIELD_REF field_ref: ObjectFieldSelector<'a> = "fieldRef";
        /// The permissions of the file, instead of the volume's defaultMode.
        MODE mode: Option<i64> = "mode";
        /// The path of the file in the volume.
        PATH path: &'a str = "path";
        /// The request or limit of a container that the file contains.
        RESOURCE_FIELD_REF resource_field_ref: ResourceFieldSelector<'a> = "resourceFieldRef";
        /// The user id of the file's owner.
        USER user: Option<i64> = "user";
    }
}

view! {
    /// One source of a projected volume.
    VolumeProjection {
        /// The certificates of a ClusterTrustBundle.
        CLUSTER_TRUST_BUNDLE cluster_trust_bundle: &'a Value = "clusterTrustBundle";
        /// The content of a ConfigMap.
        CONFIG_MAP config_map: ConfigMapProjection<'a> = "configMap";
        /// Facts about the pod itself.
        DOWNWARD_API downward_api: DownwardAPIProjection<'a> = "downwardAPI";
        /// A key and a certificate that are made for the pod.
        POD_CERTIFICATE pod_certificate: &'a Value = "podCertificate";
        /// The content of a Secret.
        SECRET secret: SecretProjection<'a> = "secret";
        /// A token of the pod's ServiceAccount, which ends with the pod.
        SERVICE_ACCOUNT_TOKEN service_account_token: ServiceAccountTokenProjection<'a> = "serviceAccountToken";
    }
}

view! {
    /// A file with a token, which the node replaces before it expires.
    ServiceAccountTokenProjection {
        /// The recipient that the token is meant for; without one, the cluster's API.
        AUDIENCE audience: &'a str = "audience";
        /// The token's lifetime, at least 600.
        EXPIRATION_SECONDS expiration_seconds: i64 = "expirationSeconds" or 3600;
        /// The file's path in the volume.
        PATH path: &'a str = "path";
        /// The user id of the file's owner.
        USER user: Option<i64> = "user";
    }
}

view! {
    /// The content of a ConfigMap in a projected volume.
    ConfigMapProjection {
        /// The keys to write, with their paths; all keys if there are none.
        ITEMS items: List<'a, KeyToPath<'a>> = "items";
        /// The name of the ConfigMap.
        NAME name: &'a str = "name";
        /// Whether the pod starts although the ConfigMap or one of the keys does not exist.
        OPTIONAL optional: Option<bool> = "optional";
    }
}

view! {
    /// Facts about the pod in a projected volume.
    DownwardAPIProjection {
        /// The files.
        ITEMS items: List<'a, DownwardAPIVolumeFile<'a>> = "items";
    }
}

view! {
    /// The content of a Secret in a projected volume.
    SecretProjection {
        /// The keys to write, with their paths; all keys if there are none.
        ITEMS items: List<'a, KeyToPath<'a>> = "items";
        /// The name of the Secret.
        NAME name: &'a str = "name";
        /// Whether the pod starts although the Secret or one of the keys does not exist.
        OPTIONAL optional: Option<bool> = "optional";
    }
}
