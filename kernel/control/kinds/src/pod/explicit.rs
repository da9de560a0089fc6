//! Writes into a new pod what Kubernetes' admission plugins write, for the policies, plugins and webhooks that review it.
//!
//! Other pods lack these fields and behave the same: nodes, the scheduler and controllers assume the same values.
use super::{lists::push, service_account};
use crate::{Document, Request};
use sampan_api::{
    ApiError, Key,
    pod_model::well_known,
    service_account::DEFAULT_ACCOUNT,
    views::{Pod, PodSpec, Toleration},
};
use sampan_state::{Snapshot, priority::PREEMPTS, would_admit};
use serde_json::{Value, json, value::RawValue};

const SPEC: &str = Pod::SPEC.name;

/// The taints that a pod tolerates for a while by default.
const TOLERATED: [&str; 2] = [well_known::NOT_READY, well_known::UNREACHABLE];

/// Adds the account with its volume, the tolerations of unready nodes, the priority, the defaults of LimitRanges, and the
/// topology of the node. A second call completes only what was added since.
pub fn complete(key: &Key, pod: &mut Document, state: &Snapshot, toleration_seconds: u64) {
    if !pod[SPEC].is_object() {
        return;
    }

    pod.update(SPEC, |spec| {
        add_account(spec);
        add_tolerations(spec, toleration_seconds);
        true
    });

    // A mutation may yet remove a forbidden Secret. The strategy checks the final pod.
    let _ = service_account::admit(key, pod, state);
    add_defaults_of_state(key, pod, state);

    if pod.get(Pod::SPEC).priority_class_name().is_empty() {
        pod.update(SPEC, |spec| {
            add_priority(spec);
            true
        });
    }
}

fn add_account(spec: &mut Value) {
    if PodSpec::new(spec).service_account_name().is_empty() {
        spec[PodSpec::SERVICE_ACCOUNT_NAME] = DEFAULT_ACCOUNT.into();
        spec[PodSpec::SERVICE_ACCOUNT] = DEFAULT_ACCOUNT.into();
    }
}

fn add_tolerations(spec: &mut Value, seconds: u64) {
    for taint in TOLERATED {
        if !names_taint(PodSpec::new(spec), taint) {
            let toleration =
                json!({"key": taint, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": seconds});
            push(spec, PodSpec::TOLERATIONS, toleration);
        }
    }
}

/// Takes the spec and the labels that the state would give the pod when it applies the write.
fn add_defaults_of_state(key: &Key, pod: &mut Document, state: &Snapshot) {
    let mut admitted = pod.to_object();
    // A mutation may still bring the pod within its limits, so refusals wait until the write is applied. Only the status, which
    // is not taken, depends on the time.
    let _ = would_admit(state, key, &mut admitted, 0);

    // Without classes and LimitRanges the text stays, and need not be parsed again.
    if admitted.fields.get(SPEC).map(RawValue::get) != pod.raw(SPEC).map(RawValue::get) {
        pod.set(SPEC, admitted.field_value(SPEC));
    }
    pod.metadata.labels = admitted.metadata.labels;
}

/// Adds the priority of a pod without a class.
fn add_priority(spec: &mut Value) {
    if !PodSpec::new(spec).has(PodSpec::PRIORITY) {
        spec[PodSpec::PRIORITY] = 0.into();
    }
    if !PodSpec::new(spec).has(PodSpec::PREEMPTION_POLICY) {
        spec[PodSpec::PREEMPTION_POLICY] = PREEMPTS.into();
    }
}

/// Removes what a completed pod has from its PriorityClass, if a mutation has named another class and left these fields alone.
pub fn drop_outdated_priority(completed: &Document, mutated: &mut Document) {
    let before = &completed[SPEC];
    if before[PodSpec::PRIORITY_CLASS_NAME] == mutated[SPEC][PodSpec::PRIORITY_CLASS_NAME] {
        return;
    }

    for field in [PodSpec::PRIORITY.name, PodSpec::PREEMPTION_POLICY.name] {
        if before[field] == mutated[SPEC][field] {
            mutated.set_in_spec(field, Value::Null);
        }
    }
}

/// Keeps the default tolerations through an update from a manifest that has only its own.
pub(super) fn keep_tolerations(request: &Request<'_>, next: &mut Document) -> Result<(), ApiError> {
    let may_lose = |stored: &&Document| {
        stored.may_mention(SPEC, Toleration::TOLERATION_SECONDS.name) && !stored.has_same(next, SPEC)
    };
    let Some(stored) = request.stored.filter(may_lose) else {
        return Ok(());
    };

    for toleration in stored.get(Pod::SPEC).tolerations() {
        let taint = toleration.key();
        let is_default = TOLERATED.contains(&taint) && toleration.effect() == Toleration::EFFECT_NO_EXECUTE;
        if is_default && !names_taint(next.get(Pod::SPEC), taint) {
            next.update(SPEC, |spec| {
                push(spec, PodSpec::TOLERATIONS, toleration.json().clone());
                true
            });
        }
    }
    Ok(())
}

/// Returns whether a pod has a toleration for the key of a taint with the effect `NoExecute`, of whatever value.
fn names_taint(spec: PodSpec<'_>, taint: &str) -> bool {
    spec.tolerations().iter().any(|toleration| {
        ["", taint].contains(&toleration.key()) && matches!(toleration.effect(), "" | Toleration::EFFECT_NO_EXECUTE)
    })
}
