//! The fixed rights of node agents: those of Kubernetes' Node authorizer, and what the network and volumes need.
use super::{Verb, proxy_reads};
use sampan_api::{
    Key, Object, Revision, Selection, ingress_references, plugin,
    pod_model::{references, well_known::MAINTENANCES},
    service_account::DEFAULT_ACCOUNT,
    storage,
    views::{
        MaintenanceStatus, PersistentVolumeClaimSpec, PersistentVolumeSpec, PersistentVolumeStatus, PodSpec,
        SecretReference, VolumeAttachmentSpec,
    },
    wasm_annotations,
};
use sampan_state::Snapshot;

/// The objects of a resource that an agent may access.
#[derive(Clone, Copy, Debug)]
enum ObjectScope {
    All,
    /// All, while a plugin of the network that is not built in may watch them.
    ForPlugins,
    /// The ConfigMaps with the settings of DNS.
    DnsSettings,
    /// The Node and the CSINode of its own name.
    OwnNode,
    /// Pods bound to its node.
    OwnPods,
    /// Volumes and snapshots whose data is on its node, and volumes on file servers that it attaches.
    OwnData,
    /// Those, and the volumes that its pods use or that move to it.
    NeededData,
    /// Secrets and ConfigMaps named by pods bound to its node.
    NamedByOwnPods,
    /// ServiceAccounts of its pods, whose annotations go to credential providers.
    OwnAccounts,
    /// Claims of the unfinished pods on its node.
    OwnClaims,
    /// Claims of the volumes that it may read. `sampan volume` mounts them without a pod.
    ClaimsOfNeededData,
    /// Secrets that a CSI driver needs on the node for the volumes of those claims.
    NamedByOwnVolumes,
    /// VolumeAttachments to its node.
    OwnAttachments,
    /// Secrets and ConfigMaps named by Ingresses and the Gateway API.
    ForProxy,
    /// The Maintenance, while its step is for this node.
    OwnStep,
}

/// Annotation of a volume: the node that last mounted it for `sampan volume`, if that has no other right to it.
pub const OPENED_ON: &str = "storage.sampan.dev/opened-on";

const READ: &[Verb] = &[Verb::Get, Verb::List, Verb::Watch];

/// Rights of node agents.
const AGENTS: &[(&[Verb], &[&str], ObjectScope)] = &[
    (
        READ,
        &[
            "namespaces",
            "services",
            "endpointslices.discovery.k8s.io",
            "networkpolicies.networking.k8s.io",
            "ingresses.networking.k8s.io",
            "ingressclasses.networking.k8s.io",
            "plugins.sampan.dev",
            MAINTENANCES,
        ],
        ObjectScope::All,
    ),
    (&[Verb::UpdateStatus], &[MAINTENANCES], ObjectScope::OwnStep),
    (READ, &["configmaps"], ObjectScope::DnsSettings),
    (READ, &["secrets", "configmaps"], ObjectScope::NamedByOwnPods),
    (&[Verb::Get], &["serviceaccounts"], ObjectScope::OwnAccounts),
    (READ, &["nodes"], ObjectScope::OwnNode),
    (&[Verb::Get], &["secrets", "configmaps"], ObjectScope::ForProxy),
    (
        &[Verb::Create, Verb::Update, Verb::Patch, Verb::UpdateStatus],
        &["nodes"],
        ObjectScope::OwnNode,
    ),
    (
        &[Verb::Get, Verb::UpdateStatus, Verb::Finish],
        &["pods"],
        ObjectScope::OwnPods,
    ),
    (READ, &[storage::CLASSES, storage::CSI_DRIVERS], ObjectScope::All),
    (READ, &[storage::VOLUMES], ObjectScope::NeededData),
    (
        &[Verb::Get, Verb::UpdateStatus],
        &[storage::VOLUMES, storage::SNAPSHOTS],
        ObjectScope::OwnData,
    ),
    (
        &[Verb::Get, Verb::UpdateStatus],
        &[storage::CLAIMS],
        ObjectScope::OwnClaims,
    ),
    (&[Verb::Get], &[storage::CLAIMS], ObjectScope::ClaimsOfNeededData),
    (&[Verb::Get], &["secrets"], ObjectScope::NamedByOwnVolumes),
    (
        &[Verb::Get, Verb::Create, Verb::Patch],
        &[storage::CSI_NODES],
        ObjectScope::OwnNode,
    ),
    (&[Verb::Get], &[storage::ATTACHMENTS], ObjectScope::OwnAttachments),
    (&[Verb::Create, Verb::Patch], &["events"], ObjectScope::All),
    (
        &[Verb::Create],
        &[
            "tokenreviews.authentication.k8s.io",
            "subjectaccessreviews.authorization.k8s.io",
        ],
        ObjectScope::All,
    ),
    (
        &[Verb::List, Verb::Watch],
        plugin::node_reads::RESOURCES,
        ObjectScope::ForPlugins,
    ),
];

/// Returns whether a selector matches only objects of a node.
pub fn selects_own(node: &str, selection: &Selection) -> bool {
    let mut labels = selection.labels.required_labels();
    match selection.resource.as_str() {
        "pods" => selection.fields.demanded("spec.nodeName") == Some(node),
        storage::VOLUMES | storage::SNAPSHOTS => {
            labels.any(|(label, value)| label == storage::NODE_LABEL && value == node)
        }
        _ => false,
    }
}

/// Returns a revision since which nodes may read all objects of a resource for a plugin; `None` if they may not.
pub fn widened_at(resource: &str, state: &Snapshot) -> Option<Revision> {
    let all = Selection::of(plugin::RESOURCE);
    let widening = state
        .list(&all)
        .filter(|(_, plugin)| plugin::node_reads::of(plugin).contains(&resource));
    widening.map(|(_, plugin)| plugin.metadata.resource_version).min()
}

/// Returns whether a node may access an object or, with an empty name, all objects of a resource.
pub fn allows(node: &str, verb: Verb, key: &Key, state: &Snapshot) -> bool {
    let applies = |verbs: &[Verb], resources: &[&str]| verbs.contains(&verb) && resources.contains(&&*key.resource);
    let mut rules = AGENTS.iter().filter(|(verbs, resources, _)| applies(verbs, resources));
    rules.any(|(_, _, which)| is_among(*which, node, key, state))
        || (READ.contains(&verb) && ingress_references::is_of_gateway_api(&key.resource))
}

fn is_among(which: ObjectScope, node: &str, key: &Key, state: &Snapshot) -> bool {
    // Returns whether a pod of the node in the same namespace names the key.
    let own_pod = |names: &dyn Fn(&Object) -> bool| {
        let beside = state.pods_on(node).filter(|pod| pod.namespace == key.namespace);
        !key.name.is_empty() && beside.filter_map(|pod| state.get(pod)).any(|pod| names(&pod))
    };

    match which {
        ObjectScope::All => true,
        ObjectScope::ForPlugins => widened_at(&key.resource, state).is_some(),
        ObjectScope::DnsSettings => {
            *key.namespace == *sampan_corefile::NAMESPACE
                && (*key.name == *"kube-dns" || sampan_corefile::CONFIG_MAPS.contains(&&*key.name))
        }
        ObjectScope::OwnNode => *key.name == *node,
        // A pod that no longer exists is reported as not found.
        ObjectScope::OwnPods => state.get(key).is_none_or(|pod| bound_to(&pod, node)),
        ObjectScope::OwnData => state.get(key).is_none_or(|object| {
            has_data(node, &object) || (storage::is_remote(&object) && needs_data(node, &object, state))
        }),
        ObjectScope::NeededData => state.get(key).is_some_and(|volume| needs_data(node, &volume, state)),
        ObjectScope::NamedByOwnPods if key.resource == "configmaps" => own_pod(&|pod| {
            pod.may_mention("spec", &key.name)
                && references::config_maps(&pod.field_value("spec")).any(|name| *name == *key.name)
        }),
        ObjectScope::NamedByOwnPods => own_pod(&|pod| names_secret(pod, &key.name)),
        ObjectScope::OwnAccounts => own_pod(&|pod| {
            let is_it = |named: &str| *key.name == *named || (named.is_empty() && *key.name == *DEFAULT_ACCOUNT);
            is_it(PodSpec::new(&pod.field_value("spec")).service_account_name())
        }),
        ObjectScope::ClaimsOfNeededData => state
            .get(key)
            .is_some_and(|claim| is_among(ObjectScope::NeededData, node, &volume_of(&claim), state)),
        ObjectScope::OwnClaims => state.claims_on(node).any(|claim| claim == key),
        ObjectScope::NamedByOwnVolumes => {
            let mut claims = state.claims_on(node).filter_map(|claim| state.get(claim));
            !key.name.is_empty() && claims.any(|claim| volume_needs(&claim, key, state))
        }
        ObjectScope::OwnAttachments => state.get(key).is_none_or(|attachment| attaches_to(&attachment, node)),
        ObjectScope::OwnStep => state
            .get(key)
            .is_some_and(|one| MaintenanceStatus::new(&one.field_value("status")).step().node() == node),
        ObjectScope::ForProxy => proxy_reads::allows(key, state),
    }
}

fn has_data(node: &str, object: &Object) -> bool {
    object
        .metadata
        .labels
        .get(storage::NODE_LABEL)
        .is_some_and(|name| name == node)
}

/// Returns whether a node has, gets or uses the data of a volume or a snapshot.
pub fn needs_data(node: &str, object: &Object, state: &Snapshot) -> bool {
    let is_claimed = || {
        let spec = object.field_value("spec");
        let named = PersistentVolumeSpec::new(&spec).claim_ref();
        let key = Key::new(storage::CLAIMS, named.namespace(), named.name());
        state.claims_on(node).any(|own| *own == key)
            && state.get(&key).is_some_and(|claim| named.uid() == claim.metadata.uid)
    };
    let is_attached = || {
        let status = object.field_value("status");
        !PersistentVolumeStatus::new(&status).attachments().nodes().json()[node].is_null()
    };
    let has_opened = || {
        object
            .metadata
            .annotations
            .get(OPENED_ON)
            .is_some_and(|name| name == node)
    };

    has_data(node, object)
        || storage::move_target(object) == Some(node)
        || has_opened()
        || is_claimed()
        || is_attached()
}

fn volume_of(claim: &Object) -> Key {
    let spec = claim.field_value("spec");
    Key::new(
        storage::VOLUMES,
        "",
        PersistentVolumeClaimSpec::new(&spec).volume_name(),
    )
}

/// Returns whether the driver of a claim's volume needs the Secret on a node.
fn volume_needs(claim: &Object, secret: &Key, state: &Snapshot) -> bool {
    let volume = state.get(&volume_of(claim));
    let Some(volume) = volume.filter(|volume| volume.may_mention("spec", &secret.name)) else {
        return false;
    };

    let spec = volume.field_value("spec");
    let spec = PersistentVolumeSpec::new(&spec);
    let csi = spec.csi();
    let of_node = [
        csi.node_stage_secret_ref(),
        csi.node_publish_secret_ref(),
        csi.node_expand_secret_ref(),
    ];
    let key_of = |named: SecretReference<'_>| Key::new("secrets", named.namespace(), named.name());
    let is_named = of_node.into_iter().any(|named| key_of(named) == *secret);

    // A claim can name any volume, also one that an earlier claim of its name has released.
    is_named && spec.claim_ref().uid() == claim.metadata.uid
}

pub fn bound_to(pod: &Object, node: &str) -> bool {
    // The pods of most other nodes are not parsed.
    pod.may_mention("spec", node) && PodSpec::new(&pod.field_value("spec")).node_name() == node
}

fn attaches_to(attachment: &Object, node: &str) -> bool {
    VolumeAttachmentSpec::new(&attachment.field_value("spec")).node_name() == node
}

/// Returns whether a pod names a Secret: in a volume, in the environment, for pulling images, or for its key-value store.
fn names_secret(pod: &Object, name: &str) -> bool {
    let store = pod.metadata.annotations.get(wasm_annotations::KEY_VALUE_SECRET);
    let store = store.and_then(|text| wasm_annotations::secret(text));
    if store.is_some_and(|(secret, _)| secret == name) {
        return true;
    }

    let spec = pod.field_value("spec");
    let spec = PodSpec::new(&spec);
    let of_drivers = spec
        .volumes()
        .iter()
        .map(|volume| volume.csi().node_publish_secret_ref());
    let mut named = spec.image_pull_secrets().iter().chain(of_drivers);
    named.any(|secret| secret.name() == name) || references::secrets(spec.json()).any(|secret| secret == name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_api::{Operation, Write};
    use serde_json::Value;

    fn with_spec(spec: &serde_json::Value) -> Object {
        Object::default().with_field("spec", spec)
    }

    #[test]
    fn a_pod_names_its_secrets() {
        use serde_json::json;
        for spec in [
            json!({"imagePullSecrets": [{"name": "s"}]}),
            json!({"volumes": [{"csi": {"nodePublishSecretRef": {"name": "s"}}}]}),
            json!({"volumes": [{"secret": {"secretName": "s"}}]}),
            json!({"volumes": [{"projected": {"sources": [{"secret": {"name": "s"}}]}}]}),
            json!({"containers": [{"envFrom": [{"secretRef": {"name": "s"}}]}]}),
            json!({"initContainers": [{"env": [{"valueFrom": {"secretKeyRef": {"name": "s"}}}]}]}),
        ] {
            assert!(names_secret(&with_spec(&spec), "s"), "{spec}");
            assert!(!names_secret(&with_spec(&spec), "t"), "{spec}");
        }
        let (mut wasm, name) = (with_spec(&json!({})), wasm_annotations::KEY_VALUE_SECRET);
        wasm.metadata.annotations.insert(name.to_owned(), "s/t".to_owned());
        assert!(names_secret(&wasm, "s") && !names_secret(&wasm, "t"));
    }

    #[test]
    fn a_node_reports_only_on_its_own_volumes() {
        let key = Key::new(storage::VOLUMES, "", "v");
        let mut volume = Object::new(sampan_api::kinds::of_resource(storage::VOLUMES).unwrap(), "", "v");
        volume
            .metadata
            .labels
            .insert(storage::NODE_LABEL.to_owned(), "n1".to_owned());
        let plan = Write::new(key.clone(), Operation::Create(volume)).into();
        let state = Snapshot::default().after(&plan, 0).unwrap();
        assert_eq!(
            ["n1", "n2"].map(|node| is_among(ObjectScope::OwnData, node, &key, &state)),
            [true, false]
        );
    }

    #[test]
    fn a_node_reads_only_the_secrets_that_the_volumes_of_its_pods_need_there() {
        use serde_json::json;
        let create = |state: Snapshot, resource: &str, namespace: &str, spec: Value| {
            let object = Object::new(sampan_api::kinds::of_resource(resource).unwrap(), namespace, "a");
            let operation = Operation::Create(object.with_field("spec", &spec));
            let plan = Write::new(Key::new(resource, namespace, "a"), operation).into();
            state.after(&plan, 0).unwrap()
        };
        let state = create(Snapshot::default(), "namespaces", "", json!({}));
        let state = create(state, storage::CLAIMS, "a", json!({"volumeName": "a"}));
        let volumes = json!([{"name": "v", "persistentVolumeClaim": {"claimName": "a"}}]);
        let state = create(
            state,
            "pods",
            "a",
            json!({"nodeName": "n1", "containers": [], "volumes": volumes}),
        );
        let uid = state
            .get(&Key::new(storage::CLAIMS, "a", "a"))
            .unwrap()
            .metadata
            .uid
            .clone();
        let csi = json!({"nodeStageSecretRef": {"namespace": "x", "name": "stage"},
            "controllerPublishSecretRef": {"namespace": "x", "name": "attach"}});
        let spec = json!({"csi": csi, "claimRef": {"namespace": "a", "name": "a", "uid": uid}});
        let of_another = json!({"csi": csi, "claimRef": {"namespace": "a", "name": "a", "uid": "earlier"}});
        let released = create(state.clone(), storage::VOLUMES, "", of_another);
        assert!(!allows("n1", Verb::Get, &Key::new("secrets", "x", "stage"), &released));
        let state = create(state, storage::VOLUMES, "", spec);
        let reads = |node, namespace, name| allows(node, Verb::Get, &Key::new("secrets", namespace, name), &state);
        assert!(reads("n1", "x", "stage"));
        assert!(!reads("n2", "x", "stage") && !reads("n1", "a", "stage") && !reads("n1", "x", "attach"));
    }
}
