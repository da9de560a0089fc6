//! The agent's side of the data plane. It has a copy of all rows, so that it sends only what differs, and can start a
//! data plane anew. `link` is the thread that reads the reports and reconnects.
mod access_log;
mod body_directory;
mod connect;
mod link;

pub use connect::{Program, is_running, stop};

use crate::{
    AvoidedAddresses, Changes, Entry, Event, OverlayStatus, Table,
    frame::{self, Frame},
    report::Question,
    rows::{self, Row, Rows},
    tables::{Process, ProcessSettings, Settings},
};
use connect::{Connection, Started};
use parking_lot::{Condvar, Mutex};
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::{
    collections::HashMap,
    fs, io,
    net::Shutdown,
    os::{
        fd::OwnedFd,
        unix::{fs::MetadataExt, net::UnixStream},
    },
    path::{Path, PathBuf},
    sync::{Arc, mpsc},
    thread::{self, JoinHandle},
    time::Duration,
};
use tokio::sync::{broadcast, watch};
use tracing::level_filters::LevelFilter;

/// Time in which the worker answers a question about its state.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// Time in which the ingress completes its requests, and says so.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(15);

/// Time after which the supervisor has replaced a worker that is stuck.
const APPLY_TIMEOUT: Duration = Duration::from_secs(30);

/// Events that wait for the agent. The worker repeats those that matter.
const MAX_EVENTS: usize = 256;

/// The state of the data plane.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    pub avoided: AvoidedAddresses,
    /// Why it does not serve, or only in part.
    pub problem: Option<String>,
    /// Why the data plane of an earlier agent still serves in place of this one's.
    pub failed_upgrade: Option<String>,
    pub failures: Vec<crate::LastingFailure>,
}

/// A node's data plane; copies share it.
#[derive(Clone)]
pub struct DataPlane(Arc<Shared>);

struct Shared {
    data: PathBuf,
    program: Option<Program>,
    process: ProcessSettings,
    state: Mutex<State>,
    /// Notified when `is_closed` is set.
    closing: Condvar,
    questions: Mutex<HashMap<u64, mpsc::Sender<Value>>>,
    status: watch::Sender<Status>,
    events: broadcast::Sender<Event>,
    thread: Mutex<Option<JoinHandle<Option<Started>>>>,
}

#[derive(Default)]
struct State {
    /// All rows but that of [`Process`]. The data plane behind `socket` has the same.
    rows: Rows,
    /// The descriptor of [`DataPlane::hold`].
    held: Option<Arc<OwnedFd>>,
    socket: Option<Arc<UnixStream>>,
    /// The connection of `socket`, until the thread takes it.
    unread: Option<Connection>,
    /// The data plane has another build or other settings.
    is_outdated: bool,
    is_closed: bool,
}

impl State {
    fn send(&mut self, frame: &Frame) {
        if let Some(socket) = self.socket.take_if(|socket| frame::write(socket, frame).is_err()) {
            // The thread then reconnects, and sends what is missing.
            let _ = socket.shutdown(Shutdown::Both);
        }
    }

    /// Uses a connection from now on, and sends it how its rows differ.
    fn switch(&mut self, connection: Connection, mut theirs: Rows, process: Option<&ProcessSettings>) {
        let mut changes = Changes::replacing_all(self.rows.clone()).apply(&mut theirs);
        if process.is_some() {
            changes.set::<Process>(&(), process);
        }
        if let Some(before) = self.socket.replace(connection.socket.clone()) {
            let _ = before.shutdown(Shutdown::Both);
        }
        self.unread = Some(connection);
        self.send(&Frame::Changes(changes));
        if let Some(descriptor) = self.held.clone() {
            self.send(&Frame::Hold(descriptor));
        }
    }
}

/// Removes the row of [`Process`], and returns it.
fn take_process(rows: &mut Rows) -> ProcessSettings {
    let row = rows.remove(&rows::name_of::<Process>(&()));
    let entry = row.as_ref().and_then(Row::decode::<Process>);
    entry.map(|entry| entry.value).unwrap_or_default()
}

impl ProcessSettings {
    fn of(settings: Settings, program: Option<&Program>) -> Self {
        // A binary that was installed anew counts as another build, whatever its version says.
        let binary = program.and_then(|program| fs::metadata(&program.binary).ok());
        let build = binary.map(|file| format!("{}:{}:{}:{}", file.dev(), file.ino(), file.len(), file.mtime()));
        ProcessSettings {
            settings,
            build: build.unwrap_or_default(),
            log_filter: std::env::var("RUST_LOG").unwrap_or_else(|_| LevelFilter::current().to_string()),
            namespace: fs::metadata("/proc/thread-self/ns/net").map_or(0, |namespace| namespace.ino()),
        }
    }

    /// Returns whether the sockets and the device of another data plane are of use to this one.
    fn can_succeed(&self, other: &Self) -> bool {
        let ours = &self.settings;
        let theirs = &other.settings;
        self.namespace == other.namespace && ours.node == theirs.node && ours.own_ranges == theirs.own_ranges
    }
}

impl DataPlane {
    /// Connects to the data plane that an earlier agent has left in the node's directory, and takes its rows. Without a
    /// program the data plane will be part of this process. Blocks.
    pub fn attach(data: &Path, program: Option<Program>, settings: Settings) -> Self {
        let process = ProcessSettings::of(settings, program.as_ref());
        let mut state = State::default();
        if let Some((connection, mut rows)) = connect::attach(data) {
            let found = take_process(&mut rows);
            if program.is_some() && process.can_succeed(&found) {
                (state.rows, state.is_outdated) = (rows, found != process);
                (state.socket, state.unread) = (Some(connection.socket.clone()), Some(connection));
            } else {
                stop(data);
            }
        }
        DataPlane(Arc::new(Shared {
            data: data.to_owned(),
            program,
            process,
            state: Mutex::new(state),
            closing: Condvar::new(),
            questions: Mutex::default(),
            status: watch::Sender::default(),
            events: broadcast::Sender::new(MAX_EVENTS),
            thread: Mutex::default(),
        }))
    }

    /// Keeps a data plane running, until [`DataPlane::detach`] or [`DataPlane::stop`].
    ///
    /// # Errors
    /// If no thread can be started.
    pub fn start(&self) -> io::Result<()> {
        let shared = self.0.clone();
        let thread = thread::Builder::new().name("data-plane-link".to_owned());
        *self.0.thread.lock() = Some(thread.spawn(move || shared.run())?);
        Ok(())
    }

    /// Applies changes. While the data plane is down they are kept for the next one. Returns whether a row differs.
    pub fn commit(&self, changes: Changes) -> bool {
        let mut state = self.0.state.lock();
        if state.is_closed {
            return false;
        }
        let changes = changes.apply(&mut state.rows);
        let differs = !changes.rows.is_empty();
        if differs {
            state.send(&Frame::Changes(changes));
        }
        differs
    }

    /// Keeps a descriptor open, also while no agent runs, in place of the one that an earlier agent has left. Unlike the
    /// descriptor of a row, it reaches neither a worker nor an older version.
    pub fn hold(&self, descriptor: OwnedFd) {
        let mut state = self.0.state.lock();
        let descriptor = Arc::new(descriptor);
        state.held = Some(descriptor.clone());
        state.send(&Frame::Hold(descriptor));
    }

    pub fn is_empty<T: Table>(&self) -> bool {
        !rows::has_any::<T>(&self.0.state.lock().rows)
    }

    /// Returns whether the agent has left the data plane. It then has no rows.
    pub fn is_closed(&self) -> bool {
        self.0.state.lock().is_closed
    }

    pub fn get<T: Table>(&self, key: &T::Key) -> Option<Entry<T::Value>> {
        self.0.state.lock().rows.get(&rows::name_of::<T>(key))?.decode::<T>()
    }

    /// Returns all rows of a table.
    pub fn rows<T: Table>(&self) -> Vec<(T::Key, Entry<T::Value>)> {
        let rows = rows::of_table::<T, Row>(&self.0.state.lock().rows).into_iter();
        rows.filter_map(|(key, row)| Some((key, row.decode::<T>()?))).collect()
    }

    /// If the data plane has another build or other settings, starts one that takes over. If that fails, the outdated one
    /// goes on serving. Blocks for some milliseconds.
    pub fn upgrade(&self) {
        let is_outdated = std::mem::take(&mut self.0.state.lock().is_outdated);
        if is_outdated && let Err(error) = self.0.launch() {
            self.0.upgrade_failed(&error.to_string());
        }
    }

    /// Reports why an outdated data plane is not replaced yet.
    pub fn postpone_upgrade(&self, why: &str) {
        if self.0.state.lock().is_outdated {
            let message = format!("the data plane of the earlier version or settings still serves: {why}");
            self.0.set_status(|status| status.failed_upgrade = Some(message));
        }
    }

    pub fn status(&self) -> watch::Receiver<Status> {
        self.0.status.subscribe()
    }

    pub fn events(&self) -> broadcast::Receiver<Event> {
        self.0.events.subscribe()
    }

    /// Returns the peers and the dropped packets; none while the data plane is down. Blocks.
    pub fn overlay(&self) -> OverlayStatus {
        self.ask(Question::Overlay, ANSWER_TIMEOUT).unwrap_or_default()
    }

    /// Returns the metrics of the DNS server and the ingress, in Prometheus' text format. Blocks.
    pub fn metrics(&self) -> String {
        self.ask(Question::Metrics, ANSWER_TIMEOUT).unwrap_or_default()
    }

    /// Blocks until the connections of the removed sockets of the ingress have completed their requests, or for a time.
    pub fn wait_for_ingress(&self) {
        self.ask::<()>(Question::IngressClosed, CLOSE_TIMEOUT);
    }

    /// Blocks until the worker has applied all commits, or has ended: the next one applies them before it serves.
    pub fn wait_until_applied(&self) {
        self.ask::<()>(Question::Applied, APPLY_TIMEOUT);
    }

    fn ask<T: DeserializeOwned>(&self, question: Question, timeout: Duration) -> Option<T> {
        // Random, since the answer to an earlier agent's question may still come.
        let (number, (sender, answer)) = (rand::random::<u64>(), mpsc::channel());
        self.0.questions.lock().insert(number, sender);
        let mut state = self.0.state.lock();
        state.send(&Frame::Question(rows::json(&(number, question))));
        let is_sent = state.socket.is_some();
        drop(state);
        let answer = is_sent.then(|| answer.recv_timeout(timeout).ok());
        self.0.questions.lock().remove(&number);
        serde_json::from_value(answer??).ok()
    }

    /// Leaves the data plane to the next agent. One that is part of this process ends.
    pub fn detach(&self) {
        self.close(false);
    }

    /// Ends the data plane, and closes its sockets. Blocks for some milliseconds.
    pub fn stop(&self) {
        // Found first, since it removes its socket before it has ended.
        let process = connect::process(&self.0.data);
        let started = self.close(true);
        stop(&self.0.data);
        process.inspect(|process| process.end(connect::TIMEOUT));
        if let Some(Started::Process(mut child)) = started {
            let _ = child.wait();
        }
    }

    fn close(&self, stops: bool) -> Option<Started> {
        let mut state = self.0.state.lock();
        if stops {
            // One that is starting has no socket in the directory yet.
            state.send(&Frame::Stop);
        }
        (state.is_closed, state.rows, state.held) = (true, Rows::new(), None);
        if let Some(socket) = state.socket.take() {
            let _ = socket.shutdown(Shutdown::Both);
        }
        drop(state);
        self.0.closing.notify_all();
        let thread = self.0.thread.lock().take();
        thread?.join().ok()?
    }
}
