//! Turns the plans of a round into rows of the data plane.
use super::NetworkController;
use crate::{health::Part, listening::ListenerOwner, objects::endpoints, plugins::filters};
use network_annotations::service::{PROXY, PROXY_GATEWAY};
use sampan_api::ingress_references::INGRESSES;
use sampan_client::FailureSource;
use sampan_data_plane::{
    Event,
    dns::ResolvConf,
    tables::{DnsNodeServers, IngressSockets, ListenerSockets, Peers, Routes, StartingPods},
};
use sampan_node_plugins::{
    ingress::{Entry, Op, Routing, Table},
    tables::TableEntry,
};
use std::{cell::LazyCell, os::unix::fs::PermissionsExt, path::Path, time::Duration};

/// Time after the list of Services in which the servers learn which pods are not ready, and all nodes learn it of them.
/// From then on the EndpointSlices decide alone, since a Service may publish such pods.
const STATUS_TIMEOUT: Duration = Duration::from_secs(30);

impl NetworkController {
    /// Gives the ingress the routes that these operations change. Returns whether there are any.
    fn update_routes(&mut self, ops: &[Op]) -> bool {
        let routings = || self.ingresses.sums().map(|(_, routing)| routing);
        if std::mem::take(&mut self.resuming) {
            self.ingress_routes
                .set(routings().flat_map(Routing::entries), &mut self.changes);
            return true;
        }
        for key in ops.iter().map(Entry::key_of) {
            let entry = routings().filter_map(|routing| routing.get(&key)).last();
            self.ingress_routes.change(key, entry, &mut self.changes);
        }
        !ops.is_empty()
    }

    /// Gives the ingress its routes, and the ports that nobody else holds.
    pub(super) fn serve_ingresses(&mut self, ops: &[Op]) {
        // Without a stored file, as after a full disk, the routes of the previous agent are the best that there are.
        if !self.persister.knows_routes() && !self.data_plane.is_empty::<Routes>() {
            return;
        }

        let before = self.ingress_ports.held().cloned();
        let has_new_challenges = std::mem::take(&mut self.has_new_challenges);
        if self.update_routes(ops) || has_new_challenges {
            self.ingress_ports.want(self.ingress_sockets());
        }

        if self.ingress_ports.are_wanted() {
            // The Secrets of stored routes are read even if no plugin runs.
            self.informers.want(INGRESSES);
        }

        let held = self.ingress_ports.settle(&self.objects);
        let addresses = Vec::from_iter(held.iter().map(|(address, _)| *address));
        for port in self.ingress_listeners.listen(&addresses, &mut self.changes) {
            self.ingress_ports.bind_failed(port);
        }

        self.listeners.set(ListenerOwner::Ingress, held);
        let failure = self.ingress_listeners.failure(&self.ingress_ports.withheld());
        self.health.set(Part::Ingress, failure);

        self.gateway_sockets
            .listen(&self.ingress_routes.listeners, &self.data_plane, &mut self.changes);
        self.health.set(
            Part::Gateways,
            self.gateway_sockets.failure().or_else(|| self.unserved_gateway()),
        );
        self.health
            .set(Part::IngressFamily, self.ingress_listeners.second_failure());

        if before.is_some() && before.as_ref() != self.ingress_ports.held() {
            self.persister.decided();
        }

        let hosts = LazyCell::new(|| self.ingress_routes.hosts());
        for event in self.ingress_ports.events(&self.objects, |host| hosts.contains(host)) {
            self.writer.event(event);
        }
    }

    /// Returns a message if there is a Gateway, and the running plugins know none.
    fn unserved_gateway(&self) -> Option<String> {
        if self.ingresses.is_filled(Table::Listeners) || !self.ingresses.is_current(Table::Listeners) {
            return None;
        }
        let mut kinds = self
            .objects
            .of("services")
            .filter_map(|(_, service)| service.metadata.annotations.get(PROXY));
        let message = "no ingress plugin serves the Gateways: activate the built-in one, which does so once all nodes are \
                       upgraded (`sampan describe plugin ingress`)";
        kinds.any(|kind| kind == PROXY_GATEWAY).then(|| message.to_owned())
    }

    /// Commits the rows of this round. A request never finds a pool empty without its hold, since both arrive together.
    pub(super) fn publish(&mut self) {
        let are_known = self.objects.is_synced("services") && self.objects.is_synced(endpoints::RESOURCE);
        if are_known {
            self.waking.publish(&mut self.changes);
            self.trial_marks.publish(&mut self.changes);
        }
        if self.listed_at.is_some_and(|at| at.elapsed() >= STATUS_TIMEOUT) {
            self.changes.clear::<StartingPods>();
        }
        // The host ports are those of the pods.
        if !self.adopting && !self.inherits && !self.host_network.is_rootless {
            self.node_ports.publish(are_known, &mut self.changes);
        }
        self.share_cluster_addresses();
        self.data_plane.commit(std::mem::take(&mut self.changes));
        self.ingress_routes.want_credentials(self.cluster_bounds.ingress());
        self.filter_plugins.committed();
    }

    /// Makes the node a candidate for announced addresses, once its datapath serves them.
    pub(super) fn announce(&mut self) {
        if !self.adopting && !self.host_network.is_rootless && self.health.is_established() {
            let events = self.announced.publish(&self.objects, &self.machine.networks);
            events.into_iter().for_each(|event| self.writer.event(event));
            if let Some(failures) = self.announced.failures.take() {
                self.writer.failures.set(FailureSource::Announcer, failures);
            }
        }
    }

    /// Gives the data plane the node's name servers, if its user may not read their file.
    pub(super) fn share_name_servers(&mut self) {
        let path = Path::new(ResolvConf::PATH);
        let is_private = path.metadata().is_ok_and(|file| file.permissions().mode() & 0o004 == 0);
        let servers = is_private.then(|| ResolvConf::read(path).servers);
        self.changes.set::<DnsNodeServers>(&(), servers.as_ref());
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
            Event::Announced(address) => {
                let events = self.announced.won(address);
                events.into_iter().for_each(|event| self.writer.event(event));
            }
            Event::OverlayEnded => self.host_network.verify_overlay(),
            Event::Trials(_) => {}
        }
    }

    /// Returns whether the data plane serves no peer, Ingress or Gateway.
    pub(super) fn serves_only_pods(&self) -> bool {
        self.data_plane.is_empty::<Peers>()
            && self.data_plane.is_empty::<IngressSockets>()
            && self.data_plane.is_empty::<ListenerSockets>()
    }
}
