//! Stores the plans of a round before they take effect, and keeps pods closed while their rules are unknown.
use super::NetworkController;
use crate::{
    local_pod::LocalPod,
    plugins::persist::{Current, ReservedPorts},
};
use sampan_api::plugin::World;
use sampan_node_plugins::{ingress, network};
use std::time::{Duration, Instant};

/// Time after the list of Services in which their plugin starts.
const PLAN_TIMEOUT: Duration = Duration::from_secs(30);

impl NetworkController {
    /// Stores the restrictions among the plugins' operations, with the pods that belong to them.
    pub(super) fn store_plans(&mut self, datapath: &[network::Op], routing: &[ingress::Op]) {
        self.persister.planned(datapath, routing);
        if self.ingresses.is_current(ingress::Table::Routes) {
            self.persister.routes_planned();
        }

        let has_rules = self.slots.is_current(network::Table::Policies);
        if has_rules {
            self.persister.rules_planned();
        }
        if self
            .isolation
            .settle(&self.objects, has_rules.then_some(&self.cluster_bounds.bounds().pods))
        {
            self.persister.isolation_changed();
        }

        if self.has_planned_services() {
            self.ipam.set_planned();
        }

        if self.ipam.has_recent_reuse() {
            self.persister.expedite();
            let addresses = self.host_network.pods().iter().flat_map(|pod| pod.addresses.iter());
            self.dns_names.store_if_outdated(addresses);
        }

        self.inherits = self.inherits && self.may_inherit();
        self.host_network
            .set_closed(!self.persister.knows_rules() && !self.inherits);

        // A restart without a file allows nothing. So an empty node gets ready first, and writes at the end of the round.
        if self.persister.has_file() || !self.host_network.pods().is_empty() {
            self.persist();
        }
    }

    /// Returns whether the table of the previous agent is still the best that there is. It has no rules for a new sandbox.
    fn may_inherit(&mut self) -> bool {
        let is_loaded = self.assignments.is_synced && !self.assignments.is_loading(World::Network);
        // A plugin that never answers must not hold back the policies that another one has planned.
        let is_overdue = self.listed_at.is_some_and(|at| at.elapsed() >= PLAN_TIMEOUT);
        let is_planned = is_overdue || (is_loaded && !self.slots.have_pending_work());
        let is_covered = |(pod, _): &(LocalPod, _)| self.isolation.needs_plan(&pod.namespace, &pod.uid);
        !is_planned && self.waiting.iter().all(is_covered) && self.host_network.has_table()
    }

    /// Returns whether a plugin has planned the Services, or none will. A plugin that fails, or never starts, must not keep pods from starting.
    fn has_planned_services(&mut self) -> bool {
        if self.objects.is_synced("services")
            && self.listed_at.get_or_insert_with(Instant::now).elapsed() >= PLAN_TIMEOUT
        {
            return true;
        }
        let is_loaded = self.assignments.is_synced && !self.assignments.is_loading(World::Network);
        self.slots.is_current(network::Table::Frontends) || (is_loaded && !self.slots.have_pending_work())
    }

    /// Stores the changes that are urgent or due.
    pub(super) fn persist(&mut self) {
        let state = Current {
            slots: &self.slots,
            ingresses: &self.ingresses,
            peers: &self.peers,
            isolation: &self.isolation,
        };
        self.persister.store(&state, || ReservedPorts {
            machines: self.machine_ports.all(),
            ingress: self.ingress_ports.held().cloned(),
        });
    }
}
