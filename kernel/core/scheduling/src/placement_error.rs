//! The mistakes in a plugin's placement that the scheduling loop and the simulation both reject.
use sampan_sandbox::{
    CallError,
    scheduler::{NodeId, PodId},
};

/// A node or a victim that a placement must not name. The numbers are those that the plugin knows.
#[derive(Debug, thiserror::Error)]
pub enum PlacementError {
    #[error("it chose node number {}, which does not exist", _0.0)]
    UnknownNode(NodeId),
    #[error("it names a pod beyond the last")]
    UnknownPod,
    #[error("it preempts others for pod number {}, which must not preempt", _0.0)]
    MustNotPreempt(PodId),
    #[error("it preempts pod number {}, which is not on that node", _0.0)]
    VictimElsewhere(PodId),
    #[error("it preempts pod number {}, which has no lower priority", _0.0)]
    VictimNotLower(PodId),
}

impl From<PlacementError> for CallError {
    fn from(error: PlacementError) -> Self {
        CallError::invalid(error)
    }
}
