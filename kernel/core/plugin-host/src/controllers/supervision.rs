//! Supervision of a slot's plugin: failures, and writes that are refused or exceed a limit.
use super::{
    ControllerLoop, instance_factory, slot_controller::Settings, status::Problem, throttle::Excess, verdict::Verdict,
};
use crate::{registry::LoadedPlugin, slot_instances::Role};
use sampan_api::{
    ApiError, Key, Operation, Plan, Reason, Write, plugin,
    time::Timestamp,
    views::{ReplicaSetCondition, ReplicaSetStatus},
};
use sampan_sandbox::{CallError, controller::ControllerPlan};
use sampan_state::features;
use serde_json::json;
use std::time::Duration;

/// How long the Plugin object shows that a controller is slowed down after the last time that it was.
const THROTTLED_SHOWN: Duration = Duration::from_secs(60);

/// Maximum length of an error in a condition, in characters.
const MAX_ERROR: usize = 200;

/// Maximum length of an error about a plan in an event, in characters, and maximum number of wrong fields in it.
const MAX_REFUSAL: usize = 1024;
const MAX_CAUSES: usize = 5;

/// What a plan would have done to the pods that were dropped from it.
#[derive(Clone, Copy)]
pub(super) enum RefusedPods {
    Created,
    Deleted,
}

impl ControllerLoop {
    /// Handles a failure of the plugin. An object on which it keeps failing is set aside. The plugin is rolled back only
    /// if it fails on everything, or if it has not worked on any object and there is a last good one.
    pub(super) fn plugin_failed(&mut self, key: &Key, plugin: LoadedPlugin, error: &CallError) {
        let name = plugin.name.clone();
        tracing::warn!(plugin = name, %key, %error, "a controller failed");
        let verdict = self.failures.failed(key);
        let has_substitute = !self.failures.works() && self.instances.has_last_good();
        if verdict == Verdict::Plugin || (verdict == Verdict::Object && has_substitute) {
            let message = format!("the plugin {name} fails on this object and others: {error}");
            self.events.warning(key, "ReconcileFailed", &message);
            return self.exclude_plugin(plugin, error);
        }
        self.instances
            .restart(Role::Active, plugin, instance_factory(&self.replica));
        if verdict == Verdict::Open {
            return self.queue.failed(key.clone(), self.replica.now());
        }
        self.set_aside(key, &name, error);
    }

    /// Handles a plan with a write that was refused. It counts as a failure on this key, but never against the plugin as a
    /// whole: users can cause it, such as by a template with a wrong label.
    pub(super) fn plan_refused(&mut self, key: &Key, mut error: ApiError) {
        let verdict = self.failures.refused(key);
        // The plugin chooses the texts in the error, which may be very long.
        error.causes.truncate(MAX_CAUSES);
        let words: String = error.to_string().chars().take(MAX_REFUSAL).collect();
        // Other reasons may pass without a change of the object, such as a lack of free addresses.
        let is_wrong = matches!(error.reason, Reason::Invalid | Reason::BadRequest | Reason::TooLarge);
        let is_given_up = is_wrong && verdict == Verdict::Object;
        let active = self.instances.active.as_ref().filter(|_| is_given_up);
        let Some(name) = active.map(|running| running.plugin.name.clone()) else {
            return self.failed(key.clone(), &words);
        };
        tracing::warn!(plugin = name, %key, error = words, "a plan of a controller was refused");
        self.set_aside(key, &name, &CallError::Invalid(words));
    }

    /// Handles a forbidden plan. Built-in controllers create many pods in a plan and count them anew in each call, so their plan
    /// is committed without the pods that exceed a quota. Plans of other controllers stay whole, as the contract promises.
    pub(super) fn commit_within_limits(&mut self, term: u64, key: Key, mut plan: ControllerPlan, error: &ApiError) {
        let state = self.replica.snapshot();
        let now_ms = self.replica.now_millis();
        let active = self.adopted.as_ref();
        let builtin = active.filter(|(_, plugin)| Settings::of_loaded(plugin, &state).limits.is_none());
        let refusal = builtin.and_then(|_| sampan_state::remove_excess_creations(&state, &mut plan.writes, now_ms));
        let Some(refusal) = refusal else {
            return self.failed(key, &error.to_string());
        };
        self.commit_without_refused_pods(term, key, plan, RefusedPods::Created, &refusal);
    }

    /// Commits the rest of a plan in which pods were refused, and tries its key again later.
    pub(super) fn commit_without_refused_pods(
        &mut self,
        term: u64,
        key: Key,
        mut plan: ControllerPlan,
        refused: RefusedPods,
        refusal: &ApiError,
    ) {
        // Without the generated name, repeated events are counted as one.
        let why = refusal
            .message
            .split_once(" is forbidden: ")
            .map_or(&*refusal.message, |(_, why)| why);

        match refused {
            RefusedPods::Created => {
                self.events
                    .warning(&key, "FailedCreate", &format!("Error creating: {why}"));
                plan.writes.extend(self.replica_failure(&key, why));
            }
            RefusedPods::Deleted => self
                .events
                .warning(&key, "FailedDelete", &format!("Error deleting: {why}")),
        }

        if !plan.writes.is_empty() {
            // The key is tried again in any case.
            let authored = (self.origin(&key), Plan { writes: plan.writes });
            let _ = self.replica.commit_each_blocking_in(term, vec![authored]);
        }

        let now = self.replica.now();
        for (key, after) in plan.wake_ups.into_iter().filter(|(_, after)| !after.is_zero()) {
            self.queue.add(key, now + after, "requeue");
        }
        self.queue.failed(key, now);
    }

    /// Returns the write that gives a ReplicaSet or ReplicationController the condition `ReplicaFailure`, unless it has it. Its
    /// controller never learns of the refusal, and removes the condition when no pod is missing.
    fn replica_failure(&self, key: &Key, why: &str) -> Option<Write> {
        if !matches!(&*key.resource, "replicasets.apps" | "replicationcontrollers") {
            return None;
        }

        let status = self.replica.snapshot().get(key)?.field_value("status");
        let stored = ReplicaSetStatus::new(&status).conditions();
        if stored.iter().any(|known| known.type_() == "ReplicaFailure") {
            return None;
        }

        let message: String = why.chars().take(MAX_REFUSAL).collect();
        let now = Timestamp::from_millis(self.replica.now_millis()).to_string();
        let failure = ReplicaSetCondition::builder()
            .type_("ReplicaFailure")
            .status("True")
            .reason("FailedCreate")
            .message(message)
            .last_transition_time(now);

        let mut conditions = stored.as_slice().to_vec();
        conditions.push(failure.build());
        let patch = json!({"status": {"conditions": conditions}});
        Some(Write::new(key.clone(), Operation::MergeStatus(patch)))
    }

    /// Leaves an object alone on which the plugin keeps failing.
    fn set_aside(&mut self, key: &Key, name: &str, error: &CallError) {
        let message = format!("the plugin {name} fails on this object, and leaves it alone until it changes: {error}");
        self.events.warning(key, "ReconcileFailed", &message);
        let words: String = error.to_string().chars().take(MAX_ERROR).collect();
        let words = format!("{key}: {words}");
        let plugin = Key::new(plugin::RESOURCE, "", name);
        self.events.warning(&plugin, "ObjectSetAside", &words);
        self.conditions.add(Problem::SetAside, key.clone(), words, None);
        self.queue.set_aside(key.clone(), self.replica.now());
    }

    /// Shows on the Plugin object that the plugin lacks a grant. Only an operator can mend that.
    pub(super) fn report_denial(&mut self, key: &Key, reason: &str) {
        let words: String = reason.chars().take(MAX_ERROR).collect();
        self.conditions
            .add(Problem::Denied, key.clone(), format!("{key}: {words}"), None);
    }

    /// Reconciles the keys for which the plugin lacked a grant, without waiting for their retry delay.
    pub(super) fn retry_denied(&mut self) {
        for key in self.conditions.objects(Problem::Denied) {
            self.queue.add(key.clone(), self.replica.now(), "resync");
        }
    }

    /// Rolls back the active plugin.
    fn exclude_plugin(&mut self, plugin: LoadedPlugin, error: &CallError) {
        self.instances
            .exclude_plugin(Role::Active, plugin, error, instance_factory(&self.replica));
        self.adopted = None;
    }

    /// Returns whether a plan may be committed. If not, its key is reconciled again later.
    pub(super) fn admit(&mut self, key: &Key, plan: &ControllerPlan) -> bool {
        let state = self.replica.snapshot();
        let mut resources = plan.writes.iter().map(|write| &*write.key.resource);
        if let Err(error) = resources.try_for_each(|resource| features::admits(&state, resource)) {
            self.failed(key.clone(), &error.to_string());
            return false;
        }
        match self.throttle.take(&plan.writes, self.replica.now()) {
            Ok(()) => true,
            Err(excess) => {
                self.throttled(key, &excess);
                false
            }
        }
    }

    /// Slows the plugin down on a key whose plan exceeds a limit, or stops it.
    fn throttled(&mut self, key: &Key, excess: &Excess) {
        let Some(plugin) = self.instances.active.as_ref().map(|running| running.plugin.clone()) else {
            return;
        };

        let name = plugin.name.clone();
        let about = match &excess.object {
            Some(object) => object.clone(),
            None if excess.must_stop => return self.exclude_plugin(plugin, &CallError::Forbidden(excess.to_string())),
            None => Key::new(plugin::RESOURCE, "", &name),
        };

        let (reason, what) = if excess.must_stop {
            (
                "ControllerStopped",
                "leaves this object alone until it is activated again",
            )
        } else {
            ("ControllerThrottled", "is slowed down")
        };
        if excess.is_new || excess.must_stop {
            tracing::warn!(plugin = name, %key, "a controller {what}: {excess}");
            self.events
                .warning(&about, reason, &format!("the plugin {name} {what}: {excess}"));
        }

        let now = self.replica.now();
        let until = (!excess.must_stop).then(|| now + THROTTLED_SHOWN);
        self.conditions
            .add(Problem::Throttled, about, excess.to_string(), until);
        if excess.must_stop {
            self.queue.stop(key.clone());
        } else {
            self.queue.throttle(key.clone(), excess.wait, now);
        }
    }

    /// Writes the conditions of the Plugin object if they are due and have changed.
    pub(super) fn publish_conditions(&mut self, term: u64) {
        let Some((_, plugin)) = &self.adopted else { return };
        if self.conditions.due().is_none_or(|due| due > self.replica.now()) {
            return;
        }
        let key = Key::new(plugin::RESOURCE, "", &plugin.name);
        // A default plugin has no object, so one with its name is another plugin's.
        let object = self.replica.snapshot().get(&key).filter(|_| !plugin.is_default);
        let time = Timestamp::from_millis(self.replica.now_millis());
        let Some(write) = self.conditions.write(&key, object.as_deref(), time, self.replica.now()) else {
            return;
        };
        let committed = self.replica.commit_blocking_in(term, vec![Plan::from(write)]);
        let committed = committed.and_then(|results| results.into_iter().try_for_each(|result| result.map(drop)));
        if let Err(error) = committed {
            tracing::debug!(slot = &*self.slot, %error, "the conditions of a plugin could not be written");
            self.conditions.check_soon();
        }
    }
}
