//! A replica with installed plugins, for the tests of this crate.
mod idle;
mod slots;

use crate::{EventRecorder, PluginRegistry, modes};
use sampan_api::{
    Key, Object, Operation, Plan, Selection, Write, kinds,
    plugin::{DEFAULT_SCHEDULER, Mode, PluginSpec, RESOURCE, World},
};
use sampan_replica::{ReplicaConfig, ReplicaHandle};
use sampan_sandbox::PluginEngine;
use serde_json::{Value, json};
use std::{path::Path, sync::Arc, time::Duration};

pub(super) fn open(dir: &Path) -> ReplicaHandle {
    ReplicaHandle::open(&ReplicaConfig::first_member(dir, "test")).unwrap()
}

fn commit(replica: &ReplicaHandle, object: Object) {
    commit_write(replica, Write::new(object.key().unwrap(), Operation::Create(object)));
}

pub(super) fn commit_write(replica: &ReplicaHandle, write: Write) {
    let plans = vec![Plan::from(write)];
    replica.commit_blocking(plans).unwrap().remove(0).unwrap();
}

/// Installs a built-in plugin as active, and returns its digest.
pub(super) fn install(replica: &ReplicaHandle, name: &str, world: World, slot: &str) -> String {
    let bytes = sampan_builtin::component(sampan_builtin::PLUGINS, name).unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let digest = runtime.block_on(replica.put_blob(bytes.into())).unwrap();
    let spec = PluginSpec {
        world,
        digest: digest.clone(),
        slot: slot.to_owned(),
        mode: Mode::Active,
        ..PluginSpec::default()
    };
    let kind = kinds::of_resource(RESOURCE).unwrap();
    commit(replica, Object::new(kind, "", name).with_field("spec", &spec));
    digest
}

fn until(what: &str, holds: impl Fn() -> bool) {
    test_support::until!(holds(), within Duration::from_secs(60), every 5 ms, "it never came about: {what}");
}
