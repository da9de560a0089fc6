//! Applies the rows of names and sockets to the DNS server.
use crate::{
    Changes,
    dns::{Dns, DnsConfig, Upstream},
    tables::{DnsSockets, Services, Settings, Slices},
};
use sampan_node_plugins::network::Protocol;
use std::{collections::BTreeMap, io, net::SocketAddr};
use tokio_util::task::{AbortOnDropHandle, TaskTracker};

pub struct DnsService {
    server: Dns,
    listeners: BTreeMap<(SocketAddr, Protocol), AbortOnDropHandle<()>>,
}

impl DnsService {
    pub fn new(settings: &Settings, tasks: TaskTracker) -> io::Result<Self> {
        let config = DnsConfig {
            domain: settings.domain.clone(),
            addresses: settings.dns_addresses.clone(),
            upstream: Upstream::ResolvConf("/etc/resolv.conf".into()),
            ranges: [&settings.own_ranges[..], &settings.cluster_ranges].concat(),
        };
        Ok(DnsService {
            server: Dns::new(config, tasks).map_err(io::Error::other)?,
            listeners: BTreeMap::new(),
        })
    }

    pub fn server(&self) -> &Dns {
        &self.server
    }

    pub fn apply(&mut self, changes: &Changes) {
        // Decoded first, since queries wait while the zone is locked.
        let services = Vec::from_iter(changes.values::<Services>());
        let slices = Vec::from_iter(changes.values::<Slices>());
        if !services.is_empty() || !slices.is_empty() {
            let mut zone = self.server.zone();
            for ((namespace, name), facts) in services {
                zone.put_service(&namespace, &name, facts);
            }
            for ((namespace, name), facts) in slices {
                zone.put_slice(&namespace, &name, facts);
            }
        }
        for (key @ (address, protocol), entry) in changes.of::<DnsSockets>() {
            self.listeners.remove(&key);
            let Some(socket) = entry.and_then(|entry| entry.descriptor) else {
                continue;
            };
            match self.server.listen(&socket, protocol) {
                Ok(listener) => drop(self.listeners.insert(key, listener)),
                Err(error) => sampan_supervision::fail(format!("cannot serve DNS on {address}: {error}")),
            }
        }
    }

    /// Reads no more queries. Those that it has read are still answered.
    pub fn retire(&mut self) {
        self.listeners.clear();
    }
}
