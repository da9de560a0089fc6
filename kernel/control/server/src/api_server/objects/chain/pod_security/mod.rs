//! Pod Security admission: labels of a namespace name the levels that its pods must meet, or cause warnings by.
//!
//! Source: <https://kubernetes.io/docs/concepts/security/pod-security-admission/>
mod standards;

use super::{Operation, Request, configuration::Causes, review::Review};
use sampan_api::{ApiError, Key, Object, Reason, Selection};
use sampan_state::Snapshot;
use serde_json::Value;
use standards::{LATEST, Level, Standard};

const PREFIX: &str = "pod-security.kubernetes.io/";

/// Number of existing pods that are checked when a namespace gets a stricter level, as in Kubernetes.
const MAX_EXISTING_PODS: usize = 3000;

/// The fields of a spec that Kubernetes lets change before a pod is bound. No level has a rule about them.
const SCHEDULING_FIELDS: [&str; 5] = [
    "activeDeadlineSeconds",
    "affinity",
    "nodeSelector",
    "schedulingGates",
    "tolerations",
];

/// Resources with a pod or a template, and the pointer to it.
const TEMPLATES: [(&str, &str); 9] = [
    ("pods", ""),
    ("podtemplates", "/template"),
    ("replicationcontrollers", "/spec/template"),
    ("replicasets.apps", "/spec/template"),
    ("deployments.apps", "/spec/template"),
    ("statefulsets.apps", "/spec/template"),
    ("daemonsets.apps", "/spec/template"),
    ("jobs.batch", "/spec/template"),
    ("cronjobs.batch", "/spec/jobTemplate/spec/template"),
];

fn template_in(request: &Request<'_>) -> Option<&'static str> {
    let is_written = matches!(request.operation, Operation::Create | Operation::Update)
        && matches!(request.subresource, "" | "ephemeralcontainers");
    let found = TEMPLATES
        .iter()
        .find(|(resource, _)| is_written && request.is_about(resource));
    found.map(|(_, pointer)| *pointer)
}

pub fn applies_to(request: &Request<'_>, state: &Snapshot) -> bool {
    if request.is_about("namespaces") {
        return request.operation == Operation::Update && request.subresource.is_empty() && !request.by_controller;
    }
    let namespace = template_in(request).and_then(|_| state.get(&Key::new("namespaces", "", &request.key.namespace)));
    namespace.is_some_and(|namespace| namespace.metadata.labels.keys().any(|key| key.starts_with(PREFIX)))
}

/// Checks the labels that a write of a namespace sets or changes. Returns whether one of them names a level with rules.
pub fn check_labels(stored: Option<&Object>, next: &Object, causes: &mut Causes) -> bool {
    let mut has_rules = false;
    for (key, value) in &next.metadata.labels {
        let is_known = stored.is_some_and(|stored| stored.metadata.labels.get(key) == Some(value));
        let field = || format!("metadata.labels[{key}]");
        match key.strip_prefix(PREFIX).filter(|_| !is_known) {
            Some("enforce" | "warn" | "audit") => {
                causes.one_of(&field(), value, &["privileged", "baseline", "restricted"]);
                has_rules |= value != "privileged";
            }
            Some("enforce-version" | "warn-version" | "audit-version") => {
                causes.require(
                    minor_version(value).is_some(),
                    &field(),
                    "must be \"latest\" or \"v1.x\"",
                );
            }
            _ => {}
        }
    }
    has_rules
}

fn minor_version(text: &str) -> Option<u32> {
    if text == "latest" {
        Some(LATEST)
    } else {
        text.strip_prefix("v1.")?.parse().ok()
    }
}

/// Returns the standard of a mode. A level that cannot be read is the strictest.
fn standard_of(namespace: &Object, mode: &str) -> Option<Standard> {
    let label = |suffix: &str| namespace.metadata.labels.get(&format!("{PREFIX}{mode}{suffix}"));
    let level = match label("")?.as_str() {
        "privileged" => return None,
        "baseline" => Level::Baseline,
        _ => Level::Restricted,
    };
    let version = label("-version")
        .and_then(|version| minor_version(version))
        .unwrap_or(LATEST);
    Some(Standard { level, version })
}

pub fn validate(review: &mut Review<'_>) -> Result<(), ApiError> {
    let request = review.request;
    if request.is_about("namespaces") {
        warn_of_existing_pods(review);
        return Ok(());
    }
    let (Some(pointer), Some(namespace), Some(object)) =
        (template_in(request), review.namespace.clone(), &review.object)
    else {
        return Ok(());
    };
    let [enforced, warned, audited] = ["enforce", "warn", "audit"].map(|mode| standard_of(&namespace, mode));
    let is_pod = pointer.is_empty();
    if enforced.or(warned).or(audited).is_none()
        || (is_pod && request.old.is_some_and(|old| runs_the_same(old, object)))
    {
        return Ok(());
    }
    let json = object.to_value();
    let pod = json.pointer(pointer).unwrap_or(&Value::Null);
    let violation = |standard: Option<Standard>| {
        let (standard, found) = standard.map(|standard| (standard, standard.violations(pod)))?;
        let found: Vec<String> = found.iter().map(ToString::to_string).collect();
        (!found.is_empty()).then(|| format!("PodSecurity \"{standard}\": {}", found.join(", ")))
    };
    if let Some(violation) = violation(audited) {
        review.audit(
            &format!("{PREFIX}audit-violations"),
            &format!("would violate {violation}"),
        );
    }
    if let Some(violation) = violation(enforced.filter(|_| is_pod)) {
        return Err(request.forbidden(Reason::Forbidden, review.name(), &format!("violates {violation}")));
    }
    // Without a `warn` label the enforced level applies, so the author of a template learns that its pods will be refused.
    let has_own_label = namespace.metadata.labels.contains_key(&format!("{PREFIX}warn"));
    if let Some(violation) = violation(if has_own_label { warned } else { enforced }) {
        review.warn(&format!("would violate {violation}"));
    }
    Ok(())
}

/// Returns whether an update of a pod, such as of its finalizers, needs no new check. Until a pod is bound, nearly all of its
/// spec can change.
fn runs_the_same(old: &Object, next: &Object) -> bool {
    let [mut before, mut after] = [old, next].map(|pod| pod.field_value("spec"));
    if !before["nodeName"].as_str().unwrap_or_default().is_empty() {
        return images(&before) == images(&after);
    }
    for spec in [&mut before, &mut after].into_iter().filter_map(Value::as_object_mut) {
        spec.retain(|field, _| !SCHEDULING_FIELDS.contains(&field.as_str()));
    }
    before == after
}

fn images(spec: &Value) -> Vec<Value> {
    standards::containers(spec)
        .map(|container| container["image"].clone())
        .collect()
}

fn warn_of_existing_pods(review: &mut Review<'_>) {
    let (Some(old), Some(next)) = (review.request.old, &review.object) else {
        return;
    };
    let Some(standard) = standard_of(next, "enforce").filter(|new| standard_of(old, "enforce") != Some(*new)) else {
        return;
    };
    let (state, name) = (review.state, next.metadata.name.clone());
    let pods = Selection {
        namespace: name.clone(),
        ..Selection::of("pods")
    };
    for (key, pod) in state.list(&pods).take(MAX_EXISTING_PODS) {
        let found = standard.violations(&pod.to_value());
        if !found.is_empty() {
            review.warn(&format!(
                "existing pods in namespace {name:?} violate the new PodSecurity enforce level \"{standard}\""
            ));
            let reasons: Vec<&str> = found.iter().map(|violation| violation.reason).collect();
            review.warn(&format!("{}: {}", key.name, reasons.join(", ")));
        }
    }
}
