//! The changes of its template that a suspended Job allows, with which queues such as Kueue size and place it.
use crate::{Causes, Document};
use sampan_api::{
    pod_model::conditions,
    views::{Job, JobCondition, JobStatus, PodSpec, PodTemplateSpec},
};
use sampan_state::merge_patch;
use serde_json::{Value, json};

pub fn check_template(stored: &Document, next: &Document, causes: &mut Causes) {
    let [old, new] = [stored, next].map(|job| job.get(Job::SPEC).template());
    if old == new {
        return;
    }

    if fixed_fields(old) != fixed_fields(new) {
        causes.immutable("spec.template", ": delete the job and create it again");
    } else if !is_suspended(stored) {
        causes.immutable(
            "spec.template",
            ": set spec.suspend first, and wait until no pod is active",
        );
    }
}

/// Returns whether a Job is suspended, and its controller has not started it or has stopped it.
fn is_suspended(job: &Document) -> bool {
    let status = job.get(Job::STATUS);
    let suspended = conditions::find(status.json(), "Suspended").map(JobCondition::new);
    let is_stopped = suspended.is_some_and(|condition| condition.status() == "True");

    job.get(Job::SPEC).suspend() && (is_stopped || !status.has(JobStatus::START_TIME)) && status.active() == 0
}

/// Returns the spec of a template without its scheduling directives and the resources of its containers.
fn fixed_fields(template: PodTemplateSpec<'_>) -> Value {
    let mut spec = template.spec().json().clone();
    let directives =
        json!({"affinity": {"nodeAffinity": null}, "nodeSelector": null, "schedulingGates": null, "tolerations": null});
    merge_patch(&mut spec, &directives);

    for list in [PodSpec::CONTAINERS, PodSpec::INIT_CONTAINERS] {
        for container in spec[list].as_array_mut().into_iter().flatten() {
            merge_patch(container, &json!({"resources": null}));
        }
    }
    spec
}

#[cfg(test)]
mod tests {
    use super::*;

    fn may_change(state: &Value, template: &Value) -> bool {
        let mut job = json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "a"},
            "spec": {"suspend": true, "template": {"spec": {"containers": [{"name": "c", "image": "i"}]}}}});
        merge_patch(&mut job, state);
        let (stored, mut causes) = (Document::from_value(job.clone()).unwrap(), Causes::default());
        merge_patch(&mut job, &json!({"spec": {"suspend": false, "template": template}}));
        super::super::check_immutable(&stored, &Document::from_value(job).unwrap(), &mut causes);
        causes.0.is_empty()
    }

    #[test]
    fn only_a_stopped_job_gets_other_resources_and_nodes() {
        let container = json!({"name": "c", "image": "i", "resources": {"requests": {"cpu": "1"}}});
        let template = json!({"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [container], "nodeSelector": {"a": "b"},
            "affinity": {"nodeAffinity": {}}, "tolerations": [{"key": "a"}], "schedulingGates": [{"name": "a"}]}});
        let (started, stopped) = ("2026-01-01T00:00:00Z", json!([{"type": "Suspended", "status": "True"}]));
        for (state, expected) in [
            (json!({}), true),
            (json!({"status": {"startTime": started, "conditions": stopped}}), true),
            (json!({"status": {"startTime": started}}), false),
            (json!({"status": {"active": 1, "conditions": stopped}}), false),
            (json!({"spec": {"suspend": false}}), false),
        ] {
            assert_eq!(may_change(&state, &template), expected, "{state}");
        }
        for spec in [
            json!({"containers": [{"name": "c", "image": "j"}]}),
            json!({"affinity": {"podAffinity": {}}}),
        ] {
            assert!(!may_change(&json!({}), &json!({"spec": spec})), "{spec}");
        }
    }
}
