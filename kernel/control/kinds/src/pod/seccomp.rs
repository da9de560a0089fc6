//! Rules of the seccomp profiles of a pod and its containers.
use crate::{Causes, FieldValue};
use serde_json::Value;

/// Returns the profiles of a pod's spec, each with the position of its owner in the spec.
fn profiles(spec: &Value) -> Vec<(String, &Value)> {
    fn of(owner: &Value) -> Option<&Value> {
        owner["securityContext"].get("seccompProfile")
    }
    let mut found = Vec::from_iter(of(spec).map(|profile| (String::new(), profile)));
    for list in ["containers", "initContainers", "ephemeralContainers"] {
        for (at, container) in spec[list].indexed() {
            found.extend(of(container).map(|profile| (format!(".{list}[{at}]"), profile)));
        }
    }
    found
}

pub(super) fn validate(path: &str, spec: &Value, causes: &mut Causes) {
    for (owner, profile) in profiles(spec) {
        let field = format!("{path}{owner}.securityContext.seccompProfile.localhostProfile");
        let file = profile["localhostProfile"].text();
        if file.is_empty() == (profile["type"] == "Localhost") {
            causes.add(field, "must be set if the type is Localhost, and only then");
        } else if file.starts_with('/') || file.split('/').any(|part| part == "..") {
            causes.add(field, "must be a relative path without '..'");
        }
    }
}
