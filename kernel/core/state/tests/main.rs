//! Tests of the state machine and of groups of replicas, through the crate's public interface.
#![allow(clippy::unwrap_used, reason = "a panic in a test is the test failing")]
mod group;
mod rules;
