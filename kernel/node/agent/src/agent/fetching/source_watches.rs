//! Watches the ConfigMaps and Secrets of the node's pods, each by its name: the servers show a node no other Secrets.
//! It also tells the node which objects to store on its disk.
use crate::{
    node::{Node, event::AgentEvent, objects::services_key},
    pod::sources::SourceNames,
    reconcile::Desired,
};
use sampan_api::{Key, rpc};
use sampan_client::{WatchEvent, list_and_watch};
use sampan_tasks::supervision::spawn_loop;
use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};
use tokio::{sync::mpsc, task::JoinHandle};

/// Limit of watches, half of the streams that a server allows on one connection. Further objects are only polled.
const MAX_WATCHES: usize = 1024;

/// The watches, which pods share.
///
/// Each watch has at least one pod, whose entry in `of_pods` names the watch's key. Beyond [`MAX_WATCHES`], a key in
/// `of_pods` has no watch.
#[derive(Default)]
pub struct SourceWatches {
    watches: HashMap<Key, Watch>,
    /// The number of containers and the objects of each pod, by its uid.
    of_pods: HashMap<String, (usize, Vec<Key>)>,
}

struct Watch {
    pods: HashSet<String>,
    task: JoinHandle<()>,
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl SourceWatches {
    /// Watches the objects of a pod, unless that is done already.
    pub fn add(&mut self, node: &Arc<Node>, desired: &Desired) {
        // A new ephemeral container may name further objects.
        let count = desired.containers.len();
        if self.of_pods.get(&desired.uid).is_some_and(|(known, _)| *known == count) {
            return;
        }
        let names = SourceNames::of(&desired.pod);
        let keys = names.keys(&desired.namespace);
        let mut unwatched = SourceNames::of_pulls(&desired.pod).keys(&desired.namespace);
        let services = services_key(&desired.namespace, &names);
        unwatched.push(services.clone());
        let stored = keys.iter().cloned().chain(unwatched);
        node.stored_objects.set_pod(&desired.uid, stored);
        // Otherwise each of the pods that follow one another, as those of a Job, would cost three syncs.
        node.stored_objects.keep_for_next_pod(Some(services));
        for key in &keys {
            if self.watches.len() < MAX_WATCHES || self.watches.contains_key(key) {
                let watch = self.watches.entry(key.clone()).or_insert_with(|| Watch {
                    pods: HashSet::new(),
                    task: spawn_loop(watch(node.clone(), key.clone())),
                });
                watch.pods.insert(desired.uid.clone());
            }
        }
        self.of_pods.insert(desired.uid.clone(), (count, keys));
    }

    /// Ends the watches that only this pod needed, and drops their objects from the cache.
    pub fn remove(&mut self, node: &Node, uid: &str) {
        let (_, keys) = self.of_pods.remove(uid).unwrap_or_default();
        for key in keys {
            let Some(watch) = self.watches.get_mut(&key) else {
                continue;
            };
            watch.pods.remove(uid);
            if watch.pods.is_empty() {
                self.watches.remove(&key);
                node.object_cache.set(key, None, node.clock.now());
            }
        }
    }

    /// Returns the uids of the pods that name an object.
    pub fn pods_of(&self, key: &Key) -> Vec<String> {
        self.watches
            .get(key)
            .into_iter()
            .flat_map(|watch| watch.pods.clone())
            .collect()
    }
}

/// Keeps an object current in the cache, and tells the pod controller when its content has changed.
async fn watch(node: Arc<Node>, key: Key) {
    let selection = rpc::Selection::named(&key);
    let (changes, mut receiver) = mpsc::channel(1);
    let pass_on = async {
        let mut known = None;
        let mut revision = None;
        while let Some(change) = receiver.recv().await {
            let object = match change {
                WatchEvent::Applied(object) => Some(*object),
                WatchEvent::Synced(uids) if !uids.is_empty() => continue,
                WatchEvent::Synced(_) | WatchEvent::Deleted(_) => None,
            };

            let before = revision;
            revision = object.as_ref().map(|object| object.metadata.resource_version);
            if revision < before {
                // A restore has brought back an older version, which the cache would not take.
                node.object_cache.set(key.clone(), None, node.clock.now());
            }
            node.remember(&key, object.as_ref());

            // Labels and annotations do not change the generation.
            let version = object.map(|object| (object.metadata.uid, object.metadata.generation));
            if known.as_ref() != Some(&version) {
                known = Some(version);
                let _ = node.inputs.send(AgentEvent::SourceChanged(key.clone()));
            }
        }
    };

    tokio::join!(list_and_watch(node.plane.clone(), selection, changes), pass_on);
}
