//! Requests a new volume for a claim: chooses its node, and writes its PersistentVolume.
use crate::{
    Reconciliation, capacity,
    objects::{
        ATTRIBUTES_CLASSES, KEEP_DELETED, NO_PROVISIONER, NODE, PLUGINS, PROVISIONED_BY, PROVISIONING, SNAPSHOTS,
        SOURCE, VOLUMES, claim_ref, data_source, node_of, selector, selects,
    },
    parsed::{Claim, Class, SnapshotSpec},
    snapshot,
};
use sampan_sdk::{
    controller::{Object, Query},
    views::{
        CSIPersistentVolumeSource, NodeSpec, ObjectMeta, PersistentVolume, PersistentVolumeSpec, PluginSpec,
        TypedObjectReference,
    },
};
use serde_json::{Value, json};

/// The start of the name of a claim's new volume; the claim's uid follows.
pub const PREFIX: &str = "pvc-";

/// Returns the name of a claim's new volume. It is fixed, so a claim never gets two.
pub fn name(claim: &Claim) -> String {
    format!("{PREFIX}{}", claim.uid())
}

/// Returns whether a claim can only get an existing volume.
fn is_static(claim: &Claim, class: &Class) -> bool {
    class.spec.provisioner == NO_PROVISIONER || selector(claim).is_some()
}

/// Returns whether a class may create a claim's volume on this node.
pub fn is_allowed(claim: &Claim, class: &Class, node: &Object) -> bool {
    !is_static(claim, class) && selects(&class.spec.allowed_topologies, node)
}

impl Reconciliation<'_> {
    /// `selected` is the node of the claim's first pod. An error says why there can be no volume now.
    pub fn provision(&mut self, claim: &Claim, class: Option<&Class>, selected: Option<Object>) -> Result<(), String> {
        let class = class.ok_or_else(|| {
            let name = claim.spec.class_name();
            format!("no PersistentVolume matches, and there is no StorageClass {name:?}: `sampan get sc` lists them")
        })?;
        let driver = &class.spec.provisioner;
        if is_static(claim, class) {
            return Err(
                "no PersistentVolume matches, and none is made for a selector or without a provisioner: create one"
                    .to_owned(),
            );
        }
        self.check_driver(driver)?;
        if claim.spec.volume_mode == "Block" {
            return Err("storage plugins make no block volumes: use the class of a CSI driver".to_owned());
        }

        let attributes = self.attributes(claim, driver)?;
        let source = data_source(claim)
            .map(|source| self.source(&claim.key.namespace, source))
            .transpose()?;
        let topologies = &class.spec.allowed_topologies;
        let node = match &source {
            Some((_, node)) => self.get("nodes", node).ok_or("the node of the data source is gone")?,
            None => selected
                .or_else(|| self.emptiest_node(topologies, Some(claim)))
                .ok_or("no node is ready and within the class's allowedTopologies")?,
        };
        if !selects(topologies, &node) {
            return Err(format!(
                "the node {} is not within the class's allowedTopologies",
                node.name()
            ));
        }

        let mut volume = new_volume(claim, class, node.name());
        if let Some(attributes) = attributes {
            let spec = &mut volume[PersistentVolume::SPEC];
            spec[PersistentVolumeSpec::VOLUME_ATTRIBUTES_CLASS_NAME] = attributes.name().into();
            for (name, value) in attributes.spec.parameters.iter().flatten() {
                spec[PersistentVolumeSpec::CSI][CSIPersistentVolumeSource::VOLUME_ATTRIBUTES][name] = value.clone();
            }
        }
        if let Some((data, _)) = source {
            volume[PersistentVolume::METADATA][ObjectMeta::ANNOTATIONS][SOURCE] = data.into();
        }
        if let Some(seconds) = keep_seconds(claim, class) {
            volume[PersistentVolume::METADATA][ObjectMeta::ANNOTATIONS][KEEP_DELETED] = seconds.into();
        }

        self.plan.create(VOLUMES, "", volume);
        self.plan.normal(
            claim,
            "Provisioning",
            format!("the driver {driver} creates a volume on the node {}", node.name()),
        );
        Ok(())
    }

    /// Returns the claim's VolumeAttributesClass, if it names one.
    pub fn attributes(&self, claim: &Claim, driver: &str) -> Result<Option<Class>, String> {
        let name = &claim.spec.volume_attributes_class_name;
        match self.get_class(ATTRIBUTES_CLASSES, name) {
            None if name.is_empty() => Ok(None),
            None => Err(format!(
                "there is no VolumeAttributesClass \"{name}\": `sampan get vac` lists them"
            )),
            Some(class) if class.spec.driver_name == driver => Ok(Some(class)),
            Some(class) => Err(format!(
                "the VolumeAttributesClass {name} is for the driver {:?}, and the StorageClass has \"{driver}\": use two of one driver",
                class.spec.driver_name
            )),
        }
    }

    fn check_driver(&self, driver: &str) -> Result<(), String> {
        let drivers = self.drivers(|spec| spec.mode() == "Active");
        if drivers.iter().any(|known| known == driver) {
            return Ok(());
        }
        Err(format!(
            "there is no storage driver \"{driver}\": activate a plugin in that slot, or use one of {}",
            drivers.join(", ")
        ))
    }

    /// Returns the slots of the storage plugins whose spec is `wanted`.
    pub fn drivers(&self, wanted: impl Fn(PluginSpec<'_>) -> bool) -> Vec<String> {
        let plugins = self.state.list(&Query::all(PLUGINS).only(&["spec"]));
        let specs = plugins.iter().map(|plugin| PluginSpec::new(plugin.spec()));
        let specs = specs.filter(|spec| spec.world() == "storage" && wanted(*spec));
        specs.map(|spec| spec.slot().to_owned()).collect()
    }

    /// Returns the name of a data source on its node, and that node.
    fn source(&self, namespace: &str, source: &Value) -> Result<(String, String), String> {
        let source = TypedObjectReference::new(source);
        let name = source.name();
        if source.kind() != "VolumeSnapshot" {
            return self.data_of_claim(namespace, name);
        }
        let ready = self
            .get_in(SNAPSHOTS, namespace, name)
            .and_then(|one| self.read::<SnapshotSpec>(one))
            .filter(|one| one.status.data.bytes.is_some() && !one.is_deleting());
        let found = ready.and_then(|ready| Some((snapshot::data_name(&ready), node_of(&ready)?.to_owned())));
        found.ok_or_else(|| format!("the VolumeSnapshot {name} does not exist or is not ready"))
    }

    /// Returns the ready node with the fewest volumes, if possible one with room for the claim and without taints.
    pub fn emptiest_node(&self, topologies: &Value, claim: Option<&Claim>) -> Option<Object> {
        let nodes = self.state.list(&Query::all("nodes").only(&[
            "metadata.labels",
            "metadata.annotations",
            "spec",
            "status.conditions",
        ]));
        let is_usable = |node: &Object| {
            node.has_condition("Ready", "True")
                && !NodeSpec::new(node.spec()).unschedulable()
                && selects(topologies, node)
        };
        nodes.into_iter().filter(is_usable).min_by_key(|node| {
            let volumes = Query::all(VOLUMES).matching_labels(&json!({NODE: node.name()}));
            let is_full = claim.is_some_and(|claim| !capacity::has_room(node, claim));
            (
                is_full,
                NodeSpec::new(node.spec()).taints().len(),
                self.state.count(&volumes),
            )
        })
    }
}

/// Returns for how long a new volume's data is kept after its deletion, unless the default holds. The volume has its own copy
/// of the class's time, since the class may be deleted first. Nobody asks for the data of an ephemeral volume or of a backup's
/// copy again, and it would displace that of other volumes.
fn keep_seconds<'a>(claim: &Claim, class: &'a Class) -> Option<&'a str> {
    let owner = claim.controller_ref();
    if owner.is_some_and(|owner| matches!(owner.kind(), "Pod" | "VolumeBackup")) {
        return Some("0");
    }
    class.annotation(KEEP_DELETED)
}

fn new_volume(claim: &Claim, class: &Class, node: &str) -> Value {
    let name = name(claim);
    let driver = &class.spec.provisioner;
    json!({
        "apiVersion": "v1",
        "kind": "PersistentVolume",
        "metadata": {
            "name": name,
            "labels": {NODE: node},
            "annotations": {PROVISIONED_BY: driver, PROVISIONING: "true"},
        },
        "spec": {
            "accessModes": claim.spec.access_modes,
            "capacity": {"storage": claim.spec.resources.requests.storage},
            "claimRef": claim_ref(claim),
            "csi": {"driver": driver, "volumeHandle": name, "volumeAttributes": class.spec.parameters},
            "mountOptions": class.spec.mount_options,
            "persistentVolumeReclaimPolicy": class.spec.reclaim_policy,
            "storageClassName": class.name(),
        },
    })
}
