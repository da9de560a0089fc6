//! Turns the plans of a round into rows of the data plane.
use super::NetworkController;
use crate::{
    health::Part, ingress::rows::ChangedEntries, listening::ListenerOwner, objects::endpoints, plugins::filters,
};
use sampan_data_plane::{
    Event,
    tables::{Hosts, IngressSockets, Peers, StartingPods},
};
use sampan_node_plugins::{
    ingress::{Entry, EntryKey, HostName, Op, Routing},
    tables::TableEntry,
};
use std::time::Duration;

/// Time after the list of Services in which the servers learn which pods are not ready, and all nodes learn it of them.
/// From then on the EndpointSlices decide alone, since a Service may publish such pods.
const STATUS_TIMEOUT: Duration = Duration::from_secs(30);

impl NetworkController {
    /// Gives the ingress the routes that these operations change. Returns whether there are any.
    fn update_routes(&mut self, ops: &[Op]) -> bool {
        let routings = || self.ingresses.sums().map(|(_, routing)| routing);
        let hosts = self.ingress_options.take_changed_hosts();
        let (options, changes) = (&self.ingress_options, &mut self.changes);
        if std::mem::take(&mut self.resuming) {
            self.ingress_routes.set(&Routing::sum(routings()), options, changes);
            return true;
        }
        let keys = ops
            .iter()
            .map(Entry::key_of)
            .chain(hosts.into_iter().map(EntryKey::Host));
        let current = |key: EntryKey| (key.clone(), routings().filter_map(|routing| routing.get(&key)).last());
        let changed: ChangedEntries<'_> = keys.map(current).collect();
        let has_changed = !changed.is_empty();
        self.ingress_routes.change(changed, options, changes);
        has_changed
    }

    /// Gives the ingress its routes, and the ports that nobody else holds.
    pub(super) fn serve_ingresses(&mut self, ops: &[Op]) {
        // Without a stored file, as after a full disk, the routes of the previous agent are the best that there are.
        let has_no_routes = self.resuming && self.ingress_options.are_unknown() && !self.ingress_routes.has_hosts();
        if has_no_routes && !self.data_plane.is_empty::<Hosts>() {
            return;
        }
        let before = self.ingress_ports.held().cloned();
        if self.update_routes(ops) {
            let addresses = self.ingress_listeners.addresses(&self.node_address);
            let has_hosts = self.ingress_routes.has_hosts();
            self.ingress_ports.want(if has_hosts { addresses } else { Vec::new() });
        }
        if self.ingress_ports.are_wanted() {
            self.informers.want("pods");
        }
        let held = self.ingress_ports.settle(&self.objects);
        let addresses = Vec::from_iter(held.iter().map(|(address, _)| *address));
        for port in self.ingress_listeners.listen(&addresses, &mut self.changes) {
            self.ingress_ports.bind_failed(port);
        }
        self.listeners.set(ListenerOwner::Ingress, held);
        let failure = self.ingress_listeners.failure(&self.ingress_ports.withheld());
        self.health.set(Part::Ingress, failure);
        self.health.set(Part::IngressPaths, self.ingress_options.excess());
        self.health
            .set(Part::IngressFamily, self.ingress_listeners.second_failure());
        if before.is_some() && before.as_ref() != self.ingress_ports.held() {
            self.persister.decided();
        }
        let routings = || self.ingresses.sums().map(|(_, routing)| routing);
        let is_served =
            |host: &HostName| routings().any(|routing| routing.get(&EntryKey::Host(host.clone())).is_some());
        for event in self
            .ingress_ports
            .events(&self.objects, &self.ingress_options, is_served)
        {
            self.writer.event(event);
        }
    }

    /// Commits the rows of this round. A request never finds a pool empty without its hold, since both arrive together.
    pub(super) fn publish(&mut self) {
        let are_known = self.objects.is_synced("services") && self.objects.is_synced(endpoints::RESOURCE);
        if are_known {
            self.waking.publish(&mut self.changes);
        }
        if self.listed_at.is_some_and(|at| at.elapsed() >= STATUS_TIMEOUT) {
            self.changes.clear::<StartingPods>();
        }
        // The host ports are those of the pods.
        if !self.adopting {
            self.node_ports.publish(are_known, &mut self.changes);
        }
        self.data_plane.commit(std::mem::take(&mut self.changes));
        self.filter_plugins.committed();
    }

    /// Replaces the data plane of an earlier build, once this one's has all that it needs.
    pub(super) fn upgrade(&self) {
        if !self.adopting && self.filter_plugins.are_compiled(&self.assignments) {
            self.data_plane.upgrade();
        }
    }

    pub(super) fn take_report(&mut self, event: Event) {
        match event {
            Event::Wake { namespace, autoscaler } => self.waking.wake(namespace, autoscaler),
            Event::FilterFailed { slot, why } => filters::report_failure(&self.assignments, &slot, &why),
            Event::OverlayEnded => self.host_network.verify_overlay(),
        }
    }

    /// Returns whether the data plane serves neither peers nor Ingresses.
    pub(super) fn serves_only_pods(&self) -> bool {
        self.data_plane.is_empty::<Peers>() && self.data_plane.is_empty::<IngressSockets>()
    }
}
