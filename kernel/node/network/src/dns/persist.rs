//! Stores the names in a file, which is replaced atomically. So a machine that starts while no server is reachable answers as
//! before.
//!
//! Keeps the invariant D5 of `docs/internals/networking.md`.
use super::CLUSTER_DOMAIN;
use crate::json_file;
use sampan_data_plane::{
    Changes, DataPlane, Table,
    dns::{
        Forwarding,
        zone::{NodeFacts, RecordFacts, ServiceFacts, SliceFacts},
    },
    tables::{DnsForwarding, DnsNodes, DnsRecords, DnsServiceAddresses, Services, Slices},
};
use serde::{Deserialize, Serialize};
use std::{io, net::SocketAddr, path::Path};

/// Version of the file format. Files of other versions are ignored.
const VERSION: u32 = 1;

#[derive(Serialize, Deserialize)]
struct PersistedZone {
    version: u32,
    /// The cluster's domain. A file with another one is ignored.
    domain: String,
    fed: Names,
    /// An older agent writes none of these three.
    records: Option<RecordFacts>,
    forwarding: Option<Forwarding>,
    service_addresses: Option<Vec<SocketAddr>>,
}

/// Each after its namespace and name.
#[derive(Serialize, Deserialize)]
struct Names {
    services: Vec<(String, String, ServiceFacts)>,
    slices: Vec<(String, String, SliceFacts)>,
    #[serde(default)]
    nodes: Vec<(String, String, NodeFacts)>,
}

/// Gives the data plane the names in the file. A missing or invalid file is ignored.
pub fn restore(path: &Path, data_plane: &DataPlane) {
    let persisted: PersistedZone = match json_file::read(path) {
        Ok(persisted) => persisted,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return,
        Err(error) => {
            tracing::warn!(path = %path.display(), %error, "cannot read the stored DNS names: names of the cluster are unknown until a server is reachable");
            return;
        }
    };
    if persisted.version != VERSION || persisted.domain != CLUSTER_DOMAIN {
        return;
    }
    let mut changes = Changes::default();
    for (namespace, name, facts) in persisted.fed.services {
        changes.set::<Services>(&(namespace, name), Some(&facts));
    }
    for (namespace, name, facts) in persisted.fed.slices {
        changes.set::<Slices>(&(namespace, name), Some(&facts));
    }
    for (namespace, name, facts) in persisted.fed.nodes {
        changes.set::<DnsNodes>(&(namespace, name), Some(&facts));
    }
    changes.set::<DnsRecords>(&(), persisted.records.as_ref());
    changes.set::<DnsForwarding>(&(), persisted.forwarding.as_ref());
    changes.set::<DnsServiceAddresses>(&(), persisted.service_addresses.as_ref());
    data_plane.commit(changes);
}

fn rows<T: Table<Key = (String, String)>>(data_plane: &DataPlane) -> Vec<(String, String, T::Value)> {
    let rows = data_plane.rows::<T>().into_iter();
    rows.map(|((namespace, name), entry)| (namespace, name, entry.value))
        .collect()
}

/// Writes the names of the data plane. After an error the previous file remains.
pub fn write(path: &Path, data_plane: &DataPlane) -> io::Result<()> {
    let persisted = PersistedZone {
        version: VERSION,
        domain: CLUSTER_DOMAIN.to_owned(),
        fed: Names {
            services: rows::<Services>(data_plane),
            slices: rows::<Slices>(data_plane),
            nodes: rows::<DnsNodes>(data_plane),
        },
        records: data_plane.get::<DnsRecords>(&()).map(|entry| entry.value),
        forwarding: data_plane.get::<DnsForwarding>(&()).map(|entry| entry.value),
        service_addresses: data_plane.get::<DnsServiceAddresses>(&()).map(|entry| entry.value),
    };
    // An agent that stops has given up its rows.
    if data_plane.is_closed() {
        return Ok(());
    }
    json_file::write(path, &persisted)
}
