//! The PodSecurityConfiguration. Kubernetes has it in a file of each server; as an object it is the same on all.
use crate::{Causes, Document, FieldValue, Strategy};
use sampan_api::{
    Key,
    views::{PodSecurityConfiguration, PodSecurityDefaults},
};
use sampan_printers::columns::{AGE, NAME, standard};
use serde_json::Value;

const ONLY_NAME: &str = "default";

/// The namespaces of Sampan's own workloads, with the levels that these do not meet.
const OWN_WORKLOADS: [(&str, &str, &[&str]); 2] = [
    ("kube-system", "the log shipper", &["baseline", "restricted"]),
    ("sampan-federation", "a federation's workers", &["restricted"]),
];

pub(crate) const CONFIGURATION: Strategy = Strategy {
    kinds: &["PodSecurityConfiguration"],
    validate,
    warn,
    columns: &[
        NAME,
        standard("ENFORCE", |o, _| defaults(o).enforce().to_owned()),
        standard("WARN", |o, _| defaults(o).warn().to_owned()),
        standard("AUDIT", |o, _| defaults(o).audit().to_owned()),
        AGE,
    ],
    ..Strategy::DEFAULT
};

fn defaults(configuration: &Value) -> PodSecurityDefaults<'_> {
    PodSecurityConfiguration::new(configuration).defaults()
}

/// Returns the key of the one configuration.
pub fn key() -> Key {
    Key::new("podsecurityconfigurations.sampan.dev", "", ONLY_NAME)
}

/// Returns whether a text names a version of the Pod Security Standards.
pub fn is_version(text: &str) -> bool {
    text == "latest"
        || text
            .strip_prefix("v1.")
            .is_some_and(|minor| minor.parse::<u32>().is_ok())
}

fn validate(object: &Document, causes: &mut Causes) {
    if object.metadata.name != ONLY_NAME {
        causes.add("metadata.name", "must be \"default\": a cluster has one configuration");
    }

    let defaults = object.get(PodSecurityConfiguration::DEFAULTS);
    for (field, version) in [
        (PodSecurityDefaults::ENFORCE_VERSION, defaults.enforce_version()),
        (PodSecurityDefaults::WARN_VERSION, defaults.warn_version()),
        (PodSecurityDefaults::AUDIT_VERSION, defaults.audit_version()),
    ] {
        if !version.is_empty() && !is_version(version) {
            causes.add(format_args!("defaults.{field}"), "must be \"latest\" or \"v1.x\"");
        }
    }

    let exemptions = object.get(PodSecurityConfiguration::EXEMPTIONS);
    for (at, name) in exemptions.namespaces().json().indexed() {
        causes.required_dns_label(format_args!("exemptions.namespaces[{at}]"), name);
    }
    for (at, name) in exemptions.runtime_classes().json().indexed() {
        causes.required_name(format_args!("exemptions.runtimeClasses[{at}]"), name);
    }
}

fn warn(object: &Document, warnings: &mut Vec<String>) {
    let level = object.get(PodSecurityConfiguration::DEFAULTS).enforce();
    let exempt = object.get(PodSecurityConfiguration::EXEMPTIONS).namespaces();

    for (namespace, workload, unmet) in OWN_WORKLOADS {
        if unmet.contains(&level) && !exempt.contains(namespace) {
            warnings.push(format!("the level {level} refuses new pods of {workload}: if you need them, add {namespace} to exemptions.namespaces"));
        }
    }
}
