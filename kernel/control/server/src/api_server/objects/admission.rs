//! Admission of manifests: parses them within limits, completes them, and validates them.
use super::{
    immutable, namespaces, nodes, policies, scheduling, service_accounts,
    services::{self, ServiceRanges},
    storage,
};
use crate::{
    features::{self, Feature},
    ranges, restart_on_change, system_objects,
};
use base64::{Engine, engine::general_purpose::STANDARD};
use sampan_api::{
    ApiError, Cause, Key, Object,
    kinds::{self, KindInfo},
    plan::Propagation,
    plugin::{self, World},
    rpc::FieldValidation,
    schema, validate,
};
use sampan_state::{Snapshot, claims, priority};
use serde_json::{Value, json};
use std::{borrow::Cow, collections::HashMap};

/// Maximum nesting depth of JSON.
const MAX_DEPTH: usize = 100;

/// Namespaces that cannot be deleted.
pub const PROTECTED_NAMESPACES: [&str; 2] = [sampan_api::DEFAULT_NAMESPACE, crate::SYSTEM_NAMESPACE];

/// Finalizer that keeps a namespace until its objects are deleted.
pub const NAMESPACE_FINALIZER: &str = "kubernetes";

/// An admitted manifest.
#[derive(Debug)]
pub struct Manifest {
    pub key: Key,
    pub object: Object,
    /// Warnings for the user.
    pub warnings: Vec<String>,
}

/// Parses, completes and validates a manifest. A status in it is kept.
///
/// # Errors
/// As [`validate::object_of`], and for JSON that is nested too deeply.
pub fn read(json: &[u8], default_namespace: &str, unknown: FieldValidation) -> Result<Manifest, ApiError> {
    check_depth(json)?;
    let object = Object::from_json(json)?;
    let warnings = validate::object_of(&object, json, unknown)?;
    to_manifest(object, default_namespace, warnings)
}

/// Completes a valid object.
pub fn to_manifest(mut object: Object, default_namespace: &str, warnings: Vec<String>) -> Result<Manifest, ApiError> {
    let kind = object.kind_info()?;
    if !kind.namespaced {
        object.metadata.namespace.clear();
    } else if object.metadata.namespace.is_empty() {
        object.metadata.namespace = match default_namespace {
            "" => sampan_api::DEFAULT_NAMESPACE.to_owned(),
            namespace => namespace.to_owned(),
        };
    }
    complete(&mut object);
    Ok(Manifest {
        key: object.key()?,
        object,
        warnings,
    })
}

/// Checks the nesting depth, so that every parser can read the JSON.
///
/// # Errors
/// `BadRequest` if it is too deep.
pub fn check_depth(json: &[u8]) -> Result<(), ApiError> {
    // Most manifests have fewer brackets than that in total, which is fast to check: `{` and `[` differ in one bit, and
    // summing bytes is vectorised.
    let brackets = |chunk: &[u8]| chunk.iter().map(|byte| u8::from(byte | 0x20 == b'{')).sum::<u8>();
    if json
        .chunks(128)
        .map(|chunk| usize::from(brackets(chunk)))
        .sum::<usize>()
        <= MAX_DEPTH
    {
        return Ok(());
    }
    let (mut depth, mut in_text, mut escaped) = (0_usize, false, false);
    for byte in json {
        match byte {
            _ if escaped => escaped = false,
            b'\\' if in_text => escaped = true,
            b'"' => in_text = !in_text,
            b'{' | b'[' if !in_text => depth += 1,
            b'}' | b']' if !in_text => depth = depth.saturating_sub(1),
            _ => {}
        }
        if depth > MAX_DEPTH {
            return Err(ApiError::bad_request(format!(
                "the JSON is nested more than {MAX_DEPTH} deep"
            )));
        }
    }
    Ok(())
}

/// Returns the JSON of an object: the text that it was parsed from, if that is still there, or a new one.
pub fn text_of<'a>(object: &Object, json: Option<&'a [u8]>) -> Cow<'a, [u8]> {
    json.map_or_else(|| Cow::Owned(object.to_json()), Cow::Borrowed)
}

/// Applies the normalization that is specific to an object's kind. [`check`] adds the defaults of fields later.
pub fn complete(object: &mut Object) {
    match object.kind.as_str() {
        _ if object.is_custom() => {}
        "ConfigMap" => join_lines(object, "binaryData"),
        "Secret" => {
            join_lines(object, "data");
            secret_texts(object);
        }
        "PriorityClass" => scheduling::complete_class(object),
        "Plugin" => {
            let mut spec = object.field_value("spec");
            if spec["slot"].as_str().is_none_or(str::is_empty) && spec.is_object() {
                let known = World::ALL.into_iter().find(|world| spec["world"] == world.as_str());
                spec["slot"] = known.unwrap_or_default().slot_of(&object.metadata.name).into();
                object.set_field("spec", &spec);
            }
        }
        _ => {}
    }
}

/// Removes the line breaks from values in base64, which `base64` writes and Kubernetes ignores.
fn join_lines(object: &mut Object, field: &str) {
    if !object.may_mention(field, "\n") && !object.may_mention(field, "\r") {
        return;
    }
    let Value::Object(mut values) = object.field_value(field) else {
        return;
    };
    for value in values.values_mut() {
        if let Some(text) = value.as_str() {
            *value = text.replace(['\r', '\n'], "").into();
        }
    }
    object.set_field(field, &values);
}

/// Moves `stringData` to `data`.
fn secret_texts(secret: &mut Object) {
    let Value::Object(texts) = secret.field_value("stringData") else {
        return;
    };
    let mut data = secret.field_value("data").as_object().cloned().unwrap_or_default();
    for (name, text) in texts {
        data.insert(name, STANDARD.encode(text.as_str().unwrap_or_default()).into());
    }
    secret.fields.remove("stringData");
    secret.set_field("data", &data);
}

/// Prepares a manifest for creation: removes fields that only the cluster sets.
pub fn as_new(object: &mut Object) {
    object.metadata.managed_fields.clear();
    object.metadata.deletion_timestamp = None;
    object.metadata.deletion_grace_period_seconds = None;
    // Without the subresource, the status of a custom object is a field like any other.
    if object.is_custom() {
        return;
    }
    object.fields.remove("status");
    storage::as_new(object);
    // Clients read these status fields without checking that they exist.
    match object.kind.as_str() {
        "Service" | "Ingress" => object.set_field("status", &json!({"loadBalancer": {}})),
        "CertificateSigningRequest" => object.set_field("status", &json!({})),
        _ => {}
    }
    if object.kind == "Namespace" {
        namespaces::as_new(object);
        label_with_name(object);
    }
    if matches!(object.kind.as_str(), "Job" | "ReplicationController") && object.metadata.labels.is_empty() {
        let labels = object.field_value("spec")["template"]["metadata"]["labels"].clone();
        object.metadata.labels = serde_json::from_value(labels).unwrap_or_default();
    }
}

/// Adds the label by which NetworkPolicies select a namespace.
fn label_with_name(namespace: &mut Object) {
    let (label, name) = ("kubernetes.io/metadata.name", &namespace.metadata.name);
    namespace.metadata.labels.insert(label.to_owned(), name.clone());
}

/// Completes and validates an object before it is written, with the stored one and the state around it.
///
/// # Errors
/// As [`validate::manifest`]; `Invalid` for immutable fields.
pub fn check(key: &Key, stored: Option<&Object>, next: &mut Object, state: &Snapshot) -> Result<(), ApiError> {
    if state.custom_kind(&key.resource).is_some() || next.is_custom() && stored.is_none() {
        return super::custom::check(key, stored, next, state);
    }
    features::admits(state, &key.resource)?;
    super::reviews::refuse_storing(key)?;
    if &*key.resource == "jobs.batch" {
        super::jobs::admit(next, stored, state)?;
    }
    let mut completed = None;
    let is_changed = |stored: &Object| !stored.fields.same(&next.fields, |name| name != "status");
    if features::enabled(state, Feature::Defaults) && stored.is_none_or(is_changed) {
        let given = (stored.is_none() && has_incomplete_deployment(key, next, state)).then(|| next.clone());
        schema::complete(next);
        if let Some(given) = given {
            keep_template(&given, &next.clone(), next);
        }
        completed = stored.cloned().map(|mut stored| {
            schema::complete(&mut stored);
            stored
        });
    }
    // An object of an older server may lack its defaults, which is no change.
    if let Some(stored) = completed.as_ref().or(stored) {
        if (&stored.api_version, &stored.kind) != (&next.api_version, &next.kind) {
            let message = format!(
                "{key} is a {} {}: apiVersion and kind are immutable",
                stored.api_version, stored.kind
            );
            return Err(ApiError::bad_request(message));
        }
        let json = next.to_json();
        check_depth(&json)?;
        validate_update(stored, &json)?;
        immutable::changed(stored, next)?;
    }
    if &*key.resource == "pods" {
        super::ephemeral::check(completed.as_ref().or(stored), next, state)?;
    }
    if let (Some(stored), Some(completed)) = (stored, &completed) {
        keep_template(stored, completed, next);
    }
    check_by_kind(key, stored, next, state)
}

/// Applies the rules of single kinds to an object that has its defaults.
fn check_by_kind(key: &Key, stored: Option<&Object>, next: &mut Object, state: &Snapshot) -> Result<(), ApiError> {
    restart_on_change::admit(key, next, state)?;
    super::chain::check(key, stored, next, state)?;
    if &*key.resource == "pods" && stored.is_none() {
        service_accounts::admit(key, next, state);
        super::runtime_classes::admit(key, next, state)?;
    }
    if let (Some(stored), "pods") = (stored, &*key.resource) {
        super::runtime_classes::keep_handler(stored, next);
    }
    if stored.is_none() {
        crate::service_addresses::admit(next, state)?;
    }
    super::metrics::refuse_unless_read(&key.resource)?;
    crate::api_server::wake::check(next, state)?;
    crate::api_server::aggregation::check(key, next)?;
    crate::api_server::flow_control::check(key, stored, next)?;
    if &*key.resource == "namespaces" {
        label_with_name(next);
        namespaces::check(next, state)?;
    }
    if &*key.resource == claims::RESOURCE {
        services::complete(next, stored, state, &ServiceRanges::of(ranges::of(state).services))?;
    }
    if key.resource == sampan_api::definition::RESOURCE {
        crate::custom::definitions::admit(stored, next, state)?;
    }
    if &*key.resource == "nodes" {
        nodes::check(next, stored, state)?;
    }
    if &*key.resource == plugin::RESOURCE {
        policies::check(next, state)?;
    }
    if &*key.resource == priority::CLASSES {
        scheduling::one_default(next, state)?;
    }
    storage::check(next, stored, state)
}

/// Returns whether a new object belongs to a Deployment whose template lacks its defaults.
fn has_incomplete_deployment(key: &Key, object: &Object, state: &Snapshot) -> bool {
    let owner = object.metadata.controller().filter(|owner| owner.kind == "Deployment");
    let deployment = owner.and_then(|owner| state.get(&Key::new("deployments.apps", &key.namespace, &owner.name)));
    deployment.is_some_and(|deployment| {
        let mut completed = Object::clone(&deployment);
        schema::complete(&mut completed);
        template(&completed) != template(&deployment)
    })
}

fn template(object: &Object) -> Value {
    object.field_value("spec")["template"].clone()
}

/// Keeps the form of a template that only lacked its defaults: the controller of a workload would take the completed one for
/// another, and replace all pods. `completed` is the stored object with its defaults. A new ReplicaSet keeps the form that
/// its Deployment has.
fn keep_template(stored: &Object, completed: &Object, next: &mut Object) {
    let has_template = matches!(
        stored.kind.as_str(),
        "Deployment" | "ReplicaSet" | "StatefulSet" | "DaemonSet"
    );
    if !has_template || stored.fields.same(&completed.fields, |name| name == "spec") {
        return;
    }
    if template(next) == template(completed)
        && let Value::Object(mut spec) = next.field_value("spec")
    {
        spec.insert("template".to_owned(), template(stored));
        next.set_field("spec", &spec);
    }
}

/// Validates an update. Only errors that the stored object does not have are reported.
pub fn validate_update(stored: &Object, next: &[u8]) -> Result<(), ApiError> {
    let known = || validate::manifest(&stored.to_json()).map_or_else(|error| error.causes, |_| Vec::new());
    match validate::manifest(next) {
        Ok(_) => Ok(()),
        Err(error) => unless_known(error, known),
    }
}

/// Returns the error of an update, unless the stored object has all of its causes: an object admitted before a rule existed
/// must still be changeable, or its finalizers could never be removed.
pub fn unless_known(error: ApiError, known: impl FnOnce() -> Vec<Cause>) -> Result<(), ApiError> {
    if error.causes.is_empty() {
        return Err(error);
    }
    // An item of a list gets another number if the update removes one before it.
    let mut counts: HashMap<(String, String), usize> = HashMap::new();
    for cause in known() {
        *counts.entry(without_number(cause)).or_default() += 1;
    }
    let is_known = |cause: &Cause| {
        let left = counts.get_mut(&without_number(cause.clone())).filter(|left| **left > 0);
        left.map(|left| *left -= 1).is_some()
    };
    if error.causes.iter().all(is_known) {
        Ok(())
    } else {
        Err(error)
    }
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

/// Checks that an object may be deleted in this way.
///
/// # Errors
/// `Forbidden` for objects that the cluster needs; `BadRequest` if the object would never go.
pub fn deletion(key: &Key, propagation: Propagation) -> Result<(), ApiError> {
    // The garbage collector would have to remove a finalizer, but controllers cannot write these objects.
    let governs = kinds::of_resource(&key.resource).is_some_and(KindInfo::governs_cluster);
    if governs && propagation != Propagation::Background {
        let message = format!("{key} can only be deleted with --cascade=background");
        return Err(ApiError::bad_request(message));
    }
    let mut protected = PROTECTED_NAMESPACES.iter().chain(&system_objects::NAMESPACES);
    if &*key.resource == "namespaces" && protected.any(|name| **name == *key.name) {
        let message = format!("{key} cannot be deleted: the cluster needs it");
        return Err(ApiError::new(sampan_api::Reason::Forbidden, message));
    }
    scheduling::class_deletion(key)
}

/// Creates a namespace.
pub fn namespace(name: &str) -> Object {
    let mut object = Object {
        api_version: "v1".to_owned(),
        kind: "Namespace".to_owned(),
        ..Object::default()
    };
    name.clone_into(&mut object.metadata.name);
    as_new(&mut object);
    object
}

/// Parses an object from a JSON value, and completes it like a manifest.
///
/// # Errors
/// `BadRequest` if it is not an object.
pub fn object_of(value: &Value) -> Result<Object, ApiError> {
    let mut object = Object::from_value(value)?;
    complete(&mut object);
    Ok(object)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::features::Build;
    use sampan_api::Plan;

    #[test]
    fn a_template_that_only_lacks_defaults_keeps_its_form() {
        let first = features::first(&Build::this(), &Default::default()).unwrap();
        let state = Snapshot::default().after(&Plan::from(first), 0).unwrap();
        let deployment = |replicas: i64, image: &str| {
            let container = json!({"name": "c", "image": image});
            let template = json!({"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [container]}});
            let spec = json!({"replicas": replicas, "selector": {"matchLabels": {"a": "b"}}, "template": template});
            let object =
                json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "a"}, "spec": spec});
            Object::from_value(&object).unwrap()
        };
        let stored = deployment(1, "c:1");
        let checked = |mut next: Object| {
            let key = Key::new("deployments.apps", "default", "a");
            check(&key, Some(&stored), &mut next, &state).unwrap();
            next.field_value("spec")
        };
        let scaled = checked(deployment(2, "c:1"));
        assert_eq!(scaled["template"], stored.field_value("spec")["template"]);
        assert_eq!(
            (&scaled["replicas"], &scaled["revisionHistoryLimit"]),
            (&json!(2), &json!(10))
        );
        let changed = checked(deployment(1, "c:2"));
        assert_eq!(changed["template"]["spec"]["restartPolicy"], "Always");
    }

    #[test]
    fn a_set_without_empty_resources_keeps_its_revision() {
        let first = features::first(&Build::this(), &Default::default()).unwrap();
        let state = Snapshot::default().after(&Plan::from(first), 0).unwrap();
        for kind in ["StatefulSet", "DaemonSet"] {
            let pods =
                json!({"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [{"name": "c", "image": "c:1"}]}});
            let set = |seconds: i64| {
                let spec =
                    json!({"minReadySeconds": seconds, "selector": {"matchLabels": {"a": "b"}}, "template": pods});
                let metadata = json!({"name": "a", "namespace": "default"});
                Object::from_value(&json!({"apiVersion": "apps/v1", "kind": kind, "metadata": metadata, "spec": spec}))
                    .unwrap()
            };
            let (stored, mut next) = (set(1), set(2));
            check(&stored.key().unwrap(), Some(&stored), &mut next, &state).unwrap();
            assert_eq!(template(&next), pods, "{kind}");
        }
    }

    #[test]
    fn base64_may_have_line_breaks() {
        let secret =
            br#"{"apiVersion":"v1","kind":"Secret","metadata":{"name":"s"},"data":{"a":"aGk\n=\n","b":"aGk="}}"#;
        let manifest = read(secret, "", FieldValidation::Strict).unwrap();
        assert_eq!(manifest.object.field_value("data"), json!({"a": "aGk=", "b": "aGk="}));
    }

    #[test]
    fn a_secrets_texts_become_data() {
        let secret = br#"{"apiVersion":"v1","kind":"Secret","metadata":{"name":"s"},"data":{"b":"eA=="},"stringData":{"a":"hi"}}"#;
        let manifest = read(secret, "team", FieldValidation::Strict).unwrap();
        assert_eq!(manifest.object.field_value("data"), json!({"a": "aGk=", "b": "eA=="}));
        assert!(!manifest.object.fields.contains("stringData"));
        assert_eq!(manifest.key, Key::new("secrets", "team", "s"));
    }

    #[test]
    fn deep_json_is_refused_wherever_it_is() {
        let deep = format!(
            r#"{{"apiVersion":"v1","kind":"ConfigMap","metadata":{{"name":"c"}},"x":{}1{}}}"#,
            "[".repeat(50_000),
            "]".repeat(50_000)
        );
        assert!(
            read(deep.as_bytes(), "", FieldValidation::Strict)
                .unwrap_err()
                .message
                .contains("nested")
        );
        assert!(check_depth(br#"{"text": "[[[[\"[[{{"}"#).is_ok());
    }

    #[test]
    fn an_object_that_is_older_than_a_rule_can_still_be_changed() {
        let service = |protocol: &str, label: &str| {
            let value = json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "9", "labels": {"a": label}},
                "spec": {"ports": [{"port": 1, "protocol": protocol}]}});
            Object::from_value(&value).unwrap()
        };
        let stored = service("ICMP", "a");
        let error = |next: Object| {
            validate_update(&stored, &next.to_json())
                .err()
                .map(|error| error.causes)
        };
        assert_eq!(error(service("ICMP", "b")), None);
        assert_eq!(error(service("TCP", "b")), None);
        let causes = error(service("IGMP", "b")).unwrap();
        assert!(causes.iter().any(|cause| cause.message.contains("IGMP")), "{causes:?}");
        assert!(validate_update(&service("TCP", "a"), &service("ICMP", "a").to_json()).is_err());
    }

    #[test]
    fn objects_without_garbage_collection_are_deleted_in_the_background() {
        let token = Key::new("tokens.sampan.dev", "", "t");
        assert_eq!(deletion(&token, Propagation::Background), Ok(()));
        for propagation in [Propagation::Foreground, Propagation::Orphan] {
            assert_eq!(
                deletion(&token, propagation).unwrap_err().message,
                "tokens.sampan.dev \"t\" can only be deleted with --cascade=background"
            );
            assert_eq!(deletion(&Key::new("nodes", "", "n"), propagation), Ok(()));
        }
    }

    #[test]
    fn a_job_without_labels_has_those_of_its_pods() {
        let job = |labels: Value| {
            let spec = json!({"template": {"metadata": {"labels": {"a": "b"}}}});
            let metadata = json!({"name": "j", "labels": labels});
            let job = json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": metadata, "spec": spec});
            let mut job = Object::from_value(&job).unwrap();
            as_new(&mut job);
            job.metadata.labels.into_iter().collect::<Vec<_>>()
        };
        assert_eq!(job(Value::Null), [("a".to_owned(), "b".to_owned())]);
        assert_eq!(job(json!({"c": "d"})), [("c".to_owned(), "d".to_owned())]);
    }

    #[test]
    fn a_namespace_keeps_the_label_with_its_name() {
        let stored = namespace("n");
        let mut next = stored.clone();
        next.metadata.labels.clear();
        check(
            &Key::new("namespaces", "", "n"),
            Some(&stored),
            &mut next,
            &Snapshot::default(),
        )
        .unwrap();
        assert_eq!(next.metadata.labels, stored.metadata.labels);
    }

    #[test]
    fn a_namespace_has_its_finalizer() {
        let json = br#"{"apiVersion":"v1","kind":"Namespace","metadata":{"name":"n","namespace":"x"},"status":{"phase":"odd"}}"#;
        let mut object = read(json, "default", FieldValidation::Strict).unwrap().object;
        as_new(&mut object);
        assert_eq!(object.metadata.finalizers, [NAMESPACE_FINALIZER]);
        assert_eq!(object.metadata.namespace, "");
        assert_eq!(object.field_value("status"), json!({"phase": "Active"}));
    }
}
