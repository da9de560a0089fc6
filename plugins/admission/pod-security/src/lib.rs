//! The admission plugin `pod-security`: labels of a namespace name the levels that its pods must meet, or cause warnings by.
//!
//! `docs/reference/admission.md` says how the servers call the plugin of this slot.
//!
//! Source: <https://kubernetes.io/docs/concepts/security/pod-security-admission/>
mod standards;

use sampan_sdk::{
    Value,
    admission::{Admission, Description, Operation, Request, Rule, Verdict, description, writes},
    views::{
        Container, CronJob, DaemonSet, Deployment, Job, Namespace, Pod, PodSpec, PodTemplate, PodTemplateSpec,
        ReplicaSet, ReplicationController, StatefulSet,
    },
};
use standards::{LATEST, SecurityLevel, Standard};

const PREFIX: &str = "pod-security.kubernetes.io/";

/// The start of a warning that the servers write to the audit log instead.
const AUDIT: &str = "audit-violations: ";

/// The fields of a spec that Kubernetes lets change before a pod is bound. No level has a rule about them.
const SCHEDULING_FIELDS: [&str; 5] = [
    PodSpec::ACTIVE_DEADLINE_SECONDS.name,
    PodSpec::AFFINITY.name,
    PodSpec::NODE_SELECTOR.name,
    PodSpec::SCHEDULING_GATES.name,
    PodSpec::TOLERATIONS.name,
];

/// Returns the pod or the template of an object.
type TemplateOf = fn(&Value) -> PodTemplateSpec<'_>;

/// Resources with a pod or a template.
const TEMPLATES: [(&str, TemplateOf); 9] = [
    ("pods", |pod| PodTemplateSpec::new(pod)),
    ("podtemplates", |json| PodTemplate::new(json).template()),
    ("replicationcontrollers", |json| {
        ReplicationController::new(json).spec().template()
    }),
    ("replicasets.apps", |json| ReplicaSet::new(json).spec().template()),
    ("deployments.apps", |json| Deployment::new(json).spec().template()),
    ("statefulsets.apps", |json| StatefulSet::new(json).spec().template()),
    ("daemonsets.apps", |json| DaemonSet::new(json).spec().template()),
    ("jobs.batch", |json| Job::new(json).spec().template()),
    ("cronjobs.batch", |json| {
        CronJob::new(json).spec().job_template().spec().template()
    }),
];

#[derive(Default)]
pub struct PodSecurity;

impl Admission for PodSecurity {
    fn describe() -> Description {
        description(
            "pod-security",
            env!("CARGO_PKG_VERSION"),
            "Checks pods against the Pod Security Standards that their namespace names.",
        )
    }

    fn rules(&self) -> Vec<Rule> {
        let namespaces = Rule {
            operations: vec![Operation::Update],
            ..writes(&["namespaces"])
        };
        let templates = writes(&TEMPLATES.map(|(resource, _)| resource));
        vec![templates, writes(&["pods/ephemeralcontainers"]), namespaces]
    }

    fn validate(&self, request: &Request) -> Verdict {
        match TEMPLATES.iter().find(|(resource, _)| *resource == request.resource) {
            Some((_, template_of)) => review(request, *template_of),
            None if request.subresource == "pods" => review_existing_pod(request),
            None => Verdict::allow(),
        }
    }
}

/// Returns the standard of a mode. A level that cannot be read is the strictest.
fn standard_of<'a>(label: impl Fn(&str) -> Option<&'a str>, mode: &str) -> Option<Standard> {
    let level = match label(&format!("{PREFIX}{mode}"))? {
        "privileged" => return None,
        "baseline" => SecurityLevel::Baseline,
        _ => SecurityLevel::Restricted,
    };
    let version = label(&format!("{PREFIX}{mode}-version")).and_then(|text| text.strip_prefix("v1.")?.parse().ok());
    Some(Standard {
        level,
        version: version.unwrap_or(LATEST),
    })
}

fn review(request: &Request, template_of: TemplateOf) -> Verdict {
    let label = |key: &str| request.namespace_labels.get(key).map(String::as_str);
    let [enforced, warned, audited] = ["enforce", "warn", "audit"].map(|mode| standard_of(label, mode));
    let mut verdict = Verdict::allow();
    if enforced.or(warned).or(audited).is_none() {
        return verdict;
    }

    let is_pod = request.resource == "pods";
    // JSON that cannot be parsed is null, which breaks no rule.
    if is_pod && enforced.is_some() && request.object.is_null() {
        return Verdict::deny("PodSecurity cannot read the pod");
    }
    let pod = template_of(&request.object);
    if is_pod
        && request.operation == Operation::Update
        && runs_the_same(Pod::new(&request.old_object).spec(), pod.spec())
    {
        return verdict;
    }
    let violation = |standard: Option<Standard>| {
        let (standard, found) = standard.map(|standard| (standard, standard.violations(pod)))?;
        let found: Vec<String> = found.iter().map(ToString::to_string).collect();
        (!found.is_empty()).then(|| format!("PodSecurity \"{standard}\": {}", found.join(", ")))
    };

    verdict
        .warnings
        .extend(violation(audited).map(|violation| format!("{AUDIT}would violate {violation}")));
    verdict.denial = violation(enforced.filter(|_| is_pod)).map(|violation| format!("violates {violation}"));
    if verdict.denial.is_none() {
        // Without a `warn` label the enforced level applies, so the author of a template learns that its pods will be refused.
        let standard = if label(&format!("{PREFIX}warn")).is_some() {
            warned
        } else {
            enforced
        };
        verdict
            .warnings
            .extend(violation(standard).map(|violation| format!("would violate {violation}")));
    }
    verdict
}

/// Returns whether an update of a pod, such as of its finalizers, needs no new check. Until a pod is bound, nearly all of its
/// spec can change.
fn runs_the_same(before: PodSpec<'_>, after: PodSpec<'_>) -> bool {
    if !before.node_name().is_empty() {
        let images = |spec| standards::containers(spec).map(|container| &container.json()[Container::IMAGE]);
        return images(before).eq(images(after));
    }

    let mut before = before.json().clone();
    let mut after = after.json().clone();
    for spec in [&mut before, &mut after].into_iter().filter_map(Value::as_object_mut) {
        spec.retain(|field, _| !SCHEDULING_FIELDS.contains(&field.as_str()));
    }
    before == after
}

/// Warns of a pod that breaks the new level of its namespace. The old object is the namespace before the update.
fn review_existing_pod(request: &Request) -> Verdict {
    let labels = Namespace::new(&request.old_object).metadata().labels();
    let before = standard_of(|key| labels.get(key), "enforce");
    let standard = standard_of(|key| request.namespace_labels.get(key).map(String::as_str), "enforce");
    let Some(standard) = standard.filter(|standard| before != Some(*standard)) else {
        return Verdict::allow();
    };

    let reasons: Vec<&str> = standard
        .violations(PodTemplateSpec::new(&request.object))
        .iter()
        .map(|violation| violation.reason)
        .collect();
    if reasons.is_empty() {
        return Verdict::allow();
    }

    let namespace = &request.namespace;
    Verdict {
        denial: None,
        warnings: vec![
            format!(
                "existing pods in namespace {namespace:?} violate the new PodSecurity enforce level \"{standard}\""
            ),
            format!("{}: {}", request.name, reasons.join(", ")),
        ],
    }
}

sampan_sdk::export_admission!(PodSecurity);

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_sdk::serde_json::json;

    const VIOLATION: &str = "PodSecurity \"baseline:latest\": host namespaces (hostPID=true)";

    fn pod(image: &str) -> Value {
        json!({"metadata": {"name": "p"}, "spec": {"nodeName": "n", "hostPID": true, "containers": [{"name": "a", "image": image}]}})
    }

    fn request(resource: &str, object: Value, labels: &[(&str, &str)]) -> Request {
        let labels = labels
            .iter()
            .map(|(mode, value)| (format!("{PREFIX}{mode}"), (*value).to_owned()));
        Request {
            namespace_labels: labels.collect(),
            ..Request::creating(resource, object)
        }
    }

    #[test]
    fn each_mode_has_its_answer() {
        let answer = |mode| PodSecurity.validate(&request("pods", pod("i"), &[(mode, "baseline")]));
        assert_eq!(answer("enforce"), Verdict::deny(format!("violates {VIOLATION}")));
        assert_eq!(answer("warn"), Verdict::warn(format!("would violate {VIOLATION}")));
        assert_eq!(
            answer("audit"),
            Verdict::warn(format!("audit-violations: would violate {VIOLATION}"))
        );
        let unreadable = request("pods", Value::Null, &[("enforce", "baseline")]);
        assert!(PodSecurity.validate(&unreadable).denial.is_some());
    }

    #[test]
    fn a_template_gets_a_warning_of_the_enforced_level_unless_there_is_a_level_for_warnings() {
        let answer =
            |labels| PodSecurity.validate(&request("jobs.batch", json!({"spec": {"template": pod("i")}}), labels));
        assert_eq!(
            answer(&[("enforce", "baseline")][..]),
            Verdict::warn(format!("would violate {VIOLATION}"))
        );
        assert_eq!(
            answer(&[("enforce", "baseline"), ("warn", "privileged")][..]),
            Verdict::allow()
        );
    }

    #[test]
    fn a_user_namespace_allows_root_and_only_at_baseline_an_unmasked_proc() {
        let allows = |level, host_users: bool, proc_mount: &str| {
            let context = json!({"runAsUser": 0, "procMount": proc_mount, "allowPrivilegeEscalation": false,
                "capabilities": {"drop": ["ALL"]}, "seccompProfile": {"type": "RuntimeDefault"}});
            let spec = json!({"hostUsers": host_users, "containers": [{"name": "a", "securityContext": context}]});
            let request = request("pods", json!({"spec": spec}), &[("enforce", level)]);
            PodSecurity.validate(&request).denial.is_none()
        };
        assert!(allows("restricted", false, "Default") && !allows("restricted", true, "Default"));
        assert!(allows("baseline", false, "Unmasked") && !allows("baseline", true, "Unmasked"));
        assert!(!allows("restricted", false, "Unmasked"));
    }

    #[test]
    fn a_bound_pod_is_checked_again_only_for_another_image() {
        let is_denied = |image| {
            let update = Request {
                operation: Operation::Update,
                old_object: pod("i").into(),
                ..request("pods", pod(image), &[("enforce", "baseline")])
            };
            PodSecurity.validate(&update).denial.is_some()
        };
        assert!(!is_denied("i") && is_denied("other"));
    }

    #[test]
    fn existing_pods_are_named_only_for_a_new_standard() {
        let warnings = |version| {
            let existing = Request {
                subresource: "pods".to_owned(),
                old_object: json!({"metadata": {"labels": {format!("{PREFIX}enforce"): "baseline"}}}).into(),
                ..request(
                    "namespaces",
                    pod("i"),
                    &[("enforce", "baseline"), ("enforce-version", version)],
                )
            };
            PodSecurity.validate(&existing).warnings
        };
        assert!(warnings("latest").is_empty());
        let first =
            "existing pods in namespace \"default\" violate the new PodSecurity enforce level \"baseline:v1.30\"";
        assert_eq!(warnings("v1.30"), [first, "p: host namespaces"]);
    }
}
