//! Names by which servers, nodes and the controller `volume-binder` work together on volumes. `docs/internals/storage.md` has the
//! steps.
use crate::{
    Key, Object,
    json::FieldValue,
    quantity,
    views::{
        List, PersistentVolumeClaimVolumeSource, PersistentVolumeSpec, PersistentVolumeStatus, Pod, PodSpec,
        StorageClass, Volume, VolumeDataStatus,
    },
};
use pod_model::well_known;
use serde_json::Value;
use std::time::Duration;

pub use crate::pod_model::claims::needs_populator;

/// The beginning of a volume's `status.data.error` if its node has lost its data.
pub const NO_DATA: &str = "the node has no data of";

pub const VOLUMES: &str = "persistentvolumes";
pub const CLAIMS: &str = "persistentvolumeclaims";
pub const CLASSES: &str = "storageclasses.storage.k8s.io";
pub const SNAPSHOTS: &str = "volumesnapshots.snapshot.storage.k8s.io";
pub const CSI_DRIVERS: &str = "csidrivers.storage.k8s.io";
pub const CSI_NODES: &str = "csinodes.storage.k8s.io";
pub const ATTACHMENTS: &str = "volumeattachments.storage.k8s.io";

/// Label of a driver's volume, and of a snapshot: the node that has the data, or that creates and deletes remote data.
pub const NODE_LABEL: &str = well_known::STORAGE_NODE;

/// Annotation of a volume or snapshot: the data on the same node that it is a copy of.
pub const SOURCE: &str = well_known::VOLUME_SOURCE;

/// Annotation of a deleted volume or snapshot that asks its node to delete the data.
pub const DELETE_DATA: &str = well_known::DELETE_DATA;

/// Annotation of a class or a volume: the seconds for which a node keeps the data of a deleted volume.
pub const KEEP_DELETED: &str = well_known::KEEP_DELETED;

/// The time for which a node keeps the data of a deleted volume without that annotation.
pub const DEFAULT_KEEP_TIME: Duration = Duration::from_secs(24 * 3600);

/// Annotation of a volume: the uid of the deleted volume of the same name whose data it takes back. It never gets new data.
pub const RESTORES: &str = "storage.sampan.dev/restores";

/// Annotation of a volume: the node that its data is to move to. No pod starts with the volume meanwhile.
pub const MOVE_TO: &str = well_known::MOVE_TO;

/// Annotation of a volume, and its finalizer: a node other than the volume's that may have a copy of the data.
pub const SECOND_COPY: &str = "storage.sampan.dev/second-copy";

/// The prefix of a volume's `status.message` while its move waits only for pods to end.
pub const MOVE_WAITS_FOR_PODS: &str = "the move waits until these pods have ended";

/// Annotation of a claim: the node that its new volume is created on.
pub const SELECTED_NODE: &str = well_known::SELECTED_NODE;

/// Annotation of the class of claims that name none, with the value `true`.
pub const DEFAULT_CLASS: &str = "storageclass.kubernetes.io/is-default-class";

/// Annotation of a volume: JSON with another VolumeAttributesClass and all parameters that the volume is to get.
pub const MODIFY_TO: &str = well_known::MODIFY_TO;

/// Label of a class that a claim has used. Nodes report their room only for these.
pub const USED_CLASS: &str = well_known::USED_CLASS;

/// Annotation of a node: a JSON object with a [`ClassRoom`] for each used class that has a limit there.
pub const ROOM: &str = well_known::ROOM;

/// The provisioner of classes whose volumes an administrator creates.
pub const NO_PROVISIONER: &str = "kubernetes.io/no-provisioner";

/// A pod's volume that refers to a PersistentVolumeClaim.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PodClaim {
    /// The volume's name in the pod.
    pub volume: String,
    pub key: Key,
    /// True if the claim is made for the pod, which must own it.
    pub ephemeral: bool,
    pub read_only: bool,
}

impl PodClaim {
    /// Returns the claims of a pod.
    pub fn of(pod: &Object) -> Vec<Self> {
        // Most pods have none, and are not parsed.
        if !pod.may_mention("spec", "claimName") && !pod.may_mention("spec", "volumeClaimTemplate") {
            return Vec::new();
        }

        let spec = pod.field_value("spec");
        Self::among(
            PodSpec::new(&spec).volumes().json(),
            &pod.metadata.namespace,
            &pod.metadata.name,
        )
    }

    /// Returns the claims among the `volumes` of the pod with this name.
    pub fn among(volumes: &Value, namespace: &str, pod: &str) -> Vec<Self> {
        let claim = |volume: Volume<'_>| {
            let name = volume.json()[Volume::NAME].as_str()?;
            let source = volume.persistent_volume_claim();
            let ephemeral = volume.ephemeral().json().is_object();
            let claim = if ephemeral {
                &format!("{pod}-{name}")
            } else {
                source.json()[PersistentVolumeClaimVolumeSource::CLAIM_NAME].as_str()?
            };

            let (namespace, claim) = pod_model::claims::locate(namespace, claim);
            Some(PodClaim {
                volume: name.to_owned(),
                key: Key::new(CLAIMS, namespace, claim),
                ephemeral,
                read_only: source.read_only(),
            })
        };
        List::new(volumes).iter().filter_map(claim).collect()
    }

    /// Returns whether the pod with this uid may use the claim that has this key.
    pub fn admits(&self, claim: &Object, pod_uid: &str) -> bool {
        !self.ephemeral || claim.metadata.controller().is_some_and(|owner| owner.uid == pod_uid)
    }
}

/// Returns the bytes under the key `storage` of a capacity or of requests; `None` if they are missing or invalid.
pub fn bytes(resources: &Value) -> Option<u64> {
    let units = match &resources["storage"] {
        Value::String(text) => quantity::units(text),
        other => quantity::units(&other.to_string()),
    };
    u64::try_from(units.ok()?).ok()
}

/// Returns the node that a volume is moving to. Deleting the volume cancels its move.
pub fn move_target(volume: &Object) -> Option<&str> {
    let meta = &volume.metadata;
    let target = meta.annotations.get(MOVE_TO)?;
    let node = meta.labels.get(NODE_LABEL)?;
    (target != node && meta.deletion_timestamp.is_none()).then_some(target)
}

/// Returns whether a pod has a node and has not finished, and so may have its volumes mounted.
pub fn holds_volumes(pod: &Value) -> bool {
    let pod = Pod::new(pod);
    !pod.spec().node_name().is_empty() && !matches!(pod.status().phase(), "Succeeded" | "Failed")
}

/// Returns the access modes in the spec of a claim or volume.
pub fn access_modes(spec: &Value) -> Vec<&str> {
    PersistentVolumeSpec::new(spec)
        .access_modes()
        .json()
        .strings()
        .collect()
}

/// Returns whether a volume is that of a storage plugin. One with `csi` and without a node is that of a CSI driver.
pub fn has_driver(volume: &Object) -> bool {
    volume.metadata.labels.contains_key(NODE_LABEL)
        && PersistentVolumeSpec::new(&volume.field_value("spec"))
            .csi()
            .json()
            .is_object()
}

/// Returns whether a volume's data is on a file server.
pub fn is_remote(volume: &Object) -> bool {
    let status = volume.field_value("status");
    PersistentVolumeStatus::new(&status).data().remote() == Some(true)
}

/// Returns for how long a node keeps the data of a volume after its deletion, if it has the space. That is zero for a snapshot,
/// for a volume in memory or of a CSI driver, and for one that was never bound. If both the volume and its class name a time,
/// the shorter one counts.
pub fn keep_time(volume: &Object, class: Option<&Object>) -> Duration {
    let is_in_memory = PersistentVolumeSpec::new(&volume.field_value("spec")).csi().driver() == "memory";
    if !has_driver(volume) || is_in_memory || volume.metadata.annotations.contains_key(well_known::PROVISIONING) {
        return Duration::ZERO;
    }

    let seconds = |object: &Object| object.metadata.annotations.get(KEEP_DELETED)?.parse::<u32>().ok();
    let shortest = class.into_iter().chain([volume]).filter_map(seconds).min();
    shortest.map_or(DEFAULT_KEEP_TIME, |seconds| Duration::from_secs(seconds.into()))
}

/// Returns the uid under which a node keeps the data of a volume: its own, unless it has yet to get the data that it restores.
pub fn data_uid(volume: &Object) -> &str {
    let status = volume.field_value("status");
    let has_data = PersistentVolumeStatus::new(&status).data().has(VolumeDataStatus::BYTES);
    let restored = volume.metadata.annotations.get(RESTORES).filter(|_| !has_data);
    restored.unwrap_or(&volume.metadata.uid)
}

/// Returns whether the data of a volume is archived at its deletion, and so stays for good.
pub fn is_archived(volume: &Object) -> bool {
    let spec = volume.field_value("spec");
    PersistentVolumeSpec::new(&spec)
        .csi()
        .volume_attributes()
        .get("onDelete")
        == Some("archive")
}

/// The room of a node for a new volume of one class.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
pub struct ClassRoom {
    /// The largest size.
    pub bytes: u64,
    /// Why the node can create no volume at all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub why: Option<String>,
}

impl ClassRoom {
    /// Returns `None` if the node has reported no limit.
    pub fn of(node: &Object, class: &str) -> Option<Self> {
        let report = node.metadata.annotations.get(ROOM)?;
        let mut all: std::collections::BTreeMap<String, Self> = serde_json::from_str(report).ok()?;
        all.remove(class)
    }
}

/// The nodes that can reach a volume.
#[derive(Clone, Debug)]
pub struct Topology {
    /// The node that has the data of a driver's volume.
    pub node: Option<String>,
    /// Terms of a node selector. A node must match one of them; an empty list allows all nodes.
    terms: Vec<Value>,
}

impl Topology {
    pub fn of_volume(volume: &Object) -> Self {
        let spec = volume.field_value("spec");
        let terms = PersistentVolumeSpec::new(&spec)
            .node_affinity()
            .required()
            .node_selector_terms();
        let node = volume.metadata.labels.get(NODE_LABEL);
        Topology {
            node: node.filter(|_| !is_remote(volume)).cloned(),
            terms: terms.as_slice().to_vec(),
        }
    }

    /// Returns the nodes on which a class may create volumes.
    pub fn of_class(class: &Object) -> Self {
        Topology {
            node: None,
            terms: class.field(StorageClass::ALLOWED_TOPOLOGIES.name).unwrap_or_default(),
        }
    }

    pub fn of_node(name: &str) -> Self {
        Topology {
            node: Some(name.to_owned()),
            terms: Vec::new(),
        }
    }

    pub fn has_all_nodes(&self) -> bool {
        self.node.is_none() && self.terms.is_empty()
    }

    pub fn contains(&self, node: &Object) -> bool {
        let meta = &node.metadata;
        let label = |key: &str| meta.labels.get(key).map(String::as_str);
        self.node.as_ref().is_none_or(|name| *name == meta.name)
            && (self.terms.is_empty() || node_selector::matches_any(&self.terms, &meta.name, label))
    }
}
