//! Tracks whether this member has a leader. Without one it can neither write nor read the latest state, so after
//! [`LEADER_TIMEOUT`] its clients must use another server.
use crate::{ReplicaHandle, cannot_catch_up, closed};
use sampan_api::ApiError;
use std::time::{Duration, Instant};

/// Time without a leader after which a member refuses requests. An election starts after half a second to a second, and
/// usually the first one succeeds.
pub const LEADER_TIMEOUT: Duration = Duration::from_secs(3);

/// When the leader last sent a message.
pub struct LastHeard(Instant);

impl LastHeard {
    /// Starts with the full timeout, so that a starting member has time to find a leader.
    pub fn new() -> Self {
        LastHeard(Instant::now())
    }

    /// Records a message of the leader, or that this member leads.
    pub fn record_contact(&mut self) {
        self.0 = Instant::now();
    }

    /// Returns whether this member has a leader.
    pub fn is_recent(&self) -> bool {
        self.0.elapsed() < LEADER_TIMEOUT
    }
}

impl ReplicaHandle {
    /// Returns the error of a member without a leader.
    pub(super) fn no_leader(&self) -> ApiError {
        if let Some(why) = self.status().stuck {
            return ApiError::unavailable(cannot_catch_up(&why));
        }
        ApiError::unavailable(format!(
            "this server has had no leader for {LEADER_TIMEOUT:?}: it is cut off from the other servers, or a majority of \
             them is away. Ask another server; `sampan status` shows which are away"
        ))
    }

    /// Returns whether the leader has sent a message within [`LEADER_TIMEOUT`].
    pub fn has_leader(&self) -> bool {
        *self.published.has_leader.borrow()
    }

    /// Waits until there has been no leader for [`LEADER_TIMEOUT`], or the replica is closed, and returns the error for
    /// clients.
    pub async fn leader_lost(&self) -> ApiError {
        let mut has_leader = self.published.has_leader.clone();
        match has_leader.wait_for(|has| !has).await {
            Ok(_) => self.no_leader(),
            Err(_) => closed(),
        }
    }
}
