//! Callers' writes, and the barriers of their reads. With several members a request is repeated until it is answered.
use crate::{MAX_KEY_BYTES, ReplicaHandle, Results, cannot_catch_up, closed, driver::request::Request, origin};
use bytes::Bytes;
use sampan_api::{ApiError, Plan, Reason, rpc::Origin};
use sampan_state::{Authored, Committed};
use std::{
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::sync::oneshot;

/// Timeouts of a commit with several members: in total, and for each attempt.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(15);
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(1500);
const STUCK_ATTEMPT_TIMEOUT: Duration = Duration::from_millis(700);
const RETRY_DELAY: Duration = Duration::from_millis(20);

impl ReplicaHandle {
    /// Commits plans as one entry, each plan atomically. Returns once they are on disk and applied.
    ///
    /// # Errors
    /// `Unavailable` if nothing was committed: no leader, a full disk, or shutting down.
    pub async fn commit(&self, plans: Vec<Plan>) -> Result<Results, ApiError> {
        self.commit_keyed(plans, String::new()).await
    }

    /// Commits plans as [`ReplicaHandle::commit`] does, if this member still leads in the term in which they were decided.
    ///
    /// # Errors
    /// As [`ReplicaHandle::commit`], and `Unavailable` if the term is over.
    pub async fn commit_in(&self, term: u64, plans: Vec<Plan>) -> Result<Results, ApiError> {
        if plans.is_empty() {
            return Ok(Vec::new());
        }
        self.check_write_hold(&plans)?;
        self.send_and_wait(|reply| Request::commit(plans, Some(term), reply))
            .await
    }

    /// Commits plans as [`ReplicaHandle::commit`] does. Repeated with the same key it returns the same results and commits
    /// nothing.
    ///
    /// # Errors
    /// As [`ReplicaHandle::commit`].
    pub async fn commit_keyed(&self, plans: Vec<Plan>, mut idempotency_key: String) -> Result<Results, ApiError> {
        if plans.is_empty() {
            return Ok(Vec::new());
        }
        self.check_write_hold(&plans)?;
        if idempotency_key.len() > MAX_KEY_BYTES {
            let message = format!(
                "an idempotency key has at most {MAX_KEY_BYTES} bytes, this one has {}",
                idempotency_key.len()
            );
            return Err(ApiError::bad_request(message));
        }

        if self.is_alone() {
            let commit = |reply| Request::Commit {
                origins: origin::current(plans.len()),
                plans,
                idempotency_key,
                term: None,
                reply,
            };
            return self.send_and_wait(commit).await;
        }

        if idempotency_key.is_empty() {
            // The leader may change, and the same plans must not be committed twice.
            idempotency_key = format!("{:032x}", rand::random::<u128>());
        }
        self.retry_until_answered(|reply| Request::Commit {
            plans: plans.clone(),
            origins: origin::current(plans.len()),
            idempotency_key: idempotency_key.clone(),
            term: None,
            reply,
        })
        .await
    }

    /// Returns whether this member is the only voter.
    fn is_alone(&self) -> bool {
        let status = self.published.status.read();
        status.voters.len() <= 1 && status.leader == status.member
    }

    /// Repeats a request until it is answered, through changes of leaders and lost messages. The request must be idempotent.
    async fn retry_until_answered<T>(
        &self,
        make: impl Fn(oneshot::Sender<Result<T, ApiError>>) -> Request,
    ) -> Result<T, ApiError> {
        if self.is_alone() {
            return self.send_and_wait(make).await;
        }
        if !self.has_leader() {
            return Err(self.no_leader());
        }

        let until = Instant::now() + COMMIT_TIMEOUT;
        loop {
            let attempt = match self.status().stuck {
                Some(_) => STUCK_ATTEMPT_TIMEOUT,
                None => ATTEMPT_TIMEOUT,
            };
            let answer = tokio::select! {
                biased;
                answer = tokio::time::timeout(attempt, self.send_and_wait(&make)) => answer,
                mut error = self.leader_lost() => {
                    error.message += ". A write that was sent here may have been committed";
                    return Err(error);
                }
            };

            let stuck = self.status().stuck;
            if let Ok(Err(error)) = &answer
                && stuck.as_ref() == Some(&error.message)
            {
                return Err(error.clone());
            }
            // Reads and writes complete only once they are applied here, which takes free disk space.
            if let (Err(_) | Ok(Err(_)), Some(why)) = (&answer, stuck) {
                let what = format!(
                    "{}; a write that was sent here may have been committed",
                    cannot_catch_up(&why)
                );
                return Err(ApiError::unavailable(what));
            }

            match answer {
                Ok(Err(error)) if error.reason == Reason::Unavailable && Instant::now() < until => {
                    if self.published.is_closed() {
                        return Err(error);
                    }
                }
                Ok(answer) => return answer,
                Err(_) if Instant::now() < until => {}
                Err(_) => {
                    let what =
                        "no leader has answered in time: is a majority of the servers running? `sampan member list`";
                    return Err(ApiError::unavailable(what));
                }
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    /// Commits one plan. The result has an object for each write.
    ///
    /// # Errors
    /// As [`ReplicaHandle::commit`], or why the plan was refused. `Timeout` if its objects are no longer known.
    pub async fn commit_one(&self, plan: Plan) -> Result<Committed, ApiError> {
        let committed = self.commit(vec![plan]).await?.pop().unwrap_or_else(|| Err(closed()))?;
        if committed.objects.len() < committed.keys.len() {
            let message = format!(
                "the write was committed at revision {}, but its result is no longer known here: read the object again",
                committed.revision
            );
            return Err(ApiError::new(Reason::Timeout, message));
        }
        Ok(committed)
    }

    /// Commits plans as [`ReplicaHandle::commit`] does, for threads. Must not be called from an asynchronous task.
    ///
    /// # Errors
    /// As [`ReplicaHandle::commit`].
    pub fn commit_blocking(&self, plans: Vec<Plan>) -> Result<Results, ApiError> {
        self.send_and_block(origin::current(plans.len()), plans, None)
    }

    /// Commits plans as [`ReplicaHandle::commit_in`] does, for threads. Must not be called from an asynchronous task.
    ///
    /// # Errors
    /// As [`ReplicaHandle::commit_in`].
    pub fn commit_blocking_in(&self, term: u64, plans: Vec<Plan>) -> Result<Results, ApiError> {
        self.send_and_block(origin::current(plans.len()), plans, Some(term))
    }

    /// As [`ReplicaHandle::commit_blocking_in`], for plans that each have their own origin.
    ///
    /// # Errors
    /// As [`ReplicaHandle::commit_in`].
    pub fn commit_each_blocking_in(&self, term: u64, plans: Vec<(Origin, Plan)>) -> Result<Results, ApiError> {
        let authored = |(origin, plan)| {
            let origin = Some(Arc::new(origin));
            (Authored { plans: 1, origin }, plan)
        };
        let (origins, plans) = plans.into_iter().map(authored).unzip();
        self.send_and_block(origins, plans, Some(term))
    }

    fn send_and_block(&self, origins: Vec<Authored>, plans: Vec<Plan>, term: Option<u64>) -> Result<Results, ApiError> {
        if plans.is_empty() {
            return Ok(Vec::new());
        }
        self.check_write_hold(&plans)?;
        let (reply, receiver) = oneshot::channel();
        let request = Request::Commit {
            plans,
            origins,
            idempotency_key: String::new(),
            term,
            reply,
        };
        self.requests.send(request).map_err(|_| closed())?;
        receiver.blocking_recv().unwrap_or_else(|_| Err(closed()))
    }

    /// Stores a blob in the state and returns its digest.
    ///
    /// # Errors
    /// As [`ReplicaHandle::commit`].
    pub async fn put_blob(&self, bytes: Bytes) -> Result<String, ApiError> {
        let digest = sampan_state::digest_of(&bytes);
        if self.snapshot().blob(&digest).is_none() {
            self.put_blobs(vec![bytes]).await?;
        }
        Ok(digest)
    }

    /// Stores blobs in the state.
    ///
    /// # Errors
    /// As [`ReplicaHandle::commit`].
    pub async fn put_blobs(&self, keep: Vec<Bytes>) -> Result<(), ApiError> {
        self.change_blobs(keep, Vec::new()).await
    }

    /// Removes blobs from the state.
    ///
    /// # Errors
    /// As [`ReplicaHandle::commit`].
    pub async fn forget_blobs(&self, digests: Vec<String>) -> Result<(), ApiError> {
        self.change_blobs(Vec::new(), digests).await
    }

    async fn change_blobs(&self, keep: Vec<Bytes>, forget: Vec<String>) -> Result<(), ApiError> {
        tokio::select! {
            biased;
            answer = self.send_and_wait(|reply| Request::Blobs { keep, forget, reply }) => answer,
            error = self.leader_lost() => Err(error),
        }
    }

    /// Waits until this replica's snapshots include every write acknowledged before the call, on any server.
    ///
    /// # Errors
    /// `Unavailable` if there is no leader.
    pub async fn barrier(&self) -> Result<(), ApiError> {
        // The only member has applied everything that it acknowledged.
        if self.is_alone() {
            return Ok(());
        }
        self.retry_until_answered(|reply| Request::Barrier { reply }).await
    }
}
