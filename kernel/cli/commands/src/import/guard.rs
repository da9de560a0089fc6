//! The objects by which the cluster itself keeps closed what an import holds back, whoever writes to it later.
use ipnet::IpNet;
use network_annotations::{ingress::CLASS, nginx::config_map::BLOCKED_BY};
use sampan_api::views::{MatchResources, ObjectMeta};
use serde_json::{Value, json};
use std::{
    collections::BTreeSet,
    hash::{DefaultHasher, Hash, Hasher},
};

/// The label of the objects with which `sampan import` guards what it could not translate.
pub const LABEL: &str = "import.sampan.dev/guard";

/// The annotation with the name that `--accept` needs to remove a guard.
pub const CAUSE: &str = "import.sampan.dev/cause";

/// The value of [`BLOCKED_BY`] on a route that the cluster had before it was held back.
pub const CLOSED: &str = "sampan import";

pub const GATEWAY_API: &str = "gateway.networking.k8s.io";
pub const ADMISSION: &str = "admissionregistration.k8s.io/v1";

/// What a guard closes.
#[derive(Clone, Debug)]
pub enum Scope {
    /// The Ingresses of some classes. The empty name stands for those without one.
    Classes(BTreeSet<String>),
    /// The Ingresses that would get requests for some hosts, or that have a host with one of some ends.
    Hosts { hosts: BTreeSet<String>, ends: Vec<String> },
    /// The Gateways of some classes, and the routes of the Gateways with some names.
    Gateways {
        classes: BTreeSet<String>,
        names: BTreeSet<String>,
    },
    /// New pods. The empty namespace stands for all.
    Pods { namespace: String, selector: Value },
    /// The connections of the pods that run already.
    Traffic { namespace: String, selector: Value },
    /// New Services of some types.
    Services(&'static [&'static str]),
    /// NetworkPolicies with an `ipBlock` that has addresses of these ranges.
    IpBlocks(Vec<IpNet>),
}

pub struct Guard {
    pub cause: String,
    pub message: String,
    pub scope: Scope,
}

/// Returns an expression for the value of an annotation, which is empty if that is missing.
pub fn annotation(key: &str) -> String {
    let key = json!(key);
    format!(
        "(has(object.metadata.annotations) && {key} in object.metadata.annotations ? object.metadata.annotations[{key}] : '')"
    )
}

/// Returns an expression that holds for the Ingresses of some classes.
pub fn has_class(classes: &BTreeSet<String>) -> String {
    let annotated = annotation(CLASS);
    let classes = json!(classes);
    format!("(has(object.spec.ingressClassName) ? object.spec.ingressClassName : {annotated}) in {classes}")
}

/// Returns the `matchConstraints` of a policy for the writes of some resources.
pub fn writes_of(group: &str, resources: &[&str]) -> Value {
    json!({"resourceRules": [
        {"apiGroups": [group], "apiVersions": ["*"], "operations": ["CREATE", "UPDATE"], "resources": resources}
    ]})
}

/// Narrows an expression to the writes that could open a route. So a stored one can still lose its finalizers.
fn opens(is_in_scope: &str) -> String {
    let is_changed = "oldObject == null || object.spec != oldObject.spec || object.metadata.?annotations != oldObject.metadata.?annotations";
    format!(
        "({is_in_scope}) && {} != '{CLOSED}' && ({is_changed})",
        annotation(BLOCKED_BY)
    )
}

fn has_host(hosts: &BTreeSet<String>, ends: &[String]) -> String {
    let is_below = ends.iter().map(|end| format!(" || rule.host.endsWith({})", json!(end)));
    let is_below = String::from_iter(is_below);
    let hosts = json!(hosts);
    format!(
        "!has(object.spec.rules) || object.spec.rules.size() == 0 || object.spec.rules.exists(rule, !has(rule.host) || rule.host == '' \
         || rule.host in {hosts}{is_below} || (rule.host.startsWith('*') && {hosts}.exists(host, host.endsWith(rule.host.substring(1)))))"
    )
}

fn has_gateway(classes: &BTreeSet<String>, names: &BTreeSet<String>) -> String {
    let classes = json!(classes);
    let names = json!(names);
    format!(
        "(has(object.spec.gatewayClassName) && object.spec.gatewayClassName in {classes}) \
         || (has(object.spec.parentRef) && object.spec.parentRef.name in {names}) \
         || (has(object.spec.parentRefs) && object.spec.parentRefs.exists(parent, parent.name in {names}))"
    )
}

fn has_block(ranges: &[IpNet]) -> String {
    let ranges = json!(Vec::from_iter(ranges.iter().map(ToString::to_string)));
    let overlaps = format!(
        "has(peer.ipBlock) && {ranges}.exists(pods, \
         (cidr(peer.ipBlock.cidr).containsCIDR(pods) || cidr(pods).containsCIDR(peer.ipBlock.cidr)) \
         && !peer.ipBlock.?except.orValue([]).exists(part, cidr(part).containsCIDR(pods)))"
    );
    let of = |rules: &str, peers: &str| {
        format!("object.spec.?{rules}.orValue([]).exists(rule, rule.?{peers}.orValue([]).exists(peer, {overlaps}))")
    };
    format!(
        "(oldObject == null || object.spec != oldObject.spec) && ({} || {})",
        of("ingress", "from"),
        of("egress", "to")
    )
}

impl Guard {
    /// Returns the guard's objects. Their name depends on their content, so a changed guard is created before the old one goes.
    pub fn manifests(&self) -> Vec<Value> {
        let ingresses = || writes_of("networking.k8s.io", &["ingresses"]);
        let (writes, is_refused) = match &self.scope {
            Scope::Classes(classes) => (ingresses(), opens(&has_class(classes))),
            Scope::Hosts { hosts, ends } => (ingresses(), opens(&has_host(hosts, ends))),
            Scope::Gateways { classes, names } => (writes_of(GATEWAY_API, &["*"]), opens(&has_gateway(classes, names))),
            Scope::Pods { namespace, selector } => {
                let mut writes = writes_of("", &["pods"]);
                writes[MatchResources::OBJECT_SELECTOR] = selector.clone();
                if !namespace.is_empty() {
                    writes[MatchResources::NAMESPACE_SELECTOR] =
                        json!({"matchLabels": {"kubernetes.io/metadata.name": namespace}});
                }
                let is_new = "oldObject == null || object.metadata.?labels != oldObject.metadata.?labels";
                (writes, is_new.to_owned())
            }
            Scope::Services(types) => {
                let is_new = "oldObject == null || oldObject.spec.type != object.spec.type";
                let is_refused = format!("object.spec.type in {} && ({is_new})", json!(types));
                (writes_of("", &["services"]), is_refused)
            }
            Scope::IpBlocks(ranges) => (writes_of("networking.k8s.io", &["networkpolicies"]), has_block(ranges)),
            Scope::Traffic { namespace, selector } => {
                let spec = json!({"podSelector": selector, "policyTypes": ["Ingress", "Egress"]});
                let mut metadata = self.metadata(&spec);
                metadata[ObjectMeta::NAMESPACE] = namespace.as_str().into();
                return vec![
                    json!({"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": metadata, "spec": spec}),
                ];
            }
        };

        let message = format!(
            "{} To release this, repeat `sampan import --apply` with --accept {}",
            self.message.replace(['\n', '\r'], " "),
            self.cause
        );
        let validation = json!({"expression": format!("!({is_refused})"), "message": message, "reason": "Forbidden"});
        let spec = json!({"failurePolicy": "Fail", "matchConstraints": writes, "validations": [validation]});
        let metadata = self.metadata(&spec);
        let binding = json!({"policyName": ObjectMeta::new(&metadata).name(), "validationActions": ["Deny"]});
        vec![
            json!({"apiVersion": ADMISSION, "kind": "ValidatingAdmissionPolicy", "metadata": metadata, "spec": spec}),
            json!({"apiVersion": ADMISSION, "kind": "ValidatingAdmissionPolicyBinding", "metadata": metadata, "spec": binding}),
        ]
    }

    fn metadata(&self, spec: &Value) -> Value {
        let mut hasher = DefaultHasher::new();
        (&self.cause, spec.to_string()).hash(&mut hasher);
        let name = format!("import-guard-{:016x}", hasher.finish());
        json!({"name": name, "labels": {LABEL: "true"}, "annotations": {CAUSE: self.cause}})
    }
}
