//! The time and the objects with which a bearer token ends. Calls that last, such as watches, end with it.
use crate::keys::TokenKeys;
use futures::future::select_all;
use sampan_api::{ApiError, Key, Reason};
use sampan_replica::{ReplicaHandle, clock};
use sampan_state::{Snapshot, features};
use std::{cell::Cell, time::Duration};

/// Time after its `deletionTimestamp` in which an object still counts, in milliseconds. That of a pod is the end of its grace
/// period.
const DELETION_LEEWAY: u64 = 60_000;

/// Longest wait without a look at the clock, which may be set meanwhile.
const MAX_WAIT: Duration = Duration::from_secs(600);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Validity {
    /// Milliseconds since the Unix epoch; the maximum for a token that ends only with its objects.
    pub expires: u64,
    pub objects: Vec<BoundObject>,
    /// The id of the cluster's key that has signed it.
    pub key: Option<String>,
}

/// An object that a token ends with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BoundObject {
    /// The claim that names it, such as `pod`.
    pub claim: &'static str,
    pub key: Key,
    pub uid: String,
}

impl BoundObject {
    /// Returns the time from which the object no longer counts, in milliseconds since the Unix epoch.
    pub fn end(&self, state: &Snapshot) -> u64 {
        let object = state.get(&self.key).filter(|object| object.metadata.uid == self.uid);
        object.map_or(0, |object| {
            let deleted = object.metadata.deletion_timestamp;
            deleted.map_or(u64::MAX, |at| at.as_millis() + DELETION_LEEWAY)
        })
    }
}

impl Validity {
    /// Returns the time that the token has left, unless its objects change.
    ///
    /// # Errors
    /// `Unauthorized` if it has ended.
    pub fn remaining(&self, state: &Snapshot) -> Result<Duration, ApiError> {
        let ends = self.objects.iter().map(|object| (object.end(state), object.claim));
        let first = ends.min().filter(|(end, _)| *end < self.expires);
        let end = first.map_or(self.expires, |(end, _)| end);
        let now = clock::now_millis();
        if now < end {
            return Ok(Duration::from_millis(end - now));
        }
        let why = first.map_or("it has expired".to_owned(), |(_, claim)| {
            format!("its {claim} was deleted")
        });
        let message = format!("the bearer token is no longer accepted: {why}");
        Err(ApiError::new(Reason::Unauthorized, message))
    }

    /// Makes the current call end with the token's objects and key. As in Kubernetes, a session outlasts the token's time.
    pub fn bind_call(&self) {
        crate::open_calls::require(|| {
            let mut unlimited = self.clone();
            unlimited.expires = u64::MAX;
            move |state: &Snapshot| unlimited.remaining(state).map(drop)
        });
        if let Some(id) = &self.key {
            crate::open_calls::require(|| key_is_accepted(id.clone()));
        }
    }

    /// Waits until the token ends or the replica closes, and returns the error for the client.
    pub async fn ended(&self, replica: &ReplicaHandle) -> ApiError {
        loop {
            if let Err(error) = self.wait(replica).await {
                return error;
            }
        }
    }

    /// Waits for the remaining time, or for a change of one of the objects.
    async fn wait(&self, replica: &ReplicaHandle) -> Result<(), ApiError> {
        let (remaining, revision) = {
            let state = replica.snapshot();
            (self.remaining(&state)?, state.revision())
        };
        let mut changes = Vec::new();
        for object in &self.objects {
            let mut reader = replica.watch_object(revision, object.key.clone())?;
            changes.push(Box::pin(async move { reader.next().await }));
        }
        tokio::select! {
            () = tokio::time::sleep(remaining.min(MAX_WAIT)) => {}
            _ = async { select_all(changes).await }, if !self.objects.is_empty() => {}
        }
        Ok(())
    }
}

/// Returns the condition that a key is not retired. It reads the keys once for each revision of the Cluster object.
fn key_is_accepted(id: String) -> impl Fn(&Snapshot) -> Result<(), ApiError> {
    let read = Cell::new(None);
    let end = Cell::new(u64::MAX);
    move |state| {
        let revision = state
            .get(&features::key())
            .map(|cluster| cluster.metadata.resource_version);
        let now = clock::now_millis();
        if read.replace(revision) != revision
            && let Some(keys) = TokenKeys::of(state)
        {
            end.set(keys.accepted(now).find(|key| key.id == id).map_or(0, |key| key.end()));
        }
        if now < end.get() {
            return Ok(());
        }
        Err(ApiError::new(
            Reason::Unauthorized,
            "the bearer token is no longer accepted: its key was retired",
        ))
    }
}
