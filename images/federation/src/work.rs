//! Carries out one Work. `status.manifests` names each object before it is created, so that a worker that was killed leaves none
//! behind.
use crate::{
    api::{Api, Error, MAX_MESSAGE},
    clock::now_seconds,
    member::{Failure, MemberCluster},
    pods, time,
};
use federation_model::{
    API_VERSION, FINALIZER, NAMESPACE, object_id,
    views::{Work, WorkObjects},
};
use object_views::{
    AnyObject, Condition, CronJob, CronJobStatus, DeploymentStatus, ObjectMeta, api_version_of, kind_of, metadata_of,
};
use pod_model::conditions;
use sampan_image_http::Host;
use serde_json::{Map, Value, json};

/// The most objects in the message of a condition.
const MAX_NAMED: usize = 5;

/// The cluster whose failure has ended a pass.
#[derive(Debug)]
pub enum Failed {
    Hub(Error),
    Member(Error),
}

/// The reasons and messages for the objects that are not as the Work says.
#[derive(Default)]
struct Problems(Vec<(&'static str, String)>);

impl Problems {
    fn note<T>(&mut self, manifest: &Value, result: Result<T, Failure>) -> Result<Option<T>, Failed> {
        match result {
            Ok(value) => return Ok(Some(value)),
            Err(Failure::Member(error)) => return Err(Failed::Member(error)),
            Err(Failure::Object(reason, message)) => self.add(manifest, reason, &message),
        }
        Ok(None)
    }

    fn add(&mut self, manifest: &Value, reason: &'static str, message: &str) {
        let [_, kind, _, name] = identity(manifest);
        self.0.push((reason, format!("{kind} {name}: {message}")));
    }
}

pub fn collection() -> String {
    format!("/apis/{API_VERSION}/namespaces/{NAMESPACE}/works")
}

/// Returns the conditions of a status with one that is true if it has no reason.
pub fn with_condition(status: &Value, kind: &str, reason: Option<&str>, message: &str) -> Value {
    let is_true = if reason.is_none() { "True" } else { "False" };
    let reason = reason.unwrap_or(kind);
    let now = time::format(now_seconds() * 1000);
    let mut all = conditions::all(status).to_vec();
    let new = Condition::builder()
        .type_(kind)
        .status(is_true)
        .reason(reason)
        .message(message)
        .last_transition_time(now);
    conditions::set(&mut all, new.build());
    all.into()
}

/// Brings the member to the state of one of its Works, `all`. Returns the Work if there was something new to report.
pub fn sync<H: Host>(
    work: &Value,
    all: &[&Value],
    hub: &mut Api<H>,
    member: &mut MemberCluster<H>,
) -> Result<Option<Value>, Failed> {
    let path = format!("{}/{}", collection(), metadata_of(work).name());
    let mut write = |path: &str, patch: Value| hub.merge(path, &patch).map_err(Failed::Hub);
    let mut problems = Problems::default();

    let reported = Work::new(work).status();
    let known = reported.manifests().as_slice();
    let mut entries: Vec<Value> = known.iter().map(entry).collect();
    let mut found = Vec::new();
    let mut provided = Vec::new();
    for manifest in wanted(work) {
        let read = deciding(manifest, work, all).and_then(|manifest| Ok((manifest, member.read(manifest)?)));
        if matches!(read, Err(Failure::Object("NameTaken", _)))
            && objects_of(work).optional().contains(&object_id(manifest))
        {
            provided.push(report(manifest, &Value::Null, true));
        } else if let Some(read) = problems.note(manifest, read)? {
            found.push(read);
            entries.extend(among(&entries, manifest).is_none().then(|| entry(manifest)));
        }
    }
    if entries.len() > known.len() {
        let manifests = [known, &entries[known.len()..]].concat();
        write(&format!("{path}/status"), json!({"status": {"manifests": manifests}}))?;
    }

    for (manifest, found) in found {
        // The replicas of an object whose change is refused still run.
        let before = found.object.as_ref().map(|object| report(manifest, object, false));
        let applied = problems.note(manifest, member.apply(manifest, found))?;
        let report = applied.map(|object| report(manifest, &object, true)).or(before);
        if let (Some(report), Some(at)) = (report, among(&entries, manifest)) {
            entries[at] = report;
        }
    }
    entries.retain(|entry| among(&provided, entry).is_none());
    entries.extend(provided);

    let left = remove_unwanted(entries, work, all, member, &mut problems)?;
    if is_deleting(work) && left.is_empty() {
        let finalizers = metadata_of(work).finalizers().iter();
        let others: Vec<&str> = finalizers.filter(|other| *other != FINALIZER).collect();
        let metadata =
            json!({"finalizers": others, "resourceVersion": metadata_of(work).json()[ObjectMeta::RESOURCE_VERSION]});
        return write(&path, json!({"metadata": metadata})).map(|_| None);
    }

    let messages: Vec<&str> = problems.0.iter().take(MAX_NAMED).map(|(_, text)| &**text).collect();
    let reason = problems.0.first().map(|(reason, _)| *reason);
    let conditions = with_condition(reported.json(), "Applied", reason, &messages.join("; "));
    let status = json!({"observedGeneration": metadata_of(work).json()[ObjectMeta::GENERATION], "manifests": left, "conditions": conditions});
    if status == *reported.json() {
        return Ok(None);
    }
    write(&format!("{path}/status"), json!({"status": status})).map(Some)
}

/// Deletes the objects that no Work wants, and returns the entries that stay. That of a deleted workload stays until its pods have
/// ended, and so do the objects that these may use.
fn remove_unwanted<H: Host>(
    entries: Vec<Value>,
    work: &Value,
    all: &[&Value],
    member: &mut MemberCluster<H>,
    problems: &mut Problems,
) -> Result<Vec<Value>, Failed> {
    let is_unwanted = |entry: &Value| all.iter().all(|work| among(wanted(work), entry).is_none());
    let is_ending = |entry: &Value| pods::owner_kind(entry).is_some() && is_unwanted(entry);
    let mut ending = Vec::new();
    for entry in entries.iter().filter(|entry| is_ending(entry)) {
        let remain = member
            .delete(entry)
            .and_then(|()| Ok(pods::remain(&mut member.api, entry)?));
        let remain = problems.note(entry, remain)?;
        if remain == Some(true) && is_deleting(work) {
            problems.add(entry, "Terminating", "its pods have not ended yet");
        }
        ending.extend((remain != Some(false)).then(|| entry.clone()));
    }

    let is_used_by_others = |entry: &Value| {
        let is_beside = |one: &Value| metadata_of(one).namespace() == metadata_of(entry).namespace();
        all.iter().any(|other| {
            let reports = Work::new(other).status().manifests().as_slice();
            metadata_of(other).name() != metadata_of(work).name()
                && objects_of(other).in_use().contains(&object_id(entry))
                && reports.iter().any(|one| is_beside(one) && is_ending(one))
        })
    };
    let mut left = Vec::new();
    for entry in entries {
        let stays = if !is_unwanted(&entry) {
            among(wanted(work), &entry).is_some()
        } else if pods::owner_kind(&entry).is_some() {
            among(&ending, &entry).is_some()
        } else {
            !ending.is_empty() || is_used_by_others(&entry) || problems.note(&entry, member.delete(&entry))?.is_none()
        };
        left.extend(stays.then_some(entry));
    }
    Ok(left)
}

pub fn is_deleting(object: &Value) -> bool {
    metadata_of(object).has(ObjectMeta::DELETION_TIMESTAMP)
}

fn wanted(work: &Value) -> &[Value] {
    if is_deleting(work) {
        &[]
    } else {
        Work::new(work).spec().manifests().as_slice()
    }
}

fn objects_of(work: &Value) -> WorkObjects<'_> {
    Work::new(work).spec().objects()
}

/// Returns the group, kind, namespace and name.
fn identity(manifest: &Value) -> [&str; 4] {
    let group = api_version_of(manifest).split_once('/').map_or("", |(group, _)| group);
    let metadata = metadata_of(manifest);
    [group, kind_of(manifest), metadata.namespace(), metadata.name()]
}

fn among(manifests: &[Value], manifest: &Value) -> Option<usize> {
    manifests.iter().position(|other| identity(other) == identity(manifest))
}

/// Returns the manifest that counts for an object, which Works may share: that of the first Work that does not just retain it.
fn deciding<'a>(manifest: &'a Value, work: &Value, all: &[&'a Value]) -> Result<&'a Value, Failure> {
    let id = object_id(manifest);
    let retains = |work: &Value| objects_of(work).retained().contains(&id);
    let sharing = all
        .iter()
        .filter_map(|other| Some((*other, &wanted(other)[among(wanted(other), manifest)?])));
    match sharing.min_by_key(|(other, _)| retains(other)) {
        Some((_, theirs)) if retains(work) => Ok(theirs),
        Some((other, theirs)) if theirs != manifest => {
            let message = format!("the Work \"{}\" has it with other content", metadata_of(other).name());
            Err(Failure::Object("PolicyConflict", message))
        }
        _ => Ok(manifest),
    }
}

/// Returns the part of a manifest that names its object.
fn entry(manifest: &Value) -> Value {
    let [_, kind, namespace, name] = identity(manifest);
    json!({"apiVersion": manifest[AnyObject::API_VERSION], "kind": kind, "metadata": {"namespace": namespace, "name": name}})
}

/// Returns the entry of an object with the counts of its status, and the conditions of a workload.
fn report(manifest: &Value, object: &Value, is_applied: bool) -> Value {
    let status = AnyObject::new(object).status();
    let mut counts: Map<String, Value> = status.as_object().cloned().unwrap_or_default();
    let observed = counts
        .remove(DeploymentStatus::OBSERVED_GENERATION.name)
        .unwrap_or_default();
    counts.retain(|name, count| count.is_u64() && name != DeploymentStatus::COLLISION_COUNT.name);
    if let Some(jobs) = CronJob::new(object).status().active().json().as_array() {
        counts.insert(CronJobStatus::ACTIVE.into(), jobs.len().into());
    }

    let has_rollouts = api_version_of(object) == "apps/v1";
    let is_observed = !has_rollouts || observed == metadata_of(object).json()[ObjectMeta::GENERATION];
    let mut entry = entry(manifest);
    entry["status"] = counts.into();
    entry["current"] = json!(is_applied && is_observed && !is_deleting(object));
    if has_rollouts {
        let without_times = |condition: &Value| {
            let condition = Condition::new(condition);
            let cut = |text: &str| String::from_iter(text.chars().take(MAX_MESSAGE));
            Condition::builder()
                .type_(cut(condition.type_()))
                .status(cut(condition.status()))
                .reason(cut(condition.reason()))
                .message(cut(condition.message()))
                .build()
        };
        entry["conditions"] = conditions::all(status).iter().map(without_times).collect();
    }
    entry
}
