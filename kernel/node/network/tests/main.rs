//! Tests of a node's network through the crate's public interface.
#![allow(clippy::unwrap_used, clippy::expect_used)] // A panic here is the test failing.
mod datapath;
mod dns;
mod ingress;
