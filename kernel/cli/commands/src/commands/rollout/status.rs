//! `rollout status`, with kubectl's messages.
use anyhow::{Result, anyhow, bail};
use rollout_model::CONDITION;
use sampan_api::views::Deployment;
use sampan_health::trial;
use sampan_manifests::doc::Doc;
use sampan_output::{progress, terminal};
use sampan_session::{Session, WatchEvent};
use serde_json::Value;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// A pod without a readiness probe is ready at its start, also if its program exits a moment later.
const SETTLING_TIME: Duration = Duration::from_secs(1);

/// Returns the status message, and whether the rollout is complete.
///
/// # Errors
/// If the release has failed its trial, or the rollout exceeded its deadline.
pub fn verdict(deployment: &Value) -> Result<(String, bool)> {
    let deployment = Deployment::new(deployment);
    let name = deployment.metadata().name();
    let status = deployment.status();
    if deployment.metadata().generation() > status.observed_generation() {
        return Ok(("Waiting for deployment spec update to be observed...".to_owned(), false));
    }

    let trial = status.conditions().iter().find(|one| one.type_() == CONDITION);
    if let Some(trial) = trial.filter(|trial| trial.status() == "False") {
        bail!("deployment \"{name}\" failed: {}", trial.message());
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

    if trial.is_some() && updated > 0 {
        return waiting(if replicas > updated {
            "the first new replicas are on trial".to_owned()
        } else {
            "no old replica is left to compare with, so only a crash can fail it".to_owned()
        });
    }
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

async fn verdict_of(doc: &Doc, session: &Session) -> Result<(String, bool)> {
    if doc.kind.kind != "Deployment" {
        return super::set_status::verdict(doc);
    }

    match verdict(&doc.value) {
        Err(error) if doc.object().condition(CONDITION).status() == "False" => {
            let mut lines = vec![error.to_string()];
            lines.extend(trial::evidence(&trial::request(doc), session).await);
            lines.push(format!(
                "Apply a corrected template, or run `sampan rollout undo`. To roll it out anyway: sampan rollout promote deploy/{} -n {}",
                doc.name(),
                doc.namespace()
            ));
            Err(anyhow!(lines.join("\n  ")))
        }
        other => other,
    }
}

/// Returns how long a complete rollout must stay so. A trial has done that for all but the first template of a Deployment.
fn settling_time(doc: &Doc) -> Duration {
    let is_first = doc.kind.kind != "Deployment" || super::history::revision(&doc.value) <= 1;
    if is_first { SETTLING_TIME } else { Duration::ZERO }
}

/// Prints the status of a rollout, until it is complete.
pub async fn follow(doc: &Doc, watch: bool, timeout: Duration, revision: i64, session: &Session) -> Result<()> {
    if !watch {
        check_revision(doc, revision)?;
        println!("{}", verdict_of(doc, session).await?.0);
        return Ok(());
    }

    let following = follow_to_end(doc, revision, session);
    let done = sampan_health::wait(&[doc.key()], timeout, session, following).await;
    done.map_err(|late| {
        late.error(format_args!(
            "timed out waiting for {} after {timeout:?}: the rollout continues",
            doc.full_name()
        ))
    })?
}

async fn follow_to_end(doc: &Doc, revision: i64, session: &Session) -> Result<()> {
    let mut watcher = session.watch_object(&doc.key(), 0);
    let mut last = String::new();
    let mut complete_at: Option<Instant> = None;
    let spinner = progress::spinner("rolling out");
    loop {
        let event = match complete_at {
            Some(at) if at <= Instant::now() => break,
            Some(at) => timeout_at(at, watcher.next()).await,
            None => Ok(watcher.next().await),
        };
        let Ok(event) = event else { break };

        match event? {
            WatchEvent::Added(seen) | WatchEvent::Modified(seen) => {
                check_revision(&seen, revision)?;
                let (message, done) = verdict_of(&seen, session).await?;
                if message != last && !done {
                    spinner.suspend(|| println!("{message}"));
                    terminal::flush();
                }
                complete_at = done.then(|| complete_at.unwrap_or_else(|| Instant::now() + settling_time(&seen)));
                last = message;
            }
            WatchEvent::Deleted(_) => bail!("{} was deleted", doc.full_name()),
            WatchEvent::Synced(_) if last.is_empty() => return Err(sampan_api::ApiError::not_found(&doc.key()).into()),
            WatchEvent::Synced(_) | WatchEvent::Restarted => {}
        }
    }

    spinner.finish_and_clear();
    println!("{last}");
    Ok(())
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

        let with_trial = |status: &str| {
            verdict(
                &json!({"metadata": {"name": "web"}, "status": {"replicas": 1, "updatedReplicas": 1, "availableReplicas": 1,
                "conditions": [{"type": "Trial", "status": status, "message": "why"}]}}),
            )
        };
        assert!(with_trial("Unknown").unwrap().0.contains("only a crash"));
        assert_eq!(
            with_trial("False").unwrap_err().to_string(),
            "deployment \"web\" failed: why"
        );
    }
}
