//! The objects of the log shipper. Its variables and paths are those that `images/shipper/src/main.rs` reads.
use super::receiver::Receiver;
use base64::{Engine, prelude::BASE64_STANDARD};
use sampan_api::views::{ClusterRole, ClusterRoleBinding, DaemonSet, ObjectMeta, Secret};
use sampan_oci::Digest;
use serde_json::{Map, Value, json};

pub const NAMESPACE: &str = "kube-system";
pub const NAME: &str = "log-shipper";

const RBAC: &str = "rbac.authorization.k8s.io";

/// The name of the role and of its binding.
const ROLE: &str = "sampan:log-shipper";

/// The shipper listens here while the receiver takes its lines.
const READINESS_PORT: u16 = 24290;

/// Returns the objects without content, in the order of their creation.
pub fn identities() -> [Value; 5] {
    let labels = json!({"app": NAME});
    let rbac = format!("{RBAC}/v1");
    let namespaced = json!({"name": NAME, "namespace": NAMESPACE, "labels": labels});
    let of_cluster = json!({"name": ROLE, "labels": labels});
    [
        json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": namespaced}),
        json!({"apiVersion": rbac, "kind": "ClusterRole", "metadata": of_cluster}),
        json!({"apiVersion": rbac, "kind": "ClusterRoleBinding", "metadata": of_cluster}),
        json!({"apiVersion": "v1", "kind": "Secret", "metadata": namespaced}),
        json!({"apiVersion": "apps/v1", "kind": "DaemonSet", "metadata": namespaced}),
    ]
}

/// Returns the objects. Each of `switches` is a variable, which is set if it is true.
pub fn all(receiver: &Receiver, image: &str, log_dir: &str, switches: &[(&str, bool)]) -> [Value; 5] {
    let [account, mut role, mut binding, mut secret, mut set] = identities();
    role[ClusterRole::RULES] = json!([{"apiGroups": [""], "resources": ["pods"], "verbs": ["get"]}]);
    binding[ClusterRoleBinding::ROLE_REF] = json!({"apiGroup": RBAC, "kind": "ClusterRole", "name": ROLE});
    binding[ClusterRoleBinding::SUBJECTS] = json!([{"kind": "ServiceAccount", "name": NAME, "namespace": NAMESPACE}]);

    let data = receiver.data.iter();
    let data = data.map(|(key, value)| ((*key).to_owned(), json!(BASE64_STANDARD.encode(value))));
    secret[Secret::DATA] = data.collect::<Map<_, _>>().into();

    // Authorities are read at the start, so other ones need new pods.
    let authorities = Digest::of(receiver.data.get("ca.crt").map_or("", String::as_str).as_bytes());
    let mut metadata = json!({"labels": {"app": NAME}, "annotations": {"checksum/ca": authorities.hex()}});
    if let Some(proxy) = receiver.data.get("proxy") {
        // Another proxy needs new pods too. Its password stays out, since even a checksum would allow guessing it.
        metadata[ObjectMeta::ANNOTATIONS]["proxy"] = json!(proxy.rsplit('@').next());
    }

    set[DaemonSet::SPEC] = json!({
        "selector": {"matchLabels": {"app": NAME}},
        // A node that lacks the image or is down must not hold up the others.
        "updateStrategy": {"type": "RollingUpdate", "rollingUpdate": {"maxUnavailable": "100%"}},
        "template": {"metadata": metadata, "spec": pod(receiver, image, log_dir.trim_end_matches('/'), switches)},
    });
    [account, role, binding, secret, set]
}

fn pod(receiver: &Receiver, image: &str, log_dir: &str, switches: &[(&str, bool)]) -> Value {
    let mut env = vec![
        json!({"name": "URL", "value": receiver.url}),
        json!({"name": "PROTOCOL", "value": receiver.protocol}),
        json!({"name": "NODE_NAME", "valueFrom": {"fieldRef": {"fieldPath": "spec.nodeName"}}}),
        json!({"name": "POD_UID", "valueFrom": {"fieldRef": {"fieldPath": "metadata.uid"}}}),
        json!({"name": "READINESS_PORT", "value": READINESS_PORT.to_string()}),
        json!({"name": "SSL_CERT_DIR", "value": "/etc/receiver:/var/run/secrets/kubernetes.io/serviceaccount"}),
    ];
    let set = switches.iter().filter(|(_, is_set)| *is_set);
    env.extend(set.map(|(name, _)| json!({"name": name, "value": "true"})));
    if let Some(tenant) = &receiver.tenant {
        env.push(json!({"name": "TENANT", "value": tenant}));
    }
    if receiver.data.contains_key("proxy") {
        let source = json!({"secretKeyRef": {"name": NAME, "key": "proxy"}});
        env.extend(["HTTP_PROXY", "HTTPS_PROXY"].map(|name| json!({"name": name, "valueFrom": source})));
    }

    let security =
        json!({"readOnlyRootFilesystem": true, "allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}});
    let container = json!({
        "name": NAME, "image": image, "imagePullPolicy": "Never", "env": env, "securityContext": security,
        "resources": {"requests": {"cpu": "10m", "memory": "20Mi"}, "limits": {"memory": "128Mi"}},
        "readinessProbe": {"tcpSocket": {"port": READINESS_PORT}, "initialDelaySeconds": 3, "periodSeconds": 3},
        "volumeMounts": [
            {"name": "logs", "mountPath": "/var/log/pods", "readOnly": true},
            {"name": "state", "mountPath": "/var/lib/log-shipper"},
            {"name": "receiver", "mountPath": "/etc/receiver", "readOnly": true},
        ],
    });

    let of_node = |name: &str| json!({"path": format!("{log_dir}/{name}"), "type": "DirectoryOrCreate"});
    json!({
        "serviceAccountName": NAME, "priorityClassName": "system-node-critical", "enableServiceLinks": false,
        "tolerations": [{"operator": "Exists"}], "containers": [container],
        "volumes": [
            {"name": "logs", "hostPath": of_node("pods")},
            {"name": "state", "hostPath": of_node("sampan-log-shipper")},
            {"name": "receiver", "secret": {"secretName": receiver.secret.as_deref().unwrap_or(NAME)}},
        ],
    })
}
