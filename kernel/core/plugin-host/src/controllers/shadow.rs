//! Calls the shadow of a slot for the same keys as the active plugin, and compares their plans.
use super::{
    ControllerLoop,
    call::Call,
    instance_factory,
    verdict::{FailureLog, Verdict},
};
use crate::{
    conversion::first_difference,
    registry::{
        LoadedPlugin,
        comparison::{DifferingDecision, Side},
    },
    slot_instances::Role,
};
use sampan_api::{Key, Operation, Write};
use sampan_sandbox::{CallError, controller::ControllerPlan};
use std::{
    slice,
    sync::Arc,
    time::{Duration, Instant},
};

/// The time between two keys that are reconciled only for a new shadow. Real changes go in between.
const PACE: Duration = Duration::from_millis(2);

impl ControllerLoop {
    /// Queues all keys for a new shadow, which would otherwise show no difference until objects change.
    pub(super) fn follow_shadow(&mut self) {
        let plugin = self.instances.shadow.as_ref().map(|running| &running.plugin);
        if self.shadow.0.as_ref() == plugin {
            return;
        }
        self.shadow = (plugin.cloned(), FailureLog::default());
        if let (Some(active), Some(_), Some(_)) = (&mut self.instances.active, plugin, &self.adopted) {
            let now = self.replica.now();
            let keys = active.instance.watch_mapper.all(&self.replica.snapshot());
            for (number, key) in (0..).zip(keys) {
                self.queue.add(key, now + PACE * number, "new shadow");
            }
        }
    }

    /// Calls the shadow for a key, and records where its plan differs from the plan that was made.
    pub(super) fn compare_shadow(&mut self, key: &Key, call: &Arc<Call>, made: (&ControllerPlan, Duration)) {
        // It would fail again, and a timeout would delay the active plugin.
        if self.instances.shadow.is_none() || self.shadow.1.is_given_up(key) {
            return;
        }

        let term = self.adopted.as_ref().map_or(0, |(term, _)| *term);
        let active = self.instances.active.as_ref().map(|running| running.plugin.clone());
        let ((decided, took), now) = (made, call.now_ms);
        let answer = self.instances.ask_once(Role::Shadow, |running| {
            let started = Instant::now();
            let answer = running
                .instance
                .start(&running.plugin)?
                .reconcile(slice::from_ref(key), call.clone(), now);
            let mine = started.elapsed();
            let plan = running.instance.finish_call(&running.plugin, answer, now)?;

            let mut comparison = running.plugin.comparison.lock();
            let comparison = comparison.against(active.as_ref(), term, now);
            let side = |took| Side {
                decisions: 1,
                preemptions: 0,
                took,
            };
            comparison.sides(side(took), side(mine));

            let is_same = plan.as_ref().is_ok_and(|plan| plan.writes == decided.writes);
            // Both plugins always have a plan, so the numbers only say whether the plans are the same.
            if comparison.count(1, 1 + u32::from(!is_same)) {
                let why = plan.as_ref().ok().and_then(|plan| why(&decided.writes, &plan.writes));
                comparison.remember(DifferingDecision {
                    resource: key.resource.to_string(),
                    namespace: key.namespace.to_string(),
                    name: key.name.to_string(),
                    active: summarize(&decided.writes),
                    candidate: plan.map_or_else(|error| format!("it fails: {error}"), |plan| summarize(&plan.writes)),
                    why: why.unwrap_or_default(),
                    at_ms: now,
                });
            }
            Ok(())
        });

        match answer {
            Some(Ok(())) => self.shadow.1.succeeded(key, call.reader.contains(key)),
            Some(Err((plugin, error))) => self.shadow_failed(key, plugin, &error),
            None => {}
        }
    }

    /// Handles a failure of the shadow. It is given up only if it fails on everything.
    fn shadow_failed(&mut self, key: &Key, plugin: LoadedPlugin, error: &CallError) {
        tracing::warn!(plugin = plugin.name, %key, %error, "a shadow failed");
        let make = instance_factory(&self.replica);
        match self.shadow.1.failed(key) {
            Verdict::Plugin => self.instances.exclude_plugin(Role::Shadow, plugin, error, make),
            Verdict::Object | Verdict::Open => self.instances.restart(Role::Shadow, plugin, make),
        }
    }
}

/// Names the first write and field in which two plans differ. It shows no value, which may be a Secret's.
fn why(active: &[Write], shadow: &[Write]) -> Option<String> {
    let content = |write: &Write| match &write.operation {
        Operation::Create(object) | Operation::Replace(object) | Operation::ReplaceStatus(object) => object.to_value(),
        Operation::Merge(patch) | Operation::MergeStatus(patch) => patch.clone(),
        Operation::Delete(_) | Operation::Bind(_) => serde_json::Value::Null,
    };
    let at = active.iter().zip(shadow).take_while(|(a, b)| a == b).count();
    let [theirs, mine] = [active, shadow].map(|writes| summarize(writes.get(at..=at).unwrap_or_default()));
    if theirs != mine {
        return Some(format!("{mine} in place of {theirs}"));
    }
    let field = first_difference(&content(active.get(at)?), &content(shadow.get(at)?));
    (!field.is_empty()).then(|| format!("{mine}: {field} differs"))
}

/// Maximum number of writes in the description of a plan.
const MAX_LISTED_WRITES: usize = 5;

/// Describes a plan in one line.
fn summarize(writes: &[Write]) -> String {
    let one = |write: &Write| {
        let verb = match &write.operation {
            Operation::Create(_) => "create",
            Operation::Replace(_) => "replace",
            Operation::ReplaceStatus(_) | Operation::MergeStatus(_) => "status of",
            Operation::Merge(_) => "change",
            Operation::Delete(_) => "delete",
            Operation::Bind(_) => "bind",
        };
        match &*write.key.name {
            "" => format!("{verb} {}", write.key.resource),
            _ => format!("{verb} {} {}", write.key.resource, write.key.path()),
        }
    };
    let mut descriptions: Vec<String> = writes.iter().take(MAX_LISTED_WRITES).map(one).collect();
    if writes.len() > MAX_LISTED_WRITES {
        descriptions.push(format!("and {} more", writes.len() - MAX_LISTED_WRITES));
    }
    if descriptions.is_empty() {
        "nothing".to_owned()
    } else {
        descriptions.join(", ")
    }
}
