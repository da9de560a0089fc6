//! The keeper's event loop. No step of it but the stop visits all pods.
mod lifecycle;
mod requests;

use crate::{events::EventSource, pod::Pod, protocol::Message, spares::Spares};
use rustix::{
    buffer::spare_capacity,
    event::{Timespec, epoll},
    fd::OwnedFd,
    io::Errno,
    stdio::stdin,
    thread::{LinkNameSpaceType, move_into_link_name_space},
};
use sampan_shim::{
    Outcome, Reply, ShimError,
    parts::{self, ErrorContext, Peer, SetupError},
};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    io, mem,
    os::unix::net::UnixListener,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

/// Spares that wait for a pod.
const SPARES: usize = 2;

/// The least weight of all runners together: that of one core, since a wake does not wait for the weight of its pod.
const MIN_SHARES: u64 = 1024;

/// Delay of the work that a wake causes and its first answer does not need.
const DEFERRAL: Duration = Duration::from_millis(20);

/// Time after which a keeper ends if its agent never connects.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(60);

/// Bound of the wait of a keeper that has no pod, or stops.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub struct KeeperServer {
    epoll: OwnedFd,
    socket: UnixListener,
    signals: OwnedFd,
    spec: sampan_shim::PodSpec,
    peers: BTreeMap<u64, Peer>,
    pods: BTreeMap<u64, Box<Pod>>,
    by_uid: BTreeMap<String, u64>,
    /// The pods that have a runner.
    by_pid: BTreeMap<i32, u64>,
    /// The pods that wait for a spare.
    waking: VecDeque<u64>,
    spares: Spares,
    /// The pods whose watcher has not been told their activity.
    changed: BTreeSet<u64>,
    /// When the deferred work is due.
    deferred: Option<Instant>,
    /// The last number of a peer or a pod.
    last: u64,
    /// Time of the first SIGTERM.
    stopping: Option<Instant>,
}

impl KeeperServer {
    /// Becomes the keeper of `dir`, and announces that.
    ///
    /// # Safety
    /// Nothing in the process may own a descriptor above 2.
    #[allow(unsafe_code)] // The call of `detach`.
    pub unsafe fn begin(dir: &Path, cache: PathBuf) -> Result<KeeperServer, SetupError> {
        // SAFETY: the caller guarantees the same.
        let (dir, spec) = unsafe { sampan_shim::pod::detach(dir) }?;
        if spec.network_on_stdin {
            let entered = move_into_link_name_space(stdin(), Some(LinkNameSpaceType::Network));
            entered.doing(|| "cannot enter the pods' network namespace".to_owned())?;
        }

        let (socket, signals) = sampan_shim::pod::open_inputs(&dir)?;
        let epoll = epoll::create(epoll::CreateFlags::CLOEXEC).and_then(|epoll| {
            EventSource::Socket.watch(&epoll, &socket)?;
            EventSource::Signals.watch(&epoll, &signals).map(|()| epoll)
        });
        let epoll = epoll.doing(|| "cannot wait for events".to_owned())?;

        sampan_shim::pod::announce(&dir)?;
        Ok(KeeperServer {
            epoll,
            socket,
            signals,
            spares: Spares::new(cache, spec.cgroup.clone()),
            spec,
            peers: BTreeMap::new(),
            pods: BTreeMap::new(),
            by_uid: BTreeMap::new(),
            by_pid: BTreeMap::new(),
            waking: VecDeque::new(),
            changed: BTreeSet::new(),
            deferred: None,
            last: 0,
            stopping: None,
        })
    }

    /// Runs until it has neither a pod nor a client, or has stopped its pods after SIGTERM.
    pub fn serve(mut self) -> io::Result<()> {
        let begun = Instant::now();
        let mut events = Vec::with_capacity(256);
        loop {
            let is_unused = self.pods.is_empty() && self.peers.is_empty();
            if self.continue_stop() || (is_unused && (self.last > 0 || begun.elapsed() >= CONNECT_TIMEOUT)) {
                self.spares.close();
                return self.spec.cgroup.as_deref().map_or(Ok(()), sampan_shim::sweep_cgroups);
            }
            let timeout = self.deferred.map(|due| due.saturating_duration_since(Instant::now()));
            let timeout = timeout.or((is_unused || self.stopping.is_some()).then_some(POLL_INTERVAL));
            let timeout = timeout.and_then(|timeout| Timespec::try_from(timeout).ok());
            events.clear();
            match epoll::wait(&self.epoll, spare_capacity(&mut events), timeout.as_ref()) {
                Ok(_) | Err(Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
            for event in &events {
                self.handle(EventSource::decode(event.data), event.flags);
            }
            self.assign_spares();
            if self.deferred.take_if(|due| *due <= Instant::now()).is_some() {
                self.catch_up();
            }
        }
    }

    fn handle(&mut self, source: EventSource, flags: epoll::EventFlags) {
        match source {
            EventSource::Socket => self.accept(),
            EventSource::Signals => self.take_signals(),
            EventSource::Peer(peer) => self.serve_peer(peer, flags),
            EventSource::Spare(number) => {
                if let Err(error) = self.spares.take_report(number) {
                    self.fail_wake(&error);
                }
            }
            EventSource::Listener(number) => self.wake(number),
            EventSource::Output(number, stream) => {
                if let Some(pod) = self.pods.get_mut(&number) {
                    pod.container.pump(stream);
                }
            }
        }
    }

    fn defer(&mut self) {
        self.deferred.get_or_insert_with(|| Instant::now() + DEFERRAL);
    }

    /// Does the deferred work. What fails is tried again after the next wake or sleep.
    fn catch_up(&mut self) {
        let _ = self.spares.order(&self.epoll, self.waking.len(), SPARES);
        for number in mem::take(&mut self.changed) {
            let watcher = self.pods.get(&number).and_then(|pod| self.peers.get(&pod.watcher));
            // An agent that does not read gets only the latest activity, so that its connection never overflows.
            if watcher.is_some_and(Peer::has_output) {
                self.changed.insert(number);
            } else {
                self.report_activity(number);
            }
        }
        if let Some(cgroup) = &self.spec.cgroup {
            // Among the node's pods, those that are awake weigh as much as with cgroups of their own.
            let awake = self.by_pid.values().filter_map(|number| self.pods.get(number));
            let shares = awake.filter_map(|pod| pod.container.spec.limits.cpu_shares);
            let set = sampan_shim::set_cgroup_weight(cgroup, shares.sum::<u64>().max(MIN_SHARES));
            if let Err(error) = set {
                static WARNING: std::sync::Once = std::sync::Once::new();
                WARNING.call_once(|| {
                    eprintln!(
                        "the requests of dormant pods for CPU have no effect, since their weight cannot be set: {error}"
                    )
                });
            }
        }
        self.spares.leftover.retain_mut(|cgroup| !cgroup.remove());
    }

    fn accept(&mut self) {
        while let Ok((stream, _)) = self.socket.accept() {
            self.last += 1;
            let source = EventSource::Peer(self.last);
            if stream.set_nonblocking(true).is_ok() && source.watch(&self.epoll, &stream).is_ok() {
                self.peers.insert(self.last, Peer::new(stream));
            }
        }
    }

    fn serve_peer(&mut self, peer: u64, flags: epoll::EventFlags) {
        let lines = self.peers.get_mut(&peer).map(|peer| peer.exchange(flags));
        for line in lines.unwrap_or_default() {
            match parts::parse_call(&line) {
                Ok(call) => self.answer(peer, call),
                Err((id, error)) => self.reply((peer, id), Err(error)),
            }
        }
        self.settle(peer);
        if !self.changed.is_empty() {
            self.defer();
        }
    }

    fn settle(&mut self, number: u64) {
        let is_gone = |peer: &Peer| !peer.watch_again(&self.epoll, EventSource::Peer(number).encode());
        if self.peers.get(&number).is_some_and(is_gone) {
            self.peers.remove(&number);
        }
    }

    fn send(&mut self, number: u64, message: &Message) {
        if let Some(peer) = self.peers.get_mut(&number) {
            peer.send(message);
            self.settle(number);
        }
    }

    fn reply(&mut self, (peer, id): (u64, u64), result: Result<Reply, ShimError>) {
        let result = result.map_or_else(Outcome::Error, Outcome::Ok);
        self.send(peer, &Message::Reply { id, result });
    }

    fn report_activity(&mut self, number: u64) {
        if let Some(pod) = self.pods.get(&number).filter(|pod| pod.is_running()) {
            let watcher = pod.watcher;
            let activity = pod.activity.clone();
            let pod = pod.uid.clone();
            self.send(watcher, &Message::Activity { pod, activity });
        }
    }

    fn report_event(&mut self, number: u64, event: sampan_shim::Event) {
        if let Some(pod) = self.pods.get(&number) {
            let watcher = pod.watcher;
            let pod = pod.uid.clone();
            self.send(watcher, &Message::Event { pod, event });
        }
    }
}
