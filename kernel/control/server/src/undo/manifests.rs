//! The rules of kinds for a restoration: what stays deleted, what a new object must not repeat, and what comes first.
use crate::loops::kept_objects::UID_ANNOTATION;
use sampan_api::{
    Key, Object, Operation, Plan, Write, definition, plan,
    pod_model::well_known,
    rbac, service_account, storage,
    views::{JobSpec, JobStatus, PodSpec, PodStatus, Secret, ServicePort, ServiceSpec},
};
use sampan_state::{
    Snapshot,
    claims::{self, Claim},
};
use serde_json::{Value, json};

const JOBS: &str = "jobs.batch";

/// The waves from this one on have objects that make controllers act.
pub const FIRST_ACTIVE_WAVE: usize = 3;

/// Returns the earliest wave of writes for such an object. So no pod starts before its policies, quota, claims and Secrets exist.
pub fn wave(key: &Key) -> usize {
    match &*key.resource {
        "namespaces" | definition::RESOURCE => 0,
        // A binding needs its role. A quota may have been lowered below what existed.
        rbac::ROLE_BINDINGS | rbac::CLUSTER_ROLE_BINDINGS | "resourcequotas" | "limitranges" => 2,
        "pods"
        | "replicationcontrollers"
        | "replicasets.apps"
        | "deployments.apps"
        | "statefulsets.apps"
        | "daemonsets.apps"
        | JOBS
        | "cronjobs.batch" => FIRST_ACTIVE_WAVE + 1,
        resource if sampan_api::kinds::of_resource(resource).is_none() => FIRST_ACTIVE_WAVE,
        _ => 1,
    }
}

fn is_token(key: &Key, object: &Object) -> bool {
    let has_type = |name: &str| object.field_value(Secret::TYPE.name) == name;
    key.resource == "secrets" && (has_type(service_account::SECRET_TYPE) || has_type("bootstrap.kubernetes.io/token"))
}

/// Returns why an object comes back only if it is named.
pub fn why_skipped(key: &Key, old: &Object) -> Option<&'static str> {
    let has_ended = || {
        matches!(
            PodStatus::new(&old.field_value("status")).phase(),
            "Succeeded" | "Failed"
        )
    };
    let is_of_pod = || old.metadata.controller().is_some_and(|owner| owner.kind == "Pod");
    match &*key.resource {
        _ if is_token(key, old) => Some("its deletion has revoked a token: name it in another undo to get a new one"),
        "pods" if has_ended() => Some("it had finished, and would run again"),
        storage::CLAIMS if is_of_pod() => Some("its pod gets a new one"),
        _ => None,
    }
}

/// Returns why an object cannot come back at all.
pub fn why_lost(key: &Key, old: &Object) -> Option<&'static str> {
    match &*key.resource {
        storage::SNAPSHOTS => Some("its data is erased, and a new snapshot would have today's"),
        storage::VOLUMES if super::volumes::loses_data(old) => {
            Some("its data comes back only with its claim: undo that")
        }
        _ => None,
    }
}

fn is_finished_job(key: &Key, job: &Object) -> bool {
    if key.resource != JOBS {
        return false;
    }
    let ends = ["Complete", "Failed", "SuccessCriteriaMet", "FailureTarget"];
    let status = job.field_value("status");
    let mut conditions = JobStatus::new(&status).conditions().iter();
    conditions.any(|condition| ends.contains(&condition.type_()) && condition.status() == "True")
}

/// Returns the plan that gives a restored Job the status with which it had finished. Until then it is suspended.
pub fn finish_job(key: &Key, old: &Object, live: &Object) -> Option<Plan> {
    if !is_finished_job(key, old) || is_finished_job(key, live) {
        return None;
    }
    let suspend = &old.field_value("spec")[JobSpec::SUSPEND];
    let resumed = json!({"metadata": {"uid": live.metadata.uid}, "spec": {"suspend": suspend}});
    let mut finished = old.clone();
    finished.metadata.resource_version = 0;
    let operations = [Operation::Merge(resumed), Operation::ReplaceStatus(finished)];
    let writes = operations
        .into_iter()
        .map(|operation| Write::new(key.clone(), operation));
    Some(Plan {
        writes: writes.collect(),
    })
}

/// Returns the object to create in place of a deleted one, without owners, and what a user should know about it.
pub fn of(key: &Key, old: &Object, state: &Snapshot) -> (Object, String) {
    let mut object = old.clone();
    let meta = &mut object.metadata;
    (meta.resource_version, meta.creation_timestamp) = (0, None);
    meta.uid.clear();
    meta.owner_references.clear();
    meta.finalizers
        .retain(|name| name != "orphan" && name != "foregroundDeletion");
    if !object.is_custom() {
        object.metadata.generation = 0;
        object.fields.remove("status");
    }

    let mut note = String::new();
    match &*key.resource {
        "services" => note = release_taken(&mut object, state),
        "pods" => unbind(&mut object, plan::policy_of(old).is_some()),
        JOBS if is_finished_job(key, old) => {
            edit_spec(&mut object, |spec| spec[JobSpec::SUSPEND] = json!(true));
            "as finished, without its pods".clone_into(&mut note);
        }
        JOBS => "it had not finished, and starts anew".clone_into(&mut note),
        storage::CLAIMS => drop(object.metadata.annotations.remove(storage::SELECTED_NODE)),
        "secrets" if is_token(key, old) && object.metadata.annotations.remove(UID_ANNOTATION).is_some() => {
            object.fields.remove(Secret::DATA.name);
            "with a new token".clone_into(&mut note);
        }
        _ => {}
    }
    (object, note)
}

fn edit_spec(object: &mut Object, edit: impl FnOnce(&mut Value)) {
    let mut spec = object.field_value("spec");
    if spec.is_object() {
        edit(&mut spec);
        object.set_field("spec", &spec);
    }
}

fn remove(value: &mut Value, name: &str) {
    if let Some(fields) = value.as_object_mut() {
        fields.remove(name);
    }
}

/// Removes what the cluster has added to a pod. A node that its author has named stays.
fn unbind(pod: &mut Object, was_scheduled: bool) {
    pod.metadata.annotations.remove(well_known::SCHEDULED_BY);
    edit_spec(pod, |spec| {
        let added = [PodSpec::EPHEMERAL_CONTAINERS.name, PodSpec::PRIORITY.name];
        for name in added
            .into_iter()
            .chain(was_scheduled.then_some(PodSpec::NODE_NAME.name))
        {
            remove(spec, name);
        }
    });
}

/// Removes the addresses and node ports that other Services have now, so that it gets free ones. Returns a note about them.
fn release_taken(service: &mut Object, state: &Snapshot) -> String {
    let mut taken = claims::of(service);
    taken.retain(|claim| state.holder(claim).is_some());
    let is_taken = |port: &Value| {
        taken
            .iter()
            .any(|claim| matches!(claim, Claim::NodePort(number, _) if *port == *number))
    };

    edit_spec(service, |spec| {
        if taken.iter().any(|claim| matches!(claim, Claim::Address(_))) {
            remove(spec, ServiceSpec::CLUSTER_IP.name);
            remove(spec, ServiceSpec::CLUSTER_IPS.name);
        }
        if is_taken(&spec[ServiceSpec::HEALTH_CHECK_NODE_PORT]) {
            remove(spec, ServiceSpec::HEALTH_CHECK_NODE_PORT.name);
        }
        let ports = spec.get_mut(ServiceSpec::PORTS.name).and_then(Value::as_array_mut);
        for port in ports
            .into_iter()
            .flatten()
            .filter(|port| is_taken(&port[ServicePort::NODE_PORT]))
        {
            remove(port, ServicePort::NODE_PORT.name);
        }
    });

    let notes = taken.iter().map(|claim| format!("another Service has {claim} now"));
    Vec::from_iter(notes).join("; ")
}
