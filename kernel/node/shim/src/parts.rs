//! The parts of the shim on which the crate `sampan-keeper` builds. A keeper is the shim of many pods.
pub use crate::{
    cgroup::{Cgroup, Hierarchy},
    container::{Container, Stdio, check_name},
    error::{ErrorContext, SetupError},
    privileges::{capability_mask, limit_bounding_set, switch_user},
    server::peer::{Peer, parse_call},
    sys::{
        Forked, ThreadIdAddress, clone_with, ended_child, exit_now, ignore_broken_pipes, next_signal,
        replace_environment, reset_signals,
    },
    title::Title,
};
