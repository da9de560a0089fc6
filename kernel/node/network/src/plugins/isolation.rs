//! Decides how long a new pod waits for its rules. If a NetworkPolicy may select the pod, a timeout fails its sandbox.
use crate::objects::{NETWORK_POLICIES, ObjectChange};
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};
use tokio::{sync::oneshot, time::timeout};

/// The names of the NetworkPolicies in each namespace. They are shared, since the controller's thread cannot answer while
/// it is the cause of a delay.
#[derive(Clone, Default)]
pub struct Isolation(Arc<Mutex<BTreeMap<String, BTreeSet<String>>>>);

/// The result of a pod's wait for its rules.
#[derive(Debug, PartialEq, Eq)]
pub enum Rules {
    Applied,
    /// They are not applied, and no policy can select the pod.
    Late,
    /// They are not applied, and the pod must not start.
    Missing,
}

impl Isolation {
    pub fn update(&self, ObjectChange { key, object }: &ObjectChange) {
        if &*key.resource != NETWORK_POLICIES {
            return;
        }
        let mut namespaces = self.0.lock();
        let names = namespaces.entry(key.namespace.to_string()).or_default();
        if object.is_some() {
            names.insert(key.name.to_string());
        } else {
            names.remove(&*key.name);
        }
        if names.is_empty() {
            namespaces.remove(&*key.namespace);
        }
    }

    /// Waits for `applied` for the `usual` time, and for `extra` more if the namespace has policies.
    pub async fn wait(
        &self,
        namespace: &str,
        mut applied: oneshot::Receiver<()>,
        (usual, extra): (Duration, Duration),
    ) -> Rules {
        let first = timeout(usual, &mut applied).await;
        match first {
            Ok(Ok(())) => Rules::Applied,
            _ if !self.0.lock().contains_key(namespace) => Rules::Late,
            Err(_) if timeout(extra, applied).await == Ok(Ok(())) => Rules::Applied,
            _ => Rules::Missing,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_api::Key;

    const NO_TIME: (Duration, Duration) = (Duration::ZERO, Duration::ZERO);

    fn change(isolation: &Isolation, name: &str, exists: bool) {
        isolation.update(&ObjectChange {
            key: Key::new(NETWORK_POLICIES, "team", name),
            object: exists.then(Box::default),
        });
    }

    async fn without_answer(isolation: &Isolation, namespace: &str) -> Rules {
        let (_sender, applied) = oneshot::channel();
        isolation.wait(namespace, applied, NO_TIME).await
    }

    #[tokio::test]
    async fn only_pods_of_namespaces_without_policies_start_without_rules() {
        let isolation = Isolation::default();
        change(&isolation, "a", true);
        change(&isolation, "b", true);
        assert_eq!(without_answer(&isolation, "other").await, Rules::Late);
        change(&isolation, "a", false);
        assert_eq!(without_answer(&isolation, "team").await, Rules::Missing);
        let (_, of_stopped_controller) = oneshot::channel();
        assert_eq!(
            isolation.wait("team", of_stopped_controller, NO_TIME).await,
            Rules::Missing
        );
        change(&isolation, "b", false);
        assert_eq!(without_answer(&isolation, "team").await, Rules::Late);
    }

    #[tokio::test]
    async fn a_pod_that_a_policy_may_select_waits_for_late_rules() {
        let isolation = Isolation::default();
        change(&isolation, "a", true);
        let (sender, applied) = oneshot::channel();
        let late = async {
            tokio::time::sleep(Duration::from_millis(20)).await;
            sender.send(()).unwrap();
        };
        let wait = isolation.wait("team", applied, (Duration::ZERO, Duration::from_secs(60)));
        assert_eq!(tokio::join!(wait, late).0, Rules::Applied);
    }
}
