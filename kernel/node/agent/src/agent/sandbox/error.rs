//! Why a pod's sandbox could not be created.
use crate::{pod::ConfigError, pressure::UnderPressure, runtime};
use sampan_network::{ClaimError, NetworkError, interfaces};
use std::{io, path::PathBuf};

/// Why a sandbox was not created. The message is for users.
#[derive(Debug, thiserror::Error)]
pub enum SandboxError {
    #[error("hostNetwork needs root")]
    HostNetworkNeedsRoot,
    #[error("hostUsers: false needs root")]
    UserNamespaceNeedsRoot,
    #[error("{}: {}", .0.display(), .1)]
    Directory(PathBuf, io::Error),
    #[error("the pod's shim or keeper: {0}")]
    Connect(io::Error),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Pressure(#[from] UnderPressure),
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error(transparent)]
    Bandwidth(#[from] interfaces::InvalidBandwidth),
    #[error(transparent)]
    Address(#[from] ClaimError),
    #[error(transparent)]
    Interface(#[from] interfaces::InterfaceError),
    #[error(transparent)]
    Network(#[from] NetworkError),
    #[error(transparent)]
    Launch(#[from] runtime::LaunchError),
}
