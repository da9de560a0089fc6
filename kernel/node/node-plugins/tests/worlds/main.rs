//! Tests the worlds of nodes with guests that misbehave.
#![allow(clippy::unwrap_used)] // A panic in a helper fails the test.

mod ingresses;
mod ipams;
mod networks;

use sampan_node_plugins::WORLDS;
use sampan_sandbox::{Compiler, PluginEngine};
use std::sync::{Arc, LazyLock};

static ENGINE: LazyLock<Arc<PluginEngine>> =
    LazyLock::new(|| PluginEngine::compiled_by(Compiler::default(), None, WORLDS).unwrap());

/// Returns a plugin of `plugins/testing`.
fn component(name: &str) -> Vec<u8> {
    sampan_builtin::component(test_plugins::HOSTILE, name).unwrap().to_vec()
}
