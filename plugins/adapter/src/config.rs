//! The policy's metadata, and the plugin's config, which takes precedence.
use crate::{host::cluster, scope::ResourceRule};
use label_selector::Selector;
use serde::Deserialize;
use serde_json::{Map, Value};

/// The names are those of a ClusterAdmissionPolicy's spec, where it has the field.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct Config {
    pub settings: Map<String, Value>,
    rules: Option<Vec<ResourceRule>>,
    mutating: Option<bool>,
    pub context_aware_resources: Option<Vec<Kind>>,
    host_capabilities: Option<Vec<String>>,
    pub namespace_selector: Selector,
    pub object_selector: Selector,
    pub entrypoint: Option<String>,
    pub input: Option<Input>,
}

/// What a policy in Rego gets as its `input`.
#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Input {
    /// The AdmissionReview.
    Review,
    /// The reviewed object, as with Conftest.
    Object,
}

impl Config {
    pub fn parse(json: &str) -> Result<Self, String> {
        serde_json::from_str(json).map_err(|error| format!("{error}; the policy's own settings go below \"settings\""))
    }
}

#[derive(Clone, Copy, Default, Deserialize, PartialEq)]
#[serde(rename_all = "kebab-case")]
pub enum Mode {
    #[default]
    KubewardenWapc,
    Wasi,
    Opa,
    Gatekeeper,
    /// A module of `opa build` without Kubewarden's metadata.
    Rego,
}

#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct Kind {
    pub api_version: String,
    pub kind: String,
}

impl From<&Kind> for cluster::Kind {
    fn from(kind: &Kind) -> Self {
        let Kind { api_version, kind } = kind.clone();
        cluster::Kind { api_version, kind }
    }
}

/// Kubewarden's metadata, as the linker has completed it.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Metadata {
    pub execution_mode: Mode,
    pub annotations: Map<String, Value>,
    pub rules: Vec<ResourceRule>,
    pub mutating: bool,
    pub context_aware_resources: Vec<Kind>,
    pub host_capabilities: Vec<String>,
    /// The data of OPA's bundle.
    pub data: Map<String, Value>,
    /// The keys of `data` for objects of the cluster that are among the strings of a policy in Rego.
    pub cluster_keys: Vec<String>,
    /// The Rego policy seems to expect the object itself as its `input`.
    pub expects_object: bool,
}

impl Metadata {
    /// Reads the metadata, with the fields of the config in place of its own.
    pub fn parse(json: &[u8], config: &Config) -> Result<Self, String> {
        let own: Metadata = serde_json::from_str(&String::from_utf8_lossy(json))
            .map_err(|error| format!("the policy's metadata is invalid: {error}"))?;
        Ok(Metadata {
            rules: config.rules.clone().unwrap_or(own.rules),
            mutating: config.mutating.unwrap_or(own.mutating),
            context_aware_resources: config
                .context_aware_resources
                .clone()
                .unwrap_or(own.context_aware_resources),
            host_capabilities: config.host_capabilities.clone().unwrap_or(own.host_capabilities),
            ..own
        })
    }

    /// Returns what the plugin needs grants for.
    pub fn reads(&self) -> Vec<String> {
        let kinds = self.context_aware_resources.iter();
        let mut reads = Vec::from_iter(kinds.map(|kind| format!("{}/{}", kind.api_version, kind.kind)));
        let reviews_access = |name: &String| name == "kubernetes/can_i" || name == "kubernetes/*";
        if self.host_capabilities.iter().any(reviews_access) {
            reads.push("subjectaccessreviews.authorization.k8s.io".to_owned());
        }
        reads
    }
}
