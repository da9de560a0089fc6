//! The status of pod groups: the phase of their PodGroup, and timeouts.
use super::failure_bisector::Unit;
use crate::{mirror::POD_GROUPS, pod_spec::Group, scheduling_loop::SchedulingLoop};
use sampan_api::{
    Key, Operation, Plan, Write,
    pod_model::conditions,
    time::Timestamp,
    views::{PodCondition, PodGroupCondition, PodGroupStatus},
};
use sampan_sandbox::scheduler::PodId;
use serde_json::{Value, json};

/// The phase of a group, as in Kubernetes' coscheduling plugin.
enum PodGroupPhase {
    /// The group is being tried.
    Scheduling,
    /// Its timeout has passed. Kubernetes describes this phase as "accepted by the system, but cannot be given enough
    /// resources".
    Pending(String),
    Scheduled,
}

impl PodGroupPhase {
    fn phase(&self) -> &'static str {
        match self {
            PodGroupPhase::Scheduling => "Scheduling",
            PodGroupPhase::Pending(_) => "Pending",
            PodGroupPhase::Scheduled => "Scheduled",
        }
    }

    /// Returns the condition `Scheduled`; `None` while nothing is decided.
    fn condition(&self) -> Option<Value> {
        match self {
            PodGroupPhase::Scheduling => None,
            PodGroupPhase::Pending(message) => {
                Some(json!({"type": "Scheduled", "status": "False", "reason": "ScheduleTimeout", "message": message}))
            }
            PodGroupPhase::Scheduled => Some(json!({"type": "Scheduled", "status": "True", "reason": "Scheduled"})),
        }
    }
}

impl SchedulingLoop {
    /// Reports groups that were not placed within their timeout, and puts them aside for a while. They hold no
    /// resources that would have to be released.
    pub(crate) fn time_out_groups(&mut self, term: u64) {
        let now = self.replica.now();
        while let Some((group, members)) = self.queue.give_up(now) {
            let bound = self.mirror.pods.bound_of(&group);
            let least = self.mirror.groups.least(&group);
            let Some(timeout) = self.mirror.groups.timeout(&group).filter(|_| bound < least) else {
                continue;
            };
            let message = format!(
                "pod group {} timed out: at least {least} of its pods must be scheduled together, and there was no room for \
                 them within {} s (scheduleTimeoutSeconds). It is tried again soon.",
                group.name,
                timeout.as_secs()
            );
            let mut plans: Vec<Plan> = members.iter().filter_map(|id| self.timed_out(*id, &message)).collect();
            self.events.warning(&key(&group), "PodGroupTimedOut", &message);
            plans.extend(
                self.phase_write(&group, &PodGroupPhase::Pending(message))
                    .map(Plan::from),
            );
            if let Err(error) = self.commit(term, plans) {
                tracing::debug!(group = &*group.name, %error, "the timeout of a pod group could not be reported");
            }
        }
    }

    /// The condition's reason stays `Unschedulable`, since that is what cluster autoscalers look for.
    fn timed_out(&self, id: PodId, message: &str) -> Option<Plan> {
        let pod = self.mirror.pods.get(id)?;
        let previous = self.previous_message(&pod.key);
        let message = match previous.filter(|previous| !previous.starts_with("pod group ")) {
            Some(previous) => format!("{message} Before: {previous}"),
            None => message.to_owned(),
        };
        self.events.warning_once(&pod.key, "PodGroupTimedOut", &message);
        self.waiting(id, &message, json!({})).map(Plan::from)
    }

    fn previous_message(&self, pod: &Key) -> Option<String> {
        let status = self.replica.snapshot().get(pod)?.field_value("status");
        let scheduled = conditions::find(&status, "PodScheduled")?;
        scheduled[PodCondition::MESSAGE].as_str().map(str::to_owned)
    }

    /// Returns the write that updates the PodGroup of a unit after an attempt, if there is one and its phase has
    /// changed.
    pub(super) fn group_phase_write(&self, unit: &Unit, placed: bool) -> Option<Write> {
        let group = self.mirror.pods.get(*unit.pods.first()?)?.info.group.as_ref()?;
        let enough = placed || self.mirror.pods.bound_of(group) >= self.mirror.groups.least(group);
        let phase = if enough {
            PodGroupPhase::Scheduled
        } else {
            PodGroupPhase::Scheduling
        };
        self.phase_write(group, &phase)
    }

    fn phase_write(&self, group: &Group, phase: &PodGroupPhase) -> Option<Write> {
        let key = key(group);
        let object = self.replica.snapshot().get(&key)?;
        let status = object.field_value("status");
        if PodGroupStatus::new(&status).phase() == phase.phase() {
            return None;
        }

        let now = Timestamp::from_millis(self.replica.now_millis());
        let mut next = json!({ "phase": phase.phase() });
        if matches!(phase, PodGroupPhase::Scheduling) {
            next[PodGroupStatus::SCHEDULE_START_TIME] = json!(now);
        }
        if let Some(mut condition) = phase.condition() {
            condition[PodGroupCondition::LAST_TRANSITION_TIME] = json!(now);
            next[PodGroupStatus::CONDITIONS] = conditions::with_last(&status, condition).into();
        }

        let write = Write::new(key, Operation::MergeStatus(json!({ "status": next })));
        Some(write.expecting(object.metadata.resource_version))
    }
}

fn key(group: &Group) -> Key {
    Key::new(POD_GROUPS, &group.namespace, &group.name)
}
