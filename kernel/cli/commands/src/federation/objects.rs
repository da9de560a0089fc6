//! The objects of a federation in the hub and in a member. The worker's variables and paths are those that
//! `images/federation/src/main.rs` reads.
use crate::{
    any_object::{METADATA, api_version_of, kind_of, metadata_of},
    kube_api::proxy,
};
use base64::{Engine, prelude::BASE64_STANDARD};
use federation_model::{
    CLUSTER, NAMESPACE, RESOURCES, account_name,
    views::{ManagedCluster, ManagedClusterSpec},
    worker_name,
};
use sampan_api::views::ObjectMeta;
use serde_json::{Value, json};

pub const RBAC: &str = "rbac.authorization.k8s.io";
const GROUP: &str = "federation.sampan";

fn rule(group: &str, resources: &[&str], verbs: &[&str]) -> Value {
    json!({"apiGroups": [group], "resources": resources, "verbs": verbs})
}

fn rule_for(group: &str, resource: &str, name: &str, verb: &str) -> Value {
    json!({"apiGroups": [group], "resources": [resource], "resourceNames": [name], "verbs": [verb]})
}

fn role(kind: &str, metadata: Value, rules: Vec<Value>) -> Value {
    json!({"apiVersion": format!("{RBAC}/v1"), "kind": kind, "metadata": metadata, "rules": rules})
}

/// Returns the binding of a role to a ServiceAccount.
fn binding(role: &Value, account: &Value) -> Value {
    let kind = kind_of(role);
    let of_role = metadata_of(role);
    let of_account = metadata_of(account);

    let mut metadata = json!({"name": of_role.name()});
    if of_role.has(ObjectMeta::NAMESPACE) {
        metadata[ObjectMeta::NAMESPACE] = of_role.namespace().into();
    }
    json!({
        "apiVersion": api_version_of(role), "kind": format!("{kind}Binding"), "metadata": metadata,
        "roleRef": {"apiGroup": RBAC, "kind": kind, "name": of_role.name()},
        "subjects": [{"kind": "ServiceAccount", "name": of_account.name(), "namespace": of_account.namespace()}],
    })
}

fn account(namespace: &str, name: &str) -> Value {
    json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": name, "namespace": namespace}})
}

/// Makes an object a dependent of a stored one, so that it is deleted with that.
fn owned(mut object: Value, owner: &Value) -> Value {
    let metadata = metadata_of(owner);
    let reference = json!({"apiVersion": api_version_of(owner), "kind": kind_of(owner), "name": metadata.name(), "uid": metadata.uid()});
    object[METADATA][ObjectMeta::OWNER_REFERENCES] = json!([reference]);
    object
}

pub fn namespace(name: &str) -> Value {
    json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}})
}

/// Returns an account in the hub, with its rights in its namespace and in the cluster.
pub fn hub_account(name: &str, local: Vec<Value>, global: Vec<Value>) -> [Value; 5] {
    let account = account(NAMESPACE, name);
    let local = role("Role", account[METADATA].clone(), local);
    let global = role(
        "ClusterRole",
        json!({"name": format!("sampan:federation-{name}")}),
        global,
    );
    let of_local = binding(&local, &account);
    let of_global = binding(&global, &account);
    [account, local, global, of_local, of_global]
}

/// Returns the account of the worker for a stored ManagedCluster. The servers give it the Works of its member.
pub fn worker_account(cluster: &Value) -> [Value; 5] {
    let member = metadata_of(cluster).name();
    let name = worker_name(member);
    let local = vec![rule_for("", "secrets", &name, "patch")];
    let global = vec![
        rule_for(GROUP, "managedclusters", member, "get"),
        rule_for(GROUP, "managedclusters/status", member, "patch"),
    ];
    hub_account(&name, local, global).map(|object| owned(object, cluster))
}

/// Returns the rights of a hub in the whole of a member, by the spec of its ManagedCluster.
pub fn member_role(hub_id: &str, spec: ManagedClusterSpec<'_>) -> Value {
    let name = account_name(hub_id);
    let mut rules = vec![
        rule("", &["nodes"], &["list"]),
        rule_for("", "serviceaccounts/token", &name, "create"),
        // For `leave`.
        rule_for(RBAC, "clusterroles", &name, "delete"),
    ];
    if spec.namespaces().is_empty() {
        rules.push(rule("", &["namespaces"], &["create"]));
        rules.extend(rules_for_objects(spec));
    }
    role("ClusterRole", json!({"name": name}), rules)
}

fn rules_for_objects(spec: ManagedClusterSpec<'_>) -> Vec<Value> {
    let mut rules = vec![rule("", &["pods"], &["list"])];
    for resource in RESOURCES.into_iter().chain(spec.allow()) {
        let (plural, group) = resource.split_once('.').unwrap_or((resource, ""));
        rules.push(rule(group, &[plural], &["get", "create", "patch", "delete"]));
    }
    rules
}

/// Returns the rights of a hub in one namespace of a member, as dependents of the stored [`member_role`].
pub fn namespace_rights(owner: &Value, namespace: &str, spec: ManagedClusterSpec<'_>) -> [Value; 2] {
    let name = metadata_of(owner).name();
    let role = role(
        "Role",
        json!({"name": name, "namespace": namespace}),
        rules_for_objects(spec),
    );
    let binding = binding(&role, &account("kube-system", name));
    [role, binding].map(|object| owned(object, owner))
}

/// Returns the account and the binding for the stored [`member_role`].
pub fn member_account(role: &Value) -> [Value; 2] {
    let account = account("kube-system", metadata_of(role).name());
    let binding = binding(role, &account);
    [account, binding].map(|object| owned(object, role))
}

/// The settings of a worker that its ManagedCluster does not have.
pub struct Worker<'a> {
    pub image: &'a str,
    pub hub_id: &'a str,
    pub hub_url: &'a str,
    pub ca_pem: &'a str,
    pub token: &'a str,
    /// Empty for none. It is kept in the Secret, since it may have a password.
    pub proxy: &'a str,
}

fn worker_metadata(cluster: &Value) -> Value {
    let member = metadata_of(cluster).name();
    json!({"name": worker_name(member), "namespace": NAMESPACE, "labels": {CLUSTER: member}})
}

impl Worker<'_> {
    /// Returns the Secret for a stored ManagedCluster.
    pub fn secret(&self, cluster: &Value) -> Value {
        let data = [("token", self.token), ("ca.crt", self.ca_pem), ("proxy", self.proxy)];
        let data = Value::from_iter(data.map(|(name, content)| (name, BASE64_STANDARD.encode(content))));
        let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": worker_metadata(cluster), "data": data});
        owned(secret, cluster)
    }

    /// Returns the Deployment for a stored ManagedCluster and its stored Secret.
    pub fn deployment(&self, cluster: &Value, secret: &Value) -> Value {
        let metadata = worker_metadata(cluster);
        let name = ObjectMeta::new(&metadata).name();
        let labels = ObjectMeta::new(&metadata).labels().json();

        let spec = ManagedCluster::new(cluster).spec();
        let url = spec.api_endpoint();
        let period = spec.period_seconds().to_string();
        let variables = [
            ("MEMBER", metadata_of(cluster).name()),
            ("MEMBER_URL", url),
            ("PERIOD_SECONDS", period.as_str()),
            ("HUB_ID", self.hub_id),
            ("HUB_URL", self.hub_url),
            (
                "SSL_CERT_DIR",
                "/etc/member:/var/run/secrets/kubernetes.io/serviceaccount",
            ),
        ];
        let mut env = Vec::from(variables.map(|(name, value)| json!({"name": name, "value": value})));

        // Authorities and variables are read at the start, so others need a new pod.
        let mut annotations = json!({"federation.sampan.dev/ca": self.ca_pem});
        if !self.proxy.is_empty() {
            let exceptions = proxy::exceptions(self.hub_url, url);
            env.push(json!({"name": "HTTPS_PROXY", "valueFrom": {"secretKeyRef": {"name": name, "key": "proxy"}}}));
            env.push(json!({"name": "NO_PROXY", "value": exceptions}));
            annotations["federation.sampan.dev/secret-version"] = metadata_of(secret).resource_version().into();
        }

        let security = json!({"readOnlyRootFilesystem": true, "allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}});
        let container = json!({
            "name": "worker", "image": self.image, "imagePullPolicy": "Never", "env": env, "securityContext": security,
            "resources": {"requests": {"cpu": "10m", "memory": "20Mi"}, "limits": {"memory": "256Mi"}},
            "volumeMounts": [{"name": "member", "mountPath": "/etc/member", "readOnly": true}],
        });
        let pod = json!({
            "serviceAccountName": name, "enableServiceLinks": false, "containers": [container],
            "volumes": [{"name": "member", "secret": {"secretName": name}}],
        });
        let deployment = json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata, "spec": {
            "replicas": 1, "selector": {"matchLabels": labels}, "strategy": {"type": "Recreate"},
            "template": {"metadata": {"labels": labels, "annotations": annotations}, "spec": pod},
        }});
        owned(deployment, cluster)
    }
}
