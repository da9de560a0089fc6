//! `rollout status`, with kubectl's messages.
use anyhow::{Result, anyhow, bail};
use rollout_model::CONDITION;
use sampan_api::{rpc, views::Deployment};
use sampan_health::trial;
use sampan_manifests::doc::Doc;
use sampan_output::{progress, terminal};
use sampan_printers::Moment;
use sampan_session::{Session, WatchEvent, owner_pods};
use serde_json::Value;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// A pod without a readiness probe is ready at its start, also if its program exits a moment later.
const SETTLING_TIME: Duration = Duration::from_secs(1);

/// Seconds after which a ready pod has settled. It is far more than that time, since the node's clock may differ.
const SETTLED_AFTER: i64 = 60;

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
async fn settling_time(doc: &Doc, session: &Session) -> Duration {
    let is_first = doc.kind.kind != "Deployment" || super::history::revision(&doc.value) <= 1;
    if !is_first {
        return Duration::ZERO;
    }

    let labels = owner_pods::selector_of(doc).unwrap_or_default();
    let pods = rpc::Selection::within("pods", doc.namespace()).with_labels(labels);
    // The watch is not read meanwhile, so it must keep a part of the time.
    match tokio::time::timeout(SETTLING_TIME / 2, session.list(&pods)).await {
        Ok(Ok(pods)) if pods.objects.iter().all(|pod| has_settled(pod, Moment::now())) => Duration::ZERO,
        _ => SETTLING_TIME,
    }
}

fn has_settled(pod: &Doc, now: Moment) -> bool {
    let ready = pod.object().condition("Ready");
    let age = ready.last_transition_time().and_then(|time| now.seconds_since(time));
    ready.status() == "True" && age >= Some(SETTLED_AFTER)
}

/// Prints the status of a rollout, until it is complete. `read_at` is a time at which the workload had been read.
pub async fn follow(
    doc: &Doc,
    read_at: Instant,
    watch: bool,
    timeout: Duration,
    revision: i64,
    session: &Session,
) -> Result<()> {
    if !watch {
        check_revision(doc, revision)?;
        println!("{}", verdict_of(doc, session).await?.0);
        return Ok(());
    }

    let following = follow_to_end(doc, read_at, revision, session);
    let done = sampan_health::wait(&[doc.key()], timeout, session, following).await;
    done.map_err(|late| {
        late.error(format_args!(
            "timed out waiting for {} after {timeout:?}: the rollout continues",
            doc.full_name()
        ))
    })?
}

async fn follow_to_end(doc: &Doc, read_at: Instant, revision: i64, session: &Session) -> Result<()> {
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
                // Workloads that have not changed since they were read settle together.
                let since = if seen.revision() == doc.revision() {
                    read_at
                } else {
                    Instant::now()
                };
                complete_at = match complete_at {
                    None if done => Some(since + settling_time(&seen, session).await),
                    known => known.filter(|_| done),
                };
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
    fn only_a_pod_that_has_long_been_ready_has_settled() {
        let settled = |status: &str, time: Value| {
            let ready = json!({"type": "Ready", "status": status, "lastTransitionTime": time});
            let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web"}, "status": {"conditions": [ready]}});
            has_settled(&Doc::new(pod).unwrap(), Moment::parse("2026-01-01T01:00:00Z").unwrap())
        };
        assert!(settled("True", json!("2026-01-01T00:00:00Z")));
        assert!(!settled("True", json!("2026-01-01T00:59:50Z")));
        assert!(!settled("False", json!("2026-01-01T00:00:00Z")));
        assert!(!settled("True", Value::Null));
    }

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
