//! Tests of the replica through its handle: acknowledged writes survive any failure of process and disk.
mod committing;
mod delivering;
mod disk;
mod following;
mod group;
mod killing;
mod quota;
mod repairing;
mod slow_writes;
mod stepped;
mod trimming;

use crate::{ReplicaConfig, ReplicaHandle};
use sampan_api::{Key, Object, Operation, Plan, Write, kinds};
use std::path::Path;

fn config(dir: &Path) -> ReplicaConfig {
    ReplicaConfig::first_member(dir, "test")
}

fn open(dir: &Path) -> ReplicaHandle {
    ReplicaHandle::open(&config(dir)).unwrap()
}

/// Closes the replica and waits until its directory is unlocked.
fn close(replica: &ReplicaHandle) {
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    runtime.block_on(replica.shutdown());
}

fn key(name: &str) -> Key {
    Key::new("namespaces", "", name)
}

fn namespace(name: &str) -> Object {
    Object::new(kinds::of_manifest("v1", "Namespace").unwrap(), "", name)
}

/// Returns a plan that creates a cluster-scoped object with this many extra bytes.
fn create(name: &str, bytes: usize) -> Plan {
    let object = namespace(name).with_field("spec", &"x".repeat(bytes));
    Write::new(key(name), Operation::Create(object)).into()
}

fn relabel(name: &str, value: usize) -> Plan {
    let patch = serde_json::json!({"metadata": {"labels": {"n": value.to_string()}}});
    Write::new(key(name), Operation::Merge(patch)).into()
}

fn has(replica: &ReplicaHandle, name: &str) -> bool {
    replica.snapshot().get(&key(name)).is_some()
}

/// Commits one plan, which must succeed.
fn put(replica: &ReplicaHandle, plan: Plan) {
    replica.commit_blocking(vec![plan]).unwrap().remove(0).unwrap();
}
