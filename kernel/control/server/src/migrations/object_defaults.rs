//! Adds the defaults that servers store now to the objects of older servers.
//!
//! To the controller of a Deployment, a template with defaults is another one than the same without them, and it would
//! replace all pods. So a Deployment gets its defaults in one plan with its ReplicaSets, and until then the API server keeps
//! the form of their templates. Policies decide all the while, and an object that cannot be written stays as it is.
use crate::cluster_object;
use sampan_api::{ApiError, Key, Object, Operation, Plan, Reason, Selection, Write, kinds, version::OLDEST_PEER_LEVEL};
use sampan_kinds::schema;
use sampan_replica::{ReplicaHandle, leads};
use sampan_state::{Snapshot, features};
use serde_json::json;
use std::{collections::BTreeSet, time::Duration};
use tokio_util::sync::CancellationToken;

const DEPLOYMENTS: &str = "deployments.apps";
const REPLICA_SETS: &str = "replicasets.apps";

/// Delay before another attempt, as when the state has reached its quota.
const RETRY_DELAY: Duration = Duration::from_secs(30);

/// Completes the stored objects while this member leads, once all servers understand that. Ends when it is done, or when the
/// server closes.
pub async fn run(replica: ReplicaHandle, closing: CancellationToken) {
    closing.run_until_cancelled(migrate(&replica)).await;
}

async fn migrate(replica: &ReplicaHandle) {
    let mut leadership = replica.leadership();
    while let Some(term) = leads(&mut leadership).await {
        let state = replica.snapshot();
        if has_defaults(&state) {
            return;
        }
        if features::in_force(&state) < OLDEST_PEER_LEVEL {
            replica.changed_since(state, &[features::RESOURCE]).await;
            continue;
        }
        match complete_all(replica, term).await {
            Ok(()) => tracing::info!("the stored objects have their defaults"),
            Err(error) => {
                tracing::warn!(%error, "stored objects do not have their defaults yet: trying again in {RETRY_DELAY:?}");
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
    }
}

fn has_defaults(state: &Snapshot) -> bool {
    let cluster = state.get(&features::key());
    cluster.is_some_and(|cluster| cluster.field_value("status")[cluster_object::HAS_DEFAULTS] == true)
}

/// Completes all stored objects, one by one so that other writes do not wait, and notes that in the state.
async fn complete_all(replica: &ReplicaHandle, term: u64) -> Result<(), ApiError> {
    loop {
        let state = replica.snapshot();
        let found = sampan_tasks::spawn_blocking(move || incomplete(&state)).await;
        let found = found.map_err(|error| ApiError::internal(format!("cannot read the stored objects: {error}")))?;
        let mut is_outdated = false;
        for key in found {
            let Some(plan) = completion(&replica.snapshot(), &key) else {
                continue;
            };
            for result in replica.commit_in(term, vec![plan]).await? {
                match result {
                    Ok(_) => {}
                    Err(error) if matches!(error.reason, Reason::Conflict | Reason::NotFound) => is_outdated = true,
                    Err(error) => tracing::warn!(%error, "a stored object stays without its defaults"),
                }
            }
        }
        if !is_outdated {
            let done = json!({cluster_object::HAS_DEFAULTS: true});
            let note = Plan::from(cluster_object::set_status(&replica.snapshot(), &done)?);
            let noted = replica.commit_in(term, vec![note]).await?;
            return noted.into_iter().try_for_each(|result| result.map(drop));
        }
    }
}

/// Returns the objects without their defaults, and in place of a ReplicaSet its Deployment. Pods stay as they are: nothing
/// compares them with others, and nodes run them already.
fn incomplete(state: &Snapshot) -> BTreeSet<Key> {
    let kinds = kinds::all()
        .iter()
        .filter(|kind| kind.kind != "Pod" && !kind.governs_cluster());
    let mut found = BTreeSet::new();
    for kind in kinds {
        let selection = Selection::of(kind.resource);
        let lacking = state
            .list(&selection)
            .filter(|(key, object)| completed(key, object).is_some());
        found.extend(lacking.map(|(key, object)| deployment_of(state, &key, &object).unwrap_or(key)));
    }
    found
}

/// Returns the existing Deployment that controls an object.
fn deployment_of(state: &Snapshot, key: &Key, object: &Object) -> Option<Key> {
    let owner = object.metadata.controller()?;
    let deployment = Key::new(DEPLOYMENTS, &key.namespace, &owner.name);
    let found = state.get(&deployment)?;
    (found.metadata.uid == owner.uid).then_some(deployment)
}

/// Returns the plan that completes an object, and with a Deployment its ReplicaSets. `None` if nothing is missing.
fn completion(state: &Snapshot, key: &Key) -> Option<Plan> {
    let object = state.get(key)?;
    let mut writes: Vec<Write> = completed(key, &object).into_iter().collect();
    if &*key.resource == DEPLOYMENTS {
        let dependents = state.owned_by(&object.metadata.uid);
        let sets = dependents.iter().filter(|(key, _)| &*key.resource == REPLICA_SETS);
        writes.extend(sets.filter_map(|(key, set)| completed(key, set)));
    }
    (!writes.is_empty()).then_some(Plan { writes })
}

/// Returns the write that completes an object. `None` if nothing is missing.
fn completed(key: &Key, object: &Object) -> Option<Write> {
    let mut next = object.clone();
    schema::complete(&mut next);
    // The write leaves the status as it is.
    next.fields.take_from(&object.fields, "status");
    if next.fields.same(&object.fields, |_| true) {
        return None;
    }
    let write = Write::new(key.clone(), Operation::Replace(next));
    Some(write.expecting(object.metadata.resource_version))
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_api::MAX_OBJECT_BYTES;
    use sampan_kinds::namespace;
    use sampan_replica::ReplicaConfig;
    use serde_json::Value;
    use std::sync::Arc;

    /// A replica that leads, with the namespace `default`.
    struct Leader {
        replica: ReplicaHandle,
        _dir: tempfile::TempDir,
    }

    impl Leader {
        async fn start() -> Self {
            let dir = tempfile::tempdir().unwrap();
            let replica = ReplicaHandle::open(&ReplicaConfig::first_member(dir.path(), "test"));
            let leader = Leader {
                replica: replica.unwrap(),
                _dir: dir,
            };
            leader.create(namespace::new("default")).await;
            leader
        }

        /// Stores an object as it is.
        async fn create(&self, object: Object) -> Arc<Object> {
            let write = Write::new(object.key().unwrap(), Operation::Create(object));
            let committed = self.replica.commit_one(Plan::from(write)).await.unwrap();
            committed.objects[0].clone().unwrap()
        }

        /// Stores a Deployment, whose annotation has this many bytes, and its ReplicaSet. Both lack their defaults.
        async fn deploy(&self, annotation: usize) {
            let labels = json!({"app": "a"});
            let template =
                json!({"metadata": {"labels": labels}, "spec": {"containers": [{"name": "c", "image": "c:1"}]}});
            let spec = json!({"replicas": 1, "selector": {"matchLabels": labels}, "template": template});
            let object = |kind: &str, metadata: Value| {
                let object = json!({"apiVersion": "apps/v1", "kind": kind, "metadata": metadata, "spec": spec});
                Object::from_value(&object).unwrap()
            };
            let metadata = json!({"name": "a", "namespace": "default", "annotations": {"a": "x".repeat(annotation)}});
            let deployment = self.create(object("Deployment", metadata)).await;
            let owner = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": "a", "uid": deployment.metadata.uid,
                "controller": true});
            let metadata = json!({"name": "a-1", "namespace": "default", "ownerReferences": [owner]});
            self.create(object("ReplicaSet", metadata)).await;
        }

        fn get(&self, resource: &str, name: &str) -> Arc<Object> {
            self.replica
                .snapshot()
                .get(&Key::new(resource, "default", name))
                .unwrap()
        }

        /// Migrates the state when the feature level rises, and returns the Deployment and its ReplicaSet.
        async fn migrate(&self) -> [Arc<Object>; 2] {
            let cluster = json!({"apiVersion": "sampan.dev/v1", "kind": "Cluster", "metadata": {"name": "cluster"},
                "status": {"level": 6}});
            self.create(Object::from_value(&cluster).unwrap()).await;
            let raising = async {
                let status = json!({"status": {"level": features::LEVEL}});
                let write = Write::new(features::key(), Operation::MergeStatus(status));
                self.replica.commit_one(Plan::from(write)).await.unwrap();
            };
            let migrating = tokio::time::timeout(Duration::from_secs(30), migrate(&self.replica));
            let (migrated, ()) = tokio::join!(migrating, raising);
            migrated.expect("it does not end");
            assert!(has_defaults(&self.replica.snapshot()));
            [self.get(DEPLOYMENTS, "a"), self.get(REPLICA_SETS, "a-1")]
        }
    }

    fn template(object: &Object) -> Value {
        object.field_value("spec")["template"].clone()
    }

    #[tokio::test]
    async fn a_deployment_and_its_replica_set_get_their_defaults_together() {
        let leader = Leader::start().await;
        leader.deploy(0).await;
        // A write cannot change the quantity in the status, nor the null.
        let status = json!({"capacity": {"memory": "16384Ki"}, "phase": null});
        let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "n"}, "status": status});
        let node = leader.create(Object::from_value(&node).unwrap()).await;
        let [deployment, set] = leader.migrate().await;
        assert_eq!(template(&deployment)["spec"]["restartPolicy"], "Always");
        assert_eq!(template(&deployment), template(&set));
        let events = leader
            .replica
            .snapshot()
            .since(deployment.metadata.resource_version - 1)
            .unwrap();
        assert_eq!(events[0].revision, set.metadata.resource_version, "in one plan");
        let after = leader.replica.snapshot().get(&Key::new("nodes", "", "n")).unwrap();
        assert_eq!(after.metadata.resource_version, node.metadata.resource_version);
    }

    #[tokio::test]
    async fn a_deployment_without_room_for_its_defaults_stays_like_its_replica_set() {
        let leader = Leader::start().await;
        leader.deploy(MAX_OBJECT_BYTES - 800).await;
        let [deployment, set] = leader.migrate().await;
        assert!(template(&deployment)["spec"]["restartPolicy"].is_null());
        assert_eq!(template(&deployment), template(&set));
    }
}
