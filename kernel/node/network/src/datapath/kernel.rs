//! Applies the wanted datapath to the kernel.
use super::{
    DatapathError, PodLink, Settings,
    changes::Changes,
    connections::{Connections, LostBackend},
    forwarding, half_closed,
    listeners::{Listener, keys},
    nft::{Batch, SendError, Socket},
    replacement,
    routes::{Routes, Undo},
    state::{Changed, State},
    tracking_size,
};
use imbl::OrdSet;
use sampan_node_plugins::{
    network::{Datapath, Entry, EntryKey, FrontendKey, Op, PodKey},
    tables::TableEntry,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    time::Instant,
};

/// Attempts at a change, if other programs change the firewall at the same time.
const MAX_ATTEMPTS: usize = 16;

/// Maps whose elements are added by rules. A new table takes the elements over.
const AFFINITY_MAPS: [&str; 2] = ["affinity4", "affinity6"];

const MAX_AFFINITY_ENTRIES: usize = 100_000;

/// Result of a change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ChangeResult {
    /// Bytes sent to nf_tables; 0 if nothing differed.
    pub bytes: usize,
    /// Another program had changed or removed our table or routes, so everything was recreated.
    pub repaired: bool,
}

/// The datapath of a node, in the network namespace of the thread that opened it. Only this thread may use it.
/// All methods block: a change takes microseconds, or ten milliseconds if backends were removed; a replacement takes
/// some milliseconds for each ten thousand Services.
///
/// A refused change has no effect. Dropping the datapath leaves table and routes in the kernel, for the next instance
/// to replace.
pub struct KernelDatapath {
    settings: Settings,
    socket: Socket,
    routes: Routes,
    pub(super) state: State,
    pub(super) listeners: BTreeSet<Listener>,
    /// The further addresses and ports that are reserved, on other machines.
    remote: OrdSet<FrontendKey>,
    connections: Connections,
    pub(super) known: Option<TableState>,
}

/// The table as this process last wrote it.
#[derive(Clone, Copy)]
pub(super) struct TableState {
    /// The kernel's generation number. It changes whenever any program changes any table.
    generation: u32,
    /// Distinguishes our table from one created later.
    handle: u64,
}

impl KernelDatapath {
    /// Opens the sockets and enables forwarding. Nothing else changes yet.
    ///
    /// # Errors
    /// If the settings are invalid, the kernel has no nf_tables, or permission is denied.
    pub fn open(settings: Settings) -> Result<Self, DatapathError> {
        settings.check()?;
        let mut socket = Socket::open().map_err(DatapathError::of_nftables)?;
        socket.generation().map_err(DatapathError::of_nftables)?;
        forwarding::enable(settings.forwards())?;
        Ok(KernelDatapath {
            routes: Routes::open(&settings)?,
            state: State::default(),
            listeners: BTreeSet::new(),
            remote: OrdSet::new(),
            connections: Connections::default(),
            known: None,
            settings,
            socket,
        })
    }

    /// Replaces the whole datapath in one transaction. There is no moment without rules.
    ///
    /// # Errors
    /// If the datapath is refused. The previous one then remains.
    pub fn replace(
        &mut self,
        wanted: &Datapath,
        pods: &BTreeMap<PodKey, PodLink>,
    ) -> Result<ChangeResult, DatapathError> {
        self.replace_with(wanted.entries(), pods)
    }

    /// Like [`KernelDatapath::replace`], for entries.
    ///
    /// # Errors
    /// If the datapath is refused. The previous one then remains.
    pub fn replace_with<'a>(
        &mut self,
        wanted: impl IntoIterator<Item = &'a Entry>,
        pods: &BTreeMap<PodKey, PodLink>,
    ) -> Result<ChangeResult, DatapathError> {
        let changed: Changed<'_> = wanted.into_iter().map(|entry| (entry.key(), Some(entry))).collect();
        let routes = changed.keys().filter_map(|key| match key {
            EntryKey::Route(range) => Some(*range),
            _ => None,
        });

        let (mut next, mut changes) = State::begin(&self.settings, routes.collect())?;
        next.frontends.reserve(&self.reserved()?, &mut changes);
        next.change(&changed, &self.settings, &mut changes)?;
        next.change_pods(pods.iter().map(|(key, link)| (key, Some(link))), &mut changes)?;
        self.replace_all(next, changes)
    }

    /// Applies operations, which must have been checked, in one transaction. The cost depends on what differs.
    ///
    /// # Errors
    /// If the change is refused. The previous datapath then remains.
    pub fn change(&mut self, ops: &[Op]) -> Result<ChangeResult, DatapathError> {
        let changed: Changed<'_> = ops.iter().map(Entry::change_of).collect();
        self.transact(|next, settings, changes| next.change(&changed, settings, changes))
    }

    /// Sets or removes some pods. A pod that is not in the datapath cannot send, so it must be added before it starts.
    ///
    /// # Errors
    /// If the change is refused. The previous datapath then remains.
    pub fn change_pods(&mut self, pods: &[(PodKey, Option<PodLink>)]) -> Result<ChangeResult, DatapathError> {
        let pods = pods.iter().map(|(key, link)| (key, link.as_ref()));
        self.transact(|next, _, changes| next.change_pods(pods, changes))
    }

    /// Returns the number of connections from each frontend to a backend since the table was created; for UDP, how
    /// often a client's port was assigned a backend. Lists the set.
    pub fn connections(&mut self) -> Result<BTreeMap<FrontendKey, u64>, DatapathError> {
        let counted = self.state.frontends.counted(&mut self.socket, &self.settings.table);
        counted.map_err(DatapathError::step("list what frontends have counted"))
    }

    /// Sets [`Settings::direct_interfaces`] for the next [`KernelDatapath::replace`].
    pub fn set_direct_interfaces(&mut self, interfaces: Vec<String>) {
        self.settings.direct_interfaces = interfaces;
    }

    /// Returns whether a table of our name exists, whichever process has created it.
    pub fn has_table(&mut self) -> bool {
        matches!(self.socket.table_handle(&self.settings.table), Ok(Some(_)))
    }

    /// Returns whether no other program has changed our table and routes. Takes microseconds if no firewall of this
    /// network namespace has changed, else a listing.
    pub fn is_intact(&mut self) -> Result<bool, DatapathError> {
        Ok(self.table_is_intact()? && self.routes.are(&self.state.routed)?)
    }

    /// Recreates the table and routes if other programs changed them, and enables forwarding if it is disabled.
    pub fn repair(&mut self) -> Result<ChangeResult, DatapathError> {
        let repaired = forwarding::enable(self.settings.forwards())?;
        if self.known.is_none() || self.is_intact()? {
            return Ok(ChangeResult { bytes: 0, repaired });
        }
        self.recreate()
    }

    /// Like [`KernelDatapath::repair`], but checks only the table.
    pub fn repair_table(&mut self) -> Result<ChangeResult, DatapathError> {
        if self.known.is_none() || self.table_is_intact()? {
            return Ok(ChangeResult::default());
        }
        self.recreate()
    }

    /// Returns the netlink port that Linux names in its notifications of this datapath's changes to the table.
    pub fn port(&self) -> u32 {
        self.socket.port
    }

    fn recreate(&mut self) -> Result<ChangeResult, DatapathError> {
        let (next, changes) = self.state.rebuild(&self.settings)?;
        let done = self.replace_all(next, changes)?;
        Ok(ChangeResult { repaired: true, ..done })
    }

    /// Returns the time at which [`KernelDatapath::forget`] has work to do.
    pub fn due(&self) -> Option<Instant> {
        self.connections.due()
    }

    /// Removes connections to removed backends, so that they get others. Changes call this themselves, but two scans
    /// need a pause in between.
    pub fn forget(&mut self) {
        let frontends = &self.state.frontends;
        let services = &self.settings.service_ranges;
        self.connections.forget(&mut self.socket, frontends, services);
    }

    /// Makes [`KernelDatapath::forget`] remove the established connections to these backends, too.
    pub fn lose(&mut self, backends: Vec<LostBackend>) {
        self.connections.lost.extend(backends);
    }

    /// Removes the table and the routes.
    pub fn clear(mut self) -> Result<(), DatapathError> {
        let mut batch = Batch::new(&self.settings.table, None);
        batch.table();
        batch.delete_table();
        let removed = self.socket.submit(&mut batch);
        self.routes.clear()?;
        removed.map_err(|error| DatapathError::of_batch(error, &[]))
    }

    pub(super) fn transact(
        &mut self,
        change: impl FnOnce(&mut State, &Settings, &mut Changes) -> Result<(), DatapathError>,
    ) -> Result<ChangeResult, DatapathError> {
        let mut next = self.state.clone();
        let mut changes = Changes::default();
        change(&mut next, &self.settings, &mut changes)?;
        let Some(known) = self.known else {
            // There is no table yet.
            let (next, changes) = next.rebuild(&self.settings)?;
            return self.replace_all(next, changes);
        };
        let undo = self.routes.change(&self.state.routed, &next.routed)?;
        match self.submit_change(known, &changes) {
            Ok(Some(bytes)) => {
                self.take(next, changes);
                Ok(ChangeResult { bytes, repaired: false })
            }
            Ok(None) => self.rebuild_or_undo(&next, undo, None),
            // The table differs from the known state, or the change is invalid.
            Err(error) if error.may_be_out_of_sync() => {
                self.rebuild_or_undo(&next, undo, Some(DatapathError::of_batch(error, &changes.origins)))
            }
            Err(error) => {
                self.routes.undo(undo);
                Err(DatapathError::of_batch(error, &changes.origins))
            }
        }
    }

    /// Recreates the table and the routes. If that fails, undoes the route changes and returns the earlier error
    /// `first`, or else the new one.
    fn rebuild_or_undo(
        &mut self,
        next: &State,
        undo: Undo,
        first: Option<DatapathError>,
    ) -> Result<ChangeResult, DatapathError> {
        let made = next
            .rebuild(&self.settings)
            .and_then(|(next, changes)| self.replace_all(next, changes));
        match made {
            Ok(done) => Ok(ChangeResult { repaired: true, ..done }),
            Err(error) => {
                self.routes.undo(undo);
                Err(first.unwrap_or(error))
            }
        }
    }

    /// Submits changes. Returns the number of bytes, or None if the table is no longer ours.
    fn submit_change(&mut self, mut known: TableState, changes: &Changes) -> Result<Option<usize>, SendError> {
        for _ in 0..MAX_ATTEMPTS {
            let mut batch = Batch::new(&self.settings.table, Some(known.generation));
            changes.write(&mut batch);
            if batch.is_empty() {
                return Ok(Some(0));
            }
            match self.socket.submit(&mut batch) {
                Ok(()) => {
                    known.generation = after(known.generation);
                    self.known = Some(known);
                    return Ok(Some(batch.len()));
                }
                Err(SendError::Raced) => {}
                Err(error) => return Err(error),
            }
            if !self.table_is_intact().map_err(|_| SendError::Unknown)? {
                return Ok(None);
            }
            known = self.known.ok_or(SendError::Unknown)?;
        }
        Err(SendError::Raced)
    }

    fn replace_all(&mut self, next: State, mut changes: Changes) -> Result<ChangeResult, DatapathError> {
        let undo = self.routes.reconcile(&next.routed)?;
        let replaces = self.known.is_some() || !matches!(self.socket.table_handle(&self.settings.table), Ok(None));
        // Without a previous table there are no stale connections.
        changes.left.any &= replaces;
        match self.submit_whole(&changes, replaces) {
            Ok(bytes) => {
                half_closed::raise_timeout();
                tracking_size::raise();
                self.take(next, changes);
                Ok(ChangeResult { bytes, repaired: false })
            }
            Err(error) => {
                self.routes.undo(undo);
                Err(DatapathError::of_batch(error, &changes.origins))
            }
        }
    }

    /// Adopts the state that the kernel has accepted.
    fn take(&mut self, mut next: State, changes: Changes) {
        changes.count(&mut next.counts);
        self.state = next;
        self.connections.note(changes.left);
        self.forget();
    }

    fn submit_whole(&mut self, changes: &Changes, replaces: bool) -> Result<usize, SendError> {
        for _ in 0..MAX_ATTEMPTS {
            let generation = self.socket.generation().map_err(SendError::Io)?;
            let mut batch = Batch::new(&self.settings.table, Some(generation));
            batch.table();
            batch.delete_table();
            batch.table();

            changes.write(&mut batch);
            if replaces {
                replacement::add_copies(changes, &mut batch);
            }
            for map in AFFINITY_MAPS {
                let noted = self.noted(map);
                batch.add(map, noted.iter().map(|element| (u32::MAX, element)));
            }

            match self.socket.submit(&mut batch) {
                Ok(()) => {
                    let handle = self.socket.table_handle(&self.settings.table).map_err(SendError::Io)?;
                    let generation = if replaces {
                        self.delete_copies(changes, generation)
                    } else {
                        after(generation)
                    };
                    self.known = handle.map(|handle| TableState { generation, handle });
                    return Ok(batch.len());
                }
                Err(SendError::Raced | SendError::Unknown) => {}
                Err(error) => return Err(error),
            }
        }

        Err(SendError::Raced)
    }

    /// Ends a replacement that began at the generation `before`. Returns the generation at which the table is known to be right.
    fn delete_copies(&mut self, changes: &Changes, before: u32) -> u32 {
        let mut batch = Batch::new(&self.settings.table, None);
        replacement::delete_copies(changes, &mut batch);
        let Err(error) = self.socket.submit(&mut batch) else {
            return after(after(before));
        };
        let error = DatapathError::of_batch(error, &[]);
        tracing::warn!(%error, "cannot delete the temporary chains of a new table");
        // The copies change no verdict. The outdated generation makes the next check list the table and find them.
        before
    }

    /// Returns the recorded session affinity. If it cannot be read, clients get any backend.
    fn noted(&mut self, map: &str) -> Vec<super::nft::Element> {
        let noted = self.socket.noted(&self.settings.table, map, MAX_AFFINITY_ENTRIES);
        noted.unwrap_or_default()
    }

    fn table_is_intact(&mut self) -> Result<bool, DatapathError> {
        let Some(mut known) = self.known else {
            return Ok(false);
        };
        for _ in 0..MAX_ATTEMPTS {
            let generation = self.socket.generation().map_err(DatapathError::of_nftables)?;
            if generation == known.generation {
                return Ok(true);
            }
            let listing = DatapathError::step("list what is in the table");
            match self.is_unmodified(known.handle) {
                Ok(true) => {}
                Ok(false) => return Ok(false),
                Err(error) if error.raw_os_error() == Some(libc::ENOENT) => return Ok(false),
                Err(error) => return Err(listing(error)),
            }
            // Check again, since tables may have changed during the listing.
            known.generation = generation;
            self.known = Some(known);
        }
        Err(DatapathError::Raced)
    }

    fn is_unmodified(&mut self, handle: u64) -> io::Result<bool> {
        let table = &self.settings.table;
        let is_ours = self.socket.table_handle(table)? == Some(handle);
        Ok(is_ours && self.state.counts.is_of(&mut self.socket, table)?)
    }
}

/// Returns the next generation number. The kernel skips 0.
fn after(generation: u32) -> u32 {
    match generation.wrapping_add(1) {
        0 => 1,
        next => next,
    }
}

impl KernelDatapath {
    /// Sets the sockets, and the addresses and ports of other machines, whose connections are never redirected. Lists the machine's
    /// addresses each time.
    ///
    /// # Errors
    /// If the kernel refuses. The next [`KernelDatapath::replace`] tries it again.
    pub fn set_listeners(
        &mut self,
        listeners: BTreeSet<Listener>,
        remote: OrdSet<FrontendKey>,
    ) -> Result<ChangeResult, DatapathError> {
        self.listeners = listeners;
        self.remote = remote;
        if self.known.is_none() {
            // There is no table yet. The first one will include them.
            return Ok(ChangeResult::default());
        }
        let reserved = self.reserved()?;
        self.transact(|next, _, changes| {
            next.frontends.reserve(&reserved, changes);
            Ok(())
        })
    }

    pub(super) fn reserved(&self) -> Result<OrdSet<FrontendKey>, DatapathError> {
        keys(&self.listeners, self.remote.clone()).map_err(DatapathError::step("list the machine's addresses"))
    }

    /// Returns whether connections to this address and port are never redirected.
    pub fn is_reserved(&self, key: &FrontendKey) -> bool {
        self.state.frontends.is_reserved(key)
    }

    /// Returns whether there is a frontend at this address and port, and connections to it are redirected.
    pub fn is_served(&self, key: &FrontendKey) -> bool {
        self.state.frontends.all.contains_key(key) && !self.is_reserved(key)
    }
}
