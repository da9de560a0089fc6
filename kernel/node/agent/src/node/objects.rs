//! Fetches the ConfigMaps and Secrets that pods use, and remembers them for when the control plane is unreachable.
use super::Node;
use crate::{
    pod::{Sources, sources::SourceNames},
    reconcile::{Desired, Millis},
};
use k8s_openapi::api::core::v1::Service;
use parking_lot::Mutex;
use sampan_api::{ApiError, Key, Object};
use sampan_client::is_unanswered;
use std::collections::{BTreeSet, HashMap};

/// The cache holds this many objects for each pod that the node can have, and at least [`MIN_CAPACITY`].
const OBJECTS_OF_POD: usize = 4;
const MIN_CAPACITY: usize = 1024;

/// Age up to which an object is fresh enough for the volumes of running pods, so that pods with the same objects ask
/// for them once.
const MAX_AGE: Millis = 15_000;

/// Why a pod cannot have its ConfigMaps and Secrets. The message is for users.
#[derive(Debug, thiserror::Error)]
pub enum SourceError {
    #[error(transparent)]
    Api(#[from] ApiError),
    #[error("no server answers, and the node stores the Secret {} on its disk only with --store-secrets", .0.path())]
    SecretNotStored(Key),
    #[error("no server answers, and {0} is not stored on the node: {1}")]
    NotStored(Key, ApiError),
}

impl SourceError {
    /// Returns whether the object would be there if a server answered.
    pub fn is_unanswered(&self) -> bool {
        !matches!(self, SourceError::Api(_))
    }
}

/// Returns the key under which the Services in the variables of a pod are stored.
pub fn services_key(namespace: &str, wanted: &SourceNames) -> Key {
    Key::new("services", namespace, if wanted.service_links { "all" } else { "api" })
}

/// The objects that were fetched last.
pub struct ObjectCache {
    objects: Mutex<HashMap<Key, CachedObject>>,
    capacity: usize,
}

struct CachedObject {
    object: Object,
    fetched_at: Millis,
}

impl ObjectCache {
    pub fn for_pods(pods: u32) -> Self {
        ObjectCache {
            objects: Mutex::default(),
            capacity: MIN_CAPACITY.max(pods as usize * OBJECTS_OF_POD),
        }
    }

    fn get(&self, key: &Key) -> Option<Object> {
        self.objects.lock().get(key).map(|known| known.object.clone())
    }

    /// Returns an object that need not be fetched again for a running pod: it is fresh, or cannot change.
    fn get_current(&self, key: &Key, now: Millis) -> Option<Object> {
        let known = self.objects.lock();
        let known = known.get(key)?;
        let is_current =
            now.saturating_sub(known.fetched_at) <= MAX_AGE || known.object.field_value("immutable") == true;
        is_current.then(|| known.object.clone())
    }

    /// Stores an object, or removes it. Returns false, and does nothing, if a newer version is there.
    pub fn set(&self, key: Key, object: Option<&Object>, now: Millis) -> bool {
        let mut known = self.objects.lock();
        let Some(object) = object else {
            known.remove(&key);
            return true;
        };
        let revision = object.metadata.resource_version;
        if known
            .get(&key)
            .is_some_and(|known| known.object.metadata.resource_version > revision)
        {
            return false;
        }
        if known.len() >= self.capacity {
            known.clear();
        }
        let object = object.clone();
        known.insert(
            key,
            CachedObject {
                object,
                fetched_at: now,
            },
        );
        true
    }
}

impl Node {
    /// Notes a server's answer about an object, in memory and on disk. `None`: it does not exist.
    pub fn remember(&self, key: &Key, object: Option<&Object>) {
        if self.object_cache.set(key.clone(), object, self.clock.now()) {
            self.stored_objects.set(key, object);
        }
    }

    /// Fetches the objects and the Services for a container that starts. While no server answers, the last ones are used.
    ///
    /// # Errors
    /// If an object cannot be fetched, and the node does not have it.
    pub async fn sources(&self, namespace: &str, wanted: &SourceNames) -> Result<Sources, SourceError> {
        let (services, sources) = futures::join!(
            self.services(namespace, wanted),
            self.fetch_sources(namespace, wanted, false)
        );
        Ok(Sources { services, ..sources? })
    }

    /// Fetches the Secrets for a pull.
    ///
    /// # Errors
    /// Those of [`Node::sources`].
    pub async fn pull_sources(&self, namespace: &str, wanted: &SourceNames) -> Result<Sources, SourceError> {
        self.fetch_sources(namespace, wanted, false).await
    }

    async fn services(&self, namespace: &str, wanted: &SourceNames) -> Vec<Service> {
        let Some(network) = &self.network else {
            return Vec::new();
        };
        let key = services_key(namespace, wanted);
        if let Some(services) = network.services(wanted.service_links.then_some(namespace)).await {
            let list = Object {
                api_version: "v1".to_owned(),
                kind: "ServiceList".to_owned(),
                ..Object::default()
            };
            self.stored_objects
                .set(&key, Some(&list.with_field("items", &services)));
            return services;
        }
        let list = self.stored_objects.get(&key).await.ok().flatten();
        let stored: Option<Vec<Service>> = list.and_then(|list| list.field("items").ok());
        stored.unwrap_or_else(|| {
            tracing::warn!("no server has listed the Services yet: a container starts without their variables");
            Vec::new()
        })
    }

    /// Fetches the objects in the volumes of a running pod.
    ///
    /// # Errors
    /// Those of [`Node::sources`].
    pub async fn volume_sources(&self, desired: &Desired) -> Result<Sources, SourceError> {
        let wanted = SourceNames::of_volumes(&desired.pod);
        self.fetch_sources(&desired.namespace, &wanted, true).await
    }

    async fn fetch_sources(&self, namespace: &str, wanted: &SourceNames, runs: bool) -> Result<Sources, SourceError> {
        let mut sources = Sources {
            namespace: namespace.to_owned(),
            ..Sources::default()
        };
        let (config_maps, secrets) = futures::try_join!(
            self.fetch_all("configmaps", namespace, &wanted.config_maps, runs),
            self.fetch_all("secrets", namespace, &wanted.secrets, runs)
        )?;
        for object in config_maps {
            sources
                .config_maps
                .insert(object.metadata.name.clone(), object.typed()?);
        }
        for object in secrets {
            sources.secrets.insert(object.metadata.name.clone(), object.typed()?);
        }
        Ok(sources)
    }

    async fn fetch_all(
        &self,
        resource: &str,
        namespace: &str,
        names: &BTreeSet<String>,
        runs: bool,
    ) -> Result<Vec<Object>, SourceError> {
        let keys: Vec<Key> = names.iter().map(|name| Key::new(resource, namespace, name)).collect();
        let all = futures::future::try_join_all(keys.into_iter().map(|key| self.fetch(key, runs))).await?;
        Ok(all.into_iter().flatten().collect())
    }

    /// Fetches an object, for a pod that starts or for one that runs.
    async fn fetch(&self, key: Key, runs: bool) -> Result<Option<Object>, SourceError> {
        let known = runs.then(|| self.object_cache.get_current(&key, self.clock.now()));
        if let Some(object) = known.flatten() {
            return Ok(Some(object));
        }
        let error = match self.plane.get(&key).await {
            Ok(found) => {
                self.remember(&key, found.as_ref());
                return Ok(found);
            }
            Err(error) => error,
        };
        if let Some(object) = self.object_cache.get(&key) {
            return Ok(Some(object));
        }
        // The volumes of a running pod may be newer than the stored object.
        if runs || !is_unanswered(&error) {
            return Err(error.into());
        }
        match self.stored_objects.get(&key).await {
            Ok(stored) => Ok(stored),
            Err(_) if self.stored_objects.may_store(&key) => Err(SourceError::NotStored(key, error)),
            Err(_) => Err(SourceError::SecretNotStored(key)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn immutable_objects_are_fetched_once_and_others_again_when_they_are_old() {
        let cache = ObjectCache::for_pods(1);
        let key = |name: &str| Key::new("configmaps", "default", name);
        for (name, immutable) in [("fixed", true), ("other", false)] {
            let value = json!({"apiVersion": "v1", "kind": "ConfigMap", "immutable": immutable,
                "metadata": {"name": name, "namespace": "default"}});
            cache.set(key(name), Some(&Object::from_value(&value).unwrap()), 1000);
        }
        let current = |name: &str, now: Millis| cache.get_current(&key(name), now).is_some();
        assert!(current("fixed", 1000 + MAX_AGE) && current("other", 1000 + MAX_AGE));
        assert!(current("fixed", 1001 + MAX_AGE) && !current("other", 1001 + MAX_AGE));
        assert!(
            cache.get(&key("other")).is_some(),
            "it is still there for when no server answers"
        );
        cache.set(key("fixed"), None, 2000);
        assert!(cache.get(&key("fixed")).is_none());
    }

    #[test]
    fn the_cache_holds_an_object_for_each_pod_of_a_large_node() {
        let cache = ObjectCache::for_pods(2000);
        let key = |number: u32| Key::new("configmaps", "default", &format!("c{number}"));
        let value = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "c", "namespace": "default"}});
        let object = Object::from_value(&value).unwrap();
        for number in 0..2000 {
            cache.set(key(number), Some(&object), 0);
        }
        assert!(cache.get(&key(0)).is_some());
    }
}
