//! Tests of control planes that run in the process of the test.
#![allow(clippy::unwrap_used, clippy::expect_used)] // A panic here is the test failing.

mod groups;
mod policies;
