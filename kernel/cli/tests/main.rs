//! Tests of the binary `sampan`. They are one program, so that they are linked once, and so that the next folder's tests
//! start while the last ones of a folder run.
#![allow(clippy::unwrap_used, clippy::expect_used)] // A panic here is the test failing.

mod authors;
mod commands;
mod kubernetes_api;
mod multi_node;
mod single_node;

/// Returns the version that the binary must report: the number, and the commit if it is built in a clone.
fn version() -> String {
    let commit = env!("SAMPAN_COMMIT").get(..8).map(|short| format!("+{short}"));
    format!("{}{}", env!("CARGO_PKG_VERSION"), commit.unwrap_or_default())
}
