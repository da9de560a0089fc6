//! Small tools for any test. The crate `harness` has the tools that start processes.
pub mod generated;
pub mod manifests;
pub mod ports;
pub mod programs;
pub mod seeded;
pub mod skips;
pub mod waits;
