//! `rollout promote`: ends the trial of a Deployment's current template, whatever its verdict is.
use crate::commands::write_args::{DryRun, WriteArgs};
use anyhow::{Result, anyhow, bail};
use rollout_model::{CONDITION, PROMOTE};
use sampan_api::pod_model::well_known::REVISION;
use sampan_manifests::doc::Doc;
use sampan_session::{Session, WatchEvent};
use serde_json::{Value, json};
use std::time::Duration;

/// The time in which the controller takes up the request.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Returns the merge patch that promotes the current template of a Deployment. It names the revision, so it promotes no later one.
pub fn promote_patch(doc: &Doc) -> Result<Value> {
    if doc.built_in_kind() != "Deployment" {
        bail!("{} cannot be promoted: only deployments have trials", doc.full_name());
    }

    let has_trial = !doc.object().condition(CONDITION).status().is_empty();
    let Some(revision) = doc.metadata().annotations().get(REVISION).filter(|_| has_trial) else {
        bail!("{} has no release on trial, and none that was stopped", doc.full_name());
    };
    Ok(json!({"metadata": {"annotations": {PROMOTE: revision}}}))
}

/// Returns once the controller has acted, so that a following `rollout status` does not see the old verdict.
pub async fn run(doc: &Doc, write_flags: &WriteArgs, session: &Session) -> Result<()> {
    let patch = promote_patch(doc)?;
    write_flags.merge(doc, &patch, 0, "promoted", session).await?;
    if write_flags.dry_run != DryRun::None {
        return Ok(());
    }

    let late = |_| anyhow!("the controller `deployment` has not acted within {TIMEOUT:?}: see `sampan status`");
    tokio::time::timeout(TIMEOUT, until_taken(doc, session))
        .await
        .map_err(late)?
}

async fn until_taken(doc: &Doc, session: &Session) -> Result<()> {
    let mut watcher = session.watch_object(&doc.key(), 0);
    loop {
        match watcher.next().await? {
            WatchEvent::Added(seen) | WatchEvent::Modified(seen) => {
                if !seen.metadata().annotations().contains_key(PROMOTE) {
                    return Ok(());
                }
            }
            WatchEvent::Deleted(_) => bail!("{} was deleted", doc.full_name()),
            WatchEvent::Synced(_) | WatchEvent::Restarted => {}
        }
    }
}
