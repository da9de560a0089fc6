//! The node agent: pods, runtimes, volumes, logs.
//!
//! The crate `sampan-pod-lifecycle` evaluates pod specs, and its [`reconcile`] decides what to do. The modules of this
//! crate do the I/O: `agent` keeps the table of pods and runs the actions, `node` is the state that all parts share,
//! `runtime` calls the pods' shims, `images` provides images, `probing` runs probes and
//! lifecycle hooks, `control` registers the node and sends its heartbeats, `eviction` frees scarce resources, and `serve`
//! answers requests for logs and images. The network of pods is in the crate `sampan-network`, and their
//! PersistentVolumes are in `sampan-storage`.
//!
//! Invariants:
//! - a pod's directory is created before anything else of the pod and removed last, so that after a crash everything
//!   that is left of the pod is found by it;
//! - a running action is recorded, and not started again before it has reported;
//! - no workload ends because the agent ends.
mod agent;
pub mod apparmor;
mod clock;
mod compiled_images;
mod config;
mod control;
mod eviction;
mod image_peers;
mod images;
mod logs;
mod metrics;
mod node;
mod pinned_code;
mod probing;
mod runtime;
mod serve;
mod settings;

use sampan_pod_lifecycle::{host, pod};

pub use agent::{Agent, RemovalError, Simulation, StartError, StoppedNode, last_pod_range, remove_node};
pub use config::{AgentConfig, Registration, sweep_network};
pub use control::{UNREACHABLE_ADVICE, known_servers};
pub use host::boot_id;
pub use pod::{
    resource_config,
    sysctls::{NotNamespaced, SysctlPattern},
};
pub use sampan_pod_lifecycle::{pressure, reconcile, shutdown::ShutdownPeriods};
pub use sampan_shim::{ControllerState, IDS_PER_POD, cgroup_controllers, delegate_cgroups};
pub use settings::{IdCount, InvalidIdCount, PodSettings, RegistrySettings};
