//! The reports of CSI drivers about nodes: how many volumes each can have, and where a class has free space.
use sampan_api::{
    Key, LabelSelector, Object, Operation, Revision, Selection, Write,
    json::FieldValue,
    plugin,
    storage::{self, PodClaim},
    views::{
        CSIDriverSpec, CSINodeSpec, CSIStorageCapacity, PersistentVolumeClaimSpec, PersistentVolumeSpec, PluginSpec,
        StorageClass, VolumeAttachmentSpec,
    },
};
use sampan_state::Snapshot;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

pub const CAPACITIES: &str = "csistoragecapacities.storage.k8s.io";

/// Annotation of a ReadWriteOncePod claim, and of a CSINode with a limit: the uid of the last pod that was scheduled with it.
pub const LAST_POD: &str = "storage.sampan.dev/last-pod";

/// Volumes, each as its driver and its handle. The uid of its claim stands for a volume that is yet to be created.
type Handles = BTreeSet<(String, String)>;

/// Returns whether the provisioner of a class is not the slot of a storage plugin.
pub fn is_external(class: &Object, state: &Snapshot) -> bool {
    let provisioner = class.field_value(StorageClass::PROVISIONER.name);
    let plugins = Selection::of(plugin::RESOURCE);
    let serves = |spec: Value| PluginSpec::new(&spec).world() == "storage" && spec[PluginSpec::SLOT] == provisioner;
    provisioner != storage::NO_PROVISIONER && !state.list(&plugins).any(|(_, one)| serves(one.field_value("spec")))
}

/// Returns selectors of the nodes on which a class has room for a volume; `None` if its driver reports no capacity.
pub fn nodes_with_room(class: &Object, bytes: u64, state: &Snapshot) -> Option<Vec<LabelSelector>> {
    let driver = driver_spec(class.field_value(StorageClass::PROVISIONER.name).text(), state);
    if !CSIDriverSpec::new(&driver).storage_capacity() {
        return None;
    }

    let nodes = |(_, report): (Key, std::sync::Arc<Object>)| {
        let json = report.to_value();
        let report = CSIStorageCapacity::new(&json);
        let most = json
            .get(CSIStorageCapacity::MAXIMUM_VOLUME_SIZE.name)
            .unwrap_or(report.capacity());
        if report.storage_class_name() != class.metadata.name || storage::bytes(&json!({"storage": most}))? < bytes {
            return None;
        }
        let topology = json.get(CSIStorageCapacity::NODE_TOPOLOGY.name)?;
        LabelSelector::from_json(&serde_json::from_value(topology.clone()).ok()?).ok()
    };
    Some(state.list(&Selection::of(CAPACITIES)).filter_map(nodes).collect())
}

/// Returns the spec of a CSIDriver; null if there is none.
fn driver_spec(name: &str, state: &Snapshot) -> Value {
    let driver = state.get(&Key::new(storage::CSI_DRIVERS, "", name));
    driver.map(|driver| driver.field_value("spec")).unwrap_or_default()
}

/// Returns the driver and the handle of a CSI driver's volume.
fn handle_of_volume(name: &str, state: &Snapshot) -> Option<(String, String)> {
    let volume = state.get(&Key::new(storage::VOLUMES, "", name))?;
    if volume.metadata.labels.contains_key(storage::NODE_LABEL) {
        return None;
    }
    let spec = volume.field_value("spec");
    let csi = PersistentVolumeSpec::new(&spec).csi();
    csi.is_set()
        .then(|| (csi.driver().to_owned(), csi.volume_handle().to_owned()))
}

fn handle_of_claim(claim: &Key, state: &Snapshot) -> Option<(String, String)> {
    let claim = state.get(claim)?;
    let spec = claim.field_value("spec");
    let spec = PersistentVolumeClaimSpec::new(&spec);
    if !spec.volume_name().is_empty() {
        return handle_of_volume(spec.volume_name(), state);
    }

    let class = state.get(&Key::new(storage::CLASSES, "", spec.storage_class_name()?))?;
    let driver = class.field_value(StorageClass::PROVISIONER.name);
    Some((driver.text().to_owned(), claim.metadata.uid.clone()))
}

/// Returns the volumes of a node: those of its pods, and those that are still attached.
fn volumes_on(node: &str, state: &Snapshot) -> Handles {
    let attached = state.attachments_to(node).filter_map(|attachment| {
        let spec = state.get(attachment)?.field_value("spec");
        handle_of_volume(
            VolumeAttachmentSpec::new(&spec).source().persistent_volume_name()?,
            state,
        )
    });
    let claimed = state.claims_on(node).filter_map(|claim| handle_of_claim(claim, state));
    claimed.chain(attached).collect()
}

/// The limits of nodes, as they concern one pod.
pub struct VolumeLimits {
    state: Snapshot,
    pod_uid: String,
    wanted: Handles,
    /// For each driver of the pod that must be on its node: the nodes that have it.
    required: Vec<BTreeSet<String>>,
    /// The nodes that limit a driver of the pod.
    limited: BTreeMap<String, NodeLimits>,
}

#[derive(Default)]
struct NodeLimits {
    /// The revision of the CSINode.
    revision: Revision,
    /// Drivers, each with the most volumes that it can have.
    counts: Vec<(String, usize)>,
}

impl VolumeLimits {
    pub fn of(pod: &Object, state: &Snapshot) -> Self {
        let claims = PodClaim::of(pod).into_iter();
        let wanted: Handles = claims.filter_map(|claim| handle_of_claim(&claim.key, state)).collect();

        let mut required = Vec::new();
        let mut limited = BTreeMap::<String, NodeLimits>::new();
        for driver in BTreeSet::from_iter(wanted.iter().map(|(driver, _)| driver)) {
            let mut present = BTreeSet::new();
            for (_, node) in state.list(&Selection::of(storage::CSI_NODES)) {
                let name = &node.metadata.name;
                let spec = node.field_value("spec");
                let Some(entry) = CSINodeSpec::new(&spec)
                    .drivers()
                    .iter()
                    .find(|one| one.name() == driver)
                else {
                    continue;
                };
                present.insert(name.clone());
                if let Some(most @ 0..) = entry.allocatable().count() {
                    let limits = limited.entry(name.clone()).or_default();
                    limits.revision = node.metadata.resource_version;
                    limits
                        .counts
                        .push((driver.clone(), usize::try_from(most).unwrap_or(usize::MAX)));
                }
            }
            if CSIDriverSpec::new(&driver_spec(driver, state)).prevent_pod_scheduling_if_missing() == Some(true) {
                required.push(present);
            }
        }

        VolumeLimits {
            state: state.clone(),
            pod_uid: pod.metadata.uid.clone(),
            wanted,
            required,
            limited,
        }
    }

    /// Returns the revision of a node's CSINode, and how many more pods like this one it can take; `None` for any number.
    fn room(&self, node: &str) -> Option<(Revision, usize)> {
        let limits = self.limited.get(node)?;
        let held = volumes_on(node, &self.state);
        let pods = limits.counts.iter().filter_map(|(driver, most)| {
            let used = held.iter().filter(|(of, _)| of == driver).count();
            let new = self.wanted.difference(&held).filter(|(of, _)| of == driver).count();
            most.saturating_sub(used).checked_div(new)
        });
        Some((limits.revision, pods.min()?))
    }

    /// Returns whether a node can take the pod.
    pub fn allow(&self, node: &str) -> bool {
        // The volumes of a node that is far from its limits are not read.
        let is_far = self.limited.get(node).is_none_or(|limits| {
            let at_most = self.state.claims_on(node).count() + self.state.attachments_to(node).count();
            limits
                .counts
                .iter()
                .all(|(_, most)| at_most + self.wanted.len() <= *most)
        });
        !self.lacks_driver(node) && (is_far || self.room(node).is_none_or(|(_, pods)| pods > 0))
    }

    pub fn allow_all_nodes(&self) -> bool {
        self.required.is_empty() && self.limited.keys().all(|node| self.allow(node))
    }

    pub fn lacks_driver(&self, node: &str) -> bool {
        self.required.iter().any(|nodes| !nodes.contains(node))
    }

    /// Returns the write, if any, that keeps another plan from taking the same room on a node; `None` if there is none left
    /// after the `earlier` writes of this plan.
    pub fn reserve(&self, node: &str, earlier: &[Write]) -> Option<Vec<Write>> {
        if self.lacks_driver(node) {
            return None;
        }
        let Some((revision, pods)) = self.room(node) else {
            return Some(Vec::new());
        };
        let key = Key::new(storage::CSI_NODES, "", node);
        let taken = earlier.iter().filter(|write| write.key == key).count();
        let patch = json!({"metadata": {"annotations": {LAST_POD: self.pod_uid}}});
        let write = Write::new(key, Operation::Merge(patch));
        (taken < pods).then(|| vec![if taken == 0 { write.expecting(revision) } else { write }])
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_api::kinds;

    fn write(state: &mut Snapshot, key: Key, operation: Operation) {
        *state = state.after(&Write::new(key, operation).into(), 0).unwrap();
    }

    fn create(state: &mut Snapshot, resource: &str, name: &str, spec: &Value) {
        let kind = kinds::of_resource(resource).unwrap();
        let namespace = if kind.namespaced { "a" } else { "" };
        let object = Object::new(kind, namespace, name).with_field("spec", spec);
        write(state, Key::new(resource, namespace, name), Operation::Create(object));
    }

    fn pod_spec(node: &str, claim: &str) -> Value {
        let volume = json!({"name": "v", "persistentVolumeClaim": {"claimName": claim}});
        json!({"nodeName": node, "containers": [], "volumes": [volume]})
    }

    /// Returns whether a node can take a pod with the claim x, and one with y.
    fn takes(state: &Snapshot, node: &str) -> [bool; 2] {
        ["x", "y"].map(|claim| {
            let pod = Object::new(kinds::of_resource("pods").unwrap(), "a", "new");
            let limits = VolumeLimits::of(&pod.with_field("spec", &pod_spec("", claim)), state);
            assert_eq!(limits.allow(node), limits.reserve(node, &[]).is_some());
            limits.allow(node)
        })
    }

    #[test]
    fn a_volume_counts_on_its_node_while_a_pod_or_an_attachment_has_it() {
        let state = &mut Snapshot::default();
        create(state, "namespaces", "a", &json!({}));
        for (name, node) in [("x", "n1"), ("y", "n2")] {
            create(state, storage::CLAIMS, name, &json!({"volumeName": name}));
            let spec = json!({"csi": {"driver": "d", "volumeHandle": name}});
            create(state, storage::VOLUMES, name, &spec);
            let spec = json!({"drivers": [{"name": "d", "allocatable": {"count": 1}}]});
            create(state, storage::CSI_NODES, node, &spec);
        }
        for pod in ["first", "second"] {
            create(state, "pods", pod, &pod_spec("n2", "x"));
        }
        assert_eq!(takes(state, "n1"), [true, true]);
        for pod in ["first", "second"] {
            assert_eq!(takes(state, "n2"), [true, false]);
            let finish = Operation::MergeStatus(json!({"status": {"phase": "Succeeded"}}));
            write(state, Key::new("pods", "a", pod), finish);
        }
        assert_eq!(takes(state, "n2"), [true, true]);

        let spec = json!({"nodeName": "n2", "source": {"persistentVolumeName": "y"}});
        create(state, storage::ATTACHMENTS, "y", &spec);
        assert_eq!(takes(state, "n2"), [false, true]);
        let detach = Operation::Delete(Default::default());
        write(state, Key::new(storage::ATTACHMENTS, "", "y"), detach);
        assert_eq!(state.attachments_to("n2").count(), 0);

        assert_eq!(takes(state, "bare"), [true, true]);
        let spec = json!({"preventPodSchedulingIfMissing": true});
        create(state, storage::CSI_DRIVERS, "d", &spec);
        assert_eq!([takes(state, "bare"), takes(state, "n2")], [[false; 2], [true; 2]]);
    }
}
