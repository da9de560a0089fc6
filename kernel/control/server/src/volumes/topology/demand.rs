//! The nodes that a pod's claims allow, and the writes that reserve its volumes on one of them.
use super::csi::{self, LAST_POD, VolumeLimits};
use sampan_api::{
    Key, LabelSelector, Object, Operation, Revision, Selection, Write,
    storage::{self, ClassRoom, PodClaim, Topology},
    views::{
        PersistentVolumeClaimSpec, PersistentVolumeClaimStatus, PersistentVolumeSpec, PersistentVolumeStatus, PodSpec,
        StorageClass,
    },
};
use sampan_scheduling::PodState;
use sampan_state::Snapshot;
use serde_json::json;

/// The most nodes that the node affinity of a pod can name.
pub const MAX_NODES: usize = 2048;

/// Why no node can have the volumes of a pod.
#[derive(Debug, thiserror::Error)]
pub enum VolumeError {
    #[error("persistentvolumeclaim \"{0}\" {1}")]
    Claim(String, ClaimError),
    #[error("node(s) did not have enough free storage: {0}")]
    NoRoom(String),
    #[error("node(s) didn't find available persistent volumes to bind: create a PersistentVolume that fits")]
    NoVolume,
    #[error("node(s) didn't match PersistentVolume's node affinity: see `sampan get pv -o wide`")]
    NodeAffinity,
    #[error("node(s) exceed max volume count: see `sampan get csinodes -o yaml`")]
    Limit,
    #[error("node(s) lack the CSI driver of a volume: see `sampan get csinodes -o yaml`")]
    NoDriver,
}

/// Why a pod cannot use a claim now.
#[derive(Debug, thiserror::Error)]
pub enum ClaimError {
    #[error("is not created yet")]
    NotCreated,
    #[error("not found")]
    NotFound,
    #[error("is being deleted")]
    Deleting,
    #[error("was not created for this pod: delete it, or rename the pod's volume")]
    OtherOwner,
    #[error("is ReadWriteOncePod, and the pod {0} uses it")]
    InUse(String),
    #[error("is ReadWriteOncePod, and the pod {0} uses it until it has terminated")]
    Ending(String),
    #[error("is ReadWriteOncePod, and the nominated pod {0} gets it first")]
    Nominated(String),
    #[error("has lost its volume")]
    Lost,
    #[error("is moving to the node {0}")]
    Moving(String),
    #[error("is not bound: pod has unbound immediate PersistentVolumeClaims; see `sampan describe pvc`")]
    Unbound,
    #[error("waits for its external provisioner or populator: see `sampan describe pvc`")]
    Provisioning,
}

/// The claims of one pod.
pub struct VolumeDemand {
    claims: Vec<ClaimDemand>,
    limits: VolumeLimits,
}

struct ClaimDemand {
    key: Key,
    uid: String,
    revision: Revision,
    /// The pod's uid, if no other pod may use the claim.
    only_pod: Option<String>,
    /// The pod of a lower priority that must leave the claim first.
    victim: Option<Key>,
    /// True if the pod's node decides where the volume is.
    selects_node: bool,
    /// The nodes that have its volume or can create one.
    nodes: Option<Topology>,
    /// The class and the size of its new volume.
    needs_room: Option<(String, u64)>,
    /// True if an external provisioner is to create the volume.
    is_external: bool,
    /// True if that or a populator delivers the volume, which may then be on another node.
    is_awaited: bool,
    /// The nodes with room for it, if its CSI driver reports them.
    with_room: Option<Vec<LabelSelector>>,
    /// The free volumes that fit, the smallest first.
    free: Vec<(Key, Revision, Topology)>,
}

impl VolumeDemand {
    /// An error says which claim the pod waits for.
    pub fn of(pod: &Object, state: &Snapshot) -> Result<Self, VolumeError> {
        let demand = |claim: &PodClaim| {
            ClaimDemand::of(claim, pod, state).map_err(|why| VolumeError::Claim(claim.key.name.to_string(), why))
        };
        let claims = PodClaim::of(pod).iter().map(demand).collect::<Result<_, _>>()?;
        let limits = VolumeLimits::of(pod, state);
        Ok(VolumeDemand { claims, limits })
    }

    /// Returns whether the pod is bound only after a volume exists: an external provisioner may ask for another node.
    pub fn awaits_provisioner(&self) -> bool {
        self.claims.iter().any(|claim| claim.is_awaited)
    }

    pub fn victims(&self) -> impl Iterator<Item = &Key> {
        self.claims.iter().filter_map(|claim| claim.victim.as_ref())
    }

    /// Returns the nodes that can have all volumes; `None` stands for every node. It is an error if there is none.
    pub fn nodes(&self, state: &Snapshot) -> Result<Option<Vec<String>>, VolumeError> {
        let is_anywhere = |claim: &ClaimDemand| claim.nodes.as_ref().is_some_and(Topology::has_all_nodes);
        let is_anywhere = self.claims.iter().all(is_anywhere);
        let lack = |node: &Object| self.claims.iter().find_map(|claim| claim.lack_of_room(node));
        let all = Selection::of("nodes");
        let needs_room = self.claims.iter().any(|claim| claim.needs_room.is_some());
        let is_any_full = || needs_room && state.list(&all).any(|(_, node)| lack(&node).is_some());
        if is_anywhere && self.limits.allow_all_nodes() && !is_any_full() {
            return Ok(None);
        }

        let nodes: Vec<_> = match self.claims.iter().find_map(|claim| claim.nodes.as_ref()?.node.as_ref()) {
            Some(only) => state.get(&Key::new("nodes", "", only)).into_iter().collect(),
            None => state.list(&all).map(|(_, node)| node).collect(),
        };
        let fits = |node: &Object| self.reserve_claims(node, &[]).is_some() && self.limits.allow(&node.metadata.name);
        let fitting = nodes.iter().filter(|node| fits(node));
        let fitting = fitting.take(if is_anywhere { MAX_NODES } else { usize::MAX });
        let names: Vec<String> = fitting.map(|node| node.metadata.name.clone()).collect();

        if !names.is_empty() {
            Ok(Some(names))
        } else if let Some(node) = nodes.iter().find(|node| self.reserve_claims(node, &[]).is_some()) {
            let lacks_driver = self.limits.lacks_driver(&node.metadata.name);
            Err(if lacks_driver {
                VolumeError::NoDriver
            } else {
                VolumeError::Limit
            })
        } else if let Some(why) = nodes.iter().find_map(|node| lack(node)) {
            Err(VolumeError::NoRoom(why))
        } else if self.claims.iter().any(|claim| claim.selects_node) {
            Err(VolumeError::NoVolume)
        } else {
            Err(VolumeError::NodeAffinity)
        }
    }

    /// Returns the writes that reserve the volumes on a node, after the `earlier` ones of the same plan. `None` if the node
    /// cannot have them, or a victim still has one.
    pub fn reserve(&self, node: &Object, earlier: &[Write]) -> Option<Vec<Write>> {
        let mut writes = self.reserve_claims(node, earlier)?;
        writes.extend(self.limits.reserve(&node.metadata.name, earlier)?);
        self.victims().next().is_none().then_some(writes)
    }

    fn reserve_claims(&self, node: &Object, earlier: &[Write]) -> Option<Vec<Write>> {
        let mut writes: Vec<Write> = Vec::new();
        for claim in &self.claims {
            let written = |key: &Key| earlier.iter().chain(&writes).find(|write| write.key == *key);
            let own = claim.write(&node.metadata.name);
            match written(&claim.key) {
                Some(known) if Some(known) == own.as_ref() => continue,
                Some(_) => return None,
                None => {}
            }
            let free = claim
                .free
                .iter()
                .find(|(key, _, nodes)| nodes.contains(node) && written(key).is_none());
            if let Some((key, revision, _)) = free {
                let reference = json!({"namespace": &*claim.key.namespace, "name": &*claim.key.name, "uid": claim.uid});
                let patch = json!({"spec": {"claimRef": reference}});
                writes.push(Write::new(key.clone(), Operation::Merge(patch)).expecting(*revision));
            } else if !claim.nodes.as_ref()?.contains(node) || claim.lack_of_room(node).is_some() {
                return None;
            }
            writes.extend(own);
        }
        Some(writes)
    }
}

impl ClaimDemand {
    fn of(named: &PodClaim, pod: &Object, state: &Snapshot) -> Result<Self, ClaimError> {
        let claim = state.get(&named.key).ok_or(if named.ephemeral {
            ClaimError::NotCreated
        } else {
            ClaimError::NotFound
        })?;
        if claim.metadata.deletion_timestamp.is_some() {
            return Err(ClaimError::Deleting);
        }
        if !named.admits(&claim, &pod.metadata.uid) {
            return Err(ClaimError::OtherOwner);
        }

        let spec = claim.field_value("spec");
        let is_exclusive = storage::access_modes(&spec) == ["ReadWriteOncePod"];
        let victim = if is_exclusive {
            victim(&named.key, pod, state)?
        } else {
            None
        };
        let mut demand = ClaimDemand {
            key: named.key.clone(),
            uid: claim.metadata.uid.clone(),
            revision: claim.metadata.resource_version,
            only_pod: is_exclusive.then(|| pod.metadata.uid.clone()),
            victim,
            selects_node: false,
            nodes: None,
            needs_room: None,
            is_external: false,
            is_awaited: false,
            with_room: None,
            free: Vec::new(),
        };

        let spec = PersistentVolumeClaimSpec::new(&spec);
        let get = |resource, name: &str| state.get(&Key::new(resource, "", name));
        if PersistentVolumeClaimStatus::new(&claim.field_value("status")).phase() == "Bound" {
            let volume = get(storage::VOLUMES, spec.volume_name()).ok_or(ClaimError::Lost)?;
            if let Some(target) = storage::move_target(&volume) {
                return Err(ClaimError::Moving(target.into()));
            }
            demand.nodes = Some(Topology::of_volume(&volume));
            return Ok(demand);
        }

        let class = spec.storage_class_name().and_then(|name| get(storage::CLASSES, name));
        let class = class.ok_or(ClaimError::Unbound)?;
        demand.unbound(&claim, spec, &class, state)
    }

    /// Completes the demand of a claim without a volume.
    fn unbound(
        mut self,
        claim: &Object,
        spec: PersistentVolumeClaimSpec<'_>,
        class: &Object,
        state: &Snapshot,
    ) -> Result<Self, ClaimError> {
        let selector = LabelSelector::of(claim).filter(|_| *spec.selector().json() != json!({}));
        let provisions =
            class.field_value(StorageClass::PROVISIONER.name) != storage::NO_PROVISIONER && selector.is_none();
        self.is_external = provisions && csi::is_external(class, state);
        self.is_awaited = self.is_external || storage::needs_populator(spec.data_source_ref().json());

        // A plugin creates a copy at once, on the node of its source.
        let is_copy = spec.data_source().is_set() || spec.data_source_ref().is_set();
        let is_late = class.field_value(StorageClass::VOLUME_BINDING_MODE.name) == "WaitForFirstConsumer";
        if !is_late || !spec.volume_name().is_empty() || (is_copy && !self.is_awaited) {
            return Err(ClaimError::Unbound);
        }

        if let Some(node) = claim.metadata.annotations.get(storage::SELECTED_NODE) {
            self.nodes = Some(Topology::of_node(node));
            return if self.is_awaited {
                Err(ClaimError::Provisioning)
            } else {
                Ok(self)
            };
        }

        self.selects_node = true;
        self.nodes = provisions.then(|| Topology::of_class(class));
        let bytes = storage::bytes(spec.resources().requests().json()).filter(|_| provisions);
        self.needs_room = bytes.map(|bytes| (class.metadata.name.clone(), bytes));
        self.with_room = bytes.and_then(|bytes| csi::nodes_with_room(class, bytes, state));
        if !is_copy {
            self.free = free_volumes(&self.key, spec, selector.as_ref(), state).ok_or(ClaimError::Unbound)?;
        }
        Ok(self)
    }

    /// Returns why a node within the class's topology cannot create the volume, by the last report.
    fn lack_of_room(&self, node: &Object) -> Option<String> {
        let (class, bytes) = self.needs_room.as_ref()?;
        let why = if self.is_external {
            let mut selectors = self.with_room.as_ref()?.iter();
            let has_room = selectors.any(|selector| selector.matches(&node.metadata.labels));
            (!has_room).then(|| "no CSIStorageCapacity is large enough".to_owned())?
        } else {
            let room = ClassRoom::of(node, class).filter(|room| room.bytes < *bytes)?;
            room.why.unwrap_or_else(|| format!("at most {}Mi", room.bytes >> 20))
        };
        let is_allowed = self.nodes.as_ref()?.contains(node);
        is_allowed.then(|| format!("the class {class} on {}: {why}", node.metadata.name))
    }

    /// Returns the write to the claim for a pod on this node, if it needs one.
    fn write(&self, node: &str) -> Option<Write> {
        let mut annotations = serde_json::Map::new();
        annotations.extend(
            self.selects_node
                .then(|| (storage::SELECTED_NODE.to_owned(), node.into())),
        );
        annotations.extend(self.only_pod.as_deref().map(|uid| (LAST_POD.to_owned(), uid.into())));
        (!annotations.is_empty()).then(|| {
            let patch = json!({"metadata": {"annotations": annotations}});
            Write::new(self.key.clone(), Operation::Merge(patch)).expecting(self.revision)
        })
    }
}

/// Returns the other pod that uses a claim. It is an error if this one cannot preempt it, or a nominated pod comes first.
fn victim(claim: &Key, pod: &Object, state: &Snapshot) -> Result<Option<Key>, ClaimError> {
    let priority = |pod: &Object| PodSpec::new(&pod.field_value("spec")).priority().unwrap_or_default();
    let may_preempt = || PodSpec::new(&pod.field_value("spec")).preemption_policy() != Some("Never");
    let rank = |pod: &Object| (priority(pod), PodState::of(pod).nominated.is_some());
    let is_other = |other: &Object| other.metadata.uid != pod.metadata.uid && !PodState::of(other).finished;
    let is_claimant = |other: &Object| PodClaim::of(other).iter().any(|named| named.key == *claim) && is_other(other);

    let pods = Selection::within("pods", &claim.namespace);
    let mut result = Ok(None);
    for (key, other) in state.list(&pods).filter(|(_, other)| is_claimant(other)) {
        let facts = PodState::of(&other);
        if facts.node.is_empty() {
            // Otherwise a pod could take the claim that a preemption has freed, and be preempted in turn.
            if facts.nominated.is_some() && !facts.deleting && rank(&other) > rank(pod) {
                result = Err(ClaimError::Nominated(key.name.to_string()));
            }
        } else if facts.deleting {
            return Err(ClaimError::Ending(key.name.to_string()));
        } else if priority(&other) >= priority(pod) || !may_preempt() {
            return Err(ClaimError::InUse(key.name.to_string()));
        } else {
            return Ok(Some(key));
        }
    }
    result
}

/// Returns the free volumes that fit a claim's spec, the smallest first. `None` if a volume is reserved for the claim, which
/// the controller binds without a pod.
fn free_volumes(
    claim: &Key,
    wanted: PersistentVolumeClaimSpec<'_>,
    selector: Option<&LabelSelector>,
    state: &Snapshot,
) -> Option<Vec<(Key, Revision, Topology)>> {
    let request = storage::bytes(wanted.resources().requests().json());
    let mut found = Vec::new();
    for (key, volume) in state.list(&Selection::of(storage::VOLUMES)) {
        // Most volumes are bound, and their spec is not parsed.
        let is_bound = PersistentVolumeStatus::new(&volume.field_value("status")).phase() == "Bound";
        if is_bound || volume.metadata.deletion_timestamp.is_some() {
            continue;
        }

        let spec = volume.field_value("spec");
        let spec = PersistentVolumeSpec::new(&spec);
        let capacity = storage::bytes(spec.capacity().json());
        if capacity < request {
            continue;
        }

        let reference = spec.claim_ref();
        if *reference.name() == *claim.name && *reference.namespace() == *claim.namespace && reference.uid().is_empty()
        {
            return None;
        }
        if !reference.is_set()
            && is_of_wanted_kind(spec, wanted)
            && selector.is_none_or(|selector| selector.matches(&volume.metadata.labels))
        {
            let free = (key, volume.metadata.resource_version, Topology::of_volume(&volume));
            found.push((capacity, free));
        }
    }

    found.sort_by_key(|(capacity, _)| *capacity);
    Some(found.into_iter().map(|(_, volume)| volume).collect())
}

/// Returns whether a volume has the classes and the modes that a claim asks for.
fn is_of_wanted_kind(volume: PersistentVolumeSpec<'_>, wanted: PersistentVolumeClaimSpec<'_>) -> bool {
    let modes = volume.access_modes();
    wanted.storage_class_name() == Some(volume.storage_class_name())
        && volume.volume_attributes_class_name().unwrap_or_default()
            == wanted.volume_attributes_class_name().unwrap_or_default()
        && (volume.volume_mode() == "Block") == (wanted.volume_mode() == "Block")
        && wanted.access_modes().iter().all(|mode| modes.contains(mode))
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_api::{Plan, kinds};

    fn claimant(name: &str, priority: i64, nominated: Option<&str>) -> Object {
        let volumes = json!([{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}]);
        Object::new(kinds::of_resource("pods").unwrap(), "a", name)
            .with_field(
                "spec",
                &json!({"priority": priority, "containers": [], "volumes": volumes}),
            )
            .with_field("status", &json!({"nominatedNodeName": nominated}))
    }

    #[test]
    fn an_empty_class_of_attributes_is_none() {
        let volume = json!({"storageClassName": "a"});
        let fits = |class: &str| {
            let claim = json!({"storageClassName": "a", "volumeAttributesClassName": class});
            is_of_wanted_kind(
                PersistentVolumeSpec::new(&volume),
                PersistentVolumeClaimSpec::new(&claim),
            )
        };

        assert!(fits("") && !fits("gold"));
    }

    #[test]
    fn a_free_claim_goes_to_the_higher_priority_and_then_to_the_nomination() {
        let namespace = Object::new(kinds::of_resource("namespaces").unwrap(), "", "a");
        let first = claimant("first", 5, Some("n"));
        let writes = vec![
            Write::new(Key::new("namespaces", "", "a"), Operation::Create(namespace)),
            Write::new(Key::new("pods", "a", "first"), Operation::Create(first)),
        ];
        let state = Snapshot::default().after(&Plan { writes }, 0).unwrap();
        let claim = Key::new(storage::CLAIMS, "a", "data");
        let waits = |priority, nominated| victim(&claim, &claimant("second", priority, nominated), &state).is_err();
        assert_eq!([4, 5, 6].map(|one| waits(one, None)), [true, true, false]);
        assert_eq!([4, 5, 6].map(|one| waits(one, Some("n"))), [true, false, false]);
    }
}
