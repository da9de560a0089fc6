//! The commands that run a machine: `up`, `join`, `install`, `uninstall`, `doctor` and `cluster`. They start the server, the REST API and
//! the agent. Other commands reach a server's data directory through [`backup`] and [`renewal`].
pub mod cluster;
pub mod compile;
pub mod doctor;
pub mod in_container;
pub mod install;
pub mod maintenance;
mod pod_limits;
pub mod renewal;
mod systemd;
pub mod up;

pub use sampan_server::backup;
