//! The history of objects: a journal of each server with the authors, the changed fields and the former objects, and the
//! service that reads it.
//!
//! The journal follows the state as any watcher does, so a write never waits for it. After a crash the replay of the log gives
//! it the changes again that it had not written.
//!
//! Keeps the invariants H1 H2 of `docs/internals/plan.md`.
mod batch;
mod folder;
mod journal;
mod namespaces;
mod record;
pub mod retention;
mod search;
mod segment;

pub use search::Entry;

use journal::{Circumstances, Journal};
use parking_lot::Mutex;
use sampan_api::{
    ApiError, Key,
    rpc::{self, HistoryRecord, KeptObject, history_request::About},
};
use sampan_auth::{
    authentication::caller,
    authorization::{self, Verb},
};
use sampan_objects::RpcResult;
use sampan_replica::ReplicaHandle;
use sampan_state::Snapshot;
use search::Query;
use std::{
    collections::{HashMap, HashSet},
    path::Path,
    sync::Arc,
    time::Duration,
};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response};

/// The folder of the journal in a server's directory.
const FOLDER: &str = "history";

/// The time for which changes are gathered. The state keeps its events for longer, also at the highest rate of writes.
const GATHER_DELAY: Duration = Duration::from_millis(100);

/// Without changes the journal still syncs, and follows a new key or a disk that fills.
const IDLE_INTERVAL: Duration = Duration::from_secs(10);

/// The most changes in a response.
const MAX_RECORDS: usize = 10_000;

/// Some records of the journal, the oldest first.
pub struct Excerpt {
    pub entries: Vec<Entry>,
    /// The rest of an answer of the journal: its reach, its gaps and its problem.
    pub reach: rpc::HistoryResponse,
}

/// Implementation of the service `History`.
#[derive(Clone)]
pub struct History {
    replica: ReplicaHandle,
    server: String,
    journal: Arc<Mutex<Journal>>,
    /// A copy of the journal's, which can be read while the disk stalls.
    problem: Arc<Mutex<Option<String>>>,
    /// A read scans all files, so there is one at a time.
    reading: Arc<Semaphore>,
}

impl History {
    /// Creates the history of the server with this name and directory. The files are opened later.
    pub fn new(replica: ReplicaHandle, server: &str, data: &Path) -> Self {
        let journal = Journal::new(&data.join(FOLDER), replica.encryption_keys());
        History {
            replica,
            server: server.to_owned(),
            journal: Arc::new(Mutex::new(journal)),
            problem: Arc::default(),
            reading: Arc::new(Semaphore::new(1)),
        }
    }

    /// Writes the journal until the server closes.
    pub async fn keep(self, closing: CancellationToken) {
        let follow = async {
            loop {
                let mut state = self.replica.snapshot();
                state.clear_history();
                self.catch_up(false).await;
                let _ = tokio::time::timeout(IDLE_INTERVAL, self.replica.changed_since(state, &["*"])).await;
                tokio::time::sleep(GATHER_DELAY).await;
            }
        };
        closing.run_until_cancelled(follow).await;
        // A stalled disk must not keep the server from ending.
        let _ = tokio::time::timeout(IDLE_INTERVAL, self.catch_up(true)).await;
    }

    /// Returns why the journal records nothing now. It never waits for the disk.
    pub fn problem(&self) -> Option<String> {
        self.problem.lock().clone()
    }

    async fn catch_up(&self, must_sync: bool) {
        if self.replica.is_stalled() {
            return;
        }
        let history = self.clone();
        // The journal reports its own problems.
        let _ = sampan_tasks::spawn_blocking(move || history.write(&history.replica.snapshot(), must_sync)).await;
    }

    fn write(&self, state: &Snapshot, must_sync: bool) {
        let now = Circumstances {
            now_ms: self.replica.now_millis(),
            is_log_stuck: self.replica.status().stuck.is_some(),
            must_sync,
        };
        let mut journal = self.journal.lock();
        journal.catch_up(state, now);
        self.problem.lock().clone_from(&journal.problem);
    }

    /// Runs a search of the files, when it is its turn.
    async fn search<T: Send + 'static>(
        &self,
        work: impl FnOnce(&History) -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        let turn = self.reading.clone().acquire_owned().await;
        let history = self.clone();
        let found = sampan_tasks::spawn_blocking(move || {
            let _turn = turn;
            work(&history)
        });
        let found = found.await;
        found.map_err(|error| ApiError::internal(format!("the history cannot be read: {error}")))
    }

    /// Brings the journal up to a state, and answers from its records.
    fn answer(
        &self,
        state: &Snapshot,
        read: impl FnOnce(folder::Files) -> rpc::HistoryResponse,
    ) -> rpc::HistoryResponse {
        self.write(state, false);
        let problem = self.problem().unwrap_or_default();
        let files = self.journal.lock().open_records();
        rpc::HistoryResponse {
            server: self.server.clone(),
            problem,
            ..read(files)
        }
    }

    /// Returns the wanted records up to a state, whoever may read them.
    ///
    /// # Errors
    /// `Internal` if the search has panicked.
    pub async fn excerpt(
        &self,
        state: Snapshot,
        is_wanted: impl Fn(&HistoryRecord) -> bool + Send + 'static,
    ) -> Result<Excerpt, ApiError> {
        let work = move |history: &History| {
            let mut entries = Vec::new();
            let read = |files| search::scan(files, &state, &is_wanted, &mut |entry| entries.push(entry));
            let reach = history.answer(&state, read);
            entries.reverse();
            Excerpt { entries, reach }
        };
        self.search(work).await
    }

    /// Returns the objects that are still kept of some records, by their uids. The records are one change, or only deletions.
    ///
    /// # Errors
    /// `Internal` if the search has panicked.
    pub async fn objects(&self, records: &[&HistoryRecord]) -> Result<HashMap<String, KeptObject>, ApiError> {
        let now_ms = self.replica.now_millis();
        let fresh = records.iter().filter(|record| !retention::has_expired(record, now_ms));
        let Some(&first) = fresh.clone().min_by_key(|record| record.time_ms) else {
            return Ok(HashMap::new());
        };
        let first = first.clone();
        let mut wanted: HashSet<_> = fresh.map(|record| (record.uid.clone(), record.revision)).collect();

        let work = move |history: &History| {
            let files = history.journal.lock().open_kept(&first);
            let count = wanted.len();
            let objects = files.batches().flat_map(|batch| batch.objects);
            let found = objects.filter(|object| wanted.remove(&(object.uid.clone(), object.revision)));
            found.take(count).map(|object| (object.uid.clone(), object)).collect()
        };
        self.search(work).await
    }
}

impl rpc::history_server::History for History {
    async fn read(&self, request: Request<rpc::HistoryRequest>) -> RpcResult<rpc::HistoryResponse> {
        let who = caller(&request)?;
        let rpc::HistoryRequest { about, limit } = request.into_inner();
        let about = about.ok_or_else(|| ApiError::bad_request("the request names neither an object nor a plugin"))?;

        self.replica.barrier().await?;
        let state = self.replica.snapshot();
        match &about {
            About::Key(key) => authorization::check(&who, Verb::Get, &key.into(), &state)?,
            About::Plugin(name) => {
                let plugin = Key::new(sampan_api::plugin::RESOURCE, "", name);
                authorization::check(&who, Verb::Get, &plugin, &state)?;
            }
            // The rights decide about each record.
            About::DeletedIn(_) => {}
        }

        let limit = Some(limit as usize).filter(|limit| *limit > 0);
        let work = move |history: &History| {
            let query = Query {
                about: &about,
                limit: limit.map_or(MAX_RECORDS, |limit| limit.min(MAX_RECORDS)),
                state: &state,
                now_ms: history.replica.now_millis(),
                is_readable: &|key| authorization::may_get(&who, key, &state),
            };
            history.answer(&state, |files| query.answer(files))
        };
        Ok(Response::new(self.search(work).await?))
    }
}
