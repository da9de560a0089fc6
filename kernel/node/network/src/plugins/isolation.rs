//! Decides how long a new pod waits for its rules. If a NetworkPolicy may select the pod, a timeout fails its sandbox.
use crate::objects::NETWORK_POLICIES;
use parking_lot::Mutex;
use sampan_api::Key;
use sampan_node_plugins::{ObjectChange, ObjectIndex, network::PodKey};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};
use tokio::{sync::oneshot, time::timeout};

/// The pods that policies may select. Copies share the state, since the controller's thread cannot answer while
/// it is the cause of a delay.
#[derive(Clone, Default)]
pub struct Isolation(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// The names of the NetworkPolicies in each namespace.
    policies: BTreeMap<String, BTreeSet<String>>,
    /// `policies` is complete.
    is_synced: bool,
    stored: StoredIsolation,
    /// The uids of the pods from before the agent's start.
    restored: BTreeSet<String>,
}

/// The scope of the stored rules.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct StoredIsolation {
    /// The namespaces with policies.
    namespaces: BTreeSet<String>,
    /// The uids of this node's pods in these namespaces that the plugins have planned for.
    planned: BTreeSet<String>,
}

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
    pub fn resuming(stored: StoredIsolation) -> Self {
        Isolation(Arc::new(Mutex::new(State {
            stored,
            ..State::default()
        })))
    }

    pub fn restored(&self, uid: &str) {
        self.0.lock().restored.insert(uid.to_owned());
    }

    pub fn stored(&self) -> StoredIsolation {
        self.0.lock().stored.clone()
    }

    /// Updates the scope of the stored rules, and returns whether it has changed. `planned` are this node's pods, if the
    /// plugins have planned for all of them.
    pub fn settle(&self, objects: &ObjectIndex, planned: Option<&BTreeSet<PodKey>>) -> bool {
        if !objects.is_synced(NETWORK_POLICIES) {
            return false;
        }
        let State {
            policies,
            is_synced,
            stored,
            ..
        } = &mut *self.0.lock();
        *is_synced = true;
        let mut has_changed = !policies.keys().eq(&stored.namespaces);
        if has_changed {
            stored.namespaces = policies.keys().cloned().collect();
        }
        if let Some(pods) = planned {
            let pods = pods.iter().filter(|pod| policies.contains_key(&pod.namespace));
            let pods = pods.filter_map(|pod| objects.get(&Key::new("pods", &pod.namespace, &pod.name)));
            let uids: BTreeSet<String> = pods.map(|pod| pod.metadata.uid.clone()).collect();
            has_changed |= uids != stored.planned;
            stored.planned = uids;
        }
        has_changed
    }

    /// Returns whether a pod must not start before the plugins have planned for it. The stored state says nothing about a new
    /// pod: its policy may be as new.
    pub fn needs_plan(&self, namespace: &str, uid: &str) -> bool {
        let state = self.0.lock();
        if state.restored.contains(uid) {
            state.stored.namespaces.contains(namespace) && !state.stored.planned.contains(uid)
        } else {
            !state.is_synced || state.policies.contains_key(namespace)
        }
    }

    pub fn update(&self, ObjectChange { key, object }: &ObjectChange) {
        if &*key.resource != NETWORK_POLICIES {
            return;
        }
        let namespaces = &mut self.0.lock().policies;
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

    /// Waits for `applied` for the `usual` time, and for `extra` more if the pod needs a plan.
    pub async fn wait(
        &self,
        (namespace, uid): (&str, &str),
        mut applied: oneshot::Receiver<()>,
        (usual, extra): (Duration, Duration),
    ) -> Rules {
        let first = timeout(usual, &mut applied).await;
        match first {
            Ok(Ok(())) => Rules::Applied,
            _ if !self.needs_plan(namespace, uid) => Rules::Late,
            Err(_) if timeout(extra, applied).await == Ok(Ok(())) => Rules::Applied,
            _ => Rules::Missing,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NO_TIME: (Duration, Duration) = (Duration::ZERO, Duration::ZERO);

    fn change(isolation: &Isolation, name: &str, exists: bool) {
        isolation.0.lock().is_synced = true;
        isolation.update(&ObjectChange {
            key: Key::new(NETWORK_POLICIES, "team", name),
            object: exists.then(Box::default),
        });
    }

    async fn without_answer(isolation: &Isolation, namespace: &str) -> Rules {
        let (_sender, applied) = oneshot::channel();
        isolation.wait((namespace, "uid"), applied, NO_TIME).await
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
            isolation.wait(("team", "uid"), of_stopped_controller, NO_TIME).await,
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
        let wait = isolation.wait(("team", "uid"), applied, (Duration::ZERO, Duration::from_secs(60)));
        assert_eq!(tokio::join!(wait, late).0, Rules::Applied);
    }

    #[test]
    fn after_a_start_only_pods_that_the_stored_rules_know_need_no_plan() {
        let isolation = Isolation::resuming(StoredIsolation {
            namespaces: ["team".into()].into(),
            planned: ["old".into()].into(),
        });
        isolation.restored("old");
        isolation.restored("young");
        assert!(!isolation.needs_plan("team", "old") && !isolation.needs_plan("other", "young"));
        assert!(isolation.needs_plan("team", "young") && isolation.needs_plan("other", "new"));
    }
}
