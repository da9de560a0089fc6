//! Rules of the requests and limits of a whole pod.
use super::{lists::requests_and_limits, validation::quantities};
use crate::Causes;
use sampan_api::{pod_model::pod_level, views::PodSpec};

/// Checks the `resources` of a pod's spec; `path` is its position in the object.
pub(super) fn validate(path: &str, spec: PodSpec<'_>, causes: &mut Causes) {
    quantities(format_args!("{path}"), spec.resources(), causes);

    for (list, amounts) in requests_and_limits(spec.resources()) {
        for name in amounts.keys().filter(|name| !pod_level::is_supported(name)) {
            let message =
                format!("Unsupported value: \"{name}\": a pod has cpu, memory and hugepages-*; set it in a container");
            causes.add(format!("{path}.resources.{list}[{name}]"), message);
        }
    }

    for (field, message) in pod_level::conflicts(spec.json()) {
        causes.add(format!("{path}.{field}"), message);
    }
}
