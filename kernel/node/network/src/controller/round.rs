//! The controller's loop: each round waits for events, lets the plugins plan, and applies their operations.
use super::{
    ControllerEvent, NetworkController,
    pacing::{self, Pacing},
};
use crate::health::Part;
use sampan_data_plane::AvoidedAddresses;
use sampan_node_plugins::network::Op;
use std::{
    sync::mpsc::RecvTimeoutError,
    time::{Duration, Instant},
};

/// Delay before a change that the kernel has refused is tried again.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Interval of the check for changes by other programs that Linux does not announce, such as those of legacy iptables.
const VERIFY_INTERVAL: Duration = Duration::from_secs(30);

impl NetworkController {
    pub(super) fn run(mut self) {
        let mut next_verify = Instant::now() + VERIFY_INTERVAL;
        let mut pace = Pacing::new(Instant::now());
        while let Some(mut queued) = self.receive(next_verify) {
            // Neither the node's start nor a new pod waits.
            let is_paced = self.waiting.is_empty() && self.health.is_established();
            if is_paced {
                pace.gather(&self.inputs, &mut queued);
            }
            let began = (is_paced && queued.iter().all(pacing::may_wait)).then(pacing::thread_time);

            let mut avoided = None;
            for input in queued {
                match input {
                    ControllerEvent::Stop(teardown) => return self.end(teardown),
                    ControllerEvent::Avoided(addresses) => avoided = Some(addresses),
                    input => self.take(input),
                }
            }

            self.tampering.check(|part| self.host_network.repair(part));
            let ops = self.reconcile();
            if Instant::now() >= next_verify {
                self.verify_periodically();
                next_verify = Instant::now() + VERIFY_INTERVAL;
            }
            self.apply_round(ops, avoided);

            if let Some(began) = began {
                pace.charge(pacing::thread_time().saturating_sub(began), Instant::now());
            }
            // The time of shadows is not charged: a slow one would make later changes wait ten times as long.
            self.slots.finish_round(&self.objects, &self.cluster_bounds);
            self.ingresses.finish_round(&self.objects, &self.cluster_bounds);

            self.persist();
            for look in std::mem::take(&mut self.looks) {
                look(&self);
            }
        }
    }

    /// Waits for events, at most until the next round is due. Returns None once all senders are dropped.
    fn receive(&self, next_verify: Instant) -> Option<Vec<ControllerEvent>> {
        let latest = if self.host_network.has_pending_work() && !self.adopting {
            next_verify.min(Instant::now() + RETRY_DELAY)
        } else {
            next_verify
        };
        let wake = self.next_round(latest);

        match self.inputs.recv_timeout(wake.saturating_duration_since(Instant::now())) {
            Err(RecvTimeoutError::Disconnected) => None,
            first => Some(first.into_iter().chain(self.inputs.try_iter()).collect()),
        }
    }

    /// Does the work of each [`VERIFY_INTERVAL`].
    fn verify_periodically(&mut self) {
        self.host_network.verify();
        self.share_name_servers();
        self.data_plane
            .postpone_upgrade("the node needs a server to compile its filters anew");
        self.away_peers.report(self.data_plane.overlay().peers);
        self.listeners.repeat();
    }

    /// Brings a round's operations to the kernel and the data plane. `avoided` is given if those addresses have changed.
    fn apply_round(&mut self, mut ops: Vec<Op>, avoided: Option<AvoidedAddresses>) {
        if self.host_network.start_missing() {
            self.listeners.repeat();
            self.direct_routes.routes_changed();
        }

        let entries = || self.slots.sums().flat_map(|(_, datapath)| datapath.entries());
        self.waking.hold(&ops, entries());
        let lost = self.avoidance.lost_by(&ops);
        let avoided = avoided.map(|addresses| self.avoidance.set(addresses, entries()));
        ops.extend(avoided.into_iter().flatten());

        self.publish();
        self.settle(&ops);
        self.host_network.lose(lost);
        self.waking.release();
        self.report_repair();

        self.publish();
        self.announce();
        self.upgrade();
        self.health.set(Part::Waking, self.waking.failure().cloned());
    }

    /// Returns the time at which a part has work to do, or else `latest`.
    fn next_round(&self, latest: Instant) -> Instant {
        let deadlines = [
            self.persister.due(),
            self.slots.due(),
            self.ingresses.due(),
            self.ipam.slot.lock().due(),
            self.ingress_listeners.due(),
            self.gateway_sockets.due(),
            self.node_ports.due(),
            self.host_network.due(),
            self.tampering.due(),
            self.ingress_ports.due(),
            self.announced.due(),
        ];
        deadlines.into_iter().flatten().fold(latest, Instant::min)
    }
}
