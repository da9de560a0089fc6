//! Tests the worlds of nodes with guests that misbehave.
#![allow(clippy::unwrap_used)] // A panic in a helper fails the test.

mod ingresses;
mod ipams;
mod networks;

use sampan_node_plugins::WORLDS;
use sampan_sandbox::{Compiler, PluginEngine};
use std::sync::{Arc, LazyLock};

/// Without a cache, each load of a plugin would compile it again.
static ENGINE: LazyLock<Arc<PluginEngine>> = LazyLock::new(|| {
    let cache = harness::paths::cache().join("wasm");
    PluginEngine::compiled_by(Compiler::default(), Some(cache), WORLDS).unwrap()
});

/// Returns a plugin of `plugins/testing`.
fn component(name: &str) -> Vec<u8> {
    sampan_builtin::component(test_plugins::HOSTILE, name).unwrap().to_vec()
}
