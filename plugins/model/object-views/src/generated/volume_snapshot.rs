//! Generated from the schema by `UPDATE_GOLDEN=1 cargo test -p sampan-kinds views`: do not edit.
use crate::{macros::*, *};

view! {
    /// A copy of a claim's volume at one moment, from which claims can be created.
    VolumeSnapshot {
        /// The group and version of the object's kind.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The object's kind.
        KIND kind: &'a str = "kind";
        /// The object's name, labels and other metadata.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The claim to copy.
        SPEC spec: VolumeSnapshotSpec<'a> = "spec";
        /// Whether the copy exists.
        STATUS status: VolumeSnapshotStatus<'a> = "status";
    }
}

view! {
    /// The claim that a snapshot copies.
    VolumeSnapshotSpec {
        /// The claim.
        SOURCE source: VolumeSnapshotSource<'a> = "source";
        /// The VolumeSnapshotClass, for the volume of a CSI driver.
        VOLUME_SNAPSHOT_CLASS_NAME volume_snapshot_class_name: &'a str = "volumeSnapshotClassName";
    }
}

view! {
    /// The claim that a snapshot copies.
    VolumeSnapshotSource {
        /// The name of a claim in the same namespace.
        PERSISTENT_VOLUME_CLAIM_NAME persistent_volume_claim_name: &'a str = "persistentVolumeClaimName";
        /// A VolumeSnapshotContent that exists already.
        VOLUME_SNAPSHOT_CONTENT_NAME volume_snapshot_content_name: &'a str = "volumeSnapshotContentName";
    }
}

view! {
    /// The observed state of a snapshot.
    VolumeSnapshotStatus {
        /// The VolumeSnapshotContent of a CSI driver's snapshot. That of a storage plugin has a name here, but no such object.
        BOUND_VOLUME_SNAPSHOT_CONTENT_NAME bound_volume_snapshot_content_name: &'a str = "boundVolumeSnapshotContentName";
        /// When the copy was finished.
        CREATION_TIME creation_time: Option<&'a str> = "creationTime";
        /// What the node reports about the copy.
        DATA data: VolumeDataStatus<'a> = "data";
        /// Why there is no copy yet.
        ERROR error: VolumeSnapshotError<'a> = "error";
        /// Whether claims can be created from it.
        READY_TO_USE ready_to_use: Option<bool> = "readyToUse";
        /// The smallest size of such a claim.
        RESTORE_SIZE restore_size: &'a Value = "restoreSize";
        /// The VolumeGroupSnapshot that it is part of.
        VOLUME_GROUP_SNAPSHOT_NAME volume_group_snapshot_name: &'a str = "volumeGroupSnapshotName";
    }
}

builder! {
    VolumeSnapshotStatusBuilder of VolumeSnapshotStatus {
        bound_volume_snapshot_content_name: String = "boundVolumeSnapshotContentName";
        creation_time: String = "creationTime";
        data: VolumeDataStatusBuilder = "data";
        error: VolumeSnapshotErrorBuilder = "error";
        ready_to_use: bool = "readyToUse";
        restore_size: String = "restoreSize";
        volume_group_snapshot_name: String = "volumeGroupSnapshotName";
    }
}

view! {
    /// Why a snapshot is not ready.
    VolumeSnapshotError {
        /// The reason, for people to read.
        MESSAGE message: &'a str = "message";
        /// When the snapshot controller of CSI met the error.
        TIME time: Option<&'a str> = "time";
    }
}

builder! {
    VolumeSnapshotErrorBuilder of VolumeSnapshotError {
        message: String = "message";
        time: String = "time";
    }
}
