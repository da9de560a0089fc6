//! `rollout status`, with kubectl's messages.
use crate::time_limit::within;
use anyhow::{Result, anyhow, bail};
use sampan_api::views::Deployment;
use sampan_manifests::doc::Doc;
use sampan_output::{progress, terminal};
use sampan_session::{Session, WatchEvent};
use serde_json::Value;
use std::time::Duration;

/// Returns the status message, and whether the rollout is complete.
///
/// # Errors
/// If the rollout exceeded its deadline.
pub fn verdict(deployment: &Value) -> Result<(String, bool)> {
    let deployment = Deployment::new(deployment);
    let name = deployment.metadata().name();
    let status = deployment.status();
    if deployment.metadata().generation() > status.observed_generation() {
        return Ok(("Waiting for deployment spec update to be observed...".to_owned(), false));
    }

    let progressing = status.conditions().iter().find(|one| one.type_() == "Progressing");
    if progressing.is_some_and(|condition| condition.reason() == "ProgressDeadlineExceeded") {
        bail!("deployment \"{name}\" exceeded its progress deadline");
    }

    let wanted = deployment.spec().replicas();
    let replicas = status.replicas();
    let updated = status.updated_replicas();
    let available = status.available_replicas();
    let waiting = |what: String| {
        Ok((
            format!("Waiting for deployment \"{name}\" rollout to finish: {what}..."),
            false,
        ))
    };

    if updated < wanted {
        return waiting(format!("{updated} out of {wanted} new replicas have been updated"));
    }
    if replicas > updated {
        return waiting(format!("{} old replicas are pending termination", replicas - updated));
    }
    if available < updated {
        return waiting(format!("{available} of {updated} updated replicas are available"));
    }
    Ok((format!("deployment \"{name}\" successfully rolled out"), true))
}

fn verdict_of(doc: &Doc) -> Result<(String, bool)> {
    match doc.kind.kind {
        "Deployment" => verdict(&doc.value),
        _ => super::set_status::verdict(doc),
    }
}

/// Prints the status of a rollout, until it is complete.
pub async fn follow(doc: &Doc, watch: bool, timeout: Duration, revision: i64, session: &Session) -> Result<()> {
    if !watch {
        check_revision(doc, revision)?;
        println!("{}", verdict_of(doc)?.0);
        return Ok(());
    }
    let following = follow_to_end(doc, revision, session);
    let timed_out = |_| {
        anyhow!(
            "timed out waiting for {} after {timeout:?}: the rollout continues",
            doc.full_name()
        )
    };
    within(timeout, following).await.map_err(timed_out)?
}

async fn follow_to_end(doc: &Doc, revision: i64, session: &Session) -> Result<()> {
    let mut watcher = session.watch_object(&doc.key(), 0);
    let mut last = String::new();
    let spinner = progress::spinner("rolling out");
    loop {
        match watcher.next().await? {
            WatchEvent::Added(seen) | WatchEvent::Modified(seen) => {
                check_revision(&seen, revision)?;
                let (message, done) = verdict_of(&seen)?;
                if message != last {
                    spinner.suspend(|| println!("{message}"));
                    terminal::flush();
                }
                if done {
                    spinner.finish_and_clear();
                    return Ok(());
                }
                last = message;
            }
            WatchEvent::Deleted(_) => bail!("{} was deleted", doc.full_name()),
            WatchEvent::Synced(_) if last.is_empty() => return Err(sampan_api::ApiError::not_found(&doc.key()).into()),
            WatchEvent::Synced(_) | WatchEvent::Restarted => {}
        }
    }
}

fn check_revision(doc: &Doc, wanted: i64) -> Result<()> {
    if wanted > 0 && doc.kind.kind != "Deployment" {
        bail!(
            "--revision is only for deployments: leave it out for {}",
            doc.full_name()
        );
    }
    let newest = super::history::revision(&doc.value);
    if wanted > 0 && newest != wanted {
        bail!("desired revision ({wanted}) is different from the newest revision ({newest})");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_words_of_each_stage() {
        let status_of = |replicas: i64, updated: i64, available: i64| {
            let deployment = json!({"metadata": {"name": "web", "generation": 2}, "spec": {"replicas": 3}, "status":
                {"observedGeneration": 2, "replicas": replicas, "updatedReplicas": updated, "availableReplicas": available}});
            verdict(&deployment).unwrap()
        };
        assert!(
            status_of(4, 1, 3)
                .0
                .ends_with("1 out of 3 new replicas have been updated...")
        );
        assert!(
            status_of(4, 3, 3)
                .0
                .ends_with("1 old replicas are pending termination...")
        );
        assert!(
            status_of(3, 3, 2)
                .0
                .ends_with("2 of 3 updated replicas are available...")
        );
        assert_eq!(
            status_of(3, 3, 3),
            ("deployment \"web\" successfully rolled out".to_owned(), true)
        );
        let unseen = json!({"metadata": {"name": "web", "generation": 3}, "status": {"observedGeneration": 2}});
        assert!(verdict(&unseen).unwrap().0.contains("to be observed"));
        let stuck = json!({"metadata": {"name": "web"}, "status": {"conditions":
            [{"type": "Progressing", "status": "False", "reason": "ProgressDeadlineExceeded"}]}});
        assert!(
            verdict(&stuck)
                .unwrap_err()
                .to_string()
                .contains("exceeded its progress deadline")
        );
    }
}
