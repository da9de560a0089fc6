//! Stores the components of the built-in plugins in the state, where servers and nodes of other builds find them.
//!
//! They are megabytes, and this build runs them from the binary, so a new cluster stores them after its start. Until then it
//! has one server and only plugins without a configuration, which any build replaces with its own when it starts. Whatever
//! ends that state calls [`store`] first: a server's join, and the write of a Plugin object.
use bytes::Bytes;
use sampan_api::{
    ApiError, Selection,
    plugin::{self, PluginSpec},
};
use sampan_replica::ReplicaHandle;
use sampan_sandbox::Precompiled;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Delay after the start, and after a failure.
const DELAY: Duration = Duration::from_secs(1);

/// Stores the components that Plugin objects name and the state lacks. Each is an entry of the log, so that other writes wait
/// for one at the most.
pub async fn store(replica: &ReplicaHandle, precompiled: Precompiled) -> Result<(), ApiError> {
    let state = replica.snapshot();
    let plugins = Selection::of(plugin::RESOURCE);
    let specs = state
        .list(&plugins)
        .map(|(_, object)| object.field::<PluginSpec>("spec"));
    let digests: Vec<String> = specs.flatten().map(|spec| spec.digest).collect();
    for digest in digests {
        if replica.snapshot().blob(&digest).is_none()
            && let Some(wasm) = precompiled.wasm(&digest)
        {
            replica.put_blobs(vec![Bytes::from_static(wasm)]).await?;
        }
    }
    Ok(())
}

/// Calls [`store`] once the start is over, until it succeeds or the server closes.
pub async fn store_later(replica: ReplicaHandle, precompiled: Precompiled, closing: CancellationToken) {
    let attempts = async {
        loop {
            tokio::time::sleep(DELAY).await;
            match store(&replica, precompiled).await {
                Ok(()) => return,
                Err(error) => tracing::debug!(%error, "cannot store the built-in plugins yet"),
            }
        }
    };
    closing.run_until_cancelled(attempts).await;
}
