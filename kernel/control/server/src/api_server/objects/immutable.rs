//! Validates updates of immutable fields.
use sampan_api::{ApiError, Cause, Object};
use serde_json::Value;

/// Kinds with fields that never change, and the paths of those.
const FIXED: &[(&str, &[&str])] = &[
    ("CSIDriver", &["spec.attachRequired", "spec.volumeLifecycleModes"]),
    ("CSIStorageCapacity", &["nodeTopology", "storageClassName"]),
    ("IPAddress", &["spec.parentRef"]),
    ("ResourceClaim", &["spec"]),
    ("ResourceClaimTemplate", &["spec"]),
    ("ResourceSlice", &["spec.driver", "spec.nodeName", "spec.pool.name"]),
    ("RuntimeClass", &["handler"]),
    ("ServiceCIDR", &["spec.cidrs"]),
    ("VolumeAttachment", &["spec"]),
];

/// Checks that an update changes no immutable field.
///
/// # Errors
/// `Invalid`, with each immutable field that differs.
pub fn changed(stored: &Object, next: &Object) -> Result<(), ApiError> {
    let mut causes = Vec::new();
    let mut fixed = |field: &str, why: &str| {
        causes.push(Cause {
            field: field.to_owned(),
            message: format!("field is immutable{why}"),
        });
    };
    let spec = |object: &Object| object.field_value("spec");
    match stored.kind.as_str() {
        "Deployment" | "ReplicaSet" | "DaemonSet" if spec(stored)["selector"] != spec(next)["selector"] => {
            fixed("spec.selector", ": delete the object and create it again");
        }
        "StatefulSet" => stateful_set(&spec(stored), &spec(next), &mut fixed),
        "ControllerRevision" if stored.field_value("data") != next.field_value("data") => fixed("data", ""),
        "Job" => job(&spec(stored), &spec(next), &mut fixed),
        "Service" => service(&spec(stored), &spec(next), &mut fixed),
        "IngressClass" if spec(stored)["controller"] != spec(next)["controller"] => {
            fixed("spec.controller", ": delete the object and create it again");
        }
        "RoleBinding" | "ClusterRoleBinding" if stored.field_value("roleRef") != next.field_value("roleRef") => {
            fixed(
                "roleRef",
                ": cannot change roleRef; delete the binding and create it again",
            );
        }
        "PriorityClass" => {
            if stored.field_value("value") != next.field_value("value") {
                fixed("value", ": may not be changed in an update");
            }
            if preemption(stored) != preemption(next) {
                fixed("preemptionPolicy", "");
            }
        }
        "Pod" => {
            let (before, after) = (spec(stored), spec(next));
            pod(&before, &after, &mut fixed);
            // The Kubernetes API records managers. Clients of gRPC could always change a pod without a node.
            if !is_bound(&before) && !stored.metadata.managed_fields.is_empty() {
                unbound_pod(&before, &after, &mut fixed);
            }
        }
        "Secret" | "ConfigMap" if stored.field_value("immutable") == true => {
            for field in ["data", "binaryData", "immutable"] {
                if stored.field_value(field) != next.field_value(field) {
                    fixed(field, " when `immutable` is set");
                }
            }
        }
        _ => {}
    }
    let paths = FIXED.iter().filter(|(kind, _)| *kind == stored.kind);
    for path in paths.flat_map(|(_, paths)| paths.iter()) {
        let [before, after] = [stored, next].map(|object| super::custom::value_at(object, &format!(".{path}")));
        if before != after {
            fixed(path, ": delete the object and create it again");
        }
    }
    if stored.kind == "Secret" && stored.field_value("type") != next.field_value("type") {
        fixed("type", "");
    }
    if causes.is_empty() {
        return Ok(());
    }
    Err(ApiError::invalid(
        format!("{} \"{}\" is invalid", stored.kind, stored.metadata.name),
        causes,
    ))
}

fn stateful_set(stored: &Value, next: &Value, fixed: &mut impl FnMut(&str, &str)) {
    for field in ["selector", "serviceName", "podManagementPolicy"] {
        if stored[field] != next[field] {
            let why = ": delete the set with --cascade=orphan, which keeps its pods, and create it again";
            fixed(&format!("spec.{field}"), why);
        }
    }
    let [had, has] = [stored, next].map(|spec| {
        let templates = spec["volumeClaimTemplates"].as_array().into_iter().flatten();
        Vec::from_iter(templates.map(|template| &template["metadata"]["name"]))
    });
    let has_partition = next["updateStrategy"]["rollingUpdate"]["partition"].as_i64() > Some(0);
    if has_partition && had.iter().any(|name| !has.contains(name)) {
        let why = ": pods below the partition may mount the removed template; set the partition to 0";
        fixed("spec.volumeClaimTemplates", why);
    }
}

fn job(stored: &Value, next: &Value, fixed: &mut impl FnMut(&str, &str)) {
    const AGAIN: &str = ": delete the job and create it again";
    for field in [
        "selector",
        "template",
        "completionMode",
        "podFailurePolicy",
        "backoffLimitPerIndex",
        "successPolicy",
        "managedBy",
    ] {
        if stored[field] != next[field] {
            fixed(&format!("spec.{field}"), AGAIN);
        }
    }
    if (stored["manualSelector"] == true) != (next["manualSelector"] == true) {
        fixed("spec.manualSelector", AGAIN);
    }
    if stored["completions"] == next["completions"] {
        return;
    }
    if next["completionMode"] != "Indexed" {
        fixed("spec.completions", AGAIN);
    } else if next["completions"].as_i64() != Some(next["parallelism"].as_i64().unwrap_or(1)) {
        let why = ", unless parallelism becomes the same number: change both, or delete the job and create it again";
        fixed("spec.completions", why);
    }
}

/// Checks an update of a Service. It may change between ExternalName and a cluster IP, but clients know an address once it
/// is assigned.
fn service(stored: &Value, next: &Value, fixed: &mut impl FnMut(&str, &str)) {
    const AGAIN: &str = ": delete the Service and create it again";
    let has_address = |spec: &Value| spec["clusterIP"].as_str().is_some_and(|address| !address.is_empty());
    if has_address(stored) && has_address(next) && stored["clusterIP"] != next["clusterIP"] {
        fixed("spec.clusterIP", AGAIN);
    }
    // The address of a second family may be added and removed.
    let second = |spec: &Value| spec["clusterIPs"][1].as_str().map(str::to_owned);
    if let (Some(stored), Some(next)) = (second(stored), second(next))
        && stored != next
    {
        fixed("spec.clusterIPs[1]", AGAIN);
    }
    // The load balancer of the former class would not release the Service.
    let is_balanced = |spec: &Value| spec["type"] == "LoadBalancer";
    if is_balanced(stored) && is_balanced(next) && stored["loadBalancerClass"] != next["loadBalancerClass"] {
        fixed(
            "spec.loadBalancerClass",
            ": change the type first, or delete the Service and create it again",
        );
    }
}

/// Returns the preemption policy of a PriorityClass, or the default.
fn preemption(class: &Object) -> Value {
    match class.field_value("preemptionPolicy") {
        Value::Null => sampan_state::priority::PREEMPTS.into(),
        said => said,
    }
}

/// Checks an update of a pod. Once it is bound, only images, the deadline and additional tolerations may change.
fn pod(stored: &Value, next: &Value, fixed: &mut impl FnMut(&str, &str)) {
    if stored["nodeName"] != next["nodeName"] {
        return fixed("spec.nodeName", ": it is only set by a binding");
    }
    for field in ["priority", "priorityClassName", "preemptionPolicy"] {
        if stored[field] != next[field] {
            fixed(
                &format!("spec.{field}"),
                ": it is set from the PriorityClass when the pod is created",
            );
        }
    }
    if stored["runtimeClassName"] != next["runtimeClassName"] {
        return fixed("spec.runtimeClassName", ": delete the pod and create it again");
    }
    if stored["runtimeClassName"].is_string() && stored["overhead"] != next["overhead"] {
        return fixed(
            "spec.overhead",
            ": it is set from the RuntimeClass when the pod is created",
        );
    }
    let gates = |spec: &Value| spec["schedulingGates"].as_array().cloned().unwrap_or_default();
    let were = gates(stored);
    if gates(next).iter().any(|gate| !were.contains(gate)) {
        fixed("spec.schedulingGates", ": only deletion is allowed");
    }
    if !is_bound(stored) {
        return;
    }
    let tolerations = |spec: &Value| {
        let mut list = spec["tolerations"].as_array().cloned().unwrap_or_default();
        for toleration in list.iter_mut().filter_map(Value::as_object_mut) {
            toleration.remove("tolerationSeconds");
        }
        list
    };
    let now = tolerations(next);
    if tolerations(stored).iter().any(|toleration| !now.contains(toleration)) {
        fixed(
            "spec.tolerations",
            ": tolerations can only be added, and only their tolerationSeconds can change",
        );
    }
    let (stored, next) = (comparable(stored), comparable(next));
    let names = stored
        .keys()
        .chain(next.keys())
        .collect::<std::collections::BTreeSet<_>>();
    for name in names {
        if stored.get(name) != next.get(name) {
            fixed(
                &format!("spec.{name}"),
                ": only images, activeDeadlineSeconds and additional tolerations of a bound pod can change, and \
                 resources through the subresource resize",
            );
        }
    }
}

fn is_bound(spec: &Value) -> bool {
    spec["nodeName"].as_str().is_some_and(|name| !name.is_empty())
}

/// Checks an update of a pod without a node, which may change all but the resources of its containers.
fn unbound_pod(stored: &Value, next: &Value, fixed: &mut impl FnMut(&str, &str)) {
    for list in ["containers", "initContainers"] {
        let [before, after] = [stored, next].map(|spec| spec[list].as_array().into_iter().flatten());
        for (at, (old, new)) in before.zip(after).enumerate() {
            if old["name"] == new["name"] && old["resources"] != new["resources"] {
                fixed(&format!("spec.{list}[{at}].resources"), ": use the subresource resize");
            }
        }
    }
}

/// Returns the spec without the fields that may change.
fn comparable(spec: &Value) -> serde_json::Map<String, Value> {
    let mut spec = spec.as_object().cloned().unwrap_or_default();
    spec.remove("tolerations");
    spec.remove("ephemeralContainers");
    spec.remove("activeDeadlineSeconds");
    for name in ["priority", "priorityClassName", "preemptionPolicy", "schedulingGates"] {
        spec.remove(name);
    }
    for list in ["containers", "initContainers"] {
        for container in spec.get_mut(list).and_then(Value::as_array_mut).into_iter().flatten() {
            if let Some(container) = container.as_object_mut() {
                container.remove("image");
            }
        }
    }
    spec
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn fields(kind: &str, stored: &Value, next: &Value) -> Vec<String> {
        let object = |value: &Value| {
            let mut value = value.clone();
            value["apiVersion"] = "v1".into();
            value["kind"] = kind.into();
            Object::from_value(&value).unwrap()
        };
        let result = changed(&object(stored), &object(next));
        result
            .err()
            .into_iter()
            .flat_map(|error| error.causes)
            .map(|cause| cause.field)
            .collect()
    }

    #[test]
    fn a_service_keeps_its_address() {
        let at = |address: Option<&str>| json!({"spec": {"clusterIP": address}});
        let (a, b) = (at(Some("10.96.0.9")), at(Some("10.96.0.10")));
        assert_eq!(fields("Service", &a, &b), ["spec.clusterIP"]);
        assert_eq!(fields("Service", &a, &at(Some("None"))), ["spec.clusterIP"]);
        for (stored, next) in [(&a, &a), (&a, &at(None)), (&at(None), &b)] {
            assert!(fields("Service", stored, next).is_empty());
        }
    }

    #[test]
    fn selectors_and_templates_stay() {
        let (a, b) = (
            json!({"spec": {"selector": 1, "template": 1}}),
            json!({"spec": {"selector": 2, "template": 2}}),
        );
        assert_eq!(fields("Deployment", &a, &b), ["spec.selector"]);
        assert_eq!(fields("Job", &a, &b), ["spec.selector", "spec.template"]);
        assert!(fields("Service", &a, &b).is_empty());
        let class = |name: &str| json!({"spec": {"controller": name, "parameters": name}});
        assert_eq!(fields("IngressClass", &class("a"), &class("b")), ["spec.controller"]);
    }

    #[test]
    fn a_job_keeps_what_its_pods_were_counted_by() {
        let job = |more: Value| json!({ "spec": more });
        for field in ["podFailurePolicy", "backoffLimitPerIndex", "successPolicy", "managedBy"] {
            let (a, b) = (job(json!({ field: 1 })), job(json!({ field: 2 })));
            assert_eq!(fields("Job", &a, &b), [format!("spec.{field}")]);
            assert_eq!(fields("Job", &a, &job(json!({}))), [format!("spec.{field}")]);
        }
        assert!(fields("Job", &job(json!({"parallelism": 1})), &job(json!({"parallelism": 2}))).is_empty());
        let of = |mode: &str, completions: i64, parallelism: i64| {
            job(json!({"completionMode": mode, "completions": completions, "parallelism": parallelism}))
        };
        assert_eq!(
            fields("Job", &of("NonIndexed", 2, 2), &of("NonIndexed", 3, 3)),
            ["spec.completions"]
        );
        // An indexed Job is elastic if both change together.
        assert!(fields("Job", &of("Indexed", 2, 2), &of("Indexed", 3, 3)).is_empty());
        assert!(fields("Job", &of("Indexed", 5, 2), &of("Indexed", 5, 3)).is_empty());
        assert_eq!(
            fields("Job", &of("Indexed", 2, 2), &of("Indexed", 3, 2)),
            ["spec.completions"]
        );
    }

    #[test]
    fn a_load_balancer_keeps_its_class() {
        let of = |kind: &str, class: Value| json!({"spec": {"type": kind, "loadBalancerClass": class}});
        let (a, b) = (
            of("LoadBalancer", json!("a.example/a")),
            of("LoadBalancer", json!("b.example/b")),
        );
        assert!(fields("Service", &a, &a).is_empty());
        assert_eq!(fields("Service", &a, &b), ["spec.loadBalancerClass"]);
        assert_eq!(
            fields("Service", &a, &of("LoadBalancer", Value::Null)),
            ["spec.loadBalancerClass"]
        );
        let other = of("ClusterIP", Value::Null);
        assert!(fields("Service", &a, &other).is_empty() && fields("Service", &other, &b).is_empty());
    }

    #[test]
    fn a_bound_pod_changes_little() {
        let pod = |node: &str, image: &str, args: &str| json!({"spec": {"nodeName": node, "containers": [{"name": "a", "image": image, "args": [args]}]}});
        assert!(fields("Pod", &pod("n", "1", "x"), &pod("n", "2", "x")).is_empty());
        assert!(fields("Pod", &pod("", "1", "x"), &pod("", "1", "y")).is_empty());
        assert_eq!(
            fields("Pod", &pod("n", "1", "x"), &pod("n", "1", "y")),
            ["spec.containers"]
        );
        assert_eq!(
            fields("Pod", &pod("", "1", "x"), &pod("n", "1", "x")),
            ["spec.nodeName"]
        );
        let tolerant = |list: Value| json!({"spec": {"nodeName": "n", "tolerations": list}});
        assert!(fields("Pod", &tolerant(json!([1])), &tolerant(json!([1, 2]))).is_empty());
        assert_eq!(
            fields("Pod", &tolerant(json!([1])), &tolerant(json!([2]))),
            ["spec.tolerations"]
        );
    }

    #[test]
    fn a_pod_keeps_its_priority_and_gets_no_more_gates() {
        let pod = |priority: i32, gates: &[&str]| json!({"spec": {"priority": priority, "schedulingGates": gates}});
        assert!(fields("Pod", &pod(1, &["a", "b"]), &pod(1, &["b"])).is_empty());
        assert_eq!(fields("Pod", &pod(1, &[]), &pod(2, &[])), ["spec.priority"]);
        assert_eq!(
            fields("Pod", &pod(1, &["a"]), &pod(1, &["b"])),
            ["spec.schedulingGates"]
        );
        let class =
            |value: i32, policy: Value| json!({"value": value, "preemptionPolicy": policy, "description": value});
        assert_eq!(
            fields("PriorityClass", &class(1, json!(null)), &class(2, json!("Never"))),
            ["value", "preemptionPolicy"]
        );
        assert!(
            fields(
                "PriorityClass",
                &class(1, json!(null)),
                &class(1, json!("PreemptLowerPriority"))
            )
            .is_empty()
        );
    }

    #[test]
    fn an_object_marked_immutable_cannot_be_changed() {
        let data = |value: &str, immutable: bool| json!({"immutable": immutable, "data": {"a": value}});
        assert!(fields("ConfigMap", &data("1", false), &data("2", false)).is_empty());
        assert_eq!(fields("ConfigMap", &data("1", true), &data("2", true)), ["data"]);
        assert_eq!(fields("Secret", &data("1", true), &data("1", false)), ["immutable"]);
    }
}
