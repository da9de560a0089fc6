//! Gives no pods to an agent that is too old for them, as after a downgrade.
//!
//! The watch is the only way of a pod to its agent, however it was bound. The `Node` cannot tell the agent's level here: an agent
//! watches before it has registered. Its other watches go on, so that its running pods keep their current Services and policies.
//! Keeps the invariant J4 of `docs/internals/node.md`.
use sampan_api::{
    ApiError, Reason, Selection, rpc,
    runtime_class::LEVEL_HEADER,
    version::{OLDEST_PEER, OLDEST_PEER_LEVEL},
};
use sampan_auth::pki::Identity;
use tonic::Request;

/// Checks the level of an agent that watches its own pods. The oldest agents name none.
pub fn check(who: &Identity, request: &Request<rpc::WatchRequest>) -> Result<(), ApiError> {
    let (Some(node), Some(selection)) = (who.node().filter(|_| !who.is_rest), &request.get_ref().selection) else {
        return Ok(());
    };
    let is_own =
        |selection: Selection| selection.resource == "pods" && selection.fields.demanded("spec.nodeName") == Some(node);
    if !Selection::try_from(selection).is_ok_and(is_own) {
        return Ok(());
    }

    let header = request.metadata().get(LEVEL_HEADER);
    let level: Option<u32> = header.and_then(|level| level.to_str().ok()?.parse().ok());
    if level >= Some(OLDEST_PEER_LEVEL) {
        return Ok(());
    }
    let (major, minor) = OLDEST_PEER;
    let message =
        format!("this node's sampan is older than {major}.{minor}, and cannot run this cluster's pods: upgrade it");
    Err(ApiError::new(Reason::Invalid, message))
}
