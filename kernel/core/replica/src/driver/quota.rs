//! The quota of the state, which lives in memory and about three times on disk: without a limit it could fill the machine.
//! At the quota reads, deletions and the nodes' status updates go on; writes that enlarge the state are refused until
//! something is deleted or the quota is raised.
use bytes::Bytes;
use sampan_api::{ApiError, Operation, Plan, Reason, kinds::REVOCATIONS};
use sampan_state::{Snapshot, Store};

/// Revocations, and updates of existing objects such as a pod's final status, may exceed the quota by this fraction.
const OVERRUN_DIVISOR: u64 = 10;

/// Checks plans against the quota. Below it all pass; beyond it those that do not enlarge the state, and some updates of
/// existing objects.
pub fn check_plans(quota: u64, store: &Store, plans: &[Plan]) -> Result<(), ApiError> {
    if store.bytes() < quota {
        return Ok(());
    }
    let state = store.snapshot();
    plans.iter().try_for_each(|plan| check(quota, &state, plan))
}

/// Checks new blobs against the quota.
pub fn check_blobs(quota: u64, store: &Store, blobs: &[Bytes]) -> Result<(), ApiError> {
    let more: u64 = blobs.iter().map(|blob| blob.len() as u64).sum();
    if more == 0 || store.bytes() + more <= quota {
        Ok(())
    } else {
        Err(reached(quota, store.bytes()))
    }
}

fn check(quota: u64, state: &Snapshot, plan: &Plan) -> Result<(), ApiError> {
    let deletes = |operation: &Operation| matches!(operation, Operation::Delete(_));
    if plan.writes.iter().all(|write| deletes(&write.operation)) {
        return Ok(());
    }
    // The time does not affect the size. A plan that fails for another reason gets that error when it is applied.
    let Ok(after) = state.after(plan, 0) else { return Ok(()) };
    let creates = plan
        .writes
        .iter()
        .any(|write| matches!(write.operation, Operation::Create(_)) && &*write.key.resource != REVOCATIONS);
    let most = if creates {
        state.bytes()
    } else {
        state.bytes().max(quota + quota / OVERRUN_DIVISOR)
    };
    if after.bytes() <= most {
        Ok(())
    } else {
        Err(reached(quota, state.bytes()))
    }
}

fn reached(quota: u64, bytes: u64) -> ApiError {
    const MIB: u64 = 1 << 20;
    let message = format!(
        "the cluster's state takes {} MiB and has a quota of {} MiB: nothing can be added now. Delete what is not needed, \
         or restart the servers with a larger --quota",
        bytes / MIB,
        quota / MIB
    );
    ApiError::new(Reason::Forbidden, message)
}
