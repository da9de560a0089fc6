//! Follows the objects of the node's pods: adds, updates and ends the entries of the main loop.
use super::{
    PodController,
    status::{revision, was_marked_not_ready},
};
use crate::{
    agent::{admission::allocation, pod_entry::PodEntry, resources::pinning},
    reconcile::{self, Deletion, Desired, Millis},
};
use k8s_openapi::api::core::v1::{Pod, PodStatus};
use sampan_api::key::is_uid;
use sampan_client::WatchEvent;
use std::{collections::HashSet, sync::Arc};

impl PodController {
    pub(super) fn change(&mut self, change: WatchEvent) {
        match change {
            WatchEvent::Applied(object) => match object.typed::<Pod>() {
                Ok(pod) => self.seen(pod),
                Err(error) => tracing::warn!(pod = object.metadata.name, %error, "invalid pod"),
            },
            WatchEvent::Deleted(object) => self.gone(&object.metadata.uid),
            WatchEvent::Synced(uids) => self.synced(&uids),
        }
    }

    fn seen(&mut self, pod: Pod) {
        let desired = Desired::compact(pod);
        let uid = desired.uid.clone();
        // The uid and the containers' names become file names.
        if !is_uid(&uid) || !desired.containers.iter().all(|spec| is_uid(&spec.name)) {
            let _span = desired.span().entered();
            return tracing::warn!(uid, "invalid pod uid or container name");
        }

        if self.pods.contains_key(&uid) {
            self.update(&uid, desired);
        } else if let Some(mut entry) = self.new_entry(desired) {
            entry.needs_server = self.unenforced.is_none();
            self.pods.insert(uid.clone(), entry);
        } else {
            return;
        }
        self.sync_pod(&uid);
    }

    /// Gives a known pod the newer state of its object.
    fn update(&mut self, uid: &str, desired: Desired) {
        let Some(entry) = self.pods.get_mut(uid) else { return };
        // The containers of a pod never change, but ephemeral ones are added.
        let names = |desired: &Desired| desired.containers.iter().map(|c| c.name.clone()).collect::<Vec<_>>();
        if !names(&desired).starts_with(&names(&entry.desired)) || entry.desired.deletion == Deletion::Gone {
            return;
        }
        let count = desired.containers.len();
        entry.actual.containers.resize_with(count, Default::default);

        let before = &entry.desired.pod.metadata;
        let after = &desired.pod.metadata;
        if before.labels != after.labels || before.annotations != after.annotations {
            entry.actual.volumes.expedite();
        }

        // After a restore the pod has the status that it had in the snapshot.
        let is_restored = revision(&desired) < revision(&entry.desired);
        if is_restored || was_marked_not_ready(&desired, entry.shown.as_ref()) {
            entry.shown = None;
        }

        if let Some(cause) = self.resizes.update(entry, desired, &self.node.config.resources) {
            self.node.warn(uid, None, "ResizeInfeasible", cause);
        }
        self.grant_resizes();
    }

    /// Returns the entry of an unknown pod, or `None` if the node does not take it now.
    fn new_entry(&mut self, desired: Desired) -> Option<PodEntry> {
        if self.is_shutting_down || desired.is_kept_by_finalizers() {
            return None;
        }
        let now = self.node.clock.now();

        // The pod may have run here before, if the node's directory was lost or its pods were stopped with it.
        if let Some(status) = desired.pod.status.as_ref().filter(|status| status.start_time.is_some()) {
            let mut entry = restored_entry(&desired, status, now);
            pinning::readmit(&self.node, &entry);
            self.resizes.update(&mut entry, desired, &self.node.config.resources);
            return Some(entry);
        }

        if !self.is_synced && self.node.pinning.is_some() {
            self.unadmitted.insert(desired.uid, Arc::unwrap_or_clone(desired.pod));
            return None;
        }
        Some(self.admitted_entry(desired, now))
    }

    fn gone(&mut self, uid: &str) {
        if let Some(entry) = self.pods.get_mut(uid) {
            entry.desired.deletion = Deletion::Gone;
            self.sync_pod(uid);
        }
    }

    fn synced(&mut self, uids: &HashSet<String>) {
        self.is_synced = true;

        let all: Vec<String> = self.pods.keys().cloned().collect();
        for uid in all {
            if !uids.contains(&uid) {
                self.gone(&uid);
            } else if let Some(entry) = self.pods.get_mut(&uid)
                && (entry.desired.pod.status != entry.shown || entry.needs_server)
            {
                // A status that was sent while the control plane was unreachable may be lost.
                entry.shown = None;
                self.sync_pod(&uid);
            }
        }

        let listed = std::mem::take(&mut self.unadmitted)
            .into_iter()
            .filter(|(uid, _)| uids.contains(uid));
        listed.for_each(|(_, pod)| self.seen(pod));
    }
}

/// Returns the entry of a pod of which only its status tells what it has done here.
fn restored_entry(desired: &Desired, status: &PodStatus, now: Millis) -> PodEntry {
    let granted = allocation::last_granted(desired, status);
    let actual = reconcile::restore(&granted, status, Vec::new(), false, now);
    PodEntry::new(granted, actual, None)
}
