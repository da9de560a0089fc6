//! Admits or rejects new pods, lets critical ones preempt others, and grants resizes.
use super::{PodController, node_event};
use crate::{
    agent::{
        admission::{self, Refusal},
        pod_entry::PodEntry,
        resources::pinning,
    },
    reconcile::{Action, Actual, Desired, Millis, PodEvent, Report, Sandbox},
};

impl PodController {
    /// Returns the entry of a pod that has not run yet.
    pub(super) fn admitted_entry(&mut self, desired: Desired, now: Millis) -> PodEntry {
        let mut actual = self.admit(&desired, now);
        self.preempt_for(&desired, &mut actual);

        let is_rejected = actual.terminal.is_some();
        let fails_at = is_rejected.then(|| now + admission::failure_delay(&desired, &self.pods));
        PodEntry {
            fails_at,
            ..PodEntry::new(desired, actual, None)
        }
    }

    /// Returns the state of a new pod, which is rejected if it cannot run here.
    fn admit(&self, desired: &Desired, now: Millis) -> Actual {
        let warn = |reason: &str, message: String| {
            let mut event = node_event(desired, PodEvent::warning(None, "", message), self.offsets.wall.of(now));
            event.reason = reason.to_owned().into();
            self.node.writer.event(event);
        };

        let node = &self.node;
        let stored = self
            .stored_node
            .as_deref()
            .filter(|_| !admission::is_scheduled(desired));
        let refusal = admission::refusal(desired, &node.config.pods, &node.identity, stored, &self.pods);
        let refusal = refusal.or_else(|| {
            let refusal = pinning::admit(node, desired, &self.pods).err()?;
            Some(Refusal {
                reason: refusal.reason().to_owned(),
                message: refusal.to_string(),
            })
        });

        let Some(refusal) = refusal else {
            if let Some(message) = stored.and_then(|stored| admission::missing_resource(desired, &node.devices, stored))
            {
                warn("MissingResource", message);
            }
            return Actual::new(desired, now);
        };

        let Refusal { reason, message } = refusal;
        warn(&reason, message.clone());
        Actual::refused(desired, &reason, format!("Pod was rejected: {message}"), now)
    }

    /// Stops the pods whose room a new one needs, and holds that back.
    fn preempt_for(&mut self, desired: &Desired, actual: &mut Actual) {
        let may_preempt = actual.terminal.is_none() && !admission::is_scheduled(desired);
        let Some(stored) = self.stored_node.as_deref().filter(|_| may_preempt) else {
            return;
        };

        let victims = admission::victims(desired, &self.node.identity, stored, &self.pods);
        if !victims.is_empty() {
            victims.iter().for_each(|uid| self.apply_report(uid, Report::Preempted));
            actual.sandbox = Sandbox::Absent {
                not_before: Millis::MAX,
            };
            self.preemptors.push((desired.uid.clone(), victims));
        }
    }

    pub(super) fn start_preemptors(&mut self) {
        let runs = |uid: &String| self.pods.get(uid).is_some_and(|entry| entry.actual.is_alive());
        let free = Vec::from_iter(self.preemptors.extract_if(.., |(_, victims)| !victims.iter().any(runs)));
        for (uid, _) in free {
            if let Some(Sandbox::Absent { not_before }) = self.pods.get_mut(&uid).map(|entry| &mut entry.actual.sandbox)
            {
                *not_before = 0;
                self.sync_pod(&uid);
            }
        }
    }

    pub(super) fn grant_resizes(&mut self) {
        // Pods that are not listed yet, or that stop with the node, need their room again.
        if !self.is_synced || self.is_shutting_down {
            return;
        }

        for (uid, cause) in self.resizes.grant(self.node.identity.allocatable(), &mut self.pods) {
            let event = cause.map(|cause| Action::Event(PodEvent::warning(None, "ResizeDeferred", cause)));
            self.perform(&uid, Vec::from_iter(event));
            self.sync_pod(&uid);
        }
    }
}
