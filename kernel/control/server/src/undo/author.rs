//! Makes the writes of an undo as its caller. Their origin tells the journal what they take back, so a repeated undo knows them.
use sampan_api::{
    ApiError, Key, Object, Plan, Reason,
    rpc::{Origin, UndoStep, undo_step::Outcome},
};
use sampan_auth::pki::Identity;
use sampan_objects::Writer;
use sampan_replica::origin;
use sampan_state::Snapshot;

/// The attempts of a change while controllers write the object, too.
const ATTEMPTS: usize = 32;

/// Returns the next form of an object; `None` if it needs no change.
type Edit<'a> = &'a (dyn Fn(&Object) -> Result<Option<Object>, ApiError> + Sync);

pub fn step(key: Option<&Key>, outcome: Outcome, message: impl Into<String>) -> UndoStep {
    UndoStep {
        key: key.map(Into::into),
        outcome: outcome.into(),
        message: message.into(),
    }
}

pub fn conflict(message: impl Into<String>) -> ApiError {
    ApiError::new(Reason::Conflict, message)
}

pub struct Author<'a> {
    writer: &'a Writer,
    who: &'a Identity,
    origin: Origin,
}

impl<'a> Author<'a> {
    pub fn new(writer: &'a Writer, who: &'a Identity, origin: Origin) -> Self {
        Author { writer, who, origin }
    }

    /// Returns the author of the writes that bring back the object with this uid.
    pub fn restoring(&self, uid: &str) -> Self {
        let origin = Origin {
            restores: uid.to_owned(),
            ..self.origin.clone()
        };
        Author::new(self.writer, self.who, origin)
    }

    pub fn state(&self) -> Snapshot {
        self.writer.replica.snapshot()
    }

    /// Creates an object, and returns its uid.
    pub async fn create(&self, object: &Object) -> Result<String, ApiError> {
        let creation = self.writer.create_with_managers(self.who, object);
        let response = origin::scope(self.origin.clone(), creation).await?;
        Ok(response.object.unwrap_or_default().object()?.metadata.uid)
    }

    /// Changes the object with this uid, and returns whether it needed a change.
    pub async fn change(&self, key: &Key, uid: &str, edit: Edit<'_>) -> Result<bool, ApiError> {
        let mut attempt = 0;
        loop {
            attempt += 1;
            let stored = self.state().require(key)?;
            if stored.metadata.uid != uid {
                return Err(conflict(format!("{key} is another object now")));
            }
            let Some(next) = edit(&stored)? else {
                return Ok(false);
            };

            let replacement = self.writer.replace_with_managers(self.who, &stored, &next);
            match origin::scope(self.origin.clone(), replacement).await {
                Err(error) if error.reason == Reason::Conflict && attempt < ATTEMPTS => {}
                result => return result.map(|_| true),
            }
        }
    }

    /// Commits what the servers add to an object that the caller has created, and what needs no right of the caller.
    pub async fn complete(&self, plan: Plan) -> Result<(), ApiError> {
        let commit = self.writer.replica.commit_one(plan);
        origin::scope(self.origin.clone(), commit).await.map(drop)
    }
}
