//! The service `Undo`: takes back a change or a deletion that the journal has recorded.
//!
//! `selection` finds the records. `reversal` takes back a change. For a deletion, `members` decides what can come back, with the
//! help of `volumes`, and `restoration` writes the objects in the form that `manifests` gives them. `stateful_sets`
//! guards against empty claims. All writes go through `author`,
//! first to a fork of the state and only then to the cluster.
//!
//! Keeps the invariants U1 U2 of `docs/internals/plan.md`.
mod author;
mod manifests;
mod members;
mod restoration;
mod reversal;
mod selection;
mod stateful_sets;
mod volumes;

use crate::{
    history::{Entry, Excerpt, History, retention},
    node_clients::NodeClients,
    planning::Planning,
};
use author::{Author, step};
use restoration::Restoration;
use reversal::Reversal;
use sampan_api::{
    ApiError, Key, Reason, Revision,
    rpc::{self, UndoStep, undo_step::Outcome},
    storage,
};
use sampan_auth::{
    audit,
    authentication::caller,
    authorization::{self, Verb},
    pki::Identity,
};
use sampan_objects::{RpcResult, Writer};
use sampan_replica::origin;
use sampan_state::Snapshot;
use selection::{Cascade, Successors};
use std::{sync::Arc, time::Duration};
use tokio::time::Instant;
use tonic::{Request, Response};

/// The time for which an undo waits for a deletion under way. It is more than the default grace period of pods.
const DELETION_TIMEOUT: Duration = Duration::from_secs(35);

/// A claim that is not gone at once is in use by a pod, which nothing ends.
const CLAIM_TIMEOUT: Duration = Duration::from_secs(3);

/// While it waits, an undo looks at the state this often, and at least once in so many looks at the journal.
const POLL_INTERVAL: Duration = Duration::from_millis(25);
const POLLS: usize = 80;

/// Implementation of the service `Undo`.
pub struct Undo {
    pub history: History,
    pub planning: Arc<Planning>,
    pub writer: Writer,
    pub nodes: Arc<NodeClients>,
}

/// The writes of an undo.
#[derive(Clone)]
enum Work {
    Change(Arc<Reversal>),
    Deletion(Restoration),
}

impl Work {
    /// Returns a refusal for each deleted claim that stays deleted, although a StatefulSet would need it.
    fn empty_claims(&self, namespace: &str, excerpt: &Excerpt, state: &Snapshot) -> Vec<UndoStep> {
        let written = match self {
            Work::Change(reversal) => Vec::from_iter(reversal.rescaled()),
            Work::Deletion(restoration) => restoration.objects().collect(),
        };
        stateful_sets::empty_claims(&written, || stateful_sets::missing_claims(namespace, excerpt, state))
    }

    /// Makes the writes. A rehearsal goes on after a refusal, to find all of them.
    async fn run(&self, author: &Author<'_>, is_rehearsal: bool) -> Result<Vec<UndoStep>, ApiError> {
        match self {
            Work::Change(reversal) => Ok(vec![reversal.run(author).await?]),
            Work::Deletion(restoration) => restoration.run(author, is_rehearsal).await,
        }
    }
}

impl Undo {
    async fn undo(&self, who: Identity, request: rpc::UndoRequest) -> Result<rpc::UndoResponse, ApiError> {
        let key = request.key.as_ref().map(Key::from);
        let key = key.ok_or_else(|| ApiError::bad_request("the request names no object"))?;
        self.writer.replica.barrier().await?;
        authorization::check(&who, Verb::Get, &key, &self.writer.replica.snapshot())?;
        audit::omit_bodies();

        let (state, excerpt) = self.settled_excerpt(&who, &key, request.revision).await?;
        let target = selection::target(&excerpt, &key, request.revision)?;
        let mut work = self.prepare(&who, &excerpt, target, &state).await?;
        let mut empty_claims = work.empty_claims(&key.namespace, &excerpt, &state);
        let record = target.record.clone();
        drop((state, excerpt));
        let origin = rpc::Origin {
            undoes: record.revision,
            ..origin::of_task()
        };

        let rehearsed = (work.clone(), who.clone(), origin.clone());
        let rehearsal = self.planning.rehearse(who.clone(), request.plan, move |writer| {
            Box::pin(async move {
                let (work, who, origin) = rehearsed;
                work.run(&Author::new(writer, &who, origin), true).await
            })
        });
        let (mut steps, report) = rehearsal.await?;
        if let Work::Deletion(restoration) = &mut work {
            restoration.leave_out_refused(&mut steps, &self.writer.replica.snapshot());
        }

        empty_claims.retain(|claim| steps.iter().all(|step| step.key != claim.key));
        steps.extend_from_slice(&empty_claims);

        let is_complete = steps.iter().all(|step| step.outcome() != Outcome::Refused);
        let written = !request.plan && (is_complete || request.partial);
        if written {
            steps = work.run(&Author::new(&self.writer, &who, origin), false).await?;
            steps.extend(empty_claims);
        }
        Ok(rpc::UndoResponse {
            record: Some(record),
            steps,
            written,
            report,
        })
    }

    /// Returns a state with the records up to it, once the deletion to take back has ended or the time is over.
    async fn settled_excerpt(
        &self,
        who: &Identity,
        key: &Key,
        revision: Revision,
    ) -> Result<(Snapshot, Excerpt), ApiError> {
        let is_claim = key.resource == storage::CLAIMS;
        let deadline = Instant::now() + if is_claim { CLAIM_TIMEOUT } else { DELETION_TIMEOUT };
        loop {
            let state = self.writer.replica.snapshot();
            let mut excerpt = self.history.excerpt(state.clone(), selection::relevant_to(key)).await?;
            // Not even an error may tell a tenant what an earlier one had.
            let is_readable = |entry: &Entry| authorization::may_get(who, &entry.guarded_key(), &state);
            excerpt.entries.retain(|entry| entry.key != *key || is_readable(entry));
            let target = selection::target(&excerpt, key, revision)?;

            let mut awaited = Vec::new();
            if retention::is_deletion(&target.record) {
                awaited = Cascade::of(&excerpt, target).under_way(&state);
            }
            if awaited.is_empty() || Instant::now() >= deadline {
                return Ok((state, excerpt));
            }

            drop((state, excerpt));
            for _ in 0..POLLS {
                tokio::time::sleep(POLL_INTERVAL).await;
                let state = self.writer.replica.snapshot();
                awaited.retain(|(key, uid)| state.get(key).is_some_and(|live| live.metadata.uid == *uid));
                if awaited.is_empty() {
                    break;
                }
            }
        }
    }

    /// Reads the kept objects, and finds what stands in their way before any write.
    async fn prepare(
        &self,
        who: &Identity,
        excerpt: &Excerpt,
        target: &Entry,
        state: &Snapshot,
    ) -> Result<Work, ApiError> {
        let successors = Successors::of(excerpt);
        if !retention::is_deletion(&target.record) {
            let mut objects = self.history.objects(&[&target.record]).await?;
            let object = objects.remove(&target.record.uid);
            let object = object.ok_or_else(|| no_longer_kept(target, excerpt))?;
            return Ok(Work::Change(Arc::new(Reversal::new(
                &target.key,
                &object,
                &successors,
            )?)));
        }

        let cascade = Cascade::of(excerpt, target);
        let records = cascade
            .members
            .iter()
            .chain(&cascade.volumes)
            .map(|entry| &entry.record);
        let objects = self.history.objects(&Vec::from_iter(records)).await?;
        if !objects.contains_key(&target.record.uid) {
            return Err(no_longer_kept(target, excerpt));
        }

        let sources = members::Sources {
            who,
            state,
            cascade: &cascade,
            objects: &objects,
            successors: &successors,
        };
        let (members, mut settled) = sources.members(&self.nodes).await?;
        if let Some(gap) = cascade.gap {
            let server = &excerpt.reach.server;
            let why =
                format!("the journal of the server {server} has missed changes after {gap}: try another with --server");
            settled.push(step(None, Outcome::Refused, why));
        }
        Ok(Work::Deletion(Restoration::new(members, settled, successors, state)))
    }
}

fn no_longer_kept(target: &Entry, excerpt: &Excerpt) -> ApiError {
    let key = &target.key;
    let server = &excerpt.reach.server;
    let message =
        format!("the server {server} no longer keeps {key} as it was: it keeps objects for a day, while it has room");
    ApiError::new(Reason::Expired, message)
}

impl rpc::undo_server::Undo for Undo {
    async fn run(&self, request: Request<rpc::UndoRequest>) -> RpcResult<rpc::UndoResponse> {
        let who = caller(&request)?;
        Ok(Response::new(self.undo(who, request.into_inner()).await?))
    }
}
