//! Applies the rows of routes, certificates, filters and sockets to the ingress.
use super::Reporter;
use crate::{
    Changes, Event, Table,
    held::{HeldService, HeldServices, Holds},
    ingress::{Ingress, IngressConfig, IngressListener, TableChange, filter_runtime::LoadedFilters},
    tables::{self, Certificates, Filters, HostSecrets, Hosts, IngressSockets, Pools, Settings},
};
use std::{collections::BTreeMap, net::SocketAddr, sync::Arc};

pub struct IngressService {
    ingress: Ingress,
    filters: Arc<LoadedFilters>,
    held: Arc<HeldServices>,
    holds: Holds,
    listeners: BTreeMap<SocketAddr, IngressListener>,
}

fn changes_of<T: Table>(
    changes: &Changes,
    change: fn(T::Key, Option<T::Value>) -> TableChange,
) -> impl Iterator<Item = TableChange> {
    changes.values::<T>().map(move |(key, value)| change(key, value))
}

impl IngressService {
    pub fn new(settings: &Settings, reporter: &Reporter) -> Self {
        let (for_filters, for_wakes) = (reporter.clone(), reporter.clone());
        let filters = LoadedFilters::new(move |slot, why| for_filters.event(Event::FilterFailed { slot, why }));
        let held = HeldServices::new(move |namespace, autoscaler| {
            for_wakes.event(Event::Wake { namespace, autoscaler });
        });
        let ingress = Ingress::start(IngressConfig {
            filters: filters.clone(),
            held: Some(held.clone()),
            trusted_proxies: settings.trusted_proxies.clone(),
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
        for (slot, filter) in changes.of::<Filters>() {
            // The machine code of a later version may be of no use here. Clients then reconnect to the successor.
            if !self.filters.set(&slot, filter) && is_retired {
                self.filters.set(&slot, None);
                self.ingress.close();
            }
        }
        for (secret, pair) in changes.values::<Certificates>() {
            match pair {
                Some(pair) => self.ingress.set_certificate(secret, pair.map(Into::into).as_ref()),
                None => self.ingress.forget_certificate(&secret),
            }
        }
        // A request must be held before its pool is empty, and may go on only once the pool has its backend.
        let held = changes.values::<tables::HeldServices>();
        let (asleep, others) = held.partition(|(_, one)| one.as_ref().is_some_and(HeldService::is_asleep));
        self.hold(asleep);
        let routes = changes_of::<Pools>(changes, TableChange::Pool)
            .chain(changes_of::<Hosts>(changes, TableChange::Host))
            .chain(changes_of::<HostSecrets>(changes, TableChange::Secret));
        let routes = Vec::from_iter(routes);
        if !routes.is_empty() {
            self.ingress.change(routes);
        }
        self.hold(others);
    }

    fn hold(&mut self, services: Vec<(String, Option<HeldService>)>) {
        if !services.is_empty() {
            services.into_iter().for_each(|(name, one)| self.holds.put(&name, one));
            self.held.publish(&self.holds);
        }
    }

    pub fn apply_sockets(&mut self, changes: &Changes) {
        for (address, entry) in changes.of::<IngressSockets>() {
            self.listeners.remove(&address);
            let Some((is_https, socket)) = entry.and_then(|entry| Some((entry.value, entry.descriptor?))) else {
                continue;
            };
            match self.ingress.listen(&socket, is_https) {
                Ok(listener) => drop(self.listeners.insert(address, listener)),
                Err(error) => sampan_supervision::fail(format!("cannot serve Ingresses on {address}: {error}")),
            }
        }
    }

    /// Accepts no more connections. The open ones stay.
    pub fn retire(&mut self) {
        let listeners = std::mem::take(&mut self.listeners).into_values();
        listeners.for_each(IngressListener::hand_over);
    }
}
