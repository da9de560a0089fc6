//! Creates and deletes the attachments of one volume.
use crate::{
    Reconciliation,
    objects::{
        ATTACHMENTS, CLAIMS, DRIVERS, UNIQUE_NAME, bound_volume, claims_of, holds_volumes, is_attached, new_attachment,
        node_of, volume_label, volume_of,
    },
};
use sampan_sdk::{
    controller::{Key, Object, Query},
    pod_model::{
        claims::BACKUP_NAMESPACE,
        well_known::{OUT_OF_SERVICE, STORAGE_NODE as PLUGIN_NODE},
    },
    time,
    views::{
        CSIDriverSpec, List, Node, ObjectMeta, ObjectReference, PersistentVolumeSpec, View, VolumeAttachment,
        VolumeAttachmentSpec, VolumeAttachmentStatus, VolumeError,
    },
};
use serde_json::json;
use std::collections::BTreeMap;

/// Annotation of an attachment that no pod needs: since when its node has been failing to unmount it while not ready.
const STUCK_SINCE: &str = "storage.sampan.dev/stuck-since";

/// Retry delay while a node or a driver has yet to release a volume. Nodes are not watched.
const RETRY_MS: u64 = 2_000;
/// The period of checks of an attached volume. The watch misses the deletion of a pod if another takes its name at once.
const RESYNC_MS: u64 = 60_000;
/// The time that a driver has to answer, as in Kubernetes.
const ATTACH_TIMEOUT_MS: u64 = 2 * 60_000;
/// The time after which a volume is taken from a node that is not ready, as in Kubernetes.
const UNMOUNT_TIMEOUT_MS: u64 = 6 * 60_000;

impl Reconciliation<'_> {
    pub fn volume(&mut self, key: &Key, volume: Option<&Object>) {
        let volume = volume.filter(|volume| self.needs_attachment(volume));
        let users = volume.map(|volume| self.users_of(volume)).unwrap_or_default();
        let attachments = self
            .state
            .list(&Query::all(ATTACHMENTS).matching_labels(&volume_label(&key.name)));

        let mut is_settled = true;
        for attachment in attachments.iter().filter(|one| !users.contains_key(node_of(one))) {
            self.detach(attachment);
            is_settled = false;
        }
        if let Some(volume) = volume {
            let mut holder = attachments.first().map(node_of);
            for (node, pods) in &users {
                is_settled &= self.attach(volume, node, pods, holder);
                holder = holder.or(Some(node.as_str()));
            }
        }

        if !is_settled || !users.is_empty() {
            self.plan
                .requeue_after(key, if is_settled { RESYNC_MS } else { RETRY_MS });
        }
    }

    /// As in Kubernetes, a driver without a CSIDriver needs attachments.
    fn needs_attachment(&self, volume: &Object) -> bool {
        let csi = PersistentVolumeSpec::new(volume.spec()).csi();
        csi.is_set()
            && !volume.labels().contains_key(PLUGIN_NODE)
            && self
                .get(DRIVERS, csi.driver())
                .is_none_or(|driver| CSIDriverSpec::new(driver.spec()).attach_required())
    }

    /// Returns the pods that need a volume, by their nodes. Nodes that are gone are left out.
    pub fn users_of(&self, volume: &Object) -> BTreeMap<String, Vec<Object>> {
        const FIELDS: &[&str] = &[
            "metadata.deletionGracePeriodSeconds",
            "spec.nodeName",
            "spec.volumes",
            "status.phase",
        ];

        let reference = PersistentVolumeSpec::new(volume.spec()).claim_ref();
        let key = Key::new(CLAIMS, reference.namespace(), reference.name());
        let is_bound = |claim: Object| {
            reference.has(ObjectReference::UID)
                && reference.uid() == claim.uid()
                && bound_volume(&claim) == volume.name()
        };
        let mut users: BTreeMap<String, Vec<Object>> = BTreeMap::new();
        if key.name.is_empty() || !self.state.get(&key).is_some_and(is_bound) {
            return users;
        }

        let path = "spec.volumes.persistentVolumeClaim.claimName";
        let naming = Query::in_namespace("pods", &key.namespace).with_field(path, &key.name);
        let mut pods = self.state.list(&naming.only(FIELDS));
        let of_backups = Query::in_namespace("pods", BACKUP_NAMESPACE);
        let of_backups = of_backups.with_field(path, &format!("{}/{}", key.namespace, key.name));
        pods.extend(self.state.list(&of_backups.only(FIELDS)));
        // The claim of an ephemeral volume is named POD-VOLUME, and both may have dashes.
        for (at, _) in key.name.match_indices('-') {
            let pod = Key::new("pods", &key.namespace, &key.name[..at]);
            if pods.iter().all(|known| known.key != pod) {
                pods.extend(self.state.get(&pod));
            }
        }

        for pod in pods {
            if holds_volumes(&pod) && claims_of(&pod).any(|named| named == key) {
                users.entry(node_of(&pod).to_owned()).or_default().push(pod);
            }
        }
        users.retain(|node, _| self.get("nodes", node).is_some());
        users
    }

    /// `holder` is a node that has the volume already. Returns false while an attachment has to go first.
    fn attach(&mut self, volume: &Object, node: &str, pods: &[Object], holder: Option<&str>) -> bool {
        let wanted = new_attachment(volume, node);
        let metadata = VolumeAttachment::new(&wanted).metadata();
        let name = volume.name();
        let modes = PersistentVolumeSpec::new(volume.spec()).access_modes();
        let is_shared = modes.contains("ReadWriteMany") || modes.contains("ReadOnlyMany");

        let Some(attachment) = self.get(ATTACHMENTS, metadata.name()) else {
            if let Some(holder) = holder.filter(|_| !is_shared) {
                let message = format!(
                    "Multi-Attach error for volume \"{name}\": it is attached to the node {holder}; if that is off, give it \
                     the taint {OUT_OF_SERVICE}"
                );
                self.warn(pods, &message);
                return false;
            }
            self.plan.create(ATTACHMENTS, "", wanted);
            return true;
        };
        if attachment.is_deleting() {
            return false;
        }

        // An attachment that somebody else has created is adopted, unless it belongs to another volume with the same handle.
        if volume_of(&attachment) == name {
            let mut patch = json!({"metadata": metadata.json()});
            patch[VolumeAttachment::METADATA][ObjectMeta::ANNOTATIONS][STUCK_SINCE] = json!(null);
            self.plan.patch(&attachment, patch);
        }

        let is_late = self.now_ms >= attachment.created_ms() + ATTACH_TIMEOUT_MS;
        let error = VolumeAttachmentStatus::new(attachment.status()).attach_error();
        let error = error.has(VolumeError::MESSAGE).then(|| error.message());
        let error = error.or(is_late.then_some("no answer: check that its attacher runs"));
        if let Some(error) = error.filter(|_| !is_attached(&attachment)) {
            let driver = VolumeAttachmentSpec::new(attachment.spec()).attacher();
            let message = format!("AttachVolume.Attach failed for volume \"{name}\" of the driver {driver}: {error}");
            self.warn(pods, &message);
        }
        true
    }

    fn warn(&mut self, pods: &[Object], message: &str) {
        for pod in pods {
            self.plan.warning(pod, "FailedAttachVolume", message.to_owned());
        }
    }

    /// Deletes an attachment once its node has unmounted the volume, or is taken to be off.
    fn detach(&mut self, attachment: &Object) {
        if attachment.is_deleting() {
            return;
        }

        let name = attachment.annotation(UNIQUE_NAME).unwrap_or_default();
        let may_write = |node: &Object| {
            let node = Node::new(&node.json);
            let in_use = node.status().volumes_in_use();
            // A list that cannot be read may name the volume.
            let is_in_use = in_use.contains(name) || List::<&str>::SHAPE.check(in_use.json()).is_err();
            is_in_use && !node.spec().taints().iter().any(|taint| taint.key() == OUT_OF_SERVICE)
        };
        let Some(node) = self.get("nodes", node_of(attachment)).filter(may_write) else {
            return self.plan.delete(attachment);
        };

        let since = attachment.annotation(STUCK_SINCE).and_then(time::parse);
        let since = (!node.has_condition("Ready", "True")).then(|| since.unwrap_or(self.now_ms));
        if since.is_some_and(|since| self.now_ms >= since + UNMOUNT_TIMEOUT_MS) {
            let message = format!(
                "the node is not ready: detaching the volume {} by force",
                volume_of(attachment)
            );
            self.plan.warning(&node, "ForceDetachVolume", message);
            self.plan.delete(attachment);
        } else {
            let annotations = json!({STUCK_SINCE: since.map(time::format)});
            self.plan
                .patch(attachment, json!({"metadata": {"annotations": annotations}}));
        }
    }
}
