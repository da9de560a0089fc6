//! The fields that the controller reads. A field is a `Value` if it is copied as it is, or if a library interprets it.
use crate::quantity;
use sampan_sdk::{controller::Object, views::VolumeNodeAffinity};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Map, Value};
use std::ops::Deref;

/// An object with the fields that are read from it.
pub struct Parsed<Spec> {
    object: Object,
    pub spec: Spec,
    pub status: Status,
}

pub type Claim = Parsed<ClaimSpec>;
pub type Volume = Parsed<VolumeSpec>;
pub type Class = Parsed<ClassSpec>;
pub type VolumeSnapshot = Parsed<SnapshotSpec>;
pub type Pod = Parsed<PodSpec>;

impl<Spec: DeserializeOwned> Parsed<Spec> {
    pub fn new(object: Object) -> Result<Self, String> {
        let describe =
            |error: serde_json::Error| format!("cannot read {}/{}: {error}", object.key.resource, object.name());
        // Classes have their fields at the top.
        let spec = json_view::read(object.json.get("spec").unwrap_or(&object.json)).map_err(describe)?;
        let status = json_view::read(object.status()).map_err(describe)?;
        Ok(Parsed { object, spec, status })
    }
}

impl<Spec> Deref for Parsed<Spec> {
    type Target = Object;

    fn deref(&self) -> &Object {
        &self.object
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ClaimSpec {
    pub access_modes: Option<Vec<String>>,
    pub data_source: Option<Value>,
    pub data_source_ref: Option<Value>,
    pub resources: Resources,
    pub selector: Option<Value>,
    /// `None` asks for the default class, and the empty name for no class.
    pub storage_class_name: Option<String>,
    pub volume_attributes_class_name: String,
    pub volume_mode: String,
    pub volume_name: String,
}

impl ClaimSpec {
    pub fn class_name(&self) -> &str {
        self.storage_class_name.as_deref().unwrap_or_default()
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Resources {
    pub requests: Size,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Size {
    pub storage: Value,
}

impl Size {
    pub fn bytes(&self) -> u64 {
        quantity::parse(&self.storage)
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct VolumeSpec {
    pub access_modes: Option<Vec<String>>,
    pub capacity: Size,
    pub claim_ref: Option<ClaimRef>,
    pub csi: Option<Csi>,
    pub node_affinity: Value,
    pub persistent_volume_reclaim_policy: String,
    pub storage_class_name: String,
    pub volume_attributes_class_name: Option<String>,
    pub volume_mode: String,
}

impl VolumeSpec {
    /// Returns the uid of its claim, which is empty until it is bound.
    pub fn claim_uid(&self) -> &str {
        self.claim_ref.as_ref().map_or("", |claim| &claim.uid)
    }

    pub fn attributes_class(&self) -> &str {
        self.volume_attributes_class_name.as_deref().unwrap_or_default()
    }

    pub fn node_terms(&self) -> &Value {
        VolumeNodeAffinity::new(&self.node_affinity)
            .required()
            .node_selector_terms()
            .json()
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct ClaimRef {
    pub namespace: String,
    pub name: Option<String>,
    pub uid: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Csi {
    pub driver: String,
    pub volume_attributes: Map<String, Value>,
}

/// A StorageClass or a VolumeAttributesClass.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ClassSpec {
    pub allowed_topologies: Value,
    pub driver_name: String,
    pub mount_options: Value,
    pub parameters: Option<Map<String, Value>>,
    pub provisioner: String,
    pub reclaim_policy: Value,
    pub volume_binding_mode: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct SnapshotSpec {
    pub source: SnapshotSource,
    pub volume_snapshot_class_name: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct SnapshotSource {
    pub persistent_volume_claim_name: String,
    pub volume_snapshot_content_name: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct PodSpec {
    pub node_name: String,
    pub volumes: Vec<PodVolume>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct PodVolume {
    pub name: String,
    pub ephemeral: ClaimSource,
    pub persistent_volume_claim: ClaimSource,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ClaimSource {
    pub claim_name: Option<String>,
    pub volume_claim_template: Value,
}

/// The status of a claim, a volume or a snapshot.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Status {
    pub capacity: Size,
    pub data: Data,
    pub modification: Modification,
    pub bound_volume_snapshot_content_name: Option<String>,
    pub creation_time: Option<String>,
}

/// A node's report on the data of a volume or snapshot.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Data {
    /// The size of the data, once the node has created it.
    pub bytes: Option<u64>,
    pub deleted: bool,
    pub error: Option<String>,
    pub remote: bool,
    pub topology: Map<String, Value>,
}

/// A node's answer to a change of a volume's parameters.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Modification {
    pub class: Option<String>,
    pub error: Option<String>,
}
