//! The cluster's DNS server over real loopback sockets, with test servers as its upstream servers.
#![allow(clippy::unwrap_used, clippy::expect_used)] // A panic here is the test failing.
mod cluster;
mod forwarding;
mod pods;
mod support;
mod tools;
