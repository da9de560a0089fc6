//! The writes of one term of the leader. Its tasks take turns, so each decides on the state that the last one has left.
use crate::record::full_name;
use jiff::Timestamp;
use sampan_api::{ApiError, Key, Operation, Plan, Write, acme, rpc::AcmeChallenge};
use sampan_replica::ReplicaHandle;
use sampan_state::Snapshot;
use serde_json::{Value, json};
use tokio::sync::Mutex;

/// Plans in one entry of the log.
const MAX_BATCH: usize = 100;

pub struct Term {
    pub replica: ReplicaHandle,
    number: u64,
    turn: Mutex<()>,
}

impl Term {
    pub fn new(replica: ReplicaHandle, number: u64) -> Self {
        let turn = Mutex::new(());
        Term { replica, number, turn }
    }

    /// Returns the cluster's time, in the whole seconds that objects have.
    pub fn now(&self) -> Timestamp {
        Timestamp::from_second((self.replica.now_millis() / 1000).cast_signed()).unwrap_or_default()
    }

    /// Commits the writes that a function of the state and the time returns, as one plan.
    pub async fn commit<E: From<ApiError>>(
        &self,
        writes: impl FnOnce(&Snapshot, Timestamp) -> Result<Vec<Write>, E>,
    ) -> Result<(), E> {
        self.commit_each(|state, now| Ok((vec![Plan::from(writes(state, now)?)], ())))
            .await
    }

    /// Commits the plans that a function returns, and passes on its other result.
    pub async fn commit_each<T, E: From<ApiError>>(
        &self,
        decide: impl FnOnce(&Snapshot, Timestamp) -> Result<(Vec<Plan>, T), E>,
    ) -> Result<T, E> {
        let _turn = self.turn.lock().await;
        let (mut plans, other) = decide(&self.replica.snapshot(), self.now())?;
        plans.retain(|plan| !plan.writes.is_empty());

        for batch in plans.chunks(MAX_BATCH) {
            for result in self.replica.commit_in(self.number, batch.to_vec()).await? {
                result?;
            }
        }
        Ok(other)
    }

    /// Makes the nodes answer these challenges for a Secret, in place of its earlier ones.
    pub async fn publish(&self, secret: &Key, challenges: Vec<AcmeChallenge>) -> Result<(), ApiError> {
        let name = full_name(secret);
        let replace = |all: &mut Vec<AcmeChallenge>| {
            all.retain(|one| one.secret != name);
            all.extend(challenges);
        };
        self.commit(|state, _| Ok(Vec::from_iter(change_challenges(state, replace))))
            .await
    }
}

pub fn status_write(patch: &Value) -> Write {
    Write::new(
        acme::configuration_key(),
        Operation::MergeStatus(json!({"status": patch})),
    )
}

/// Returns `None` if the challenges stay the same.
pub fn change_challenges(state: &Snapshot, change: impl FnOnce(&mut Vec<AcmeChallenge>)) -> Option<Write> {
    let before = acme::challenges(&*state.get(&acme::configuration_key())?);
    let mut after = before.clone();
    change(&mut after);

    let items = after.iter().map(|one| {
        json!({"host": one.host, "token": one.token, "answer": one.answer, "secret": one.secret, "gateways": one.gateways})
    });
    let items = (!after.is_empty()).then(|| Vec::from_iter(items));
    (after != before).then(|| status_write(&json!({"challenges": items})))
}
