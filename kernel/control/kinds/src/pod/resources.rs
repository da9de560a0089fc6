//! Rules of the requests and limits of a whole pod.
use super::validation::quantities;
use crate::{Causes, FieldValue};
use sampan_api::pod_model::pod_level;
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
