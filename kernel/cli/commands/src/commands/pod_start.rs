//! Waits for the pod of `exec`, `attach`, `run` or `debug`, and says why it has not started.
use crate::{owner_pods, remote::pods};
use anyhow::Result;
use sampan_api::views::Pod;
use sampan_health::TimedOut;
use sampan_manifests::doc::Doc;
use sampan_session::Session;
use std::time::Duration;

/// The flags that govern the wait.
#[derive(Clone, Copy)]
pub struct PodStart {
    pub timeout: Duration,
    /// Only the error names the cause.
    pub is_quiet: bool,
}

impl PodStart {
    /// Returns an object that is a pod. Of any other, returns a pod once that has left the phase `Pending`.
    ///
    /// # Errors
    /// If the object has no pods, or as [`PodStart::wait`].
    pub async fn pod_of(self, object: Doc, session: &Session) -> Result<Doc> {
        if object.kind.kind == "Pod" {
            return Ok(object);
        }
        let pod = owner_pods::pods_of(&object, session).await?.remove(0);
        let runs = |pod: &Doc| !matches!(Pod::new(&pod.value).status().phase(), "" | "Pending");
        self.wait(&pod, session, runs).await
    }

    /// Waits until a pod meets a condition, and returns it.
    ///
    /// # Errors
    /// If it ends or is deleted before, or after the timeout.
    pub async fn wait(self, pod: &Doc, session: &Session, is_met: impl FnMut(&Doc) -> bool) -> Result<Doc> {
        let keys = [pod.key()];
        let explained: &[_] = if self.is_quiet { &[] } else { &keys };
        let waiting = sampan_health::explain(explained, session, pods::wait(pod, session, is_met));

        let Ok(met) = tokio::time::timeout(self.timeout, waiting).await else {
            let message = format!("timed out waiting for the condition on pods/{}", pod.name());
            return Err(TimedOut::of(&keys, session).await.error(message));
        };
        met
    }
}
