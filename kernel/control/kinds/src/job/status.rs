//! Rules of the status that a client writes, such as the controller that `managedBy` names. CronJobs and queues rely on them.
use crate::{Causes, Document, FieldValue};
use sampan_api::{ApiError, Object, pod_model::conditions};
use serde_json::Value;

/// Each end of a Job, and the condition that announces it.
const ENDS: [[&str; 2]; 2] = [["Complete", "SuccessCriteriaMet"], ["Failed", "FailureTarget"]];

/// Checks a write to the subresource `status`.
///
/// # Errors
/// `Invalid`, with the errors that the stored status does not have.
pub fn check(stored: &Object, next: &Document) -> Result<(), ApiError> {
    let (spec, old, new) = (&next["spec"], &stored.field_value("status"), &next["status"]);
    let (known, mut causes) = (contradictions(spec, old), contradictions(spec, new));
    causes.0.retain(|cause| !known.0.contains(cause));
    for kind in ENDS
        .into_iter()
        .flatten()
        .filter(|kind| holds(old, kind) && !holds(new, kind))
    {
        causes.add(
            "status.conditions",
            format!("cannot disable the terminal {kind}=True condition"),
        );
    }
    let may_shrink = spec["completionMode"] == "Indexed" && spec["completions"] == spec["parallelism"];
    for (counter, may_fall) in [("failed", false), ("succeeded", may_shrink)] {
        if !may_fall && new[counter].number() < old[counter].number() {
            causes.add(
                format!("status.{counter}"),
                format!("cannot decrease the {counter} counter"),
            );
        }
    }
    let may_restart = spec["suspend"] == true || holds(old, "Suspended");
    for (time, may_change) in [("completionTime", false), ("startTime", may_restart)] {
        if !may_change && !old[time].is_null() && old[time] != new[time] {
            causes.immutable(format_args!("status.{time}"), " once it is set");
        }
    }
    causes.conclude(next)
}

pub(super) fn holds(status: &Value, kind: &str) -> bool {
    conditions::find(status, kind).is_some_and(|condition| condition["status"] == "True")
}

fn contradictions(spec: &Value, status: &Value) -> Causes {
    let mut causes = Causes::default();
    for counter in ["active", "ready", "terminating", "succeeded", "failed"] {
        causes.not_negative(format_args!("status.{counter}"), &status[counter]);
    }
    for [end, notice] in ENDS {
        if holds(status, end) && !holds(status, notice) {
            causes.add(
                "status.conditions",
                format!("cannot set {end}=True condition without the {notice}=true condition"),
            );
        }
    }
    let (is_complete, count) = (holds(status, "Complete"), |counter: &str| status[counter].number());
    let is_finished = is_complete || holds(status, "Failed");
    let mut refuse = |field: &str, is_wrong: bool, message: &str| {
        if is_wrong {
            causes.add(format!("status.{field}"), message);
        }
    };
    let has_both = ENDS.iter().all(|[_, notice]| holds(status, notice));
    refuse("conditions", has_both, "a Job cannot both succeed and fail");
    let (start, end) = (&status["startTime"], &status["completionTime"]);
    refuse(
        "completionTime",
        is_complete == end.is_null(),
        "must be set together with the condition Complete=True",
    );
    refuse(
        "startTime",
        is_finished && start.is_null() && spec["completions"] != 0,
        "required for a finished Job",
    );
    for counter in ["active", "terminating"] {
        refuse(
            counter,
            is_finished && count(counter) > 0,
            "must be 0 for a finished Job",
        );
    }
    refuse(
        "ready",
        count("ready") > count("active"),
        "cannot set more ready pods than active",
    );
    causes
}
