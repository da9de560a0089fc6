//! Validates APIServices, and describes them for discovery. `sampan-server` calls the extension servers that they name.
use bytes::Bytes;
use parking_lot::Mutex;
use sampan_api::{
    ApiError, Key, Object, Selection, is_name, kinds, pod_model::conditions, rpc, views::APIServiceCondition,
};
use sampan_custom::schema::report::Report;
use sampan_kinds::validate;
use sampan_state::Snapshot;
use sampan_webhooks::{ClientConfig, ServiceReference};
use serde::Deserialize;
use serde_json::json;
use std::collections::HashMap;

pub const RESOURCE: &str = "apiservices.apiregistration.k8s.io";

/// The condition that says whether an extension server answers.
pub const AVAILABLE: &str = "Available";

/// The only built-in group that an extension server may take over. The servers answer while it is not available.
pub const METRICS: &str = "metrics.k8s.io";

/// The versions that the gateway translates to others.
const TRANSLATED: [&str; 2] = ["events.k8s.io/v1", "autoscaling/v1"];

/// The spec of an APIService.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ApiServiceSpec {
    group: String,
    version: String,
    group_priority_minimum: i32,
    version_priority: i32,
    /// `None` for a local APIService.
    pub service: Option<ServiceReference>,
    ca_bundle: Option<String>,
    #[serde(rename = "insecureSkipTLSVerify")]
    is_unverified: Option<bool>,
}

impl ApiServiceSpec {
    pub fn of(object: &Object) -> Self {
        object.field("spec").unwrap_or_default()
    }

    pub fn api_version(&self) -> String {
        match self.group.as_str() {
            "" => self.version.clone(),
            group => format!("{group}/{}", self.version),
        }
    }

    pub fn client_config(&self) -> ClientConfig {
        ClientConfig {
            url: None,
            service: self.service.clone(),
            ca_bundle: self.ca_bundle.clone(),
            is_extension: true,
            is_unverified: self.is_unverified == Some(true),
        }
    }
}

/// Returns the built-in group versions, some of them repeatedly.
pub fn built_in() -> impl Iterator<Item = &'static str> {
    kinds::all().iter().map(|kind| kind.api_version).chain(TRANSLATED)
}

/// Returns the key of the APIService for a group version.
pub fn key_of(api_version: &str) -> Key {
    let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
    Key::new(RESOURCE, "", &format!("{version}.{group}"))
}

pub fn is_available(object: &Object) -> bool {
    let status = object.field_value("status");
    conditions::find(&status, AVAILABLE).is_some_and(|found| APIServiceCondition::new(found).status() == "True")
}

/// The APIResourceLists of the extension servers that answer this server, by the uid of their APIService.
#[derive(Default)]
pub struct ExtensionResources(pub Mutex<HashMap<String, Bytes>>);

impl ExtensionResources {
    /// Describes the APIService of a group version for discovery, or all APIServices if `api_version` is empty.
    pub fn describe(&self, api_version: &str, state: &Snapshot) -> Vec<rpc::ApiService> {
        let describe = |object: &Object| {
            let spec = ApiServiceSpec::of(object);
            let mut resources = None;
            if spec.service.is_some() && is_available(object) {
                resources = self.0.lock().get(&object.metadata.uid).cloned();
            }
            rpc::ApiService {
                api_version: spec.api_version(),
                group_priority: spec.group_priority_minimum,
                version_priority: spec.version_priority,
                is_extension: spec.service.is_some() && (spec.group != METRICS || resources.is_some()),
                resources: resources.unwrap_or_default(),
            }
        };
        if !api_version.is_empty() {
            return Vec::from_iter(state.get(&key_of(api_version)).as_deref().map(describe));
        }
        let all = Selection::of(RESOURCE);
        state.list(&all).map(|(_, object)| describe(&object)).collect()
    }
}

/// Validates an APIService.
///
/// # Errors
/// `Invalid`, with each wrong field.
pub fn check(next: &Object) -> Result<(), ApiError> {
    let spec = ApiServiceSpec::of(next);
    let mut report = Report::default();

    let group = spec.group.as_str();
    let version = spec.version.as_str();
    if next.metadata.name != format!("{version}.{group}") {
        let detail = format!("must be `spec.version+\".\"+spec.group`: \"{version}.{group}\"");
        report.invalid("metadata.name", &json!(next.metadata.name), detail);
    }
    if !is_name(group) && (group, version) != ("", "v1") {
        report.invalid("spec.group", &json!(group), "must be a domain such as example.com");
    }
    if !is_name(version) || version.contains('.') || !version.starts_with(|first: char| first.is_ascii_lowercase()) {
        report.invalid("spec.version", &json!(version), "must be a DNS-1035 label such as v1");
    }

    for (field, priority, most) in [
        ("spec.groupPriorityMinimum", spec.group_priority_minimum, 20_000),
        ("spec.versionPriority", spec.version_priority, 1000),
    ] {
        if !(1..=most).contains(&priority) {
            report.invalid(field, &json!(priority), format_args!("must be between 1 and {most}"));
        }
    }

    let config = spec.client_config();
    let has_bundle = spec.ca_bundle.as_ref().is_some_and(|bundle| !bundle.is_empty());
    if spec.service.is_some() {
        config.check("spec", &mut report.causes);
        if group != METRICS && built_in().any(|known| known == spec.api_version()) {
            report.forbidden(
                "spec.service",
                "this version is built in: use a group or a version of your own",
            );
        }
        if has_bundle && config.is_unverified {
            report.invalid(
                "spec.insecureSkipTLSVerify",
                &json!(true),
                "may not be true if caBundle is present",
            );
        }
    } else if has_bundle || config.is_unverified {
        report.required(
            "spec.service",
            "local APIServices may have neither caBundle nor insecureSkipTLSVerify",
        );
    }
    validate::conclude(next, report.causes)
}
