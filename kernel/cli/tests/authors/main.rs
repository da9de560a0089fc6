//! Tests of plugin development: projects, plugins in several languages, and the tutorial, with real compilers.
#![allow(clippy::unwrap_used, clippy::expect_used)] // A panic here is the test failing.

mod bench;
mod cargo;
mod policies;
mod projects;
#[path = "../commands/test_server.rs"]
mod test_server;
mod tutorial;
