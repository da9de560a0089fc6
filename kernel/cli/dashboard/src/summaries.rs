//! The reports of all contexts in one stream, since a browser opens only six connections to a server.
use crate::{
    calls::Call,
    cluster::Cluster,
    response::{self, Chunks, Response},
};
use anyhow::Result;
use futures::future::join_all;
use http_body_util::BodyExt;
use sampan_session::failure;
use serde_json::{Value, json};
use std::time::Duration;

/// Delay before a context that has failed is asked again.
const RETRY_DELAY: Duration = Duration::from_secs(5);

/// Returns lines of JSON, each with the `name` of a context and its report or an `error`.
pub fn stream(clusters: Vec<Cluster>) -> Response {
    response::streamed(move |chunks| async move {
        let chunks = &chunks;
        let loops = clusters.iter().map(|cluster| async move {
            loop {
                if let Err(error) = forward(cluster, chunks).await {
                    chunks
                        .line(json!({"name": cluster.name, "error": failure::words(&error)}))
                        .await;
                }
                tokio::time::sleep(RETRY_DELAY).await;
            }
        });
        let _: Vec<()> = join_all(loops).await;
    })
}

/// Passes on the response to [`Call::Summary`]. Each of its frames is a report, or has `error` if the call has failed.
async fn forward(cluster: &Cluster, chunks: &Chunks) -> Result<()> {
    let mut body = cluster.call(Call::Summary).await?.into_body();
    while let Some(Ok(frame)) = body.frame().await {
        let mut line: Value = serde_json::from_slice(&frame.into_data().unwrap_or_default())?;
        line["name"] = cluster.name.as_str().into();
        chunks.line(line).await;
    }
    Ok(())
}
