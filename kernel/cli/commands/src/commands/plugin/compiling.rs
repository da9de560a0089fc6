//! Calls for which a server compiles a component. They may take minutes, and say so.
use anyhow::Result;
use sampan_api::rpc::{InspectResponse, PluginHeader};
use sampan_output::{progress, terminal};
use sampan_session::{Session, plugin_upload::chunks};
use std::{pin::pin, time::Duration};
use tonic::{Response, Status};

/// The largest component may take 760 s of processor time, and a busy server much longer. The server enforces that limit.
const TIMEOUT: Duration = Duration::from_secs(3600);

/// The interval of the lines that tell a reader without a terminal that the call goes on.
const NOTE_INTERVAL: Duration = Duration::from_secs(30);

/// Waits for a call, and shows `work` meanwhile.
pub async fn wait_for<T>(
    work: &str,
    call: impl Future<Output = Result<Response<T>, Status>>,
    session: &Session,
) -> Result<T> {
    let spinner = progress::spinner(work);
    let session = session.with_min_timeout(TIMEOUT);
    let mut call = pin!(session.once(call));
    let mut waited = Duration::ZERO;
    loop {
        if let Ok(result) = tokio::time::timeout(NOTE_INTERVAL, &mut call).await {
            spinner.finish_and_clear();
            return result;
        }
        waited += NOTE_INTERVAL;
        if !terminal::draws_progress() {
            terminal::note(&format!("still {work}, after {} s", waited.as_secs()));
        }
    }
}

/// Returns what a server finds in a component.
pub async fn inspection(header: &PluginHeader, component: &[u8], session: &Session) -> Result<InspectResponse> {
    let work = format!("compiling {}", header.name);
    let mut client = session.plugins();
    wait_for(&work, client.inspect(chunks(header.clone(), component)), session).await
}
