//! Real TLS on the loopback: certificates that are replaced while connections are open, and rejected peers.
#![allow(clippy::unwrap_used, clippy::expect_used)] // A panic here is the test failing.
mod anonymous;
mod racing;
mod refusing;
mod renewal;
mod test_authority;
