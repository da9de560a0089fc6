//! Tracks the waiting pods that have claims, and asks [`VolumeTopology`] about them. Other pods never reach that trait.
use super::SchedulingLoop;
use crate::pod_spec::{LimitExceeded, PodInfo, PodState};
use sampan_api::{
    Key, Object, Revision, Write,
    storage::{self, PodClaim},
};
use sampan_sandbox::scheduler::PodId;
use sampan_state::Snapshot;
use std::{
    collections::{BTreeSet, HashMap},
    error::Error,
    sync::Arc,
};

/// The rules that say on which nodes a pod can have its volumes.
pub trait VolumeTopology: Sync {
    /// Returns the resources, besides pods and nodes, whose changes make the loop ask again.
    fn resources(&self) -> &[&str];

    /// Returns the pod with a node affinity for the nodes that can have its volumes; `None` if all nodes can.
    ///
    /// # Errors
    /// If no node can have them. The error says why the pod waits.
    fn restrict(&self, pod: &Object, state: &Snapshot) -> Result<Option<Object>, Box<dyn Error>>;

    /// Adds the writes that reserve a pod's volumes on a node to the earlier `writes` of the same plan.
    fn reserve(&self, pod: &Object, node: &str, state: &Snapshot, writes: &mut Vec<Write>) -> Reservation;

    /// Returns the pods that a pod must preempt for its ReadWriteOncePod claims.
    fn victims(&self, pod: &Object, state: &Snapshot) -> Vec<Key>;

    /// Returns whether a pod waits for a volume that is being created or released.
    fn expects_volume(&self, pod: &Object, state: &Snapshot) -> bool;

    /// Returns the sentence, if any, that a pod's volumes add to the reasons why it waits.
    fn note(&self, pod: &Object, state: &Snapshot) -> Option<String>;
}

/// The result of reserving volumes.
#[derive(Clone, Copy, PartialEq)]
pub enum Reservation {
    Complete,
    /// The pods are bound once a provisioner or populator has delivered.
    Provisioning,
    Failed,
}

/// The waiting pods that have claims.
#[derive(Debug, Default)]
pub struct Claimants {
    /// Each with the revision as of which the mirror has it. That of its plan may be later than the pod's own.
    pods: HashMap<Key, (Arc<Object>, Vec<PodClaim>, Revision)>,
    /// The claims that have changed, or that a changed pod uses.
    stale_claims: BTreeSet<Key>,
    /// True after a change that may concern any claim.
    all_stale: bool,
}

impl Claimants {
    /// Notes a waiting pod, or that it waits no longer. Returns whether it waits and has claims.
    pub fn track(&mut self, key: &Key, waiting: Option<&Object>, at: Revision) -> bool {
        let claims = waiting.map(PodClaim::of).unwrap_or_default();
        let has_claims = !claims.is_empty();
        if let Some(pod) = waiting.filter(|_| has_claims) {
            self.pods.insert(key.clone(), (Arc::new(pod.clone()), claims, at));
        } else if !self.pods.is_empty() {
            self.pods.remove(key);
        }
        has_claims
    }

    pub fn changed(&mut self, key: &Key, object: &Object, gone: bool, volumes: &dyn VolumeTopology) {
        if self.pods.is_empty() {
            return;
        }
        match &*key.resource {
            storage::CLAIMS => self.stale_claims.extend([key.clone()]),
            "pods" => {
                let claims = PodClaim::of(object);
                // Its volumes no longer count against the limit of its node.
                self.all_stale |= !claims.is_empty() && (gone || PodState::of(object).finished);
                self.stale_claims.extend(claims.into_iter().map(|claim| claim.key));
            }
            other => self.all_stale |= other == "nodes" || volumes.resources().contains(&other),
        }
    }

    /// Returns the pods that must be read again, in the order of their last changes.
    pub fn take_stale(&mut self) -> Vec<(Key, Arc<Object>, Revision)> {
        let all = std::mem::take(&mut self.all_stale);
        let stale = std::mem::take(&mut self.stale_claims);
        let pods = self
            .pods
            .iter()
            .filter(|(_, (_, claims, _))| all || claims.iter().any(|claim| stale.contains(&claim.key)));
        let mut pods: Vec<_> = pods
            .map(|(key, (pod, _, at))| (key.clone(), pod.clone(), *at))
            .collect();
        pods.sort_by_key(|(_, pod, _)| pod.metadata.resource_version);
        pods
    }
}

impl SchedulingLoop {
    fn claimant(&self, id: PodId) -> Option<&Object> {
        let (pod, ..) = self.claimants.pods.get(&self.mirror.pods.get(id)?.key)?;
        Some(pod)
    }

    /// Reads a pod with claims. It is refused while no node can have its volumes.
    pub(super) fn read_claimant(&mut self, pod: &Object) -> Arc<PodInfo> {
        let restricted = self.volumes.restrict(pod, &self.replica.snapshot());
        match restricted {
            Ok(restricted) => self.mirror.read(restricted.as_ref().unwrap_or(pod)),
            Err(why) => Arc::new(PodInfo {
                refused: Some(LimitExceeded(why.to_string())),
                ..PodInfo::clone(&self.mirror.read(pod))
            }),
        }
    }

    /// Returns the pods that a pod must preempt for its claims, if there are any.
    pub(super) fn victims_for_claims(&self, id: PodId) -> Option<Vec<PodId>> {
        let keys = self.volumes.victims(self.claimant(id)?, &self.replica.snapshot());
        let victims = BTreeSet::from_iter(keys.iter().filter_map(|key| self.mirror.pods.number(key)));
        (!victims.is_empty()).then(|| Vec::from_iter(victims))
    }

    /// Returns whether a pod will get a volume, and so keeps its nomination.
    pub(super) fn expects_volume(&self, id: PodId) -> bool {
        self.claimant(id)
            .is_some_and(|pod| self.volumes.expects_volume(pod, &self.replica.snapshot()))
    }

    /// Returns the writes that reserve the volumes of pods on their nodes.
    pub(super) fn reserve_volumes(&self, places: &[(PodId, String)]) -> (Vec<Write>, Reservation) {
        let mut writes = Vec::new();
        let mut result = Reservation::Complete;
        for (id, node) in places {
            let Some(pod) = self.claimant(*id) else { continue };
            match self.volumes.reserve(pod, node, &self.replica.snapshot(), &mut writes) {
                Reservation::Complete => {}
                Reservation::Provisioning => result = Reservation::Provisioning,
                Reservation::Failed => return (writes, Reservation::Failed),
            }
        }
        (writes, result)
    }

    /// Returns what a pod's volumes add to the reasons why it waits.
    pub(super) fn volume_note(&self, id: PodId) -> String {
        self.claimant(id)
            .and_then(|pod| self.volumes.note(pod, &self.replica.snapshot()))
            .map_or_else(String::new, |note| format!(" {note}"))
    }
}
