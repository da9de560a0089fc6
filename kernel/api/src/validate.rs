//! Validation of manifests: known kinds, types and rules.
use crate::{ApiError, Cause, KindInfo, Object, Reason, kinds, rpc::FieldValidation, schema};
use serde_json::Value;

mod addresses;
pub mod autoscaling;
mod config;
mod containers;
mod cron_jobs;
mod csi;
mod devices;
mod endpoints;
mod ephemeral;
mod hosts;
mod ingress;
mod jobs;
mod limits;
mod names;
mod network;
mod pods;
mod rbac;
mod runtime_classes;
pub mod scheduling;
mod services;
mod sets;
mod storage;
mod sysctls;
mod volumes;
mod workloads;

pub use names::is_name;
use names::{MAX_LABEL_BYTES, bad_name, is_label_text};

/// Kinds whose labels controllers copy from stored templates. Such a template may predate the validation of labels.
const LABELLED_BY_TEMPLATES: [&str; 2] = ["Pod", "ReplicaSet"];

/// Kinds whose names, as those of roles, only have to be a segment of a path.
const FREELY_NAMED: [&str; 3] = ["APIService", "CertificateSigningRequest", "IPAddress"];

/// Parses and validates a manifest. Returns warnings about accepted but suspicious fields.
///
/// # Errors
/// `BadRequest` for an unknown kind, `Invalid` with every wrong field and what is expected.
pub fn manifest(json: &[u8]) -> Result<(Object, Vec<String>), ApiError> {
    let object = Object::from_json(json)?;
    let warnings = object_of(&object, json, FieldValidation::Warn)?;
    Ok((object, warnings))
}

/// As [`manifest`], for an object that was parsed from this JSON. `unknown` says whether unknown fields are ignored,
/// result in warnings, or are refused. Unsupported fields are only accepted if unknown ones are ignored.
///
/// # Errors
/// As [`manifest`], and `BadRequest` with every unknown field if they are refused.
pub fn object_of(object: &Object, json: &[u8], unknown: FieldValidation) -> Result<Vec<String>, ApiError> {
    let (kind, value) = parsed(object, json)?;
    let report = schema::check(kind, &value);
    let mut causes = report.wrong_types;
    if causes.is_empty() {
        if unknown != FieldValidation::Ignore {
            causes = report.refused;
        }
        rules(kind, object, &value, &mut causes);
        rules_of_pods(kind, object, &value, &mut causes);
    }
    conclude(object, causes)?;
    let mut warnings = unknown_fields(object, report.unknown, unknown)?;
    if kind.kind == "NetworkPolicy" {
        network::add_warnings(&value["spec"], &mut warnings);
    }
    Ok(warnings)
}

/// Validates an object of a plan, which was parsed from this JSON. Controllers create pods from stored templates, and those
/// can be older than some rules of pods. So these rules do not apply here, and unknown and unsupported fields are ignored.
///
/// # Errors
/// As [`manifest`].
pub fn planned(object: &Object, json: &[u8]) -> Result<(), ApiError> {
    let (kind, value) = parsed(object, json)?;
    let mut causes = schema::check(kind, &value).wrong_types;
    if causes.is_empty() {
        rules(kind, object, &value, &mut causes);
    }
    conclude(object, causes)
}

/// Validates the metadata of a new object of a plan alone.
///
/// # Errors
/// `Invalid`, as [`manifest`].
pub fn planned_metadata(object: &Object) -> Result<(), ApiError> {
    let mut causes = Vec::new();
    metadata(object, &mut causes);
    conclude(object, causes)
}

/// Validates the metadata of an object alone, with its labels, whatever its kind.
///
/// # Errors
/// `Invalid`, as [`manifest`].
pub fn whole_metadata(object: &Object) -> Result<(), ApiError> {
    let mut causes = Vec::new();
    metadata(object, &mut causes);
    labels_of_template(object, &mut causes);
    conclude(object, causes)
}

/// Returns the warnings about the unknown fields of a patched object.
///
/// # Errors
/// `BadRequest` with every unknown field if they are refused.
pub fn unknown_in(object: &Object, wanted: FieldValidation) -> Result<Vec<String>, ApiError> {
    let report = schema::check(object.kind_info()?, &object.to_value());
    unknown_fields(object, report.unknown, wanted)
}

fn parsed(object: &Object, json: &[u8]) -> Result<(&'static KindInfo, Value), ApiError> {
    let kind = kinds::of_manifest(&object.api_version, &object.kind)?;
    let value = serde_json::from_slice(json);
    let value = value.map_err(|error| ApiError::bad_request(format!("the object is not valid JSON: {error}")))?;
    Ok((kind, value))
}

/// Returns the error with these causes, if there are any.
/// Ends a validation.
///
/// # Errors
/// As [`invalid`], if there are causes.
pub fn conclude(object: &Object, causes: Vec<Cause>) -> Result<(), ApiError> {
    if causes.is_empty() {
        Ok(())
    } else {
        Err(invalid(object, causes))
    }
}

/// Returns the error of an object that is invalid for these causes.
pub fn invalid(object: &Object, causes: Vec<Cause>) -> ApiError {
    let name = if object.metadata.name.is_empty() {
        &object.metadata.generate_name
    } else {
        &object.metadata.name
    };
    ApiError::invalid(format!("{} \"{name}\" is invalid", object.kind), causes)
}

/// Returns the warnings about unknown fields, or Kubernetes' error if they are refused.
///
/// # Errors
/// `BadRequest` with every field.
pub fn unknown_fields(object: &Object, fields: Vec<String>, wanted: FieldValidation) -> Result<Vec<String>, ApiError> {
    let message_for = |field: &String| format!("unknown field \"{field}\"");
    match wanted {
        FieldValidation::Ignore => Ok(Vec::new()),
        FieldValidation::Strict if !fields.is_empty() => {
            let version = object.api_version.rsplit('/').next().unwrap_or_default();
            let kind = &object.kind;
            let message =
                format!("{kind} in version \"{version}\" cannot be handled as a {kind}: strict decoding error");
            let cause = |field: String| Cause {
                message: message_for(&field),
                field,
            };
            Err(ApiError {
                causes: fields.into_iter().map(cause).collect(),
                ..ApiError::new(Reason::BadRequest, message)
            })
        }
        _ => Ok(fields.iter().map(message_for).collect()),
    }
}

/// Checks the rules beyond types, but those of [`rules_of_pods`]. `value` is the whole object.
fn rules(kind: &KindInfo, object: &Object, value: &Value, causes: &mut Vec<Cause>) {
    metadata(object, causes);
    let spec = &value["spec"];
    match kind.kind {
        "Pod" => pods::pod("spec", spec, &["Always", "OnFailure", "Never"], causes),
        "PodTemplate" => pods::pod(
            "template.spec",
            &value["template"]["spec"],
            &["Always", "OnFailure", "Never"],
            causes,
        ),
        "RuntimeClass" => runtime_classes::class(value, causes),
        "Deployment" => {
            workloads::replicated(spec, causes);
            workloads::rollout(spec, causes);
        }
        "ReplicaSet" => workloads::replicated(spec, causes),
        "ReplicationController" => sets::replication_controller(spec, causes),
        "StatefulSet" => sets::stateful_set(object, spec, causes),
        "DaemonSet" => sets::daemon_set(spec, causes),
        "ControllerRevision" => sets::revision(value, causes),
        "Job" => jobs::job(object, spec, causes),
        "CronJob" => cron_jobs::cron_job(object, spec, causes),
        "LimitRange" => limits::limit_range(spec, causes),
        "ResourceQuota" => limits::quota(spec, causes),
        "ConfigMap" => config::config_map(value, causes),
        "Secret" => config::secret(value, causes),
        "Lease" => config::lease(spec, causes),
        "Namespace" => config::namespace(spec, causes),
        "Role" | "ClusterRole" => rbac::role(value, kind.namespaced, causes),
        "RoleBinding" | "ClusterRoleBinding" => rbac::binding(value, kind.namespaced, causes),
        "Service" => services::service(object, spec, causes),
        "Endpoints" => endpoints::endpoints(value, causes),
        "NetworkPolicy" => network::policy(spec, causes),
        "Node" => {
            network::node(spec, causes);
            scheduling::taints(spec, causes);
        }
        "Ingress" => ingress::ingress(object, spec, causes),
        "IngressClass" => ingress::class(spec, causes),
        "ServiceCIDR" => addresses::service_cidr(spec, causes),
        "IPAddress" => addresses::address(object, spec, causes),
        "PriorityClass" => scheduling::priority_class(object, causes),
        "PersistentVolume" => storage::volume(object, spec, causes),
        "PersistentVolumeClaim" => storage::claim("spec", spec, causes),
        "StorageClass" => storage::class(value, causes),
        "VolumeAttributesClass" => storage::attributes_class(value, causes),
        "VolumeSnapshot" => storage::snapshot(spec, causes),
        _ if kind.group() == "storage.k8s.io" => csi::object(object, value, causes),
        _ if kind.group() == "resource.k8s.io" => devices::object(kind, spec, causes),
        "HorizontalPodAutoscaler" => autoscaling::autoscaler(object, spec, causes),
        "PodGroup" => scheduling::pod_group(spec, causes),
        "PodDisruptionBudget" => scheduling::disruption_budget(spec, causes),
        _ => {}
    }
}

/// Checks the rules for pods and pod templates that do not apply to the objects of plans.
fn rules_of_pods(kind: &KindInfo, object: &Object, value: &Value, causes: &mut Vec<Cause>) {
    let spec = holder_of_pods(kind, value);
    let Some((path, pod_spec)) = pod_spec(kind, spec) else {
        return;
    };
    let pod_spec = &*sets::with_claims(pod_spec, spec);
    volumes::volumes(path, pod_spec, causes);
    storage::pod(path, pod_spec, causes);
    containers::containers(path, pod_spec, causes);
    ephemeral::containers(path, pod_spec, kind.kind != "Pod", causes);
    sysctls::sysctls(path, pod_spec, causes);
    scheduling::tolerations(path, pod_spec, causes);
    runtime_classes::pod(path, pod_spec, causes);
    labels_of_template(object, causes);
    if kind.kind == "Pod" {
        return scheduling::gates(spec, causes);
    }
    let spec = if kind.kind == "CronJob" {
        &spec["jobTemplate"]["spec"]
    } else {
        spec
    };
    template_labels(path.trim_end_matches(".spec"), &spec["template"], causes);
    if kind.kind == "Job" && object.metadata.name.len() > MAX_LABEL_BYTES {
        let message = format!("has more than {MAX_LABEL_BYTES} characters: it becomes a label of the Job's pods");
        add("metadata.name".to_owned(), message, causes);
    }
}

/// Returns the part of an object that has the spec of a pod, or a template: its spec, or a PodTemplate itself.
fn holder_of_pods<'a>(kind: &KindInfo, object: &'a Value) -> &'a Value {
    if kind.kind == "PodTemplate" {
        object
    } else {
        &object["spec"]
    }
}

/// Returns the spec of a pod or of the pods in a template, and its position in the object.
fn pod_spec<'a>(kind: &KindInfo, spec: &'a Value) -> Option<(&'static str, &'a Value)> {
    match kind.kind {
        "Pod" => Some(("spec", spec)),
        "PodTemplate" => Some(("template.spec", &spec["template"]["spec"])),
        "CronJob" => Some((
            "spec.jobTemplate.spec.template.spec",
            &spec["jobTemplate"]["spec"]["template"]["spec"],
        )),
        "Deployment" | "ReplicaSet" | "ReplicationController" | "StatefulSet" | "DaemonSet" | "Job" => {
            Some(("spec.template.spec", &spec["template"]["spec"]))
        }
        _ => None,
    }
}

fn metadata(object: &Object, causes: &mut Vec<Cause>) {
    let meta = &object.metadata;
    let mut cause = |field: &str, message: String| {
        causes.push(Cause {
            field: format!("metadata.{field}"),
            message,
        })
    };
    match (meta.name.as_str(), meta.generate_name.as_str()) {
        ("", "") => cause("name", "required: name or generateName".to_owned()),
        (name, prefix)
            if object.api_version.starts_with(crate::rbac::GROUP) || FREELY_NAMED.contains(&&*object.kind) =>
        {
            if let Some(message) = rbac::wrong_name(if name.is_empty() { prefix } else { name }) {
                cause("name", message);
            }
        }
        ("", prefix) if !is_name(prefix.trim_end_matches('-')) => cause("generateName", bad_name(prefix)),
        (name, _) if !name.is_empty() && !is_name(name) => cause("name", bad_name(name)),
        _ => {}
    }
    if !meta.namespace.is_empty() && !is_name(&meta.namespace) {
        cause("namespace", bad_name(&meta.namespace));
    }
    if !LABELLED_BY_TEMPLATES.contains(&object.kind.as_str()) {
        own_labels(object, causes);
    }
}

/// Checks the labels of an object that may have them from a template.
fn labels_of_template(object: &Object, causes: &mut Vec<Cause>) {
    if LABELLED_BY_TEMPLATES.contains(&object.kind.as_str()) {
        own_labels(object, causes);
    }
}

fn own_labels(object: &Object, causes: &mut Vec<Cause>) {
    let own = object.metadata.labels.iter();
    let own = own.map(|(name, value)| (name.as_str(), value.as_str()));
    labels("metadata.labels", own, causes);
}

fn labels<'a>(field: &str, labels: impl Iterator<Item = (&'a str, &'a str)>, causes: &mut Vec<Cause>) {
    const RULE: &str = "at most 63 letters, digits, '-', '_' or '.'";
    for (key, value) in labels {
        let name = key.rsplit('/').next().unwrap_or_default();
        if !is_label_text(name) || name.is_empty() {
            let message = format!("\"{key}\" is not a valid label key: {RULE}, with an optional prefix and '/'");
            add(field.to_owned(), message, causes);
        }
        if !is_label_text(value) {
            let message = format!("\"{value}\" (of {key}) is not a valid label value: {RULE}");
            add(field.to_owned(), message, causes);
        }
    }
}

/// Checks the labels of a template; `at` is its position in the object.
fn template_labels(at: &str, template: &Value, causes: &mut Vec<Cause>) {
    let given = template["metadata"]["labels"].as_object().into_iter().flatten();
    let given = given.map(|(name, value)| (name.as_str(), value.as_str().unwrap_or_default()));
    labels(&format!("{at}.metadata.labels"), given, causes);
}

fn add(field: String, message: impl Into<String>, causes: &mut Vec<Cause>) {
    let message = message.into();
    causes.push(Cause { field, message });
}

/// Returns the numbered entries of a list; none if the value is not a list.
fn list(value: &Value) -> impl Iterator<Item = (usize, &Value)> {
    value.as_array().into_iter().flatten().enumerate()
}

fn not_negative(field: &str, value: &Value, causes: &mut Vec<Cause>) {
    if value.as_i64().is_some_and(|n| n < 0) {
        causes.push(Cause {
            field: field.to_owned(),
            message: format!("{value} is negative: expected 0 or more"),
        });
    }
}

/// Checks that a value is a quantity of 0 or more, if it is not null.
fn amount(field: String, value: &Value, causes: &mut Vec<Cause>) {
    let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    match crate::quantity::units(&text) {
        _ if value.is_null() => {}
        Err(error) => add(field, error.to_string(), causes),
        Ok(_) if text.starts_with('-') => add(field, format!("{text} is negative: expected 0 or more"), causes),
        Ok(_) => {}
    }
}

/// Checks that the items of a list differ in a field.
fn unique(path: &str, items: &Value, field: &str, causes: &mut Vec<Cause>) {
    let mut seen = std::collections::BTreeSet::new();
    for (at, item) in list(items) {
        let text = item[field].as_str().unwrap_or_default();
        if !seen.insert(text) {
            add(
                format!("{path}[{at}].{field}"),
                format!("\"{text}\" is a duplicate"),
                causes,
            );
        }
    }
}

/// Checks that a value has at most one of these fields.
fn at_most_one(field: String, value: &Value, fields: &[&str], causes: &mut Vec<Cause>) {
    let found: Vec<&str> = fields.iter().copied().filter(|name| !value[*name].is_null()).collect();
    if found.len() > 1 {
        add(
            field,
            format!("has {}: expected one of them", found.join(" and ")),
            causes,
        );
    }
}

/// Checks that a value has one of these fields, if it is not null.
fn exactly_one(field: String, value: &Value, fields: &[&str], causes: &mut Vec<Cause>) {
    if !value.is_null() && fields.iter().all(|name| value[*name].is_null()) {
        add(field, format!("required: one of {}", fields.join(", ")), causes);
    } else {
        at_most_one(field, value, fields, causes);
    }
}

fn one_of(field: &str, value: &Value, known: &[&str], causes: &mut Vec<Cause>) {
    let Some(text) = value.as_str() else { return };
    if !known.contains(&text) {
        let mut message = format!("\"{text}\" is not one of {}", known.join(", "));
        if let Some(near) = kinds::nearest(text, known.iter().copied()) {
            message.push_str(&format!(": did you mean \"{near}\"?"));
        }
        causes.push(Cause {
            field: field.to_owned(),
            message,
        });
    }
}

fn required_one_of(field: String, value: &Value, known: &[&str], causes: &mut Vec<Cause>) {
    if value.as_str().is_none_or(str::is_empty) {
        add(field, format!("required: one of {}", known.join(", ")), causes);
    } else {
        one_of(&field, value, known, causes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(yamlish: Value) -> Result<Vec<String>, Vec<Cause>> {
        manifest(yamlish.to_string().as_bytes())
            .map(|(_, warnings)| warnings)
            .map_err(|e| e.causes)
    }

    fn deployment(replicas: Value) -> Value {
        serde_json::json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}, "spec": {
            "replicas": replicas, "selector": {"matchLabels": {"app": "web"}},
            "template": {"metadata": {"labels": {"app": "web"}}, "spec": {"containers": [{"name": "web", "image": "web"}]}}}})
    }

    #[test]
    fn accepts_what_is_right() {
        assert_eq!(check(deployment(2.into())), Ok(vec![]));
    }

    #[test]
    fn names_the_field_that_is_wrong() {
        let causes = check(deployment((-1).into())).unwrap_err();
        assert_eq!(causes[0].field, "spec.replicas");
        let causes = check(deployment("two".into())).unwrap_err();
        assert_eq!(causes[0].field, "spec.replicas");
        assert!(
            causes[0].message.contains("\"two\" is not a whole number"),
            "{causes:?}"
        );
        let mut wrong = deployment(1.into());
        wrong["spec"]["template"]["spec"]["containers"][0]["imagePullPolicy"] = "always".into();
        let causes = check(wrong).unwrap_err();
        assert_eq!(causes[0].field, "spec.template.spec.containers[0].imagePullPolicy");
        assert!(causes[0].message.contains("did you mean \"Always\""), "{causes:?}");
    }

    #[test]
    fn warns_of_unknown_fields_by_path() {
        let mut odd = deployment(1.into());
        odd["spec"]["template"]["spec"]["containers"][0]["imagee"] = "x".into();
        assert_eq!(
            check(odd),
            Ok(vec![
                "unknown field \"spec.template.spec.containers[0].imagee\"".to_owned()
            ])
        );
    }

    #[test]
    fn unknown_fields_are_refused_where_that_is_wanted() {
        let mut odd = deployment(1.into());
        odd["spec"]["replica"] = 3.into();
        odd["metadata"]["lables"] = serde_json::json!({});
        let checked = |value: &Value, wanted| {
            let json = value.to_string();
            object_of(&Object::from_json(json.as_bytes()).unwrap(), json.as_bytes(), wanted)
        };
        let error = checked(&odd, FieldValidation::Strict).unwrap_err();
        assert_eq!(error.reason, Reason::BadRequest);
        assert_eq!(
            error.message,
            "Deployment in version \"v1\" cannot be handled as a Deployment: strict decoding error"
        );
        let causes: Vec<_> = error.causes.iter().map(|c| (&*c.field, &*c.message)).collect();
        assert_eq!(
            causes,
            [
                ("metadata.lables", "unknown field \"metadata.lables\""),
                ("spec.replica", "unknown field \"spec.replica\"")
            ]
        );
        assert_eq!(checked(&odd, FieldValidation::Ignore), Ok(vec![]));
        assert_eq!(checked(&odd, FieldValidation::Unspecified).unwrap().len(), 2);
        assert_eq!(checked(&deployment(1.into()), FieldValidation::Strict), Ok(vec![]));
        // A node with the fields that agents set.
        let node = |field: &str| {
            serde_json::json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "n"},
                "status": {"daemonEndpoints": {field: {"Port": 1}}}})
        };
        assert_eq!(checked(&node("overlayEndpoint"), FieldValidation::Strict), Ok(vec![]));
        assert!(checked(&node("overlayEndpiont"), FieldValidation::Strict).is_err());
    }

    #[test]
    fn plans_need_not_keep_rules_that_a_stored_template_may_break() {
        let checked = |pod: &Value| {
            let json = pod.to_string();
            let object = Object::from_json(json.as_bytes()).unwrap();
            let as_manifest = object_of(&object, json.as_bytes(), FieldValidation::Ignore).is_ok();
            (as_manifest, planned(&object, json.as_bytes()).is_ok())
        };
        let container =
            serde_json::json!({"name": "a", "image": "i", "volumeMounts": [{"name": "v", "mountPath": "/v"}]});
        let mut pod = serde_json::json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "p"},
            "spec": {"containers": [container], "volumes": [{"name": "v"}]}});
        assert_eq!(checked(&pod), (true, true));
        pod["spec"]["volumes"] = Value::Null;
        assert_eq!(checked(&pod), (false, true));
        pod["spec"]["containers"][0]["image"] = Value::Null;
        assert_eq!(checked(&pod), (false, false));
        let spec = serde_json::json!({"containers": [{"name": "a", "image": "i"}]});
        let mut pod = serde_json::json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "p"}, "spec": spec});
        let mut set = deployment(1.into());
        set["kind"] = "ReplicaSet".into();
        assert_eq!((checked(&pod), checked(&set)), ((true, true), (true, true)));
        pod["spec"]["schedulingGates"] = serde_json::json!([{"name": "a"}, {"name": "a"}]);
        set["metadata"]["labels"] = serde_json::json!({"a": "?"});
        assert_eq!((checked(&pod), checked(&set)), ((false, true), (false, true)));
        pod["spec"]["schedulingGates"] = Value::Null;
        pod["metadata"]["labels"] = serde_json::json!({"batch.kubernetes.io/job-name": "j".repeat(64)});
        assert_eq!(checked(&pod), (false, true));
    }

    #[test]
    fn the_labels_of_pods_are_checked_where_they_come_from() {
        let wrong = |kind: &str, name: &str, label: &str| {
            let mut object = deployment(1.into());
            object["kind"] = kind.into();
            object["metadata"]["name"] = name.into();
            object["spec"]["template"]["metadata"]["labels"]["a"] = label.into();
            if kind == "Job" {
                let mut template = object["spec"]["template"].take();
                template["spec"]["restartPolicy"] = "Never".into();
                // A null stands for an empty value, and the other labels are checked.
                template["metadata"]["labels"]["b"] = Value::Null;
                object["apiVersion"] = "batch/v1".into();
                object["spec"] = serde_json::json!({ "template": template });
            }
            let causes = check(object).err().unwrap_or_default();
            causes.into_iter().map(|cause| cause.field).collect::<Vec<_>>()
        };
        let (longest, longer) = ("j".repeat(63), "j".repeat(64));
        for kind in ["Deployment", "ReplicaSet", "Job"] {
            let of_job = if kind == "Job" { &["metadata.name"][..] } else { &[] };
            assert_eq!(wrong(kind, &longest, "b"), [""; 0], "{kind}");
            assert_eq!(wrong(kind, "a", "?"), ["spec.template.metadata.labels"], "{kind}");
            assert_eq!(wrong(kind, &longer, "b"), of_job, "{kind}");
        }
    }
}
