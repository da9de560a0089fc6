//! Runs the simulator.
#![allow(clippy::unwrap_used, reason = "a panic in a test is the test failing")]
mod mutants;
mod seeds;
