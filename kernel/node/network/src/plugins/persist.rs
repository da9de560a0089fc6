//! Stores the last plans on disk, so that a node that starts while no server is reachable has its peers, routes and
//! Services. A change that may restrict access goes to the journal before it takes effect, so the stored plans never allow
//! more than the applied ones.
//!
//! Keeps the invariant N14 of `docs/internals/networking.md`.
use super::{
    isolation::{Isolation, StoredIsolation},
    journal::{self, Journal, Record},
    peers::Peers,
};
use crate::{datapath::Listener, json_file};
use sampan_node_plugins::{
    ingress,
    network::{Entry, EntryKey, Op},
    planner::{IngressPlugin, NetworkPlugin},
    tables::{Slots, TableEntry},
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

/// Other changes within this time are written together: the file of a large cluster has megabytes, and there is always some
/// change. If the agent is killed before, the control plane sends them again.
const WRITE_DELAY: Duration = Duration::from_secs(10);

#[derive(Serialize, Deserialize)]
struct PersistedNetwork {
    version: u32,
    /// By slot.
    datapaths: BTreeMap<String, Vec<Entry>>,
    /// The overlay's port, by node.
    ports: BTreeMap<String, u16>,
    #[serde(default)]
    reserved: ReservedPorts,
    /// A random number that the journal's records repeat. An older agent writes none of the fields from here on.
    id: Option<u64>,
    /// By slot. None: no plugin has planned the routes yet.
    routes: Option<BTreeMap<String, Vec<ingress::Entry>>>,
    #[serde(default)]
    isolation: StoredIsolation,
    /// An agent of 0.5 needs this after a rollback, or it takes the node for one of 0.4.
    #[serde(default)]
    is_after_0_4: bool,
}

/// The ports that the stored frontends must not take.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReservedPorts {
    /// The cluster's sockets on other machines.
    pub machines: BTreeSet<Listener>,
    /// The ports that the ingress holds. None: an older agent wrote the file.
    pub ingress: Option<BTreeSet<u16>>,
}

/// The state of the previous agent.
#[derive(Default)]
pub struct Restored {
    pub slots: Slots<NetworkPlugin>,
    pub ingresses: Slots<IngressPlugin>,
    pub peers: Peers,
    pub reserved: ReservedPorts,
    knows_routes: bool,
    pub isolation: StoredIsolation,
}

/// The state to store.
pub struct Current<'a> {
    pub slots: &'a Slots<NetworkPlugin>,
    pub ingresses: &'a Slots<IngressPlugin>,
    pub peers: &'a Peers,
    pub isolation: &'a Isolation,
}

/// The name of the file in the node's directory.
pub const FILE: &str = "network.json";

/// Returns whether an agent of 0.5 or later has stored the network in a node's directory.
pub fn is_stored_after_0_4(data: &Path) -> bool {
    #[derive(Deserialize)]
    struct Writer {
        #[serde(default)]
        is_after_0_4: bool,
    }
    let writer: io::Result<Writer> = json_file::read(&data.join(FILE));
    writer.is_ok_and(|writer| writer.is_after_0_4)
}

fn journal_of(path: &Path) -> PathBuf {
    path.with_extension("journal")
}

fn read(path: &Path) -> io::Result<Restored> {
    let mut file: PersistedNetwork = json_file::read(path)?;
    if file.version != VERSION {
        return Err(io::Error::other(format!("unknown version {}", file.version)));
    }
    let records = file.id.map(|id| journal::read(&journal_of(path), id)).transpose()?;
    let mut datapath = Vec::new();
    let mut routing = Vec::new();
    for record in records.into_iter().flatten() {
        datapath.extend(record.datapath);
        routing.extend(record.routing);
        file.isolation = record.isolation.unwrap_or(file.isolation);
    }
    Ok(Restored {
        slots: journal::replay(file.datapaths, datapath),
        knows_routes: file.routes.is_some(),
        ingresses: journal::replay(file.routes.unwrap_or_default(), routing),
        peers: Peers::resuming(file.ports),
        reserved: file.reserved,
        isolation: file.isolation,
    })
}

/// The way in which a change must be stored before it takes effect.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Urgency {
    #[default]
    Later,
    /// Endpoints and peers change with each pod of the cluster, too often for a sync. They are out of date after a power cut
    /// anyway. After a kill the next agent needs them, or it would send traffic to pods that are gone.
    Written,
    Synced,
}

/// The changes that are neither in the file nor in the journal.
#[derive(Default)]
struct Unsaved {
    datapath: BTreeSet<EntryKey>,
    routing: BTreeSet<ingress::EntryKey>,
    isolation: bool,
    urgency: Urgency,
}

/// Writes restrictions to the journal at once, and the file some time after each change of the datapath.
pub struct NetworkPersister {
    path: PathBuf,
    due: Option<Instant>,
    journal: Option<Journal>,
    unsaved: Unsaved,
    /// The rules of the pods are known, from the file or from the plugins. No file is written before.
    knows_rules: bool,
    knows_routes: bool,
    /// A start would use the file.
    has_file: bool,
}

impl NetworkPersister {
    /// Also returns the state of the previous agent; empty without a valid file.
    pub fn open(path: PathBuf) -> (Self, Restored) {
        let restored = read(&path);
        if let Some(error) = restored.as_ref().err().filter(|_| path.exists()) {
            let path = path.display();
            tracing::warn!(%path, %error, "cannot read the stored network state");
        }
        let persister = NetworkPersister {
            has_file: path.exists(),
            path,
            due: None,
            journal: None,
            unsaved: Unsaved::default(),
            knows_rules: restored.is_ok(),
            knows_routes: restored.as_ref().is_ok_and(|restored| restored.knows_routes),
        };
        (persister, restored.unwrap_or_default())
    }

    pub fn knows_rules(&self) -> bool {
        self.knows_rules
    }

    pub fn knows_routes(&self) -> bool {
        self.knows_routes
    }

    pub fn routes_planned(&mut self) {
        if !std::mem::replace(&mut self.knows_routes, true) {
            self.decided();
        }
    }

    pub fn has_file(&self) -> bool {
        self.has_file
    }

    /// Records that the plugins have planned the rules of all pods.
    pub fn rules_planned(&mut self) {
        if !std::mem::replace(&mut self.knows_rules, true) {
            self.decided();
        }
    }

    /// Returns the time of the next write.
    pub fn due(&self) -> Option<Instant> {
        self.due.filter(|_| self.knows_rules)
    }

    /// Records that the state differs from the file.
    pub fn changed(&mut self) {
        self.due.get_or_insert_with(|| Instant::now() + WRITE_DELAY);
    }

    /// Records a change for which the whole file is written at once.
    pub fn decided(&mut self) {
        self.due = Some(Instant::now());
    }

    fn raise(&mut self, urgency: Urgency) {
        self.unsaved.urgency = self.unsaved.urgency.max(urgency);
        self.changed();
    }

    /// Records the operations of the plugins.
    pub fn planned(&mut self, datapath: &[Op], routing: &[ingress::Op]) {
        for op in datapath {
            self.raise(match op {
                Op::Set(Entry::Frontend(frontend)) if frontend.sources.is_empty() => Urgency::Written,
                Op::Set(Entry::Route(_) | Entry::Peers(_)) => Urgency::Written,
                _ => Urgency::Synced,
            });
            self.unsaved.datapath.insert(Entry::key_of(op));
        }
        for op in routing {
            let key = ingress::Entry::key_of(op);
            // The journal suffices until it is full. A new file would hold up the next changes.
            self.unsaved.urgency = self.unsaved.urgency.max(match key {
                ingress::EntryKey::Pool(_) => Urgency::Written,
                _ => Urgency::Synced,
            });
            self.unsaved.routing.insert(key);
        }
    }

    /// Makes all recorded operations urgent.
    pub fn expedite(&mut self) {
        if !self.unsaved.datapath.is_empty() || !self.unsaved.routing.is_empty() {
            self.raise(Urgency::Synced);
        }
    }

    pub fn isolation_changed(&mut self) {
        self.unsaved.isolation = true;
        self.raise(Urgency::Synced);
    }

    /// Stores the changes that are urgent or due. If an urgent one cannot be stored, the file is removed.
    pub fn store(&mut self, state: &Current<'_>, reserved: impl FnOnce() -> ReservedPorts) {
        if !self.has_file || !self.knows_rules {
            self.unsaved = Unsaved::default();
        }
        let allows_more = self.unsaved.urgency > Urgency::Later && !self.append(state);
        if !allows_more && self.due().is_none_or(|due| due > Instant::now()) {
            return;
        }
        self.due = None;
        let Err(error) = self.write(state, reserved()) else {
            return;
        };
        self.changed();
        let path = self.path.display();
        tracing::warn!(%path, %error, "cannot store the network state: after a restart, pods may have to wait for a server");
        if allows_more && let Err(error) = sampan_atomic_file::remove(&self.path) {
            tracing::error!(%path, %error, "cannot remove the outdated network state: delete it before the next start");
        }
        self.has_file = self.path.exists();
    }

    /// Appends all unsaved changes, so that the stored tables fit each other. Returns whether that has succeeded.
    fn append(&mut self, state: &Current<'_>) -> bool {
        let unsaved = std::mem::take(&mut self.unsaved);
        let Some(mut journal) = self.journal.take() else {
            return false;
        };
        let record = Record {
            id: journal.id,
            datapath: journal::changes(unsaved.datapath, state.slots),
            routing: journal::changes(unsaved.routing, state.ingresses),
            isolation: unsaved.isolation.then(|| state.isolation.stored()),
        };
        self.journal = journal
            .append(&record, unsaved.urgency == Urgency::Synced)
            .is_ok()
            .then_some(journal);
        self.journal.is_some()
    }

    fn write(&mut self, state: &Current<'_>, reserved: ReservedPorts) -> io::Result<()> {
        (self.journal, self.unsaved) = (None, Unsaved::default());
        let datapaths = state.slots.sums();
        let datapaths = datapaths.map(|(name, sum)| (name.clone(), sum.entries().cloned().collect()));
        let routings = state.ingresses.sums();
        let routings = routings.map(|(name, sum)| (name.clone(), sum.entries().cloned().collect()));
        let id = rand::random();
        let persisted = PersistedNetwork {
            version: VERSION,
            datapaths: datapaths.collect(),
            routes: self.knows_routes.then(|| routings.collect()),
            ports: state.peers.ports().clone(),
            reserved,
            id: Some(id),
            isolation: state.isolation.stored(),
            is_after_0_4: true,
        };
        json_file::write(&self.path, &persisted)?;
        self.has_file = true;
        self.journal = Some(Journal::create(&journal_of(&self.path), id)?);
        Ok(())
    }
}

#[cfg(test)]
#[path = "persist_tests.rs"]
mod tests;
