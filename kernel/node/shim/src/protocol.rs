//! Protocol between agent and shim, and the formats of the shim's files.
mod hooks;
mod session;

pub use hooks::{Hook, HookStage, Hooks};
pub use session::{AttachSession, Descriptor, ExecSession, Opened, SessionRequest, WindowSize};

use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, path::PathBuf};

/// Longest line that either side accepts, in bytes.
pub const MAX_LINE: usize = 4 << 20;

/// Bytes of a command's output that are kept. The rest is read and dropped.
pub const MAX_EXEC_OUTPUT: usize = 10 << 10;

/// Most layers of a root filesystem: the options of their mount must fit into one memory page.
pub const MAX_LAYERS: usize = 200;

/// Directory in `DIR` at which the shim mounts the pod's shared memory: the source for bind mounts at `/dev/shm`.
pub const SHARED_MEMORY_DIR: &str = "dev.shm";

/// The exit code of a container that could not be started.
pub const START_ERROR_CODE: i32 = 128;

/// Default number of the users, and of the groups, in a user namespace. Other numbers are multiples of it.
pub const IDS_PER_POD: u32 = 1 << 16;

/// Content of `DIR/pod.json`: the configuration of a pod's shim.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct PodSpec {
    /// The pod's host name, set in its UTS namespace. Empty: the node's.
    pub hostname: String,
    /// Create namespaces, which needs root. Otherwise only [`Rootfs::Host`] can be started.
    pub namespaces: bool,
    /// Use the node's network namespace.
    pub host_network: bool,
    /// The shim's stdin is a handle of the pod's network namespace. Otherwise the shim creates one.
    pub network_on_stdin: bool,
    /// Use the node's IPC namespace.
    pub host_ipc: bool,
    /// Containers use the node's process namespace.
    pub host_pid: bool,
    /// Containers share one process namespace. Otherwise each has its own.
    pub share_processes: bool,
    /// None: the pod has the node's users. With it the shim creates the network namespace, and shares none with the node.
    pub user_namespace: Option<UserNamespaceSpec>,
    /// The pod's cgroup below the mount of each controller, such as `sampan/<uid>`; containers get `<cgroup>/<name>`.
    /// None: no cgroups, and limits are an error.
    pub cgroup: Option<String>,
    /// Most processes and threads of all containers together. It needs `cgroup`.
    pub max_pids: Option<u32>,
    /// Namespaced kernel parameters (`net.*`, `kernel.shm*`, `kernel.msg*`, `kernel.sem`, `fs.mqueue.*`).
    pub sysctls: BTreeMap<String, String>,
    /// Time between the stop signals and the kill when the shim gets SIGTERM, in milliseconds.
    pub grace_period: u64,
}

/// The user namespace of a pod.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct UserNamespaceSpec {
    /// The first of the node's ids that the pod has, for users and groups alike.
    pub first_id: u32,
    /// The number of these ids.
    pub count: u32,
    /// The layers of each volume that is a read-only overlay, by its path.
    pub images: BTreeMap<PathBuf, Vec<PathBuf>>,
}

/// A container to start.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ContainerSpec {
    /// Unique in the pod: a DNS label. A container of this name that has exited is replaced.
    pub name: String,
    /// Number of the restart, 0 for the first start; returned in the state.
    pub attempt: u32,
    /// Root filesystem.
    pub rootfs: Rootfs,
    /// The program, looked up in the container's `PATH` if it has no slash, and its arguments.
    pub args: Vec<String>,
    /// Environment as `NAME=value`. Nothing is added or inherited.
    pub env: Vec<String>,
    /// Keep the input open for attached clients. Otherwise it is empty.
    pub stdin: bool,
    /// Close the input after the first client that has used it.
    pub stdin_once: bool,
    /// Run the program on a terminal.
    pub tty: bool,
    /// Working directory, created if missing. None: `/`.
    pub cwd: Option<String>,
    /// User and groups of the process.
    pub user: User,
    /// Capabilities (`CAP_…`) that root, or a program with file capabilities, may have.
    pub capabilities: Vec<String>,
    /// Provide all devices, and leave the cgroups, `/sys` and `/proc` unmasked and writable.
    pub privileged: bool,
    /// Mask nothing in `/proc` and `/sys`, and leave `/proc` writable. It needs a user namespace.
    pub unmasked: bool,
    /// Mount `/` read-only.
    pub readonly_rootfs: bool,
    /// Prevent setuid programs from gaining privileges.
    pub no_new_privileges: bool,
    /// Run without the default system call filter.
    pub unconfined: bool,
    /// A filter in place of the default one, for [`Rootfs::Overlay`]. It needs [`Request::StartWithProfile`].
    pub seccomp_profile: Option<SeccompProgram>,
    /// A loaded AppArmor profile for the program and for commands in the container. None: the shim's own.
    pub apparmor_profile: Option<String>,
    /// The signal that the container gets when the shim gets SIGTERM. None: SIGTERM.
    pub stop_signal: Option<i32>,
    /// The container gets that signal after all containers with a lower number have ended.
    pub stop_order: u32,
    /// Mounts besides `/proc`, `/sys` and `/dev`, in this order.
    pub mounts: Vec<Mount>,
    /// Devices of the node besides those that every container has.
    pub devices: Vec<Device>,
    /// The hooks of its devices, for [`Rootfs::Overlay`].
    pub hooks: Option<Hooks>,
    /// The image's `VOLUME`s by their path in the container, each with a directory of the node that the shim may create
    /// for it. They stay writable in a read-only root, and all other mounts cover them.
    pub image_volumes: BTreeMap<String, PathBuf>,
    /// `oom_score_adj`, from -1000 (killed last when the node is out of memory) to 1000.
    pub oom_score_adj: i32,
    /// Limits that the container's cgroup enforces.
    pub limits: Limits,
    /// Log for stdout and stderr, in the CRI format. None: output is discarded.
    pub log: Option<Log>,
    /// Resource limits by name, such as `nofile`: (soft, hard).
    pub rlimits: BTreeMap<String, (u64, u64)>,
    /// Size of `/dev/shm` in bytes, unless `mounts` has it; 0: 64 MiB.
    pub shm_size: u64,
    /// Where the message of the container's state comes from when it has ended. None: it is empty.
    pub termination_message: Option<TerminationMessage>,
}

/// A compiled seccomp profile.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SeccompProgram {
    /// The fields of each `struct sock_filter`.
    pub steps: Vec<(u16, u8, u8, u32)>,
    /// `SECCOMP_FILTER_FLAG_…`
    pub flags: u32,
}

/// Source of the message with which a container ends.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct TerminationMessage {
    /// File of the node, which a mount shows to the container. Its last 4 KiB are the message.
    pub path: PathBuf,
    /// If the container has failed and the file is empty, the end of its output is the message.
    pub fallback_to_logs: bool,
}

/// Root filesystem of a container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Rootfs {
    /// The node's root filesystem and process namespace, with the pod's network: for Sampan's own programs, such as the
    /// Wasm runner. Mounts cover files of the node.
    #[default]
    Host,
    /// An overlay, mounted only in the container's mount namespace, so that it disappears with the container.
    Overlay {
        /// Read-only layers, topmost first; at most [`MAX_LAYERS`].
        lower: Vec<PathBuf>,
        /// Writable layer, created if missing. It is never synced, and useless after a crash of the node.
        upper: PathBuf,
        /// Working directory of overlayfs, created if missing, on the same filesystem as `upper`.
        work: PathBuf,
    },
}

/// User and groups by number. The agent resolves names, since it knows the image.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct User {
    /// User id.
    pub uid: u32,
    /// Group id.
    pub gid: u32,
    /// Supplementary groups.
    pub additional_gids: Vec<u32>,
}

/// A mount in a container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Mount {
    /// Absolute path in the container, created if missing, and resolved within the container's root.
    pub target: String,
    /// Source of the mount.
    pub source: MountSource,
    /// Mount read-only.
    #[serde(default)]
    pub readonly: bool,
    /// Leave the mounts below the source out of `readonly`.
    #[serde(default)]
    pub writable_submounts: bool,
    /// Directory above the source of a bind mount, in which containers may write. No link in it leads outside. None:
    /// the source is a plain path of the node.
    #[serde(default)]
    pub within: Option<PathBuf>,
    /// Which later mounts below a bind mount are passed on.
    #[serde(default)]
    pub propagation: Propagation,
}

/// Direction in which mounts and unmounts below a bind mount are passed on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Propagation {
    /// In neither direction.
    Private,
    /// From the node to the container, if the source is on a shared mount.
    #[default]
    FromNode,
    /// In both directions. The container must be privileged, and the source on a shared mount of the node.
    Both,
}

/// A device of the node in a container, with the owner and mode that it has on the node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Device {
    /// A block or character device of the node, or a link to one.
    pub source: PathBuf,
    /// Absolute path in the container.
    pub target: String,
    /// A container that is not privileged cannot open the device for writing.
    pub readonly: bool,
}

/// Source of a mount.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum MountSource {
    /// A directory or file of the node, with all mounts below it.
    Bind(PathBuf),
    /// Memory.
    Tmpfs {
        /// Size in bytes; 0: the kernel's default.
        #[serde(default)]
        size: u64,
    },
}

/// Limits of a container's cgroup. None: no limit.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Limits {
    /// CPU time per `cpu_period`, in microseconds.
    pub cpu_quota: Option<u64>,
    /// Period in microseconds. None: 100,000.
    pub cpu_period: Option<u64>,
    /// Relative weight under CPU contention: 2 to 262144, where 1024 stands for one core.
    pub cpu_shares: Option<u64>,
    /// Memory in bytes.
    pub memory: Option<u64>,
    /// Swap in bytes, with version 2. Otherwise a container has none if its memory is limited.
    pub swap: Option<u64>,
    /// The CPUs and memory nodes that it may use.
    pub cpuset: Option<Cpuset>,
    /// Number of processes and threads.
    pub pids: Option<u64>,
    /// Bytes of huge pages, by the size of a page.
    pub huge_pages: BTreeMap<u64, u64>,
}

/// The CPUs and memory nodes of a cgroup, as lists such as `0-3,8`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cpuset {
    /// The CPUs.
    pub cpus: String,
    /// The NUMA nodes.
    pub mems: String,
}

/// Log files of a container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Log {
    /// The newest file; older ones are `<path>.YYYYMMDD-HHMMSS`.
    pub path: PathBuf,
    /// Size in bytes at which a file is rotated; 0: 10 MiB.
    #[serde(default)]
    pub max_size: u64,
    /// Number of files kept, including the newest; 0: 5.
    #[serde(default)]
    pub max_files: u32,
}

/// A request with a number that its reply repeats.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Call {
    /// Any number.
    pub id: u64,
    /// The request, as in `{"id":1,"request":"state"}` or `{"id":2,"request":{"remove":{"container":"web"}}}`.
    pub request: Request,
}

/// Requests to a shim. A shim answers a request that it does not know with [`ErrorKind::Unsupported`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub enum Request {
    /// Start a container; answered by [`Reply::Started`] once its program runs.
    Start(Box<ContainerSpec>),
    /// Start an ephemeral container, as [`Request::Start`]. A shim without sessions refuses it.
    StartEphemeral {
        /// The container.
        spec: Box<ContainerSpec>,
        /// The running container whose process namespace it joins.
        target: Option<String>,
    },
    /// Start a container that has a seccomp profile. A shim that would ignore the profile refuses it.
    StartWithProfile {
        /// The container.
        spec: Box<ContainerSpec>,
        /// As for [`Request::StartEphemeral`].
        target: Option<String>,
    },
    /// Open or control the session of this connection. It is opened by [`Reply::Opened`].
    Session(SessionRequest),
    /// Send a signal to a container's first process. SIGKILL is sent to all of its processes.
    Signal {
        /// Name of the container.
        container: String,
        /// Linux signal number.
        signal: i32,
    },
    /// Return all containers; answered by [`Reply::State`].
    State,
    /// Run a command in a running container; answered by [`Reply::ExecSync`] once it has ended.
    ExecSync(ExecSync),
    /// Remove a container that has exited, with its directory in the pod's.
    Remove {
        /// Name of the container.
        container: String,
    },
    /// Send every change of state as an [`Event`] from now on; answered by [`Reply::State`] with the current state.
    Watch,
    /// Kill all containers, remove the cgroups, answer, and exit.
    Shutdown,
}

/// A command to run in a container, as its user and within its limits, like CRI's call of this name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ExecSync {
    /// Name of the container.
    pub container: String,
    /// The program, looked up in the container's `PATH` if it has no slash, and its arguments.
    pub args: Vec<String>,
    /// Timeout in milliseconds, after which the command is killed.
    pub timeout: u64,
}

/// A message from the shim.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Message {
    /// The answer to a call.
    Reply {
        /// Number of the call; 0 if the call could not be parsed.
        id: u64,
        /// `{"ok": …}` or `{"error": {"kind": …, "message": …}}`.
        result: Outcome,
    },
    /// A change of state, for clients that have sent `watch`.
    Event(Event),
}

/// Result of a call.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Outcome {
    /// It succeeded.
    Ok(Reply),
    /// It failed.
    Error(ShimError),
}

/// Result of a successful call.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Reply {
    /// The call succeeded and returns nothing.
    Done,
    /// The container's program runs.
    Started {
        /// State of the container.
        state: ContainerState,
        /// What was left out because it is unavailable, such as a cgroup controller that this host lacks.
        warnings: Vec<String>,
    },
    /// All containers.
    State {
        /// Sorted by name.
        containers: Vec<ContainerState>,
    },
    /// A command in a container has ended.
    ExecSync(ExecResult),
    /// A session is open.
    Opened(Opened),
}

/// Result of a command in a container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ExecResult {
    /// Exit code; 128 + signal if a signal ended the command.
    pub exit_code: i32,
    /// Whether it was killed after its timeout.
    pub timed_out: bool,
    /// The first [`MAX_EXEC_OUTPUT`] bytes of its stdout and stderr.
    pub output: String,
}

/// A change of a container's state.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub enum Event {
    /// A container's program runs.
    Started(ContainerState),
    /// A container has ended. Its log is complete, and `exit.json` is written.
    Exited(ContainerState),
    /// The process of this connection's session has ended with this exit code; 128 + signal if a signal ended it.
    SessionEnded(i32),
}

/// State of a container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ContainerState {
    /// Name in its spec.
    pub name: String,
    /// Number of the restart, from its spec.
    pub attempt: u32,
    /// Phase of its life cycle.
    pub phase: Phase,
    /// Pid of its first process in the node's pid namespace; 0 if it never had one.
    pub pid: i32,
    /// Time of the start, as Unix time in nanoseconds.
    pub started_at: Option<u64>,
    /// Time of the end, as Unix time in nanoseconds.
    pub finished_at: Option<u64>,
    /// Exit code; 128 + signal if a signal ended the container.
    pub exit_code: Option<i32>,
    /// The signal that ended it.
    pub signal: Option<i32>,
    /// Reason why it ended.
    pub reason: Option<Reason>,
    /// Why it could not be started, or its termination message. Possibly empty.
    pub message: String,
    /// Whether the shim stopped it because of SIGTERM. Its exit code then does not say that its work is done.
    #[serde(default)]
    pub interrupted: bool,
    /// Bytes that were lost at the end of its log, which could not be written.
    #[serde(default)]
    pub lost_output: u64,
}

/// Phase of a container's life cycle.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Phase {
    /// It is being set up.
    #[default]
    Created,
    /// Its program runs.
    Running,
    /// It has ended, or failed to start.
    Exited,
}

/// Why a container ended, in Kubernetes' terms.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reason {
    /// It ended with exit code 0.
    Completed,
    /// It ended with another exit code, or by a signal.
    Error,
    /// The kernel killed it or one of its processes for lack of memory.
    #[serde(rename = "OOMKilled")]
    OomKilled,
    /// It could not be started.
    StartError,
}

impl Reason {
    /// Returns the reason as it appears in a pod's status.
    pub fn as_str(self) -> &'static str {
        match self {
            Reason::Completed => "Completed",
            Reason::Error => "Error",
            Reason::OomKilled => "OOMKilled",
            Reason::StartError => "StartError",
        }
    }
}

/// Why a call failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct ShimError {
    /// Kind of the error, for programs.
    pub kind: ErrorKind,
    /// Message for the user.
    pub message: String,
}

/// Kind of an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum ErrorKind {
    /// No such container.
    NotFound,
    /// A container of this name has not exited, or has not been removed.
    Conflict,
    /// The request is invalid.
    Invalid,
    /// This shim does not support the request.
    Unsupported,
    /// The container could not be started. It is kept as exited with [`Reason::StartError`].
    StartFailed,
    /// A system call failed.
    System,
}

impl ShimError {
    /// Creates an error.
    pub fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        ShimError {
            kind,
            message: message.into(),
        }
    }
}

/// Content of `DIR/shim.json`, and the line that a shim prints once it accepts connections: its pid, and its start time
/// to tell it from later processes with the same pid.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ShimInfo {
    /// Pid of the shim. Its namespaces are in `/proc/<pid>/ns/*`.
    pub pid: i32,
    /// Start time in clock ticks since boot: the 22nd field of `/proc/<pid>/stat`.
    pub start_ticks: u64,
    /// Boot id to which the ticks refer. Empty if it was not recorded.
    #[serde(default)]
    pub boot: String,
}

impl ShimInfo {
    /// Returns whether this shim still runs and is not a zombie. The boot id matters because nodes boot alike: after a
    /// reboot another process may have the same pid and even the same ticks.
    pub fn is_alive(&self) -> bool {
        if !self.boot.is_empty() && self.boot != crate::process::boot_id() {
            return false;
        }
        crate::process::start_ticks(self.pid).is_some_and(|(ticks, alive)| alive && ticks == self.start_ticks)
    }
}
