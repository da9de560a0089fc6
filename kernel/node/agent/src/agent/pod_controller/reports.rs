//! Applies the reports of actions and the events of shims to their pods.
use super::PodController;
use crate::{
    agent::actions,
    reconcile::{self, Report, Sandbox},
    runtime::{self, ShimClient},
};

impl PodController {
    pub(super) fn on_shim_event(&mut self, uid: &str, event: runtime::ShimEvent) {
        let Some(entry) = self.pods.get_mut(uid) else { return };
        let to_agent = |wall| self.offsets.wall.to_agent(wall, self.node.clock.now());
        let loss = actions::loss_of(&entry.desired, &event);
        let report = match event {
            runtime::ShimEvent::Activity => return self.sync_pod(uid),
            runtime::ShimEvent::Closed => {
                entry.link = None;
                match entry.actual.sandbox {
                    Sandbox::Ready => Report::SandboxLost,
                    _ => return,
                }
            }
            runtime::ShimEvent::Event(event) => match actions::report_of(&entry.desired, &event, to_agent) {
                Some(report) => report,
                None => return,
            },
        };

        let exited = match report {
            Report::Exited { index, .. } => Some(index),
            _ => None,
        };
        for report in loss.into_iter().chain([report]) {
            self.apply_report(uid, report);
        }

        if let Some((entry, index)) = self.pods.get(uid).zip(exited)
            && entry.actual.stop.is_none()
            && reconcile::has_finished(&entry.desired, &entry.actual, index)
        {
            // Nothing reads the writable layer any more. What cannot be removed now goes with the sandbox.
            let layer = self.node.rootfs_dir(uid).join(&entry.desired.containers[index].name);
            sampan_tasks::spawn_blocking(move || std::fs::remove_dir_all(layer));
        }
    }

    pub(super) fn apply_report(&mut self, uid: &str, report: Report) {
        let now = self.node.clock.now();
        if let Some(entry) = self.pods.get_mut(uid) {
            let _span = entry.span.clone().entered();
            tracing::debug!(?report);

            let report = match report {
                report if self.node.is_simulated => report,
                // The end of its shim or keeper came before this report.
                Report::SandboxReady { .. } if entry.link.as_ref().is_none_or(ShimClient::is_closed) => {
                    Report::SandboxLost
                }
                report => report,
            };

            // A shim repeats its reports when the agent connects again.
            if let Report::Exited { index, attempt, exit } = &report
                && let Some((spec, actual)) = entry
                    .desired
                    .containers
                    .get(*index)
                    .zip(entry.actual.containers.get(*index))
                && actual.attempt == *attempt
                && actual.state.is_alive()
            {
                self.node.counters.container_end(spec.role, exit);
            }

            entry.trace.end(&report);
            let actions = reconcile::apply_report(&entry.desired, &mut entry.actual, report, now);
            self.perform(uid, actions);
            self.sync_pod(uid);
        }
    }
}
