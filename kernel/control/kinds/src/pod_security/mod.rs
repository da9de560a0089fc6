//! The PodSecurityConfiguration. Kubernetes has it in a file of each server; as an object it is the same on all.
use crate::{Causes, Document, FieldValue, Strategy};
use sampan_api::Key;
use sampan_printers::columns::{AGE, NAME, standard};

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
        standard("ENFORCE", |o, _| o["defaults"]["enforce"].text().to_owned()),
        standard("WARN", |o, _| o["defaults"]["warn"].text().to_owned()),
        standard("AUDIT", |o, _| o["defaults"]["audit"].text().to_owned()),
        AGE,
    ],
    ..Strategy::DEFAULT
};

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
    for mode in ["enforce", "warn", "audit"] {
        let version = object["defaults"][format!("{mode}-version")].text();
        if !version.is_empty() && !is_version(version) {
            causes.add(
                format_args!("defaults.{mode}-version"),
                "must be \"latest\" or \"v1.x\"",
            );
        }
    }
    for (at, name) in object["exemptions"]["namespaces"].indexed() {
        causes.required_dns_label(format_args!("exemptions.namespaces[{at}]"), name);
    }
    for (at, name) in object["exemptions"]["runtimeClasses"].indexed() {
        causes.required_name(format_args!("exemptions.runtimeClasses[{at}]"), name);
    }
}

fn warn(object: &Document, warnings: &mut Vec<String>) {
    let (level, exempt) = (
        object["defaults"]["enforce"].text(),
        object["exemptions"]["namespaces"].items(),
    );
    for (namespace, workload, unmet) in OWN_WORKLOADS {
        if unmet.contains(&level) && !exempt.iter().any(|name| name == namespace) {
            warnings.push(format!("the level {level} refuses new pods of {workload}: if you need them, add {namespace} to exemptions.namespaces"));
        }
    }
}
