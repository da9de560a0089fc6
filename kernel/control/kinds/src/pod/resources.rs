//! Rules of the requests and limits of a whole pod.
use super::validation::quantities;
use crate::{Causes, Document, FieldValue, agent_level::require_on_nodes};
use sampan_api::{ApiError, pod_model::pod_level};
use sampan_state::{Snapshot, features::Feature};
use serde_json::Value;

/// Checks the `resources` of a pod's spec; `path` is its position in the object.
pub(super) fn validate(path: &str, spec: &Value, causes: &mut Causes) {
    quantities(format_args!("{path}"), &spec["resources"], causes);
    for list in ["requests", "limits"] {
        for (name, _) in spec["resources"][list]
            .entries()
            .filter(|(name, _)| !pod_level::is_supported(name))
        {
            let message =
                format!("Unsupported value: \"{name}\": a pod has cpu, memory and hugepages-*; set it in a container");
            causes.add(format!("{path}.resources.{list}[{name}]"), message);
        }
    }
    for (field, message) in pod_level::conflicts(spec) {
        causes.add(format!("{path}.{field}"), message);
    }
}

/// Checks that all agents enforce the resources that a pod gains.
///
/// # Errors
/// As [`require_on_nodes`].
pub(super) fn admit(stored: Option<&Document>, pod: &Document, state: &Snapshot) -> Result<(), ApiError> {
    let is_set = |pod: &Document| pod_level::is_set(&pod["spec"]);
    if is_set(pod) && !stored.is_some_and(is_set) {
        require_on_nodes(state, Feature::PodResources, "spec.resources")?;
    }
    Ok(())
}
