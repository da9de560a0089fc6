//! Columns and cells of workloads.
use super::{AGE, Column, Moment, NAME, elapsed, joined, or_none, selector, standard, wide};
use crate::json::{at, is_true, list, number, text};
use serde_json::Value;

const CONTAINERS: Column = wide("CONTAINERS", |o, _| containers(o));
const IMAGES: Column = wide("IMAGES", |o, _| images(o));

pub static POD_TEMPLATES: &[Column] = &[
    NAME,
    standard("CONTAINERS", |o, _| containers(o)),
    standard("IMAGES", |o, _| images(o)),
    standard("POD LABELS", |o, _| joined(at(o, "/template/metadata/labels"))),
];

pub static REPLICATION_CONTROLLERS: &[Column] = &[
    NAME,
    standard("DESIRED", |o, _| wanted(o).to_string()),
    standard("CURRENT", |o, _| number(o, "/status/replicas").to_string()),
    standard("READY", |o, _| number(o, "/status/readyReplicas").to_string()),
    AGE,
    CONTAINERS,
    IMAGES,
    wide("SELECTOR", |o, _| joined(at(o, "/spec/selector"))),
];

pub static STATEFUL_SETS: &[Column] = &[
    NAME,
    standard("READY", |o, _| {
        format!("{}/{}", number(o, "/status/readyReplicas"), wanted(o))
    }),
    AGE,
    CONTAINERS,
    IMAGES,
];

pub static DAEMON_SETS: &[Column] = &[
    NAME,
    standard("DESIRED", |o, _| {
        number(o, "/status/desiredNumberScheduled").to_string()
    }),
    standard("CURRENT", |o, _| {
        number(o, "/status/currentNumberScheduled").to_string()
    }),
    standard("READY", |o, _| number(o, "/status/numberReady").to_string()),
    standard("UP-TO-DATE", |o, _| {
        number(o, "/status/updatedNumberScheduled").to_string()
    }),
    standard("AVAILABLE", |o, _| number(o, "/status/numberAvailable").to_string()),
    standard("NODE SELECTOR", |o, _| {
        joined(at(o, "/spec/template/spec/nodeSelector"))
    }),
    AGE,
    CONTAINERS,
    IMAGES,
    wide("SELECTOR", |o, _| selector(at(o, "/spec/selector"))),
];

pub static REVISIONS: &[Column] = &[
    NAME,
    standard("CONTROLLER", |o, _| or_none(&controller(o).unwrap_or_default())),
    standard("REVISION", |o, _| number(o, "/revision").to_string()),
    AGE,
];

pub static CRON_JOBS: &[Column] = &[
    NAME,
    standard("SCHEDULE", |o, _| text(o, "/spec/schedule").to_owned()),
    standard("TIMEZONE", |o, _| or_none(text(o, "/spec/timeZone"))),
    standard("SUSPEND", |o, _| {
        String::from(if o["spec"]["suspend"] == true { "True" } else { "False" })
    }),
    standard("ACTIVE", |o, _| list(o, "/status/active").len().to_string()),
    standard("LAST SCHEDULE", |o, now| match text(o, "/status/lastScheduleTime") {
        "" => or_none(""),
        time => now.since(time),
    }),
    AGE,
    wide("CONTAINERS", |o, _| containers(at(o, "/spec/jobTemplate"))),
    wide("IMAGES", |o, _| images(at(o, "/spec/jobTemplate"))),
];

/// Returns the controlling owner: `statefulset.apps/db`.
fn controller(object: &Value) -> Option<String> {
    let owner = list(object, "/metadata/ownerReferences")
        .iter()
        .find(|owner| owner["controller"] == true)?;
    let kind = sampan_api::kinds::of_name(text(owner, "/kind")).ok()?;
    Some(format!("{}/{}", crate::json::typed(kind), text(owner, "/name")))
}

/// Returns the desired replicas, by default 1.
pub fn wanted(object: &Value) -> i64 {
    at(object, "/spec/replicas").as_i64().unwrap_or(1)
}

/// Returns the names of the template's containers.
pub fn containers(object: &Value) -> String {
    of_containers(object, "/name")
}

/// Returns the images of the template's containers.
pub fn images(object: &Value) -> String {
    of_containers(object, "/image")
}

fn of_containers(object: &Value, field: &str) -> String {
    let containers = list(object.get("spec").unwrap_or(object), "/template/spec/containers").iter();
    containers
        .map(|container| text(container, field))
        .collect::<Vec<_>>()
        .join(",")
}

/// Returns the status of a job.
pub fn job_status(job: &Value) -> String {
    let named = |name: &'static str| is_true(job, name).then_some(name);
    let going = || (!at(job, "/metadata/deletionTimestamp").is_null()).then_some("Terminating");
    let word = named("Complete").or_else(|| named("Failed")).or_else(going);
    let word = word
        .or_else(|| named("Suspended"))
        .or_else(|| named("FailureTarget"))
        .or_else(|| named("SuccessCriteriaMet"));
    word.unwrap_or("Running").to_owned()
}

/// Returns the succeeded pods and the wanted ones: `1/3`.
pub fn completions(job: &Value) -> String {
    let succeeded = number(job, "/status/succeeded");
    match (at(job, "/spec/completions").as_i64(), number(job, "/spec/parallelism")) {
        (Some(wanted), _) => format!("{succeeded}/{wanted}"),
        (None, parallelism) if parallelism > 1 => format!("{succeeded}/1 of {parallelism}"),
        (None, _) => format!("{succeeded}/1"),
    }
}

/// Returns the duration of a job until its end, or until now.
pub fn duration(job: &Value, now: Moment) -> String {
    let end = match text(job, "/status/completionTime") {
        "" if is_true(job, "Failed") => text(crate::json::condition(job, "Failed"), "/lastTransitionTime"),
        end => end,
    };
    elapsed(text(job, "/status/startTime"), end, now)
}
