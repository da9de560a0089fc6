//! The interface through which the loops of controllers and schedulers reach the parts of the server that know kinds, schemas and admission.
use sampan_api::{ApiError, Key, Object, Plan, Write};
use sampan_state::Snapshot;
use std::sync::Arc;
use tokio::task::AbortHandle;

/// Looks up an object that controllers can read although it is not stored, such as a sample of metrics.
pub type Documents = Box<dyn Fn(&Key, &Snapshot) -> Option<Arc<Object>> + Send + Sync>;

/// The writes as admission has changed them and, if it has dropped writes of pods from them, its refusal of those.
pub type ReviewResult = Result<(Vec<Write>, Option<ApiError>), ApiError>;

/// The server's part in the reads and plans of a loop. `state` is always the snapshot that the plan was decided on.
pub trait ControlPlane: Send + Sync {
    /// Returns the documents as of now. They do not change later, so that a plugin and its shadow read the same.
    fn documents(&self) -> Documents;

    /// Returns the key of a manifest's object.
    ///
    /// # Errors
    /// If the kind is not known, or the manifest lacks its name or namespace.
    fn key_of(&self, manifest: &Object, state: &Snapshot) -> Result<Key, ApiError>;

    /// Returns the write with which `author` applies a manifest, unless it would change nothing.
    ///
    /// # Errors
    /// If the manifest is invalid, or the object belongs to another owner.
    fn apply(
        &self,
        author: &str,
        key: &Key,
        manifest: &[u8],
        state: &Snapshot,
        now_ms: u64,
    ) -> Result<Option<Write>, ApiError>;

    /// Returns new bytes that nobody can predict.
    fn seed(&self) -> [u8; 32];

    /// Validates the writes of a slot's controller, and fills in their defaults.
    ///
    /// # Errors
    /// The first write that is refused, and why.
    fn complete(&self, slot: &str, writes: &mut Vec<Write>, state: &Snapshot) -> Result<(), ApiError>;

    /// Returns whether these writes of a slot's controller must pass a review before they are committed.
    fn needs_review(&self, slot: &str, writes: &[Write], state: &Snapshot) -> bool;

    /// Starts a task that reviews the writes and then calls `done`; `None` if the server has stopped. With `drops_pods`, a
    /// refused creation or deletion of a pod is dropped instead of failing the plan.
    fn start_review(
        &self,
        slot: &str,
        writes: Vec<Write>,
        state: Snapshot,
        drops_pods: bool,
        done: Box<dyn FnOnce(ReviewResult) + Send>,
    ) -> Option<AbortHandle>;

    /// Reviews the plans of a scheduler side by side, and returns each as admission leaves it. Blocks. Returns `None` at once if
    /// none of them needs a review.
    fn review_placements(&self, plans: &[Plan], state: &Snapshot) -> Option<Vec<Result<Plan, ApiError>>>;
}
