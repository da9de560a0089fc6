//! The history of objects: a journal of each server with the authors and the changed fields, and the service that reads it.
//!
//! The journal follows the state as any watcher does, so a write never waits for it. After a crash the replay of the log gives
//! it the changes again that it had not written.
//!
//! Keeps the invariant H1 of `docs/internals/plan.md`.
mod batch;
mod journal;
mod namespaces;
mod record;
mod segment;

use journal::{Journal, Query};
use parking_lot::Mutex;
use sampan_api::{
    ApiError, Key,
    rpc::{self, history_request::About},
};
use sampan_auth::{
    authentication::caller,
    authorization::{self, Verb},
};
use sampan_objects::RpcResult;
use sampan_replica::ReplicaHandle;
use std::{path::Path, sync::Arc, time::Duration};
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

/// Implementation of the service `History`.
#[derive(Clone)]
pub struct History {
    replica: ReplicaHandle,
    server: String,
    journal: Arc<Mutex<Journal>>,
    /// A read scans all files, so there is one at a time.
    reading: Arc<Semaphore>,
}

impl History {
    /// Creates the history of the server with this name and directory. The files are opened later.
    pub fn new(replica: ReplicaHandle, server: &str, data: &Path) -> Self {
        let journal = Journal::new(data.join(FOLDER), replica.encryption_keys().clone());
        History {
            replica,
            server: server.to_owned(),
            journal: Arc::new(Mutex::new(journal)),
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

    async fn catch_up(&self, is_last: bool) {
        if self.replica.is_stalled() {
            return;
        }
        let journal = self.journal.clone();
        let replica = self.replica.clone();
        let work = move || journal.lock().catch_up(&replica.snapshot(), is_last);
        // The journal reports its own problems.
        let _ = sampan_tasks::spawn_blocking(work).await;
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
        }

        let turn = self.reading.clone().acquire_owned().await;
        let limit = Some(limit as usize).filter(|limit| *limit > 0);
        let journal = self.journal.clone();
        let read = move || {
            let _turn = turn;
            let mut journal = journal.lock();
            journal.catch_up(&state, false);
            let files = journal.open_files();
            drop(journal);
            files.read(&Query {
                about: &about,
                limit: limit.map_or(MAX_RECORDS, |limit| limit.min(MAX_RECORDS)),
                state: &state,
                is_readable: &|key, is_of_earlier_namespace| {
                    // A role in today's namespace gives no right to what its former tenants have written.
                    let namespace = if is_of_earlier_namespace { "" } else { &*key.namespace };
                    authorization::may_get(&who, &Key::new(&key.resource, namespace, &key.name), &state)
                },
            })
        };

        let response = sampan_tasks::spawn_blocking(read).await;
        let response = response.map_err(|error| ApiError::internal(format!("the history cannot be read: {error}")))?;
        Ok(Response::new(rpc::HistoryResponse {
            server: self.server.clone(),
            ..response
        }))
    }
}
