//! Applies the rows of names, upstream servers and sockets to the DNS server.
use crate::{
    Changes,
    dns::{Dns, DnsConfig, Forwarding, Upstream, zone::Records},
    tables::{
        DnsForwarding, DnsNodeServers, DnsNodes, DnsRecords, DnsServiceAddresses, DnsSockets, Services, Settings,
        Slices,
    },
};
use sampan_node_plugins::network::Protocol;
use std::{collections::BTreeMap, io, net::SocketAddr};
use tokio_util::task::{AbortOnDropHandle, TaskTracker};

pub struct DnsService {
    server: Dns,
    forwarding: Forwarding,
    service_addresses: Vec<SocketAddr>,
    listeners: BTreeMap<(SocketAddr, Protocol), AbortOnDropHandle<()>>,
}

impl DnsService {
    pub fn new(settings: &Settings, tasks: TaskTracker) -> io::Result<Self> {
        let config = DnsConfig {
            domain: settings.domain.clone(),
            addresses: settings.dns_addresses.clone(),
            upstream: Upstream::ResolvConf(crate::dns::ResolvConf::PATH.into()),
            ranges: [&settings.own_ranges[..], &settings.cluster_ranges].concat(),
        };
        Ok(DnsService {
            server: Dns::new(config, tasks).map_err(io::Error::other)?,
            forwarding: Forwarding::default(),
            service_addresses: Vec::new(),
            listeners: BTreeMap::new(),
        })
    }

    pub fn server(&self) -> &Dns {
        &self.server
    }

    fn apply_names(&self, changes: &Changes) {
        // Decoded first, since queries wait while the zone is locked.
        let services = Vec::from_iter(changes.values::<Services>());
        let slices = Vec::from_iter(changes.values::<Slices>());
        let nodes = Vec::from_iter(changes.values::<DnsNodes>());
        if !services.is_empty() || !slices.is_empty() || !nodes.is_empty() {
            let mut zone = self.server.zone();
            for ((namespace, name), facts) in services {
                zone.put_service(&namespace, &name, facts);
            }
            for ((namespace, name), facts) in slices {
                zone.put_slice(&namespace, &name, facts);
            }
            for ((_, name), facts) in nodes {
                zone.put_node(&name, facts);
            }
        }
        for ((), facts) in changes.values::<DnsRecords>() {
            let records = Records::new(&facts.unwrap_or_default());
            self.server.zone().set_records(records);
        }
    }

    fn apply_forwarding(&mut self, changes: &Changes) {
        let mut has_changed = false;
        for ((), forwarding) in changes.values::<DnsForwarding>() {
            (self.forwarding, has_changed) = (forwarding.unwrap_or_default(), true);
        }
        for ((), addresses) in changes.values::<DnsServiceAddresses>() {
            (self.service_addresses, has_changed) = (addresses.unwrap_or_default(), true);
        }
        if has_changed {
            self.server.set_forwarding(&self.forwarding, &self.service_addresses);
        }
    }

    pub fn apply(&mut self, changes: &Changes) {
        self.apply_names(changes);
        self.apply_forwarding(changes);
        for ((), servers) in changes.values::<DnsNodeServers>() {
            self.server.set_node_servers(servers);
        }
        for (key @ (address, protocol), entry) in changes.of::<DnsSockets>() {
            self.listeners.remove(&key);
            let Some(socket) = entry.and_then(|entry| entry.descriptor) else {
                continue;
            };
            match self.server.listen(&socket, protocol) {
                Ok(listener) => drop(self.listeners.insert(key, listener)),
                Err(error) => sampan_tasks::supervision::fail(format!("cannot serve DNS on {address}: {error}")),
            }
        }
    }

    /// Reads no more queries. Those that it has read are still answered.
    pub fn retire(&mut self) {
        self.listeners.clear();
    }
}
