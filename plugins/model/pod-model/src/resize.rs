//! The requests of a pod whose resize is not complete.
use crate::pod_level::{REQUESTS, amount, amounts};
use object_views::{Container, ContainerStatus, PodSpec, PodStatus};
use serde_json::Value;

/// Raises the requests of a spec to those that still apply by its status, and returns whether there were any.
///
/// ```
/// use serde_json::json;
///
/// let sized = |cpu, memory| json!([{"name": "c", "resources": {"requests": {"cpu": cpu, "memory": memory}}}]);
/// let mut spec = json!({"containers": sized("2", "1Gi")});
/// assert!(pod_model::resize::include_applied(&mut spec, &json!({"containerStatuses": sized("1", "3Gi")})));
/// assert_eq!(spec["containers"], sized("2", "3Gi"));
/// ```
pub fn include_applied(spec: &mut Value, status: &Value) -> bool {
    let mut is_raised = raise(spec, status);

    let status = PodStatus::new(status);
    for (list, statuses) in [
        (PodSpec::CONTAINERS, status.container_statuses()),
        (PodSpec::INIT_CONTAINERS, status.init_container_statuses()),
    ] {
        for container in spec
            .get_mut(list.name)
            .and_then(Value::as_array_mut)
            .into_iter()
            .flatten()
        {
            let mut statuses = statuses.as_slice().iter();
            if let Some(applied) = statuses.find(|one| one[ContainerStatus::NAME] == container[Container::NAME]) {
                is_raised |= raise(container, applied);
            }
        }
    }
    is_raised
}

fn raise(wanted: &mut Value, applied: &Value) -> bool {
    let mut is_raised = false;
    for name in ["cpu", "memory"] {
        if amount(wanted, REQUESTS, name).is_some_and(|own| amount(applied, REQUESTS, name) > Some(own)) {
            wanted[Container::RESOURCES][REQUESTS][name] = amounts(applied, REQUESTS)[name].clone();
            is_raised = true;
        }
    }
    is_raised
}
