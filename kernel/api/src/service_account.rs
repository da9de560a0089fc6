//! Names and constants of ServiceAccounts and their tokens, which servers and nodes share.

pub const RESOURCE: &str = "serviceaccounts";

/// The ServiceAccount of pods that name none.
pub const DEFAULT_ACCOUNT: &str = "default";

/// Prefix of a ServiceAccount's user name, before `NAMESPACE:NAME`.
const USER_PREFIX: &str = "system:serviceaccount:";

/// The type of Secrets that the servers fill with a token.
pub const SECRET_TYPE: &str = "kubernetes.io/service-account-token";

/// The annotation of such a Secret that names the account.
pub const NAME_ANNOTATION: &str = "kubernetes.io/service-account.name";

/// The ConfigMap in each namespace that has the authority's certificate as `ca.crt`.
pub const AUTHORITY_CONFIG_MAP: &str = "kube-root-ca.crt";

/// The annotation that an agent gives its Node. A Node without it was written by hand, or has never registered.
pub const NODE_ANNOTATION: &str = "sampan.dev/service-account-tokens";

/// Prefix of the name of the automatic volume with a pod's token.
pub const VOLUME_PREFIX: &str = "kube-api-access-";

/// The directory of the automatic volume in containers.
pub const MOUNT_PATH: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

/// Limits of a token's lifetime in seconds, as in Kubernetes.
pub const LIFETIMES: std::ops::RangeInclusive<i64> = 600..=1 << 32;

/// The lifetime in seconds that the automatic volume requests. As in Kubernetes, the servers extend a pod's token of exactly this one.
pub const AUTOMATIC_LIFETIME: i64 = 3607;

/// Returns the user name of a ServiceAccount.
pub fn user(namespace: &str, name: &str) -> String {
    format!("{USER_PREFIX}{namespace}:{name}")
}

/// Returns the namespace and the name of the ServiceAccount with this user name.
pub fn of_user(user: &str) -> Option<(&str, &str)> {
    let (namespace, name) = user.strip_prefix(USER_PREFIX)?.split_once(':')?;
    [namespace, name]
        .into_iter()
        .all(crate::is_name)
        .then_some((namespace, name))
}

/// Returns the automatic volume under this name: a token, the authority's certificate, and the pod's namespace.
pub fn volume(name: &str) -> serde_json::Value {
    let namespace = serde_json::json!({"apiVersion": "v1", "fieldPath": "metadata.namespace"});
    serde_json::json!({"name": name, "projected": {"defaultMode": 420, "sources": [
        {"serviceAccountToken": {"expirationSeconds": AUTOMATIC_LIFETIME, "path": "token"}},
        {"configMap": {"name": AUTHORITY_CONFIG_MAP, "items": [{"key": "ca.crt", "path": "ca.crt"}]}},
        {"downwardAPI": {"items": [{"path": "namespace", "fieldRef": namespace}]}},
    ]}})
}
