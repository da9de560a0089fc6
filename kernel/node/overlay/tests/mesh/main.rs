//! Tests overlays with network namespaces on a bridge, and real devices, sockets and certificates. They need root.
#![allow(clippy::unwrap_used, clippy::expect_used)] // A panic fails the test.
mod forwarding;
mod hostile;
mod moving;
mod stage;
mod traffic;
mod translating;
