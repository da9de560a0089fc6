//! The shim's event loop: requests, output and signals.
mod exec;
pub mod peer;
mod requests;
mod sessions;
mod stop;

use crate::{
    container::{Command, Container, Exec, PodContext},
    protocol::{Call, ErrorKind, Event, Message, Outcome, Phase, Reply, ShimError},
    sys,
};
use peer::Peer;
use rustix::{
    buffer::spare_capacity,
    event::{Timespec, epoll},
    fd::{AsFd, OwnedFd},
    io,
    process::{Pid, WaitId, WaitIdOptions, waitid},
};
use std::{
    collections::BTreeMap,
    os::unix::net::UnixListener,
    time::{Duration, Instant},
};

/// Longest time that a shutdown waits for killed processes.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);

/// Delay before another attempt to remove a cgroup that was not empty.
const RETRY_DELAY: Duration = Duration::from_millis(10);

/// Delay before another attempt to note lost output in a log. Its container may never print again.
const LOG_RETRY_DELAY: Duration = Duration::from_secs(1);

/// Source of an epoll event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum EventSource {
    Listener,
    Signals,
    Peer(u32),
    Launch(u32),
    Output(u32, usize),
    /// The output of a command in a container.
    Exec(u32),
    /// The report pipe of this peer's command.
    Command(u32),
    /// A pipe to a client that is attached to this container.
    Attached(u32),
}

impl EventSource {
    fn encode(self) -> epoll::EventData {
        let (kind, number) = match self {
            EventSource::Listener => (0, 0),
            EventSource::Signals => (1, 0),
            EventSource::Peer(number) => (2, number),
            EventSource::Launch(number) => (3, number),
            EventSource::Exec(number) => (4, number),
            EventSource::Command(number) => (5, number),
            EventSource::Attached(number) => (6, number),
            EventSource::Output(number, stream) => (7 + stream as u64, number),
        };
        epoll::EventData::new_u64(kind << 32 | u64::from(number))
    }

    fn decode(data: epoll::EventData) -> EventSource {
        let kind = data.u64() >> 32;
        let number = data.u64() as u32;
        match kind {
            0 => EventSource::Listener,
            1 => EventSource::Signals,
            2 => EventSource::Peer(number),
            3 => EventSource::Launch(number),
            4 => EventSource::Exec(number),
            5 => EventSource::Command(number),
            6 => EventSource::Attached(number),
            kind => EventSource::Output(number, (kind - 7) as usize),
        }
    }
}

fn timespec(duration: Duration) -> Timespec {
    Timespec {
        tv_sec: duration.as_secs().cast_signed(),
        tv_nsec: duration.subsec_nanos().into(),
    }
}

/// The server of a pod.
pub struct ShimServer {
    epoll: OwnedFd,
    listener: UnixListener,
    signals: OwnedFd,
    context: PodContext,
    peers: BTreeMap<u32, Peer>,
    containers: BTreeMap<u32, Container>,
    /// Commands of probes and hooks.
    execs: BTreeMap<u32, Exec>,
    /// Commands of sessions, by their peers.
    commands: BTreeMap<u32, Command>,
    /// Cgroups of removed containers that still contain processes.
    leftover: Vec<crate::cgroup::Cgroup>,
    next: u32,
    /// Time of the first SIGTERM.
    stopping: Option<Instant>,
    /// Start of the shutdown, and the client and call to answer when it is done.
    closing: Option<(Instant, Option<(u32, u64)>)>,
}

impl ShimServer {
    pub fn new(context: PodContext, listener: UnixListener, signals: OwnedFd) -> io::Result<ShimServer> {
        let epoll = epoll::create(epoll::CreateFlags::CLOEXEC)?;
        epoll::add(&epoll, &listener, EventSource::Listener.encode(), epoll::EventFlags::IN)?;
        epoll::add(&epoll, &signals, EventSource::Signals.encode(), epoll::EventFlags::IN)?;
        Ok(ShimServer {
            epoll,
            listener,
            signals,
            context,
            peers: BTreeMap::new(),
            containers: BTreeMap::new(),
            execs: BTreeMap::new(),
            commands: BTreeMap::new(),
            leftover: Vec::new(),
            next: 1,
            stopping: None,
            closing: None,
        })
    }

    /// Runs until a shutdown is done.
    pub fn serve(mut self) -> io::Result<()> {
        let mut events = Vec::with_capacity(64);
        loop {
            let grace = self.continue_stop();
            self.remove_leftover_cgroups();
            if self.closed() {
                return Ok(());
            }
            let retry = (self.closing.is_some() || self.has_leftover_cgroups()).then_some(RETRY_DELAY);
            let lost: u64 = self.containers.values_mut().map(Container::note_loss).sum();
            let log_retry = (lost > 0).then_some(LOG_RETRY_DELAY);
            let timeouts = [retry, log_retry, grace, self.expire_execs(), self.expire_commands()];
            let timeout = timeouts.into_iter().flatten().min().map(timespec);
            events.clear();
            match epoll::wait(&self.epoll, spare_capacity(&mut events), timeout.as_ref()) {
                Ok(_) | Err(io::Errno::INTR) => {}
                Err(error) => return Err(error),
            }
            for event in &events {
                let flags = event.flags;
                self.handle(EventSource::decode(event.data), flags);
            }
        }
    }

    fn handle(&mut self, source: EventSource, flags: epoll::EventFlags) {
        match source {
            EventSource::Listener => self.accept(),
            EventSource::Signals => self.take_signals(),
            EventSource::Peer(peer) => self.serve_peer(peer, flags),
            EventSource::Launch(number) => self.launched(number),
            EventSource::Output(number, stream) => {
                if let Some(container) = self.containers.get_mut(&number) {
                    container.pump(stream);
                }
                self.resume_output(number, stream);
            }
            EventSource::Attached(number) => self.resume_outputs(number),
            EventSource::Command(peer) => self.command_launched(peer),
            EventSource::Exec(number) => {
                if let Some(exec) = self.execs.get_mut(&number) {
                    exec.pump();
                }
            }
        }
    }

    fn watch(&self, fd: impl AsFd, source: EventSource) -> io::Result<()> {
        epoll::add(&self.epoll, fd, source.encode(), epoll::EventFlags::IN)
    }

    fn number(&mut self) -> u32 {
        self.next = self.next.wrapping_add(1);
        self.next
    }

    fn accept(&mut self) {
        while let Ok((stream, _)) = self.listener.accept() {
            if stream.set_nonblocking(true).is_err() {
                continue;
            }
            let number = self.number();
            if self.watch(&stream, EventSource::Peer(number)).is_ok() {
                self.peers.insert(number, Peer::new(stream));
            }
        }
    }

    fn serve_peer(&mut self, number: u32, flags: epoll::EventFlags) {
        let Some(peer) = self.peers.get_mut(&number) else {
            return;
        };
        for line in peer.exchange(flags) {
            if !self.peers.contains_key(&number) {
                return;
            }
            match peer::parse_call::<Call>(&line) {
                Ok(call) => self.answer(number, call),
                Err((id, error)) => self.reply(number, id, Err(error)),
            }
        }
        self.settle(number);
    }

    /// Watches for writability while output is pending, and removes a peer that is gone.
    fn settle(&mut self, number: u32) {
        let Some(peer) = self.peers.get_mut(&number) else {
            return;
        };
        if !peer.watch_again(&self.epoll, EventSource::Peer(number).encode()) {
            self.disconnect(number);
        }
    }

    fn reply(&mut self, number: u32, id: u64, result: Result<Reply, ShimError>) {
        let result = result.map_or_else(Outcome::Error, Outcome::Ok);
        if let Some(peer) = self.peers.get_mut(&number) {
            peer.send(&Message::Reply { id, result });
            self.settle(number);
        }
    }

    fn broadcast(&mut self, event: &Event) {
        let watching: Vec<u32> = self
            .peers
            .iter()
            .filter(|(_, peer)| peer.watches)
            .map(|(number, _)| *number)
            .collect();
        for number in watching {
            if let Some(peer) = self.peers.get_mut(&number) {
                peer.send(&Message::Event(event.clone()));
            }
            self.settle(number);
        }
    }

    fn take_signals(&mut self) {
        while let Some(signal) = sys::next_signal(&self.signals) {
            if signal == libc::SIGTERM.cast_unsigned() {
                self.begin_stop();
            }
        }
        self.reap();
    }

    /// Reaps ended processes: containers, commands, and orphans that were reparented to the shim.
    fn reap(&mut self) {
        while let Some(pid) = sys::ended_child() {
            let found = self
                .containers
                .iter()
                .find(|(_, c)| c.state.pid == pid && c.state.phase != Phase::Exited);
            let number = found.map(|(number, container)| {
                container.kill_rest();
                *number
            });
            let Some(id) = Pid::from_raw(pid) else { return };
            let Ok(Some(status)) = waitid(WaitId::Pid(id), WaitIdOptions::EXITED | WaitIdOptions::NOHANG) else {
                return;
            };
            let code = status.exit_status();
            let signal = status.terminating_signal();
            match number {
                Some(number) => self.ended(number, code, signal),
                None => {
                    self.context.ended(pid);
                    self.exec_ended(pid, code, signal);
                    self.command_ended(pid, code.unwrap_or(128 + signal.unwrap_or(0)));
                }
            }
        }
    }

    fn launched(&mut self, number: u32) {
        let Some(container) = self.containers.get_mut(&number) else {
            return;
        };
        // A failed start is answered when its process has been reaped.
        if container.launched() != Some(true) {
            return;
        }
        let state = container.state.clone();
        let warnings = std::mem::take(&mut container.warnings);
        if let Some((peer, id)) = container.waiting.take() {
            self.reply(
                peer,
                id,
                Ok(Reply::Started {
                    state: state.clone(),
                    warnings,
                }),
            );
        }
        self.watch_outputs(number);
        self.broadcast(&Event::Started(state));
    }

    fn ended(&mut self, number: u32, code: Option<i32>, signal: Option<i32>) {
        self.launched(number);
        let Some(container) = self.containers.get_mut(&number) else {
            return;
        };
        container.ended(code, signal, &self.context.dir);
        let _ = container.cgroup.remove();
        let state = container.state.clone();
        if let Some((peer, id)) = container.waiting.take() {
            self.reply(
                peer,
                id,
                Err(ShimError::new(ErrorKind::StartFailed, state.message.clone())),
            );
        }
        self.detach_all(number);
        self.broadcast(&Event::Exited(state));
    }
}
