//! Tests plugins through the crate's public interface.
#![allow(clippy::unwrap_used)] // A panic in a helper fails the test.

mod answers;
mod apart;
mod controllers;
mod hostile;
mod loading;
mod schedulers;

use sampan_api::plugin::World;
use sampan_sandbox::{Limits, Loaded, PluginEngine, scheduler};
use serde_json::Value;
use std::sync::{Arc, LazyLock};

/// Without a cache, each load of a plugin would compile it again.
static ENGINE: LazyLock<Arc<PluginEngine>> =
    LazyLock::new(|| PluginEngine::new(Some(harness::paths::cache().join("wasm"))).unwrap());
static SCHEDULER: LazyLock<Vec<u8>> = LazyLock::new(|| component("hostile-scheduler"));
static CONTROLLER: LazyLock<Vec<u8>> = LazyLock::new(|| component("hostile-controller-01"));

/// Returns a plugin of `plugins/testing`.
fn component(name: &str) -> Vec<u8> {
    sampan_builtin::component(test_plugins::HOSTILE, name).unwrap().to_vec()
}

/// Loads a scheduler with this behaviour. Its limits are small, so that hostile ones reach them soon, but a busy
/// machine must not exceed the deadline by itself.
fn scheduler(behaviour: &str) -> Loaded {
    let limits = Limits {
        memory: 64 << 20,
        ..ENGINE.limits(World::Scheduler)
    };
    ENGINE
        .load(
            World::Scheduler,
            &SCHEDULER,
            &Value::String(behaviour.to_owned()),
            limits,
        )
        .unwrap()
}

/// Returns pods of one class with these numbers.
fn pods(ids: std::ops::Range<u32>) -> Vec<scheduler::Pod> {
    let pod = |id| scheduler::Pod {
        id,
        class: 1,
        pinned: 0,
    };
    ids.map(pod).collect()
}
