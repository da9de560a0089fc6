//! Applies the rows of routes, certificates, filters and sockets to the ingress.
use crate::{
    Changes, Event, Table,
    dns::Resolver,
    held::{HeldService, HeldServices, Holds},
    ingress::{Ingress, IngressConfig, IngressListener, TableChange, filter_runtime::LoadedFilters},
    reporter::Reporter,
    tables::{
        self, Credential, CredentialSource, Credentials, Filters, Hosts, IngressSockets, ListenerSocket,
        ListenerSockets, Pools, Routes, Settings,
    },
};
use rollout_model::Mark;
use sampan_node_plugins::network::Protocol;
use std::{collections::BTreeMap, net::SocketAddr, os::fd::OwnedFd, sync::Arc};

pub struct IngressService {
    ingress: Ingress,
    filters: Arc<LoadedFilters>,
    held: Arc<HeldServices>,
    holds: Holds,
    listeners: BTreeMap<(SocketAddr, Protocol), IngressListener>,
}

fn changes_of<T: Table>(
    changes: &Changes,
    change: fn(T::Key, Option<T::Value>) -> TableChange,
) -> impl Iterator<Item = TableChange> {
    changes.values::<T>().map(move |(key, value)| change(key, value))
}

impl IngressService {
    pub fn new(settings: &Settings, reporter: &Reporter, resolver: Resolver) -> Self {
        let for_filters = reporter.clone();
        let for_wakes = reporter.clone();
        let filters = LoadedFilters::new(move |slot, why| for_filters.event(Event::FilterFailed { slot, why }));
        let held = HeldServices::new(move |namespace, autoscaler| {
            for_wakes.event(Event::Wake { namespace, autoscaler });
        });
        let ingress = Ingress::start(IngressConfig {
            filters: filters.clone(),
            held: Some(held.clone()),
            resolver,
            cluster_ranges: [&settings.own_ranges[..], &settings.cluster_ranges].concat(),
            settings: settings.proxy.clone(),
            https_port: settings.https_port,
            ..IngressConfig::default()
        });
        IngressService {
            ingress,
            filters,
            held,
            holds: Holds::default(),
            listeners: BTreeMap::new(),
        }
    }

    pub fn proxy(&mut self) -> &mut Ingress {
        &mut self.ingress
    }

    /// Applies all but the sockets. Filters and certificates come before the routes that name them.
    pub fn apply_tables(&mut self, changes: &Changes, is_retired: bool) {
        for ((), row) in changes.of::<tables::AccessLog>() {
            self.ingress
                .set_access_log(row.and_then(|row| row.descriptor).as_deref());
        }
        for ((), row) in changes.of::<tables::BodyDirectory>() {
            self.ingress.set_body_directory(row.and_then(|row| row.descriptor));
        }
        for ((), nodes) in changes.values::<tables::InsideBackends>() {
            self.ingress.set_only_nodes(nodes);
        }
        for ((), addresses) in changes.values::<tables::ClusterAddresses>() {
            self.ingress.set_cluster_addresses(addresses.unwrap_or_default());
        }
        for ((), challenges) in changes.values::<tables::Challenges>() {
            self.ingress.set_challenges(challenges);
        }

        for (slot, filter) in changes.of::<Filters>() {
            // The machine code of a later version may be of no use here. Clients then reconnect to the successor.
            if !self.filters.set(&slot, filter) && is_retired {
                self.filters.set(&slot, None);
                self.ingress.close();
            }
        }

        for (source, row) in changes.values::<Credentials>() {
            self.set_credential(source, row);
        }

        // A request must be held before its pool is empty, and may go on only once the pool has its backend.
        let held = changes.values::<tables::HeldServices>();
        let (asleep, others) = held.partition(|(_, one)| one.as_ref().is_some_and(HeldService::is_asleep));
        self.hold(asleep);

        // A pod on trial must be marked for as long as its pool has it.
        let marks = changes.values::<tables::Trials>();
        let (marked, unmarked): (Vec<_>, Vec<_>) = marks.partition(|(_, marks)| marks.is_some());
        self.mark(marked);

        let routes = changes_of::<Pools>(changes, TableChange::Pool)
            .chain(changes_of::<Hosts>(changes, TableChange::Host))
            .chain(changes_of::<Routes>(changes, TableChange::Route));
        let routes = Vec::from_iter(routes);
        if !routes.is_empty() {
            self.ingress.change(routes);
        }

        self.mark(unmarked);
        self.hold(others);
    }

    fn mark(&mut self, slices: Vec<(<tables::Trials as Table>::Key, Option<Vec<Mark>>)>) {
        for (key, marks) in slices {
            self.ingress.set_marks(key, marks);
        }
    }

    fn set_credential(&mut self, source: CredentialSource, row: Option<Option<Credential>>) {
        use CredentialSource::{Authority, Certificate, Users};
        let ingress = &mut self.ingress;
        let is_read = row.is_some();
        match (source, row.flatten()) {
            (Certificate(secret), Some(Credential::Certificate(pem))) => {
                ingress.set_certificate(secret, Some(&pem.into()))
            }
            (Certificate(secret), _) if is_read => ingress.set_certificate(secret, None),
            (Certificate(secret), _) => ingress.forget_certificate(&secret),
            (Authority(authority), Some(Credential::Authority(pem))) => ingress.set_authority(authority, Some(&pem)),
            (Authority(authority), _) => ingress.set_authority(authority, None),
            (Users { secret, key_per_user }, Some(Credential::Users(users))) => {
                ingress.set_users(secret, key_per_user, Some(users))
            }
            (Users { secret, key_per_user }, _) => ingress.set_users(secret, key_per_user, None),
        }
    }

    fn hold(&mut self, services: Vec<(String, Option<HeldService>)>) {
        if !services.is_empty() {
            services.into_iter().for_each(|(name, one)| self.holds.put(&name, one));
            self.held.publish(&self.holds);
        }
    }

    pub fn apply_sockets(&mut self, changes: &Changes) {
        for (address, entry) in changes.of::<IngressSockets>() {
            let row = |is_https| ListenerSocket::for_ingresses(address.port(), is_https);
            self.listen(
                (address, Protocol::Tcp),
                entry.and_then(|entry| Some((row(entry.value), entry.descriptor?))),
            );
        }
        for (key, entry) in changes.of::<ListenerSockets>() {
            self.listen(key, entry.and_then(|entry| Some((entry.value, entry.descriptor?))));
        }
    }

    fn listen(&mut self, key: (SocketAddr, Protocol), socket: Option<(ListenerSocket, Arc<OwnedFd>)>) {
        self.listeners.remove(&key);
        let Some((row, socket)) = socket else { return };
        match self.ingress.listen(&socket, &row) {
            Ok(listener) => drop(self.listeners.insert(key, listener)),
            Err(error) => sampan_tasks::supervision::fail(format!("the proxy cannot serve on {}: {error}", key.0)),
        }
    }

    /// Accepts no more connections. The open ones stay.
    pub fn retire(&mut self) {
        let listeners = std::mem::take(&mut self.listeners).into_values();
        listeners.for_each(IngressListener::hand_over);
    }
}
