//! Authorization: a fixed table of rights.
use crate::{
    features,
    pki::{Identity, MASTERS},
    pod_references,
};
use sampan_api::{ApiError, Key, Object, Operation, Reason, Write, storage};
use sampan_state::Snapshot;
use std::fmt;

/// The kind of access requested.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verb {
    Get,
    List,
    Watch,
    Create,
    Update,
    Patch,
    UpdateStatus,
    Delete,
    /// Remove an object at once, whatever its finalizers and grace period. Finalizers keep a pod, which has then ended.
    Finish,
    Bind,
}

impl fmt::Display for Verb {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Verb::Get => "get",
            Verb::List => "list",
            Verb::Watch => "watch",
            Verb::Create => "create",
            Verb::Update => "update",
            Verb::Patch => "patch",
            Verb::UpdateStatus => "update the status of",
            Verb::Delete => "delete",
            Verb::Finish => "remove",
            Verb::Bind => "bind",
        })
    }
}

impl Verb {
    /// Returns the verb that a write needs.
    pub fn of_write(write: &Write) -> Self {
        match &write.operation {
            Operation::Create(_) => Verb::Create,
            Operation::Replace(_) => Verb::Update,
            Operation::Merge(_) => Verb::Patch,
            Operation::ReplaceStatus(_) | Operation::MergeStatus(_) => Verb::UpdateStatus,
            Operation::Delete(deletion) if deletion.final_ => Verb::Finish,
            Operation::Delete(_) => Verb::Delete,
            Operation::Bind(_) => Verb::Bind,
        }
    }
}

/// The objects of a resource that an agent may access.
#[derive(Clone, Copy, Debug)]
enum ObjectScope {
    All,
    /// The Node of its own name.
    OwnNode,
    /// Pods bound to its node.
    OwnPods,
    /// Volumes and snapshots whose data is on its node.
    OwnData,
    /// Secrets named by pods bound to its node.
    NamedByOwnPods,
    /// TLS Secrets named by Ingresses, since each node serves all Ingresses.
    NamedByIngresses,
}

/// Rights of node agents. The group `system:masters` may do everything, all other users nothing.
const AGENTS: &[(&[Verb], &[&str], ObjectScope)] = &[
    (
        &[Verb::Get, Verb::List, Verb::Watch],
        &[
            "pods",
            "nodes",
            "namespaces",
            "services",
            "configmaps",
            "events",
            "endpointslices.discovery.k8s.io",
            "networkpolicies.networking.k8s.io",
            "ingresses.networking.k8s.io",
            "ingressclasses.networking.k8s.io",
            "plugins.sampan.dev",
        ],
        ObjectScope::All,
    ),
    (&[Verb::Get, Verb::Watch], &["secrets"], ObjectScope::NamedByOwnPods),
    (&[Verb::Get], &["secrets"], ObjectScope::NamedByIngresses),
    (
        &[Verb::Create, Verb::Update, Verb::Patch, Verb::UpdateStatus],
        &["nodes"],
        ObjectScope::OwnNode,
    ),
    (&[Verb::UpdateStatus, Verb::Finish], &["pods"], ObjectScope::OwnPods),
    (&[Verb::Get], &[storage::CLAIMS], ObjectScope::All),
    (
        &[Verb::Get, Verb::List, Verb::Watch],
        &[storage::VOLUMES, storage::SNAPSHOTS],
        ObjectScope::All,
    ),
    (
        &[Verb::UpdateStatus],
        &[storage::VOLUMES, storage::SNAPSHOTS],
        ObjectScope::OwnData,
    ),
    (&[Verb::Create, Verb::Patch], &["events"], ObjectScope::All),
];

/// Checks access to an object or, with an empty name, to all objects of a resource.
///
/// # Errors
/// `Forbidden`, with the user, the verb and the object.
pub fn check(who: &Identity, verb: Verb, key: &Key, state: &Snapshot) -> Result<(), ApiError> {
    if &*key.resource == features::RESOURCE && !matches!(verb, Verb::Get | Verb::List | Verb::Watch) {
        let message = format!("users may not {verb} {}: only the servers write it", key.resource);
        return Err(ApiError::new(Reason::Forbidden, message));
    }
    if who.is_in(MASTERS) {
        return Ok(());
    }
    let allowed = who.node().is_some_and(|node| {
        let rules = AGENTS
            .iter()
            .filter(|(verbs, resources, _)| verbs.contains(&verb) && resources.contains(&&*key.resource));
        rules
            .into_iter()
            .any(|(_, _, which)| is_among(*which, node, key, state))
    });
    if allowed {
        return Ok(());
    }
    let what = if key.name.is_empty() {
        key.resource.to_string()
    } else {
        key.to_string()
    };
    let why = match who.node() {
        Some(node) => {
            format!("an agent may only write its own node and the pods bound to \"{node}\", and read what they need")
        }
        None => format!(
            "this needs the group {MASTERS}, but the certificate has {}",
            listed(&who.groups)
        ),
    };
    Err(ApiError::new(
        Reason::Forbidden,
        format!("user \"{}\" may not {verb} {what}: {why}", who.user),
    ))
}

/// Checks access to a subresource of an object.
///
/// # Errors
/// As [`check`].
pub fn check_subresource(
    who: &Identity,
    verb: Verb,
    key: &Key,
    subresource: &str,
    state: &Snapshot,
) -> Result<(), ApiError> {
    match (subresource, verb) {
        ("status", Verb::Update | Verb::Patch) => check(who, Verb::UpdateStatus, key, state),
        _ => check(who, verb, key, state),
    }
}

/// Checks access to a path of the Kubernetes API that names no resource. Every user may discover the kinds.
///
/// # Errors
/// As [`check_admin`].
pub fn check_path(who: &Identity, path: &str, _state: &Snapshot) -> Result<(), ApiError> {
    if path == "/apis" {
        return Ok(());
    }
    check_admin(who, &format!("get {path}"))
}

/// Checks access to anything that is not an object: plugins, images, logs, metrics.
///
/// # Errors
/// `Forbidden`, with the user and the action.
pub fn check_admin(who: &Identity, what: &str) -> Result<(), ApiError> {
    if who.is_in(MASTERS) {
        return Ok(());
    }
    let groups = listed(&who.groups);
    let message = format!(
        "user \"{}\" may not {what}: this needs the group {MASTERS}, but the certificate has {groups}",
        who.user
    );
    Err(ApiError::new(Reason::Forbidden, message))
}

fn listed(groups: &[String]) -> String {
    if groups.is_empty() {
        "no group".to_owned()
    } else {
        groups.join(", ")
    }
}

fn is_among(which: ObjectScope, node: &str, key: &Key, state: &Snapshot) -> bool {
    // Returns whether an object in the same namespace names the key.
    let beside = |resource: &str, names: &dyn Fn(&Object) -> bool| {
        let selection = sampan_api::Selection {
            namespace: key.namespace.to_string(),
            ..sampan_api::Selection::of(resource)
        };
        !key.name.is_empty() && state.list(&selection).any(|(_, object)| names(&object))
    };
    match which {
        ObjectScope::All => true,
        ObjectScope::OwnNode => *key.name == *node,
        // A pod that no longer exists is reported as not found.
        ObjectScope::OwnPods => state.get(key).is_none_or(|pod| bound_to(&pod, node)),
        ObjectScope::OwnData => state.get(key).is_none_or(|object| {
            object
                .metadata
                .labels
                .get(storage::NODE_LABEL)
                .is_some_and(|name| name == node)
        }),
        ObjectScope::NamedByOwnPods => beside("pods", &|pod| bound_to(pod, node) && names_secret(pod, &key.name)),
        // Other types of Secrets are not readable through an Ingress.
        ObjectScope::NamedByIngresses => {
            let is_certificate = |secret: std::sync::Arc<Object>| secret.field_value("type") == "kubernetes.io/tls";
            state.get(key).is_none_or(is_certificate)
                && beside("ingresses.networking.k8s.io", &|ingress| {
                    shows_secret(ingress, &key.name)
                })
        }
    }
}

fn bound_to(pod: &Object, node: &str) -> bool {
    // The pods of most other nodes are not parsed. A name may be written with escapes.
    let text = pod.fields.get("spec").map_or("", |spec| spec.get());
    (text.contains(node) || text.contains('\\')) && pod.field_value("spec")["nodeName"] == *node
}

/// Returns whether a pod's spec names a Secret: in a volume, in the environment, or for pulling images.
fn names_secret(pod: &Object, name: &str) -> bool {
    let spec = pod.field_value("spec");
    let mut pulls = spec["imagePullSecrets"].as_array().into_iter().flatten();
    pulls.any(|secret| secret["name"] == *name) || pod_references::secrets(&spec).any(|secret| secret == name)
}

/// Returns whether an Ingress names a Secret for TLS.
fn shows_secret(ingress: &Object, name: &str) -> bool {
    let spec = ingress.field_value("spec");
    let tls = spec["tls"].as_array().into_iter().flatten();
    tls.into_iter().any(|one| one["secretName"] == *name)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pod(spec: &serde_json::Value) -> Object {
        Object::default().with_field("spec", spec)
    }

    #[test]
    fn a_pod_names_its_secrets() {
        use serde_json::json;
        for spec in [
            json!({"imagePullSecrets": [{"name": "s"}]}),
            json!({"volumes": [{"secret": {"secretName": "s"}}]}),
            json!({"volumes": [{"projected": {"sources": [{"secret": {"name": "s"}}]}}]}),
            json!({"containers": [{"envFrom": [{"secretRef": {"name": "s"}}]}]}),
            json!({"initContainers": [{"env": [{"valueFrom": {"secretKeyRef": {"name": "s"}}}]}]}),
        ] {
            assert!(names_secret(&pod(&spec), "s"), "{spec}");
            assert!(!names_secret(&pod(&spec), "t"), "{spec}");
        }
    }

    #[test]
    fn a_node_reports_only_on_its_own_volumes() {
        let key = Key::new(storage::VOLUMES, "", "v");
        let mut volume = crate::new_object(storage::VOLUMES, "v").unwrap();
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
    fn an_ingress_shows_its_secrets() {
        let spec = serde_json::json!({"tls": [{"hosts": ["a.example"]}, {"secretName": "s"}]});
        let ingress = Object::default().with_field("spec", &spec);
        assert!(shows_secret(&ingress, "s") && !shows_secret(&ingress, "t"));
        assert!(!shows_secret(&Object::default(), "s"));
    }

    #[test]
    fn denials_name_who_what_and_which() {
        let state = Snapshot::default();
        let key = Key::new("deployments.apps", "default", "web");
        let bob = Identity {
            user: "bob".to_owned(),
            groups: vec!["devs".to_owned()],
        };
        let error = check(&bob, Verb::Delete, &key, &state).unwrap_err();
        assert_eq!(error.reason, Reason::Forbidden);
        assert!(
            error
                .message
                .starts_with("user \"bob\" may not delete deployments.apps \"web\""),
            "{error}"
        );
        let root = Identity {
            user: "root".to_owned(),
            groups: vec![MASTERS.to_owned()],
        };
        assert_eq!(check(&root, Verb::Delete, &key, &state), Ok(()));
        let cluster = features::key();
        let error = check(&root, Verb::UpdateStatus, &cluster, &state).unwrap_err();
        assert!(error.message.contains("only the servers write it"), "{error}");
        assert_eq!(check(&root, Verb::Get, &cluster, &state), Ok(()));
    }
}
