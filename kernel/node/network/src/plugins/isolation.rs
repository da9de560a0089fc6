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

/// Changed pods beyond which all pods are visited instead.
const MAX_CHANGED: usize = 4096;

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
    /// A policy may be held back until its peers are known.
    awaits_peers: bool,
    stored: StoredIsolation,
    /// The uids of the pods from before the agent's start.
    restored: BTreeSet<String>,
    /// The pods of `stored.planned`, with their uids.
    uids: BTreeMap<PodKey, String>,
    /// The pods whose entry in `uids` may be out of date. None stands for all.
    changed: Option<BTreeSet<PodKey>>,
}

impl State {
    /// Updates `stored.planned` to this node's pods, and returns whether it has changed.
    fn plan(&mut self, objects: &ObjectIndex, pods: &BTreeSet<PodKey>) -> bool {
        let uid_of = |pod: &PodKey| {
            let is_selectable = self.policies.contains_key(&pod.namespace) && pods.contains(pod);
            let object = is_selectable.then(|| objects.get(&Key::new("pods", &pod.namespace, &pod.name)));
            Some(object??.metadata.uid.clone())
        };
        let planned = &mut self.stored.planned;
        let Some(changed) = self.changed.replace(BTreeSet::new()) else {
            self.uids = pods
                .iter()
                .filter_map(|pod| uid_of(pod).map(|uid| (pod.clone(), uid)))
                .collect();
            return std::mem::replace(planned, self.uids.values().cloned().collect()) != *planned;
        };
        let mut has_changed = false;
        for pod in changed {
            let before = self.uids.remove(&pod);
            let uid = uid_of(&pod);
            has_changed |= before != uid;
            if let Some(before) = before {
                planned.remove(&before);
            }
            planned.extend(uid.clone());
            self.uids.extend(uid.map(|uid| (pod, uid)));
        }
        has_changed
    }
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

    pub fn awaits_peers(&self) -> bool {
        self.0.lock().awaits_peers
    }

    pub fn set_awaits_peers(&self, awaits: bool) {
        self.0.lock().awaits_peers = awaits;
    }

    /// Returns whether the cluster has any NetworkPolicy.
    pub fn has_policies(&self) -> bool {
        !self.0.lock().policies.is_empty()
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
        let state = &mut *self.0.lock();
        state.is_synced = true;
        let has_changed = !state.policies.keys().eq(&state.stored.namespaces);
        if has_changed {
            state.stored.namespaces = state.policies.keys().cloned().collect();
        }
        planned.is_some_and(|pods| state.plan(objects, pods)) || has_changed
    }

    /// Returns whether a pod must not start before the plugins have planned for it. The stored state says nothing about a new
    /// pod: its policy may be as new.
    pub fn needs_plan(&self, namespace: &str, uid: &str) -> bool {
        let state = self.0.lock();
        if state.restored.contains(uid) {
            state.stored.namespaces.contains(namespace) && !state.stored.planned.contains(uid)
        } else {
            !state.is_synced || state.awaits_peers || state.policies.contains_key(namespace)
        }
    }

    pub fn update(&self, ObjectChange { key, object }: &ObjectChange) {
        let State {
            policies: namespaces,
            changed,
            ..
        } = &mut *self.0.lock();
        if &*key.resource == "pods" && namespaces.contains_key(&*key.namespace) {
            changed.take_if(|changed| changed.len() >= MAX_CHANGED);
            if let Some(changed) = changed {
                let namespace = key.namespace.to_string();
                let name = key.name.to_string();
                changed.insert(PodKey { namespace, name });
            }
        }
        if &*key.resource != NETWORK_POLICIES {
            return;
        }
        *changed = None;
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
    use sampan_client::WatchEvent;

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

    #[test]
    fn the_stored_scope_follows_single_pods() {
        let (isolation, mut objects) = (Isolation::default(), ObjectIndex::default());
        let pods = BTreeSet::from([PodKey {
            namespace: "team".into(),
            name: "here".into(),
        }]);
        objects.take(NETWORK_POLICIES, WatchEvent::Synced(Default::default()));
        change(&isolation, "a", true);
        for (name, uid, has_changed, planned) in [
            ("here", "1", true, "1"),
            ("far", "2", false, "1"),
            ("here", "3", true, "3"),
        ] {
            let mut pod = sampan_api::Object::new(sampan_api::kinds::of_resource("pods").unwrap(), "team", name);
            pod.metadata.uid = uid.to_owned();
            isolation.update(&objects.take("pods", WatchEvent::Applied(Box::new(pod)))[0]);
            assert_eq!(isolation.settle(&objects, Some(&pods)), has_changed);
            assert_eq!(Vec::from_iter(isolation.stored().planned), [planned]);
        }
        change(&isolation, "a", false);
        assert!(isolation.settle(&objects, Some(&pods)) && isolation.stored().planned.is_empty());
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
        isolation.set_awaits_peers(true);
        assert_eq!(without_answer(&isolation, "team").await, Rules::Missing);
    }

    #[tokio::test(start_paused = true)]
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
