//! Tests the worlds of nodes with guests that misbehave.
#![allow(clippy::unwrap_used)] // A panic in a helper fails the test.

#[path = "../../../../core/sandbox/tests/support/mod.rs"]
mod support;

mod ingresses;
mod ipams;
mod networks;

use sampan_node_plugins::WORLDS;
use sampan_sandbox::{Compiler, PluginEngine};
use std::sync::{Arc, LazyLock};

static ENGINE: LazyLock<Arc<PluginEngine>> =
    LazyLock::new(|| PluginEngine::compiled_by(Compiler::default(), None, WORLDS).unwrap());
