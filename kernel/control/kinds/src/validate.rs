//! Validates an object of any kind: its types by the schema, its metadata, and the rules of its strategy.
use crate::{
    Causes, Document, constraints, document, go_types,
    names::{bad_name, bad_path_name},
    owners, schema, table,
    type_table::Scope,
};
use sampan_api::{ApiError, Cause, KindInfo, Meta, Object, Reason, is_name, rbac, rpc::FieldValidation};
use serde_json::{Value, json};
use std::collections::HashMap;

/// Parses and validates a manifest. Returns warnings about accepted but suspicious fields.
///
/// # Errors
/// As [`Document::parse`] and [`request`].
pub fn manifest(json: &[u8]) -> Result<(Document, Vec<String>), ApiError> {
    let (document, metadata) = Document::parse(json)?;
    let warnings = request(&document, &metadata, FieldValidation::Warn)?;
    Ok((document, warnings))
}

/// Validates what [`Document::parse`] returns. `unknown` says whether unknown fields are ignored, result in warnings, or are
/// refused. Unsupported fields are only accepted if unknown ones are ignored.
///
/// # Errors
/// `Invalid` with every wrong field and what is expected; `BadRequest` for an unknown kind, and with every unknown field if
/// they are refused.
pub fn request(document: &Document, metadata: &Value, unknown: FieldValidation) -> Result<Vec<String>, ApiError> {
    let report = schema::check_document(document.kind_info()?, document, metadata);
    let strategy = table::of(&document.kind);

    let mut causes = Causes(report.wrong_types);
    // An update is forgiven the stored object's errors, so one in its status must not hide those of the spec.
    if causes.0.iter().all(is_in_status) {
        if unknown != FieldValidation::Ignore {
            causes.0.extend(report.refused);
        }
        rules(document, &mut causes);
        (strategy.validate_manifest)(document, &mut causes);
        constraints::check(document, Scope::Manifest, &mut causes);
    }
    // The rules of a kind have the more precise messages.
    if causes.0.iter().all(is_in_status) {
        let mut of_go = Causes::default();
        go_types::check(document, &mut of_go);
        of_go.0.retain(|cause| causes.0.is_empty() || !is_in_status(cause));
        causes.0.extend(of_go.0);
    }
    causes.0.extend(report.failing_open);
    causes.conclude(document)?;

    let mut warnings = unknown_fields(document, report.unknown, unknown)?;
    warnings.extend(report.ignored);
    (strategy.warn)(document, &mut warnings);
    Ok(warnings)
}

fn is_in_status(cause: &Cause) -> bool {
    cause.field.split('.').next() == Some("status")
}

/// As [`request`], for the manifest of a call. It also accepts a manifest that is valid in the form in which it is stored, or
/// has only the errors of the object that it replaces.
pub fn call(
    document: &Document,
    metadata: &Value,
    unknown: FieldValidation,
    replaced: Option<&Object>,
) -> Result<Vec<String>, ApiError> {
    request(document, metadata, unknown).or_else(|error| {
        if error.reason != Reason::Invalid {
            return Err(error);
        }

        let stored = replaced.map(Document::from);
        let mut normal = document.clone();
        go_types::normalize(stored.as_ref(), &mut normal);
        if let Some(stored) = &stored {
            go_types::keep_stored(stored, &mut normal);
        }

        match (request(&normal, metadata, unknown), stored) {
            (Err(left), Some(stored)) => {
                unless_known(left, changed(&stored)).and_then(|()| unknown_in(document, None, unknown))
            }
            (Err(left), None) if left.reason == Reason::Invalid => Err(error),
            (result, _) => result,
        }
    })
}

/// As [`request`], for a document that a step has changed.
pub fn changed(document: &Document) -> Result<(), ApiError> {
    request(document, &Value::Null, FieldValidation::Warn).map(drop)
}

/// As [`changed`], but only reports errors that the stored object does not have.
pub fn update(stored: &Document, next: &Document) -> Result<(), ApiError> {
    changed(next).or_else(|error| unless_known(error, changed(stored)))
}

/// Validates a new object of a plan. Controllers create pods from stored templates, and those can be older than some rules of
/// pods. So these rules do not apply here, and unknown and unsupported fields are ignored.
///
/// # Errors
/// As [`request`].
pub fn planned(document: &Document) -> Result<(), ApiError> {
    let mut causes = Causes(schema::check_document(document.kind_info()?, document, &Value::Null).wrong_types);
    if causes.0.is_empty() {
        rules(document, &mut causes);
        constraints::check(document, Scope::Always, &mut causes);
    }
    if causes.0.is_empty() && document.metadata.controller().is_none() {
        go_types::check(document, &mut causes);
    }
    causes.conclude(document)
}

/// Checks the types in the status of a plan, or in its merge patch. `stored` returns the stored status, whose errors are not
/// reported.
///
/// # Errors
/// `Invalid` with each value that typed readers could not read.
pub fn planned_status(
    kind: &KindInfo,
    name: &str,
    status: &Value,
    stored: impl FnOnce() -> Value,
) -> Result<(), ApiError> {
    let check = |status: &Value| {
        let mut causes = Causes::default();
        if go_types::has_type(kind) {
            go_types::check_status(kind, status, &mut causes);
        } else {
            causes.0 = schema::check(kind, &json!({ "status": status })).wrong_types;
        }
        if causes.0.is_empty() {
            return Ok(());
        }
        Err(invalid(&Object::new(kind, "", name), causes.0))
    };
    check(status).or_else(|error| unless_known(error, check(&stored())))
}

/// As [`planned`], for the metadata alone.
pub(crate) fn planned_metadata(document: &Document) -> Result<(), ApiError> {
    let mut causes = Causes::default();
    metadata(&document.api_version, &document.kind, &document.metadata, &mut causes);
    causes.conclude(document)
}

/// Validates the metadata of an object alone, with its labels, whatever its kind.
///
/// # Errors
/// `Invalid`, as [`request`].
pub fn whole_metadata(object: &Object) -> Result<(), ApiError> {
    let mut causes = Causes::default();
    metadata(&object.api_version, &object.kind, &object.metadata, &mut causes);
    if table::of(&object.kind).is_labelled_by_template {
        causes.own_labels(&object.metadata);
    }
    conclude(object, causes.0)
}

/// As [`whole_metadata`], but only reports errors that the stored object does not have.
pub fn metadata_update(stored: &Object, next: &Object) -> Result<(), ApiError> {
    whole_metadata(next).or_else(|error| unless_known(error, whole_metadata(stored)))
}

/// Returns the warnings about the unknown and the ignored fields of a patched object. An unknown field that it keeps from
/// `stored` is not reported, or it would block each strict patch.
///
/// # Errors
/// `BadRequest` with every unknown field if they are refused.
pub fn unknown_in(
    document: &Document,
    stored: Option<&Object>,
    wanted: FieldValidation,
) -> Result<Vec<String>, ApiError> {
    let kind = document.kind_info()?;
    let mut report = schema::check_document(kind, document, &Value::Null);
    if let Some(stored) = stored.filter(|_| !report.unknown.is_empty()).map(Document::from) {
        let before = schema::check_document(kind, &stored, &Value::Null).unknown;
        let is_new = |path: &String| !before.contains(path) || stored.at(path) != document.at(path);
        report.unknown.retain(is_new);
    }

    let mut warnings = unknown_fields(document, report.unknown, wanted)?;
    warnings.extend(report.ignored);
    Ok(warnings)
}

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
    document::invalid(&object.kind, &object.metadata, causes)
}

/// Returns the warnings about unknown fields, or Kubernetes' error if they are refused.
///
/// # Errors
/// `BadRequest` with every field.
pub fn unknown_fields(
    object: &Document,
    fields: Vec<String>,
    wanted: FieldValidation,
) -> Result<Vec<String>, ApiError> {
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

/// Returns the error of an update with the causes that the stored object lacks, if there are any: an object admitted before a rule
/// existed must still be changeable, or its finalizers could never be removed.
pub(crate) fn unless_known(mut error: ApiError, of_stored: Result<(), ApiError>) -> Result<(), ApiError> {
    if error.causes.is_empty() {
        return Err(error);
    }

    // An item of a list gets another number if the update removes one before it.
    let mut counts: HashMap<(String, String), usize> = HashMap::new();
    for cause in of_stored.err().into_iter().flat_map(|known| known.causes) {
        *counts.entry(without_number(cause)).or_default() += 1;
    }

    error.causes.retain(|cause| {
        let left = counts.get_mut(&without_number(cause.clone())).filter(|left| **left > 0);
        left.map(|left| *left -= 1).is_none()
    });
    if error.causes.is_empty() { Ok(()) } else { Err(error) }
}

/// Returns the field of a cause without the numbers of list items, as in `spec.taints[].effect`, and the message.
fn without_number(cause: Cause) -> (String, String) {
    let mut parts = cause.field.split('[');
    let first = parts.next().unwrap_or_default().to_owned();
    let field = parts.fold(first, |path, part| {
        path + "[" + part.trim_start_matches(|c: char| c.is_ascii_digit())
    });
    (field, cause.message)
}

fn rules(document: &Document, causes: &mut Causes) {
    metadata(&document.api_version, &document.kind, &document.metadata, causes);
    (table::of(&document.kind).validate)(document, causes);
}

fn metadata(api_version: &str, kind: &str, meta: &Meta, causes: &mut Causes) {
    let strategy = table::of(kind);
    match (meta.name.as_str(), meta.generate_name.as_str()) {
        ("", "") => causes.add("metadata.name", "required: name or generateName"),
        // Roles are known by their group, since custom kinds with the name `Role` are common.
        (name, prefix) if api_version.starts_with(rbac::GROUP) || strategy.is_freely_named => {
            if let Some(message) = bad_path_name(if name.is_empty() { prefix } else { name }) {
                causes.add("metadata.name", message);
            }
        }
        ("", prefix) if !is_name(prefix.trim_end_matches('-')) => causes.add("metadata.generateName", bad_name(prefix)),
        (name, _) if !name.is_empty() && !is_name(name) => causes.add("metadata.name", bad_name(name)),
        _ => {}
    }

    if !meta.namespace.is_empty() && !is_name(&meta.namespace) {
        causes.add("metadata.namespace", bad_name(&meta.namespace));
    }
    if !strategy.is_labelled_by_template {
        causes.own_labels(meta);
    }
    owners::validate(meta, causes);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(yamlish: Value) -> Result<Vec<String>, Vec<Cause>> {
        manifest(yamlish.to_string().as_bytes())
            .map(|(_, warnings)| warnings)
            .map_err(|e| e.causes)
    }

    #[test]
    fn a_wrong_type_in_the_stored_status_excuses_no_new_mistake() {
        let with_replicas = |replicas: i64| {
            let mut object = deployment(replicas.into());
            object["status"] = serde_json::json!({"replicas": "one"});
            Document::from_value(object).unwrap()
        };

        assert!(update(&with_replicas(1), &with_replicas(2)).is_ok());
        let refused = update(&with_replicas(1), &with_replicas(-1)).unwrap_err();
        assert_eq!(
            Vec::from_iter(refused.causes.iter().map(|cause| &*cause.field)),
            ["spec.replicas"]
        );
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
    fn only_a_deployment_has_the_rules_of_a_strategy() {
        let mut object = deployment(1.into());
        object["spec"]["strategy"] = serde_json::json!({"rollingUpdate": {"maxSurge": 0, "maxUnavailable": 0}});
        let causes = check(object.clone()).unwrap_err();
        assert_eq!(causes[0].field, "spec.strategy.rollingUpdate.maxUnavailable");

        object["kind"] = "ReplicaSet".into();
        let warnings = check(object).unwrap();
        assert!(
            warnings[0].starts_with("unknown field \"spec.strategy\""),
            "{warnings:?}"
        );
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
    fn a_strict_patch_may_keep_a_stored_unknown_field() {
        let node =
            |spec: Value| Object::new(sampan_api::kinds::of_name("Node").unwrap(), "", "a").with_field("spec", &spec);
        let stored = node(serde_json::json!({"odd": 1}));
        let passes = |spec| unknown_in(&Document::from(&node(spec)), Some(&stored), FieldValidation::Strict).is_ok();
        assert!(passes(serde_json::json!({"odd": 1, "unschedulable": true})));
        assert!(!passes(serde_json::json!({"odd": 2})));
        assert!(!passes(serde_json::json!({"odd": 1, "other": 1})));
    }

    #[test]
    fn fields_without_an_effect_are_accepted_with_a_warning() {
        let with = |context: Value| {
            let mut labelled = deployment(1.into());
            labelled["spec"]["template"]["spec"]["securityContext"] = context;
            check(labelled)
        };
        let warning =
            "spec.template.spec.securityContext.seLinuxOptions: has no effect: containers get no SELinux label";
        assert_eq!(
            with(serde_json::json!({"seLinuxOptions": {"level": "s0"}})),
            Ok(vec![warning.to_owned()])
        );
        assert_eq!(
            with(serde_json::json!({"seLinuxOptions": {}, "windowsOptions": {}})),
            Ok(vec![])
        );
        // Nodes could not read such a pod.
        assert!(with(serde_json::json!({"seLinuxOptions": {"level": 0}})).is_err());
        let slice = |of: &str| {
            check(
                serde_json::json!({"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice",
                "metadata": {"name": "a"}, "addressType": of, "endpoints": []}),
            )
        };
        let warnings = ["IPv4", "FQDN", "IPv5"].map(|of| slice(of).ok().map(|warnings| warnings.len()));
        assert_eq!(warnings, [Some(0), Some(1), None]);
    }

    #[test]
    fn unknown_fields_are_refused_where_that_is_wanted() {
        let mut odd = deployment(1.into());
        odd["spec"]["replica"] = 3.into();
        odd["metadata"]["lables"] = serde_json::json!({});
        let checked = |value: &Value, wanted| {
            let (document, metadata) = Document::parse(value.to_string().as_bytes()).unwrap();
            request(&document, &metadata, wanted)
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
            let (document, metadata) = Document::parse(pod.to_string().as_bytes()).unwrap();
            let as_manifest = request(&document, &metadata, FieldValidation::Ignore).is_ok();
            (as_manifest, planned(&document).is_ok())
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
