//! Sends the status of a pod to the control plane, and keeps it in the pod's record.
use super::PodController;
use crate::{
    agent::{
        pod_entry::{PodEntry, key},
        resources::devices,
        sandbox::addresses,
    },
    node::{Node, record::PodRecord, view::PodView},
    reconcile::{self, Deletion, Desired, Millis, State},
};
use k8s_openapi::api::core::v1::{ContainerStatus, Pod, PodStatus};
use sampan_api::{Object, kinds, views};
use std::time::Duration;

impl PodController {
    /// Sends the pod's status if it changed.
    pub(super) fn show(&mut self, uid: &str, now: Millis) {
        let node = &self.node;
        let Some(entry) = self.pods.get_mut(uid) else { return };
        if entry.actual.awaited_replacement(now).is_some() {
            return;
        }

        let desired = &entry.desired;
        let mut status = reconcile::status(desired, &mut entry.actual, &node.node_address.texts(), now);
        devices::add_health(node, desired, &mut status);
        if entry.shown.as_ref() == Some(&status) || entry.fails_at.is_some() {
            return;
        }

        if entry.shown.as_ref().is_some_and(is_pending) && status.phase.as_deref() == Some("Running") {
            let took = Duration::from_millis(now.saturating_sub(entry.actual.start_time.unwrap_or(now)));
            node.counters.pod_starts.lock().add(took);
        }
        if is_ready(&status) && std::mem::take(&mut entry.may_be_avoided) {
            addresses::set_starting(node, uid, false);
        }

        let view = PodView::new(desired, &entry.actual);
        node.views.set(&desired.namespace, &desired.name, view);
        write_record(node, entry, &status);
        if desired.deletion != Deletion::Gone {
            send(node, entry, &status);
        }

        // A clone has no spare capacity.
        entry.shown = Some(status.clone());
    }
}

fn write_record(node: &Node, entry: &PodEntry, status: &PodStatus) {
    let uid = &entry.desired.uid;
    let containers = entry.actual.containers.iter();
    let record = PodRecord {
        manifests: node.images.used_by(uid).iter().map(ToString::to_string).collect(),
        pod: Pod {
            status: Some(status.clone()),
            ..(*entry.desired.pod).clone()
        },
        images: containers.map(|one| one.spec_image.clone()).collect(),
    };
    node.records.write(node.pod_dir(uid), record);
}

fn send(node: &Node, entry: &PodEntry, status: &PodStatus) {
    let Some(kind) = kinds::of_resource("pods") else { return };
    let desired = &entry.desired;

    let mut object = Object::new(kind, &desired.namespace, &desired.name).with_field(views::Pod::STATUS.name, status);
    object.metadata.uid.clone_from(&desired.uid);
    object.metadata.resource_version = revision(desired);

    node.writer.status(key(desired), object, is_urgent(entry, status));
}

/// A status can wait while its pod stays pending, or while a container starts, whose state will change in a moment.
fn is_urgent(entry: &PodEntry, status: &PodStatus) -> bool {
    let stays_pending = entry.shown.as_ref().is_none_or(is_pending) && is_pending(status);
    let mut containers = entry.actual.containers.iter();
    let is_starting = containers.any(|container| matches!(container.state, State::Starting(_)));

    !stays_pending && !is_starting
}

fn is_pending(status: &PodStatus) -> bool {
    status.phase.as_deref() == Some("Pending")
}

pub fn revision(desired: &Desired) -> u64 {
    let seen = desired.pod.metadata.resource_version.as_deref();
    seen.and_then(|seen| seen.parse().ok()).unwrap_or(0)
}

/// Returns the status and the reason of the condition `Ready`.
fn ready(status: &PodStatus) -> Option<(&str, Option<&str>)> {
    let found = status.conditions.iter().flatten().find(|one| one.type_ == "Ready")?;
    Some((found.status.as_str(), found.reason.as_deref()))
}

fn is_ready(status: &PodStatus) -> bool {
    matches!(ready(status), Some(("True", _)))
}

/// Returns whether another writer has marked the pod as not ready, such as the control plane when it considered this node
/// dead. The agent then sends the status again.
pub fn was_marked_not_ready(desired: &Desired, shown: Option<&PodStatus>) -> bool {
    let Some(stored) = &desired.pod.status else {
        return false;
    };
    // An earlier status of this agent, which the watch may still deliver, has a container that is not ready.
    let has_ready_containers = |list: &[ContainerStatus]| list.iter().all(|container| container.ready);
    let is_contradicted = |shown: &PodStatus| {
        is_ready(shown) && !is_ready(stored) && stored.container_statuses.as_deref().is_some_and(has_ready_containers)
    };
    matches!(ready(stored), Some((_, Some("NodeNotReady")))) || shown.is_some_and(is_contradicted)
}
