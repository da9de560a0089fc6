//! The conditions of a Job's status.
use sampan_sdk::{Value, controller::Object, time, views::JobCondition};

/// How a Job ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verdict {
    pub is_success: bool,
    pub reason: String,
    pub message: String,
}

impl Verdict {
    pub fn success(reason: &str, message: impl Into<String>) -> Self {
        Verdict {
            is_success: true,
            reason: reason.to_owned(),
            message: message.into(),
        }
    }

    pub fn failure(reason: &str, message: impl Into<String>) -> Self {
        Verdict {
            is_success: false,
            ..Verdict::success(reason, message)
        }
    }

    /// Reads the verdict from the status. It is recorded there while the last pods terminate, and stays as it is.
    pub fn recorded(job: &Object) -> Option<Self> {
        let read = |kind: &str, make: fn(&str, String) -> Self| {
            let condition = JobCondition::new(job.condition(kind)?);
            (condition.status() == "True").then(|| make(condition.reason(), condition.message().to_owned()))
        };
        read("SuccessCriteriaMet", Verdict::success).or_else(|| read("FailureTarget", Verdict::failure))
    }

    /// Adds the condition of the verdict and, once no pod is left, that of the Job's end.
    pub fn record(&self, conditions: &mut Vec<Value>, has_ended: bool, now_ms: u64) {
        let (decided, ended) = if self.is_success {
            ("SuccessCriteriaMet", "Complete")
        } else {
            ("FailureTarget", "Failed")
        };
        let because = (self.reason.as_str(), self.message.as_str());
        set(conditions, (decided, "True"), because, now_ms);
        if has_ended {
            set(conditions, (ended, "True"), because, now_ms);
        }
    }
}

/// Sets the type and status of a condition, with its reason and message. Returns whether that changed something.
pub fn set(conditions: &mut Vec<Value>, (kind, status): (&str, &str), because: (&str, &str), now_ms: u64) -> bool {
    let (reason, message) = because;
    let at = conditions
        .iter()
        .position(|condition| JobCondition::new(condition).type_() == kind);
    let is_same =
        |known: JobCondition<'_>| known.status() == status && known.reason() == reason && known.message() == message;
    // A condition that never held is absent rather than false.
    if at.map_or(status == "False", |at| is_same(JobCondition::new(&conditions[at]))) {
        return false;
    }

    let condition = JobCondition::builder()
        .type_(kind)
        .status(status)
        .reason(reason)
        .message(message)
        .last_transition_time(time::format(now_ms))
        .build();
    match at {
        Some(at) => conditions[at] = condition,
        None => conditions.push(condition),
    }
    true
}
