//! The migrations of the cluster's state.
#![allow(dead_code)]
mod shared_hosts;
