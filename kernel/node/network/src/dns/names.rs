//! Gives the data plane the names of Services, endpoints and nodes, and the cluster's settings of DNS.
use super::{facts, name_file::NameFile, settings::Settings};
use crate::objects::{endpoints, kube_dns};
use sampan_api::{ApiError, Object};
use sampan_client::WatchEvent;
use sampan_data_plane::{
    Changes, DataPlane, Table,
    dns::zone::{Endpoint, ServiceAddressing, SliceFacts, dashed},
    tables::{DnsForwarding, DnsNodes, DnsRecords, DnsServiceAddresses, Services, Slices},
};
use sampan_tasks::supervision::spawn_loop;
use std::{
    collections::HashSet,
    net::{IpAddr, Ipv4Addr},
    path::PathBuf,
    sync::Arc,
};
use tokio_util::task::AbortOnDropHandle;

/// The namespace and the name of an object.
type RowKey = (String, String);

pub struct DnsNames {
    data_plane: DataPlane,
    /// The node's address towards its pods. None: its pods are at the loopback.
    gateway: Option<Ipv4Addr>,
    file: Arc<NameFile>,
    _storing: AbortOnDropHandle<()>,
}

impl DnsNames {
    /// Starts with the names of the file, unless the data plane has some. Must be called within a tokio runtime. Blocks.
    pub fn start(data_plane: &DataPlane, file: PathBuf, gateway: Option<Ipv4Addr>) -> Self {
        let file = Arc::new(NameFile::open(file, data_plane));
        DnsNames {
            data_plane: data_plane.clone(),
            _storing: AbortOnDropHandle::new(spawn_loop(file.clone().keep())),
            gateway,
            file,
        }
    }

    /// Applies the events of any resource.
    pub fn take(&self, resource: &str, events: &[WatchEvent]) {
        match resource {
            "services" => {
                if let Some(addresses) = kube_dns::addresses(events) {
                    let mut changes = Changes::default();
                    changes.set::<DnsServiceAddresses>(&(), unless_default(&addresses));
                    self.commit(changes);
                }
                self.apply::<Services>(
                    events,
                    |one| facts::of_service(one).map(Some),
                    |facts| &facts.uid,
                    |_, _| {},
                );
            }
            "nodes" => self.apply::<DnsNodes>(
                events,
                |one| Ok(Some(facts::of_node(one))),
                |facts| &facts.uid,
                |_, _| {},
            ),
            endpoints::RESOURCE => {
                let mut outdated = Vec::new();
                let compare = |key: &RowKey, next: Option<&SliceFacts>| outdated.extend(self.losing_names(key, next));
                let reachable = |slice| match self.gateway {
                    Some(gateway) => facts::without_loopback(slice, gateway),
                    None => slice,
                };
                self.apply::<Slices>(
                    events,
                    |one| Ok(facts::of_slice(one)?.map(reachable)),
                    |facts| &facts.uid,
                    compare,
                );
                self.file.outdate(outdated);
            }
            _ => {}
        }
    }

    /// Applies the ConfigMaps with the settings, of which earlier ones take precedence. Returns the warning of each about its mistakes.
    pub fn configure(&self, maps: &[&Object]) -> Vec<Option<String>> {
        let before = self.row::<DnsForwarding>();
        let own = self.row::<DnsServiceAddresses>();
        let mut settings = Settings::default();
        let mut warnings = Vec::new();
        for map in maps {
            let read = Settings::read(map, &before, &own);
            warnings.push(read.warning());
            settings.extend(read);
        }

        let mut changes = Changes::default();
        changes.set::<DnsRecords>(&(), unless_default(&settings.records));
        changes.set::<DnsForwarding>(&(), unless_default(&settings.forwarding));
        self.commit(changes);
        warnings
    }

    /// Writes the file now, if it may name one of these addresses for an earlier pod. Blocks.
    pub fn store_if_outdated(&self, addresses: impl Iterator<Item = IpAddr>) {
        self.file.store_if_outdated(addresses);
    }

    /// Returns the value of a table with one row.
    fn row<T: Table<Key = (), Value: Default>>(&self) -> T::Value {
        let entry = self.data_plane.get::<T>(&());
        entry.map(|entry| entry.value).unwrap_or_default()
    }

    /// `before_change` is called with each new value, while the row still has the old one.
    fn apply<T: Table<Key = RowKey>>(
        &self,
        events: &[WatchEvent],
        facts_of: impl Fn(&Object) -> Result<Option<T::Value>, ApiError>,
        uid_of: fn(&T::Value) -> &String,
        mut before_change: impl FnMut(&RowKey, Option<&T::Value>),
    ) {
        let key = |object: &Object| (object.metadata.namespace.clone(), object.metadata.name.clone());
        let mut set = |changes: &mut Changes, key: RowKey, value: Option<T::Value>| {
            before_change(&key, value.as_ref());
            changes.set::<T>(&key, value.as_ref());
        };

        let mut changes = Changes::default();
        for event in events {
            match event {
                WatchEvent::Applied(object) => match facts_of(object) {
                    Ok(facts) => set(&mut changes, key(object), facts),
                    Err(error) => {
                        tracing::warn!(object = object.metadata.name, %error, "the DNS server ignores an invalid object");
                    }
                },
                WatchEvent::Deleted(object) => set(&mut changes, key(object), None),
                WatchEvent::Synced(uids) => {
                    self.commit(std::mem::take(&mut changes));
                    let rows = self.data_plane.rows::<T>().into_iter();
                    let gone = rows.filter(|(_, entry)| !uids.contains(uid_of(&entry.value)));
                    gone.for_each(|(key, _)| set(&mut changes, key, None));
                }
            }
        }

        self.commit(changes);
    }

    /// Returns the addresses that lose a name when a slice changes. A name that spells its address leads to no wrong pod.
    fn losing_names(&self, key: &RowKey, next: Option<&SliceFacts>) -> Vec<IpAddr> {
        let Some(before) = self.data_plane.get::<Slices>(key).map(|entry| entry.value) else {
            return Vec::new();
        };
        let next = next.filter(|next| next.service == before.service);
        let staying: HashSet<&Endpoint> = next.into_iter().flat_map(|next| &next.endpoints).collect();
        let service = self
            .data_plane
            .get::<Services>(&(key.0.clone(), before.service.clone()));
        // The file may still have a Service that is gone.
        let (is_headless, all_ready) = service.map_or((true, true), |entry| {
            (entry.value.face == ServiceAddressing::Headless, entry.value.all_ready)
        });
        let mut addresses = Vec::new();
        for endpoint in &before.endpoints {
            if (endpoint.ready || all_ready) && !staying.contains(endpoint) {
                let named = endpoint.addresses.iter().copied();
                addresses.extend(named.filter(|address| is_headless || dashed(address) != endpoint.label));
            }
        }
        addresses
    }

    fn commit(&self, changes: Changes) {
        if self.data_plane.commit(changes) {
            self.file.changed();
        }
    }
}

/// A table with one row has none for the default.
fn unless_default<T: Default + PartialEq>(value: &T) -> Option<&T> {
    (*value != T::default()).then_some(value)
}

#[cfg(test)]
#[path = "names_tests.rs"]
mod tests;
