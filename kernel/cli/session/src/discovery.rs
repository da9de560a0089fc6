//! Asks the cluster of the command line for its custom kinds.
use crate::{failure, global::Global, session::Session};
use anyhow::Result;
use sampan_api::{KindInfo, rpc};
use sampan_manifests::custom_kinds::{self, DiscoveryError};
use serde_json::Value;
use std::{cell::RefCell, sync::OnceLock};

/// The flags that select the cluster.
static GLOBAL: OnceLock<Global> = OnceLock::new();

thread_local! {
    /// The flags of a thread that works with one of several clusters.
    static OF_THREAD: RefCell<Option<Global>> = const { RefCell::new(None) };
}

/// Lets later look-ups of kinds ask the cluster that these flags select.
pub fn use_cluster(global: &Global) {
    GLOBAL.get_or_init(|| global.clone());
    custom_kinds::discover_with(all_kinds);
}

/// As [`use_cluster`], for the look-ups of this thread only.
pub(crate) fn use_cluster_on_this_thread(global: &Global) {
    OF_THREAD.set(Some(global.clone()));
    custom_kinds::separate_this_thread();
    custom_kinds::discover_with(all_kinds);
}

fn all_kinds() -> Result<Vec<rpc::Kind>, DiscoveryError> {
    discover(rpc::DiscoverRequest::default()).map_err(|error| DiscoveryError(failure::words(&error)))
}

/// Asks the server for custom kinds. Arguments are parsed synchronously, so this waits for a thread with a runtime of its own.
fn discover(request: rpc::DiscoverRequest) -> Result<Vec<rpc::Kind>> {
    let global = OF_THREAD.with_borrow(Option::clone).or_else(|| GLOBAL.get().cloned());
    // Some commands work without a cluster.
    let Some((timeout, Ok(access))) = global.map(|global| (global.request_timeout, global.access())) else {
        return Ok(Vec::new());
    };
    let call = async move {
        let session = Session::open(&access, timeout)?;
        let discover = || async { session.objects().discover(request.clone()).await };
        let kinds = session.retry(discover).await?.kinds;
        Ok(kinds.into_iter().filter(|kind| kind.custom).collect())
    };
    let run = move || {
        tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?
            .block_on(call)
    };
    std::thread::spawn(run)
        .join()
        .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// Returns the schema of a custom kind.
pub fn schema(info: &KindInfo) -> Result<Value> {
    let found = discover(rpc::DiscoverRequest {
        api_version: info.api_version.to_owned(),
        plural: info.plural.to_owned(),
        schemas: true,
    })?;
    let kind = found
        .first()
        .ok_or_else(|| anyhow::anyhow!("{} is no longer served", info.resource))?;
    Ok(serde_json::from_slice(&kind.schema)?)
}
