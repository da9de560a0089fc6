//! The mistakes in a plugin's placement that the scheduling loop and the simulation both reject.
use sampan_sandbox::CallError;

/// A node or a victim that a placement must not name. The numbers are those that the plugin knows.
#[derive(Debug, thiserror::Error)]
pub enum PlacementError {
    #[error("it chose node number {0}, which does not exist")]
    UnknownNode(u32),
    #[error("it names a pod beyond the last")]
    UnknownPod,
    #[error("it preempts others for pod number {0}, which must not preempt")]
    MustNotPreempt(u32),
    #[error("it preempts pod number {0}, which is not on that node")]
    VictimElsewhere(u32),
    #[error("it preempts pod number {0}, which has no lower priority")]
    VictimNotLower(u32),
}

impl From<PlacementError> for CallError {
    fn from(error: PlacementError) -> Self {
        CallError::invalid(error)
    }
}
