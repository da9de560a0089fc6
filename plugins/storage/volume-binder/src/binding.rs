//! Finds the volume of a pending claim, and binds the two.
use crate::{
    RETRY_MS, Reconciliation,
    objects::{
        CLASSES, PROVISIONING, SELECTED_NODE, VOLUMES, annotation, capacity, claim_ref, data_source, has_driver,
        is_for, modes_differ, node_of, populator_source, request, selector, selects, volumes_of,
    },
    parsed::{Claim, Class, Volume},
    provision, remote,
};
use sampan_sdk::{
    controller::{Object, Query},
    views::{PersistentVolume, PersistentVolumeClaim, PersistentVolumeClaimStatus, PersistentVolumeSpec},
};
use serde_json::json;

const DEFAULT_CLASS: &str = "storageclass.kubernetes.io/is-default-class";

impl Reconciliation<'_> {
    pub fn find_volume(&mut self, claim: &Claim) {
        let named = &claim.spec.volume_name;
        if !named.is_empty() {
            return self.bind_named(claim, named);
        }
        if let Some(volume) = self
            .get_volume(&provision::name(claim))
            .filter(|volume| is_for(volume, claim))
        {
            return self.bind(claim, &volume);
        }

        let class = self.get_class(CLASSES, claim.spec.class_name());
        let is_external = class.as_ref().is_some_and(|class| self.is_external(class));
        if let Some(class) = class.as_ref().filter(|_| !is_external) {
            self.mark_used(class);
        }

        let node = claim.annotation(SELECTED_NODE).and_then(|name| self.get("nodes", name));
        if node.is_none() && claim.annotation(SELECTED_NODE).is_some() {
            return self.plan.patch(claim, annotation(SELECTED_NODE, None));
        }

        // A plugin creates a copy on the node of its source, so that need not wait for a pod.
        let is_copy = data_source(claim).is_some();
        let is_late = class
            .as_ref()
            .is_some_and(|class| class.spec.volume_binding_mode == "WaitForFirstConsumer");
        let waits = is_late && node.is_none() && (is_external || !is_copy || populator_source(claim).is_some());

        let (named, free) = self.volumes_open_to(claim, !waits && !is_copy);
        let reserved = named
            .iter()
            .find(|volume| is_for(volume, claim) && capacity(volume) >= request(claim));
        let free = free.iter().filter(|volume| is_candidate(volume, claim, node.as_ref()));
        if let Some(volume) = reserved.or_else(|| free.min_by_key(|volume| capacity(volume))) {
            self.bind(claim, volume);
        } else if waits {
            let message = "waiting for first consumer to be created before binding";
            self.plan.normal(claim, "WaitForFirstConsumer", message.to_owned());
        } else if claim.spec.storage_class_name.is_none()
            && let Some(default) = self.default_class()
        {
            self.plan
                .patch(claim, json!({"spec": {"storageClassName": default.name()}}));
        } else if claim.spec.class_name().is_empty() {
            let message = "no persistent volumes available for this claim and no storage class is set";
            self.plan.normal(claim, "FailedBinding", message.to_owned());
        } else {
            self.request_volume(claim, class.as_ref(), is_external, node);
        }
    }

    /// Asks whoever creates the volumes of a class for a new one.
    fn request_volume(&mut self, claim: &Claim, class: Option<&Class>, is_external: bool, node: Option<Object>) {
        if let (Some(class), Some(node)) = (class, &node)
            && !provision::is_allowed(claim, class, node)
            && self.user_of(claim).is_none()
        {
            // Clears the selected node, or the scheduler would send the next pod there again.
            self.plan.patch(claim, annotation(SELECTED_NODE, None));
        } else if let Some(source) = populator_source(claim).filter(|_| class.is_some()) {
            self.leave_to_populator(claim, source);
        } else if let Some(class) = class.filter(|_| is_external) {
            self.leave_to_provisioner(claim, class);
        } else if let Err(message) = self.provision(claim, class, node) {
            self.plan.warning(claim, "ProvisioningFailed", message);
            self.plan.requeue_after(&claim.key, 3 * RETRY_MS);
        }
    }

    /// Returns the volumes that name this claim, and the free ones of its class if it may take one.
    fn volumes_open_to(&self, claim: &Claim, takes_free: bool) -> (Vec<Volume>, Vec<Volume>) {
        let free = Query::all(VOLUMES)
            .with_field("spec.claimRef.name", "")
            .with_field("spec.storageClassName", claim.spec.class_name());
        let free = if takes_free { self.state.list(&free) } else { Vec::new() };
        // An unreadable free volume must not hold up all claims of its class. Its own reconciliation warns of it.
        let free = free.into_iter().filter_map(|volume| Volume::new(volume).ok());
        let named = self.state.list(&volumes_of(&claim.key)).into_iter();
        (named.filter_map(|volume| self.read(volume)).collect(), free.collect())
    }

    fn default_class(&self) -> Option<Object> {
        let classes = self.state.list(&Query::all(CLASSES)).into_iter();
        classes
            .filter(|class| class.annotation(DEFAULT_CLASS) == Some("true"))
            .max_by_key(|class| (class.created_ms(), std::cmp::Reverse(class.key.name.clone())))
    }

    fn bind_named(&mut self, claim: &Claim, name: &str) {
        let (reason, why) = match self.get_volume(name) {
            None => ("FailedBinding", "it does not exist"),
            Some(volume) if is_for(&volume, claim) => return self.bind(claim, &volume),
            Some(volume) if volume.spec.claim_ref.is_some() => (
                "FailedBinding",
                "its claimRef names another claim; remove that to reuse a released volume",
            ),
            Some(volume) => match mismatch(&volume, claim) {
                Some(why) => ("VolumeMismatch", why),
                None => return self.bind(claim, &volume),
            },
        };
        self.plan
            .warning(claim, reason, format!("cannot bind to the volume {name}: {why}"));
    }

    /// Binds a claim as soon as the volume's data exists.
    pub fn bind(&mut self, claim: &Claim, volume: &Volume) {
        if volume.is_deleting() {
            return;
        }
        if modes_differ(volume, claim) {
            let message = format!("cannot bind to the volume {}: its volumeMode differs", volume.name());
            return self.plan.warning(claim, "VolumeMismatch", message);
        }
        if has_driver(volume) && volume.status.data.bytes.is_none() {
            return self.await_data(claim, volume);
        }

        let name = volume.name();
        let spec = &volume.spec;
        let mut patch = annotation(PROVISIONING, None);
        patch[PersistentVolume::SPEC] = json!({"claimRef": claim_ref(claim)});
        if volume.annotation(PROVISIONING).is_some() && spec.node_affinity.is_null() {
            patch[PersistentVolume::SPEC][PersistentVolumeSpec::NODE_AFFINITY] = remote::node_affinity(volume);
        }
        self.plan.patch(volume, patch);
        self.set_phase(volume, "Bound", None);

        let mut patch = annotation("pv.kubernetes.io/bind-completed", Some("yes"));
        patch[PersistentVolumeClaim::SPEC] = json!({"volumeName": name});
        self.plan.patch(claim, patch);
        let status = PersistentVolumeClaimStatus::builder()
            .phase("Bound")
            .access_modes(spec.access_modes.clone())
            .capacity(PersistentVolumeSpec::new(volume.spec()).capacity().json().clone())
            .current_volume_attributes_class_name(spec.volume_attributes_class_name.as_ref());
        self.plan.patch_status(claim, status.build());
        if volume.annotation(PROVISIONING).is_some() {
            self.plan.normal(
                claim,
                "ProvisioningSucceeded",
                format!("Successfully provisioned volume {name}"),
            );
        }
    }

    fn await_data(&mut self, claim: &Claim, volume: &Volume) {
        let node = node_of(volume).unwrap_or_default();
        let is_node_gone = self.get("nodes", node).is_none();
        let reported = volume.status.data.error.as_deref();
        let Some(error) = reported.or(is_node_gone.then_some("the node does not exist")) else {
            if self
                .get("nodes", node)
                .is_some_and(|node| !node.has_condition("Ready", "True"))
            {
                let message = format!("the node {node} is not ready: start it, or delete it if it is gone for good");
                self.plan.warning(claim, "ProvisioningFailed", message);
            }
            return self.plan.requeue_after(&claim.key, RETRY_MS);
        };
        self.plan
            .warning(claim, "ProvisioningFailed", format!("on the node {node}: {error}"));
        // Once the pod is gone, provisioning restarts on the node of the next pod, with the class as it is then.
        let may_move = is_node_gone || claim.annotation(SELECTED_NODE).is_some();
        if may_move && volume.annotation(PROVISIONING).is_some() && self.user_of(claim).is_none() {
            self.plan.patch(claim, annotation(SELECTED_NODE, None));
            self.plan.delete(volume);
        } else if volume.annotation(PROVISIONING).is_some() {
            self.leave_full_node(claim, volume);
            // The reports of nodes are not watched.
            self.plan.requeue_after(&claim.key, RETRY_MS);
        }
    }
}

fn is_candidate(volume: &Volume, claim: &Claim, node: Option<&Object>) -> bool {
    let terms = volume.spec.node_terms();
    volume.spec.claim_ref.is_none()
        && mismatch(volume, claim).is_none()
        && selector(claim).is_none_or(|selector| volume.matches(selector))
        && node.is_none_or(|node| {
            let home = node_of(volume).filter(|_| !volume.status.data.remote);
            selects(terms, node) && home.is_none_or(|name| name == node.name())
        })
}

fn mismatch(volume: &Volume, claim: &Claim) -> Option<&'static str> {
    let offered = volume.spec.access_modes.as_deref().unwrap_or_default();
    let wanted = claim.spec.access_modes.as_deref().unwrap_or_default();
    if volume.is_deleting() {
        Some("it is being deleted")
    } else if capacity(volume) < request(claim) {
        Some("it is too small")
    } else if volume.spec.storage_class_name != claim.spec.class_name() {
        Some("its storageClassName differs")
    } else if modes_differ(volume, claim) {
        Some("its volumeMode differs")
    } else if volume.spec.attributes_class() != claim.spec.volume_attributes_class_name {
        Some("its volumeAttributesClassName differs")
    } else if !wanted.iter().all(|mode| offered.contains(mode)) {
        Some("it lacks an access mode of the claim")
    } else {
        None
    }
}
