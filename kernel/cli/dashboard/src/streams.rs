//! The watches of the page's tables.
//!
//! A browser opens only six connections to a server, so one response carries all watches of a view.
use crate::{
    response::{self, Chunks, Response},
    rows,
};
use anyhow::Result;
use futures::future::join_all;
use sampan_api::{Reason, rpc};
use sampan_manifests::{custom_kinds, doc::Doc};
use sampan_printers::Moment;
use sampan_session::{PAGE, Session, WatchEvent, failure, heartbeat};
use serde::Deserialize;
use serde_json::{Value, json};
use std::time::Duration;

/// Delay before a watch or a log that failed begins again.
pub const RETRY_DELAY: Duration = Duration::from_secs(3);

/// The objects of one watch.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct WatchSource {
    resource: String,
    /// Empty stands for all.
    namespace: String,
    labels: String,
    fields: String,
}

/// Returns lines of JSON, each with the index of its source and one of these: `columns`, which drops earlier rows; `rows`;
/// `deleted` with a UID; `synced` after the existing rows; `error`. Lines with `outage` are about all sources.
pub fn watch(sources: Vec<WatchSource>, session: Session) -> Response {
    response::streamed(move |chunks| async move {
        let watches = sources.iter().enumerate().map(|(index, source)| Watch {
            index,
            source,
            session: &session,
            chunks: &chunks,
        });
        tokio::select! {
            _ = join_all(watches.map(Watch::run)) => {}
            () = heartbeat::run(&session, async |outage| chunks.line(json!({"outage": outage})).await) => {}
        }
    })
}

struct Watch<'a> {
    index: usize,
    source: &'a WatchSource,
    session: &'a Session,
    chunks: &'a Chunks,
}

impl Watch<'_> {
    async fn send(&self, field: &str, value: Value) {
        let mut line = json!({"source": self.index});
        line[field] = value;
        self.chunks.line(line).await;
    }

    async fn run(self) {
        while let Err(error) = self.follow().await {
            self.send("error", failure::words(&error).into()).await;
            if is_final(&error) {
                return;
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    /// Sends the existing rows and their changes, until there is an error.
    async fn follow(&self) -> Result<()> {
        let source = self.source;
        let kind = custom_kinds::of_name(&source.resource)?;
        let namespace = if kind.namespaced { source.namespace.as_str() } else { "" };
        let selection = rpc::Selection::within(kind.resource, namespace)
            .with_labels(source.labels.clone())
            .with_fields(source.fields.clone());
        let revision = self.list(&selection, rows::headers(kind)).await?;
        let mut watcher = self.session.watch(selection, revision);
        let mut is_synced = true;
        loop {
            match watcher.next().await? {
                WatchEvent::Added(doc) | WatchEvent::Modified(doc) => {
                    self.send("rows", vec![rows::of(&doc, Moment::now())].into()).await;
                }
                WatchEvent::Deleted(doc) => self.send("deleted", doc.uid().into()).await,
                WatchEvent::Restarted => {
                    is_synced = false;
                    self.send("columns", rows::headers(kind)).await;
                }
                WatchEvent::Synced(_) if !is_synced => {
                    is_synced = true;
                    self.send("synced", true.into()).await;
                }
                WatchEvent::Synced(_) => {}
            }
        }
    }

    /// Sends the existing rows, and returns their revision. Only one page of objects is in memory at a time.
    async fn list(&self, selection: &rpc::Selection, headers: Value) -> Result<u64> {
        let mut headers = Some(headers);
        let mut request = rpc::ListRequest {
            selection: Some(selection.clone()),
            limit: PAGE,
            ..rpc::ListRequest::default()
        };
        loop {
            let list = || async { self.session.objects().list(request.clone()).await };
            let page = self.session.retry(list).await?;
            // The page keeps its earlier rows until the cluster answers again.
            if let Some(headers) = headers.take() {
                self.send("columns", headers).await;
            }
            let mut found = Vec::new();
            for object in &page.objects {
                found.push(rows::of(&Doc::from_message(object)?, Moment::now()));
            }
            self.send("rows", found.into()).await;
            if page.continue_token.is_empty() {
                self.send("synced", true.into()).await;
                return Ok(page.revision);
            }
            request.continue_token = page.continue_token;
        }
    }
}

/// Reports whether another attempt would get the same error.
pub fn is_final(error: &anyhow::Error) -> bool {
    matches!(
        failure::reason(error),
        Some(Reason::Forbidden | Reason::NotFound | Reason::BadRequest)
    )
}
