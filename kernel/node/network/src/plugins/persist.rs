//! Stores the last plans on disk, so that a node that starts while no server is reachable has its peers, routes and
//! Services.
use super::{peers::Peers, slots::Slots};
use crate::{datapath::Listener, json_file};
use sampan_sandbox::{
    ingress::{self, IngressPlugin, Routing},
    network::{Datapath, Entry, NetworkPlugin},
};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

/// Version of the file format. Files of other versions are ignored.
const VERSION: u32 = 1;

/// Changes within this time are written together: the file of a large cluster has megabytes, and there is always some
/// change. If the agent is killed before, the control plane sends them again.
const WRITE_DELAY: Duration = Duration::from_secs(10);

#[derive(Serialize, Deserialize)]
struct PersistedNetwork {
    version: u32,
    /// By slot.
    datapaths: BTreeMap<String, Vec<Entry>>,
    #[serde(default)]
    routings: BTreeMap<String, Vec<ingress::Entry>>,
    /// The overlay's port, by node.
    ports: BTreeMap<String, u16>,
    #[serde(default)]
    reserved: ReservedPorts,
}

/// The ports that the stored frontends must not take.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReservedPorts {
    /// The cluster's sockets on other machines.
    pub machines: BTreeSet<Listener>,
    /// The ports that the ingress holds. None: an older agent wrote the file.
    pub ingress: Option<BTreeSet<u16>>,
}

/// Returns the plans of the previous agent; empty without a valid file.
pub fn restore(path: &Path) -> (Slots<NetworkPlugin>, Slots<IngressPlugin>, Peers, ReservedPorts) {
    let persisted = match json_file::read::<PersistedNetwork>(path) {
        Ok(persisted) if persisted.version == VERSION => persisted,
        Ok(_) => return Default::default(),
        Err(error) => {
            if error.kind() != io::ErrorKind::NotFound {
                let path = path.display();
                tracing::warn!(%path, %error, "cannot read the stored network state: it is unknown until a server is reachable");
            }
            return Default::default();
        }
    };
    let datapaths = persisted.datapaths.into_iter();
    let datapaths = datapaths.map(|(name, entries)| (name, Datapath::with(entries)));
    let routings = persisted.routings.into_iter();
    let routings = routings.map(|(name, entries)| (name, Routing::with(entries)));
    (
        Slots::resuming(datapaths),
        Slots::resuming(routings),
        Peers::resuming(persisted.ports),
        persisted.reserved,
    )
}

/// Writes the file some time after each change.
pub struct NetworkPersister {
    path: PathBuf,
    due: Option<Instant>,
}

impl NetworkPersister {
    pub fn new(path: PathBuf) -> Self {
        NetworkPersister { path, due: None }
    }

    /// Returns the time of the next write.
    pub fn due(&self) -> Option<Instant> {
        self.due
    }

    /// Records that the state differs from the file.
    pub fn changed(&mut self) {
        self.due.get_or_insert(Instant::now() + WRITE_DELAY);
    }

    /// Records a change that the control plane cannot send again, so that it is written at once.
    pub fn decided(&mut self) {
        self.due = Some(Instant::now());
    }

    /// Returns whether it is time to write the file.
    pub fn is_due(&self) -> bool {
        self.due.is_some_and(|due| due <= Instant::now())
    }

    /// Writes the file, if the state differs from it.
    pub fn write(
        &mut self,
        slots: &Slots<NetworkPlugin>,
        ingresses: &Slots<IngressPlugin>,
        peers: &Peers,
        reserved: ReservedPorts,
    ) {
        if self.due.take().is_none() {
            return;
        }
        let datapaths = slots.sums();
        let datapaths = datapaths.map(|(name, sum)| (name.clone(), sum.entries().cloned().collect()));
        let routings = ingresses.sums();
        let routings = routings.map(|(name, sum)| (name.clone(), sum.entries().cloned().collect()));
        let persisted = PersistedNetwork {
            version: VERSION,
            datapaths: datapaths.collect(),
            routings: routings.collect(),
            ports: peers.ports().clone(),
            reserved,
        };
        if let Err(error) = json_file::write(&self.path, &persisted) {
            let path = self.path.display();
            tracing::warn!(%path, %error, "cannot store the network state");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_sandbox::network::{Protocol, Range, Route};
    use std::{fs, net::IpAddr, os::unix::fs::PermissionsExt};

    #[test]
    fn persisted_plans_are_restored() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("network.json");
        let known = |path: &Path| {
            restore(path)
                .0
                .sums()
                .map(|(name, sum)| (name.clone(), sum.clone()))
                .collect::<Vec<_>>()
        };
        assert!(known(&path).is_empty());
        let datapath = Datapath::with([Entry::Route(Route {
            range: Range::parse("10.42.1.0/24").unwrap(),
            peer: "b".into(),
            via: "b".into(),
            underlay: "192.0.2.1".parse::<IpAddr>().unwrap().into(),
        })]);
        let slots = Slots::resuming([("routes".to_owned(), datapath.clone())]);
        let ingresses = Slots::default();
        let peers = Peers::resuming(BTreeMap::from([("b".to_owned(), 7000)]));
        let mut persister = NetworkPersister::new(path.clone());
        let reserved = ReservedPorts {
            machines: [("192.0.2.1:6443".parse().unwrap(), Protocol::Tcp)].into(),
            ingress: Some([443].into()),
        };
        persister.write(&slots, &ingresses, &peers, reserved.clone());
        assert!(!path.exists(), "nothing has changed");
        persister.changed();
        assert!(!persister.is_due());
        persister.decided();
        assert!(persister.is_due());
        persister.write(&slots, &ingresses, &peers, reserved.clone());
        assert_eq!(restore(&path).3, reserved);
        assert_eq!(known(&path), [("routes".to_owned(), datapath)]);
        assert_eq!(restore(&path).2.ports()["b"], 7000);
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        fs::write(&path, r#"{"version": 1, "datapaths": {}, "ports": {"b": 1}}"#).unwrap();
        let (.., peers, reserved) = restore(&path);
        assert_eq!((peers.ports().len(), reserved.ingress), (1, None));
        fs::write(&path, "{\"version\": 1").unwrap();
        assert!(known(&path).is_empty());
    }
}
