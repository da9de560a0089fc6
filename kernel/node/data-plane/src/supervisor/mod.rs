//! The first process of the data plane. It keeps the rows with their sockets, passes frames between agent and worker, and
//! forks a new worker when one ends. It stays root, and reads nothing from the network.
//!
//! The agent starts it with their connection as standard input. Later agents connect to its socket in the node's directory.
//! If another supervisor listens there, this one takes over:
//!
//! 1. Its worker starts with the same sockets, and accepts connections beside the old one.
//! 2. It renames its own socket over the other's, and tells that one to retire.
//! 3. The old worker stops the overlay, and the new one starts it. Packets wait in the device and the socket meanwhile.
//! 4. The old worker serves its connections to their end, and gets all changes of the rows for them.
//!
//! Keeps the invariants W1 and W2 of `docs/internals/networking.md`, and W3 together with `process`.
#![allow(unsafe_code)] // The calls of `detach` and `fork`.
mod child;
mod connection;
mod listener;

pub(crate) use listener::{SOCKET, short_path};

use crate::{
    Changes,
    frame::{Frame, FrameReader},
    process::{self, Process},
    rows::Rows,
    worker,
};
use child::{Child, Forked};
use connection::Connection;
use listener::Listener;
use rustix::{
    event::{PollFd, PollFlags, poll},
    fs::Mode,
};
use std::{
    collections::VecDeque,
    fs, io,
    os::{
        fd::{AsFd, OwnedFd},
        unix::net::UnixStream,
    },
    path::{Path, PathBuf},
    process::ExitCode,
    sync::Arc,
    time::{Duration, Instant},
};

/// The subcommand of the binary. Its argument is the node's directory.
pub const COMMAND: &str = "__data-plane";

/// Time in which a predecessor stops its overlay. After that it is killed.
const RETIRE_TIMEOUT: Duration = Duration::from_secs(5);

/// Time in which a predecessor ends.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// A worker starts at most once in this time.
const RESTART_INTERVAL: Duration = Duration::from_millis(500);

/// After this many workers in a row have ended within a short life, the agent is told that the data plane is down.
const MAX_SHORT_LIVES: u32 = 3;
const SHORT_LIFE: Duration = Duration::from_secs(2);

/// Interval of the check that the socket still exists, while no agent is connected.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Pieces of the log that are kept for the next agent.
const MAX_KEPT_LOGS: usize = 32;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// It waits for the first rows.
    Loading,
    /// It waits for its first worker.
    Starting,
    /// It waits for the predecessor's overlay to stop, at most until this time.
    TakingOver(Instant),
    Serving,
    Retired,
    Stopped,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Unknown,
    Agent,
    Successor,
}

#[derive(Default)]
struct Supervisor {
    /// The node's directory.
    data: PathBuf,
    rows: Rows,
    /// The descriptor of the last [`Frame::Hold`].
    held: Option<Arc<OwnedFd>>,
    listener: Option<Listener>,
    clients: Vec<(Role, Connection)>,
    predecessor: Option<Connection>,
    child: Option<Child>,
    /// The time at which a worker must be started.
    restart: Option<Instant>,
    short_lives: u32,
    /// The last `State` or `Failed`.
    state: Option<Frame>,
    kept_logs: VecDeque<Frame>,
}

/// Runs the supervisor of a node's directory, or a worker that it has forked. `start_log` makes a worker log to its standard error.
///
/// # Safety
/// The process must have one thread, and own no descriptor above 2.
pub unsafe fn run(data: &Path, start_log: fn()) -> ExitCode {
    // SAFETY: the caller guarantees that no descriptor above 2 has an owner.
    unsafe { process::detach() };
    let supervisor = rustix::process::getpid();
    // SAFETY: the caller guarantees that the process has one thread, and `new` starts none.
    let forked = Supervisor::new(data).map(|supervisor| unsafe { supervisor.supervise() });
    let Ok(Some((socket, rows))) = forked else {
        return ExitCode::from(u8::from(forked.is_err()));
    };

    start_log();
    let _supervision = sampan_tasks::supervision::Supervision::begin();
    let confined = process::confine(supervisor).map_err(|error| {
        let user = process::WORKER_ID;
        io::Error::other(format!("cannot become the user {user} with a seccomp filter: {error}"))
    });
    match confined.and_then(|()| worker::run(socket, Some(Changes::replacing_all(rows)))) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            tracing::error!(%error, "the data plane cannot serve");
            ExitCode::FAILURE
        }
    }
}

impl Supervisor {
    fn new(data: &Path) -> io::Result<Self> {
        let agent = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
        rustix::stdio::dup2_stdin(fs::File::open("/dev/null")?)?;
        let directory = fs::File::open(data)?;
        let data = std::path::absolute(data)?;
        // The agent's working directory must not stay in use.
        std::env::set_current_dir("/")?;
        rustix::process::umask(Mode::from_raw_mode(0o177));
        let connect = |socket| Connection::new(socket, FrameReader::default());
        Ok(Supervisor {
            data,
            clients: vec![(Role::Agent, connect(agent)?)],
            predecessor: UnixStream::connect(short_path(&directory, SOCKET))
                .and_then(connect)
                .ok(),
            ..Self::default()
        })
    }

    /// Returns None at the end. In a forked worker it returns the connection and the rows, and closes all else.
    ///
    /// # Safety
    /// The process must have one thread.
    unsafe fn supervise(mut self) -> Option<(UnixStream, Rows)> {
        let mut phase = Phase::Loading;
        while self.is_needed(phase) {
            if self.restart.take_if(|at| *at <= Instant::now()).is_some() {
                // SAFETY: the caller guarantees one thread, and the supervisor starts no other.
                match unsafe { Child::fork() } {
                    Ok(Forked::Child(socket)) => return Some((socket, self.rows)),
                    Ok(Forked::Parent(child)) => self.child = Some(*child),
                    Err(error) => self.lost_worker(&mut phase, Instant::now(), &error.to_string()),
                }
            }
            self.sleep(phase);
            self.serve_clients(&mut phase);
            self.serve_worker(&mut phase);
            self.serve_predecessor(&mut phase);
        }
        self.stop(phase);
        None
    }

    fn has(&self, wanted: Role) -> bool {
        self.clients.iter().any(|(role, _)| *role == wanted)
    }

    /// A data plane that no later agent could find ends with its agent, as when the node's directory was deleted or moved.
    fn is_needed(&mut self, phase: Phase) -> bool {
        match phase {
            Phase::Stopped => false,
            Phase::Retired => self.has(Role::Successor) && (self.child.is_some() || self.predecessor.is_some()),
            _ if !self.clients.is_empty() || self.listener.as_ref().is_some_and(Listener::is_reachable) => true,
            // A successor connects before it takes the path, so it may still wait to be accepted.
            _ => {
                self.accept();
                !self.clients.is_empty()
            }
        }
    }

    fn accept(&mut self) {
        while let Some(Ok((socket, _))) = self.listener.as_ref().map(|one| one.socket.accept()) {
            let connection = Connection::new(socket, FrameReader::default());
            self.clients.extend(connection.map(|one| (Role::Unknown, one)));
        }
    }

    fn connections(&mut self) -> impl Iterator<Item = &mut Connection> {
        let clients = self.clients.iter_mut().map(|(_, connection)| connection);
        let worker = self.child.as_mut().map(|child| &mut child.connection);
        clients.chain(worker).chain(&mut self.predecessor)
    }

    /// Writes the pending frames, and waits until there is something to do.
    fn sleep(&mut self, phase: Phase) {
        self.connections().for_each(Connection::flush);
        let deadline = match phase {
            Phase::TakingOver(deadline) => Some(deadline),
            Phase::Serving if !self.has(Role::Agent) => Some(Instant::now() + CHECK_INTERVAL),
            _ => None,
        };
        let deadlines = [deadline, self.restart, self.child.as_ref().map(|child| child.next_ping)];
        let due = deadlines.into_iter().flatten().min();
        let timeout = due.and_then(|due| due.saturating_duration_since(Instant::now()).try_into().ok());
        let clients = self.clients.iter().map(|(_, connection)| connection);
        let worker = self.child.as_ref().map(|child| &child.connection);
        let mut polled = Vec::from_iter(clients.chain(worker).chain(&self.predecessor).map(Connection::interest));
        polled.extend(self.listener.iter().map(|one| PollFd::new(&one.socket, PollFlags::IN)));
        polled.extend(self.child.iter().map(|child| PollFd::new(&child.log, PollFlags::IN)));
        // After an error every connection is tried.
        let _ = poll(&mut polled, timeout.as_ref());
    }

    fn serve_clients(&mut self, phase: &mut Phase) {
        self.accept();
        for client in 0..self.clients.len() {
            while let Some(frame) = self.clients[client].1.receive() {
                match frame {
                    Frame::Changes(changes) => self.change(phase, changes),
                    Frame::Attach => self.attach(client),
                    Frame::Hold(descriptor) => self.held = Some(descriptor),
                    Frame::Question(_) if self.child.is_none() => self.tell_clients(Frame::Unanswered),
                    Frame::Question(_) => self.tell_worker(&frame),
                    Frame::State(_) => self.tell_workers(&frame),
                    Frame::Retire => self.retire(phase, client),
                    Frame::Stop => *phase = Phase::Stopped,
                    _ => {}
                }
            }
        }
        self.clients.retain(|(_, connection)| !connection.is_closed);
    }

    fn change(&mut self, phase: &mut Phase, changes: Changes) {
        let frame = Frame::Changes(match phase {
            Phase::Retired => changes,
            _ => changes.apply(&mut self.rows),
        });
        if *phase == Phase::Loading {
            // The predecessor has these rows.
            (*phase, self.restart) = (Phase::Starting, Some(Instant::now()));
            return;
        }
        self.tell_workers(&frame);
    }

    fn attach(&mut self, client: usize) {
        let (role, connection) = &mut self.clients[client];
        *role = Role::Agent;
        if let Some(descriptor) = self.held.take() {
            connection.send(&Frame::Hold(descriptor));
        }
        connection.send(&Frame::Changes(Changes::replacing_all(self.rows.clone())));
        self.kept_logs.drain(..).for_each(|log| connection.send(&log));
        self.state.iter().for_each(|state| connection.send(state));
    }

    fn retire(&mut self, phase: &mut Phase, client: usize) {
        (self.clients[client].0, self.held) = (Role::Successor, None);
        (*phase, self.rows, self.listener, self.restart) = (Phase::Retired, Rows::new(), None, None);
        match &mut self.child {
            Some(child) => child.connection.send(&Frame::Retire),
            None => self.tell_clients(Frame::Retired),
        }
    }

    fn tell_worker(&mut self, frame: &Frame) {
        self.child.iter_mut().for_each(|child| child.connection.send(frame));
    }

    /// Sends a frame to the worker, and to those that have retired.
    fn tell_workers(&mut self, frame: &Frame) {
        self.tell_worker(frame);
        self.predecessor.iter_mut().for_each(|older| older.send(frame));
    }

    fn tell_clients(&mut self, frame: Frame) {
        let mut is_sent = false;
        for (_, connection) in self.clients.iter_mut().filter(|(role, _)| *role != Role::Unknown) {
            connection.send(&frame);
            is_sent = true;
        }
        match frame {
            Frame::State(_) | Frame::Failed(_) => self.state = Some(frame),
            Frame::Log(_) if !is_sent => {
                self.kept_logs.push_back(frame);
                self.kept_logs
                    .drain(..self.kept_logs.len().saturating_sub(MAX_KEPT_LOGS));
            }
            _ => {}
        }
    }

    fn serve_worker(&mut self, phase: &mut Phase) {
        while let Some(frame) = self.child.as_mut().and_then(|child| child.connection.receive()) {
            match (frame, *phase) {
                (Frame::Ready, Phase::Starting) => self.take_over(phase),
                (Frame::Ready, Phase::Serving) => self.tell_worker(&Frame::Proceed),
                (Frame::Ping, _) => self.child.iter_mut().for_each(Child::answered),
                (frame @ Frame::State(_), _) => {
                    self.predecessor.iter_mut().for_each(|older| older.send(&frame));
                    self.tell_clients(frame);
                }
                (frame @ (Frame::Report(_) | Frame::Retired), _) => self.tell_clients(frame),
                _ => {}
            }
        }
        let has_agent = self.has(Role::Agent);
        self.child.iter_mut().for_each(|child| child.ping(has_agent));
        let mut ended = self.child.take_if(|child| child.connection.is_closed);
        let status = ended.as_ref().map(|child| (child.started, child.end()));
        if let Some(lines) = self.child.as_mut().or(ended.as_mut()).and_then(Child::read_log) {
            self.tell_clients(Frame::Log(lines));
        }
        if let Some((started, status)) = status {
            self.lost_worker(phase, started, &status);
        }
    }

    fn lost_worker(&mut self, phase: &mut Phase, started: Instant, status: &str) {
        let failure = format!("the data plane's worker has ended with {status}");
        match phase {
            Phase::Retired => self.tell_clients(Frame::Retired),
            Phase::Starting => {
                self.tell_clients(Frame::Failed(failure));
                *phase = Phase::Stopped;
            }
            _ => {
                self.tell_clients(Frame::Log(format!("ERROR {failure}: starting another\n")));
                self.restart = Some(started + RESTART_INTERVAL);
                self.tell_clients(Frame::Unanswered);
                self.short_lives = if started.elapsed() < SHORT_LIFE {
                    self.short_lives + 1
                } else {
                    0
                };
                if self.short_lives >= MAX_SHORT_LIVES {
                    self.tell_clients(Frame::Failed(failure));
                }
            }
        }
    }

    fn take_over(&mut self, phase: &mut Phase) {
        match (Listener::replace(&self.data), &mut self.predecessor) {
            (Ok(listener), predecessor) => {
                self.listener = Some(listener);
                predecessor.iter_mut().for_each(|older| older.send(&Frame::Retire));
            }
            (Err(error), Some(_)) => {
                self.predecessor = None;
                self.tell_clients(Frame::Failed(format!("cannot create {SOCKET}: {error}")));
                return *phase = Phase::Stopped;
            }
            // A node starts on a full disk, too.
            (Err(error), None) => self.tell_clients(Frame::Log(format!(
                "WARN cannot create {SOCKET}: {error}: the next restart of the agent interrupts the node's traffic\n"
            ))),
        }
        *phase = Phase::TakingOver(Instant::now() + RETIRE_TIMEOUT);
    }

    fn serve_predecessor(&mut self, phase: &mut Phase) {
        let mut has_retired = false;
        while let Some(frame) = self.predecessor.as_mut().and_then(Connection::receive) {
            match frame {
                Frame::Retired => has_retired = true,
                Frame::Report(_) | Frame::Log(_) => self.tell_clients(frame),
                _ => {}
            }
        }
        let is_late = !has_retired && matches!(*phase, Phase::TakingOver(deadline) if deadline <= Instant::now());
        if let Some(older) = self.predecessor.take_if(|older| older.is_closed || is_late)
            && let Some(process) = Process::of_peer(older.socket()).filter(|_| is_late)
        {
            process.end(Duration::ZERO);
        }
        if matches!(phase, Phase::TakingOver(_)) && (has_retired || self.predecessor.is_none()) {
            *phase = Phase::Serving;
            self.tell_worker(&Frame::Proceed);
            // After a failure the process is only larger.
            let _ = sampan_heap::release_code();
        }
    }

    /// Ends the worker, and the predecessor if that has retired. The agents' connections close last, with the process.
    fn stop(mut self, phase: Phase) {
        self.connections().for_each(Connection::flush);
        let has_taken_over = self.listener.is_some() || phase == Phase::Retired;
        let older = self.predecessor.take().filter(|_| has_taken_over);
        let older = older.and_then(|older| Process::of_peer(older.socket()));
        self.listener.iter().for_each(Listener::remove);
        self.child.as_ref().map(Child::end);
        older.inspect(|process| process.end(STOP_TIMEOUT));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_outlives_the_loss_of_its_path_only_to_a_successor() {
        for has_connected in [false, true] {
            let dir = tempfile::tempdir().unwrap();
            let mut supervisor = Supervisor {
                listener: Some(Listener::replace(dir.path()).unwrap()),
                ..Supervisor::default()
            };
            let _successor = has_connected.then(|| UnixStream::connect(dir.path().join(SOCKET)).unwrap());
            let _replacement = Listener::replace(dir.path()).unwrap();
            assert_eq!(supervisor.is_needed(Phase::Serving), has_connected);
        }
    }
}
