//! Rules of the seccomp profiles of a pod and its containers.
use crate::{Causes, Document, FieldValue, agent_level::require_on_nodes};
use sampan_api::ApiError;
use sampan_state::{Snapshot, features::Feature};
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

/// Checks that all agents can apply the profiles of a new pod.
pub(super) fn admit(pod: &Document, state: &Snapshot) -> Result<(), ApiError> {
    let has_file = || {
        profiles(&pod["spec"])
            .iter()
            .any(|(_, profile)| profile["type"] == "Localhost")
    };
    if pod.may_mention("spec", "Localhost") && has_file() {
        require_on_nodes(state, Feature::SeccompProfiles, "seccompProfile: Localhost")?;
    }
    Ok(())
}
