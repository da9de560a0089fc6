//! Runs the overlay while its rows are complete, and starts it again when its thread ends.
use crate::{
    Changes, OverlayStatus,
    tables::{Identity, OverlayDevice, OverlaySocket, Peers, Revoked, Settings, StartingPods},
};
use sampan_overlay::{Config, Overlay, OverlayError, OverlayEvent, Peer};
use sampan_tls::{Credentials, KeyPair, Revocations};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    os::fd::OwnedFd,
    sync::Arc,
    time::{Duration, Instant},
};

/// An overlay starts at most once in this time.
const RESTART_INTERVAL: Duration = Duration::from_millis(500);

/// With fewer processors the overlay's output threads would take them from its main thread and the pods.
const OUTPUT_THREADS_FROM: usize = 4;

pub struct OverlayService {
    settings: Settings,
    on_event: Arc<dyn Fn(OverlayEvent) + Send + Sync>,
    /// With the authority's certificate.
    credentials: Option<(String, Arc<Credentials>)>,
    revocations: Revocations,
    socket: Option<Arc<OwnedFd>>,
    device: Option<Arc<OwnedFd>>,
    peers: BTreeMap<String, Peer>,
    starting: BTreeSet<IpAddr>,
    running: Option<Overlay>,
    /// The earliest time of the next start. None: another process may run the overlay.
    next_start: Option<Instant>,
    problem: Option<String>,
}

impl OverlayService {
    pub fn new(settings: &Settings, on_event: impl Fn(OverlayEvent) + Send + Sync + 'static) -> Self {
        OverlayService {
            settings: settings.clone(),
            on_event: Arc::new(on_event),
            credentials: None,
            revocations: Revocations::default(),
            socket: None,
            device: None,
            peers: BTreeMap::new(),
            starting: BTreeSet::new(),
            running: None,
            next_start: None,
            problem: None,
        }
    }

    pub fn apply(&mut self, changes: &Changes) {
        self.apply_trust(changes);
        for (_, device) in changes.of::<OverlayDevice>() {
            (self.device, self.running) = (device.and_then(|entry| entry.descriptor), None);
        }
        for (_, socket) in changes.of::<OverlaySocket>() {
            self.socket = socket.and_then(|entry| entry.descriptor);
            let socket = self.socket.as_ref().and_then(|socket| socket.try_clone().ok());
            self.running
                .take_if(|overlay| socket.is_none_or(|socket| overlay.set_socket(socket).is_err()));
        }
        // Before the peers, which must get the list with their handshake.
        self.apply_starting(changes);
        let mut has_changed = false;
        for (name, peer) in changes.values::<Peers>() {
            has_changed = true;
            match peer {
                Some(peer) => self.peers.insert(name, peer),
                None => self.peers.remove(&name),
            };
        }
        if let Some(overlay) = self.running.as_ref().filter(|_| has_changed) {
            overlay.set_peers(self.peers.values().cloned().collect());
        }
    }

    fn apply_trust(&mut self, changes: &Changes) {
        let mut has_changed = false;
        if let Some((authority, own)) = changes.values::<Identity>().find_map(|(_, identity)| identity) {
            self.set_identity(authority, &own.into());
            has_changed = true;
        }
        if let Some(revocations) = changes.values::<Revoked>().find_map(|(_, row)| row) {
            (self.revocations, has_changed) = (revocations, true);
        }
        if let Some((_, credentials)) = self.credentials.as_ref().filter(|_| has_changed) {
            credentials.set_revocations(self.revocations.clone());
            self.running.iter().for_each(Overlay::close_refused);
        }
    }

    fn apply_starting(&mut self, changes: &Changes) {
        let mut has_changed = false;
        for (address, row) in changes.values::<StartingPods>() {
            has_changed |= match row {
                Some(()) => self.starting.insert(address),
                None => self.starting.remove(&address),
            };
        }
        if let Some(overlay) = self.running.as_ref().filter(|_| has_changed) {
            overlay.set_starting(self.starting.iter().copied().collect());
        }
    }

    fn set_identity(&mut self, authority: String, own: &KeyPair) {
        let set = match &self.credentials {
            Some((known, credentials)) if *known == authority => credentials.replace(own),
            // The handover to a new overlay replaces all connections, which may be of a retired authority.
            _ => Credentials::new(&authority, own)
                .map(|credentials| (self.credentials, self.running) = (Some((authority, credentials)), None)),
        };
        if let Err(error) = set {
            self.problem = Some(format!("the overlay cannot use the node's certificate: {error}"));
        }
    }

    pub fn proceed(&mut self) {
        self.next_start = Some(Instant::now());
    }

    pub fn retire(&mut self) {
        (self.running, self.next_start) = (None, None);
        (self.socket, self.device, self.credentials) = (None, None, None);
    }

    pub fn ended(&mut self) {
        self.running.take_if(|overlay| overlay.drops().is_err());
    }

    /// Returns the time at which [`OverlayService::settle`] starts the overlay.
    pub fn due(&self) -> Option<Instant> {
        let is_complete = self.credentials.is_some() && self.socket.is_some() && self.device.is_some();
        self.next_start.filter(|_| is_complete && self.running.is_none())
    }

    /// Starts the overlay if that is due. Returns why it cannot start.
    pub fn settle(&mut self) -> Option<String> {
        if self.due().is_some_and(|due| due <= Instant::now()) {
            self.next_start = Some(Instant::now() + RESTART_INTERVAL);
            match self.start() {
                Ok(overlay) => (self.running, self.problem) = (overlay, None),
                Err(error) => self.problem = Some(error.to_string()),
            }
        }
        self.problem.clone()
    }

    fn start(&self) -> Result<Option<Overlay>, OverlayError> {
        let (Some((_, credentials)), Some(socket), Some(device)) = (&self.credentials, &self.socket, &self.device)
        else {
            return Ok(None);
        };
        let on_event = self.on_event.clone();
        let config = Config {
            name: self.settings.node.clone(),
            credentials: credentials.clone(),
            ranges: self.settings.own_ranges.clone(),
            mtu: self.settings.mtu,
            peers: self.peers.values().cloned().collect(),
            starting: self.starting.iter().copied().collect(),
            socket: socket.try_clone().map_err(OverlayError::System)?,
            device: device.try_clone().map_err(OverlayError::System)?,
            has_output_threads: std::thread::available_parallelism()
                .is_ok_and(|count| count.get() >= OUTPUT_THREADS_FROM),
            on_event: Box::new(move |event| on_event(event)),
        };
        Overlay::start(config).map(Some)
    }

    pub fn status(&self) -> OverlayStatus {
        let of = |overlay: &Overlay| {
            Some(OverlayStatus {
                peers: overlay.peers().ok()?,
                drops: overlay.drops().ok()?,
                authorities: self.credentials.as_ref()?.0.clone(),
            })
        };
        self.running.as_ref().and_then(of).unwrap_or_default()
    }
}
