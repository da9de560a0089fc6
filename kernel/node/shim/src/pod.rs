//! Starts a pod's shim: namespaces, socket, and the announcement of readiness. [`server`](crate::server) does the rest.
//!
//! Keeps the invariant N2 of `docs/internals/node.md`.
#![allow(unsafe_code)] // A shim closes the descriptors that it has inherited.
use crate::{
    container::PodContext,
    device,
    error::{ErrorContext, SetupError},
    files, inherited,
    linked_program::LinkedProgram,
    net, process,
    protocol::{PodSpec, ShimInfo},
    rootfs,
    server::ShimServer,
    sys,
    user_namespace::UserNamespace,
};
use rustix::{
    fd::OwnedFd,
    fs::{CWD, Mode, OFlags, openat},
    mount::{MountPropagationFlags, mount_change},
    process::{chdir, getpid, set_child_subreaper, setsid, umask},
    stdio::{dup2_stdin, dup2_stdout, stdin},
    system::sethostname,
    thread::{LinkNameSpaceType, move_into_link_name_space},
};
use std::{
    fs,
    io::{self, Write},
    os::unix::net::UnixListener,
    path::{Path, PathBuf},
    process::ExitCode,
};

/// Protects the shim when the node is out of memory, since its pod ends with it.
const OOM_SCORE_ADJ: &str = "-998";

/// Prefixes of the kernel parameters that a pod may set. All of them belong to its namespaces.
pub const SYSCTLS: [&str; 5] = ["net.", "kernel.shm", "kernel.msg", "kernel.sem", "fs.mqueue."];

/// Runs the shim of the pod in `dir` until it is shut down. Prints one line on stdout: [`ShimInfo`], or `{"error":
/// "…"}` if the shim cannot start.
///
/// # Safety
/// The process must have one thread, because the shim forks, and nothing in it may own a descriptor above 2.
pub unsafe fn run(dir: &Path) -> ExitCode {
    // SAFETY: the caller guarantees the same.
    unsafe { run_with(dir, None) }
}

/// # Safety
/// As for [`run`].
pub(crate) unsafe fn run_with(dir: &Path, linked: Option<LinkedProgram>) -> ExitCode {
    // SAFETY: the caller guarantees that nothing owns a descriptor above 2.
    let detached = unsafe { detach(dir) };
    let server = match detached.and_then(|(dir, pod)| begin(dir, pod, linked)) {
        Ok(server) => server,
        Err(error) => {
            println!("{}", serde_json::json!({"error": error.to_string()}));
            return ExitCode::FAILURE;
        }
    };

    match server.serve() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            crate::log!("the shim of {} has failed: {error}", dir.display());
            ExitCode::FAILURE
        }
    }
}

/// Makes this process independent of its parent. Returns the absolute directory, and its `pod.json`.
///
/// # Errors
/// If the file cannot be read, or the directory has a shim.
///
/// # Safety
/// Nothing in the process may own a descriptor above 2: all of them are closed.
pub unsafe fn detach(dir: &Path) -> Result<(PathBuf, PodSpec), SetupError> {
    let dir = dir
        .canonicalize()
        .doing(|| format!("cannot open the pod's directory {}", dir.display()))?;
    let spec = dir.join("pod.json");
    let pod: Option<PodSpec> = files::read_json(&spec).doing(|| format!("cannot read {}", spec.display()))?;
    let pod = pod.ok_or_else(|| SetupError(format!("there is no {}", spec.display())))?;
    refuse_second(&dir)?;

    // SAFETY: the caller guarantees that they have no owner; the parent process has leaked them.
    let _ = unsafe { sys::close_from(3) };
    let _ = setsid();
    inherited::reset_for_pod();
    set_child_subreaper(Some(getpid())).doing(|| "cannot become the subreaper of the pod's processes".to_owned())?;
    if pod.namespaces {
        let _ = fs::write("/proc/self/oom_score_adj", OOM_SCORE_ADJ);
    }
    Ok((dir, pod))
}

fn begin(dir: PathBuf, pod: PodSpec, linked: Option<LinkedProgram>) -> Result<ShimServer, SetupError> {
    let node_mounts = pod.namespaces.then(|| fs::File::open("/proc/self/ns/mnt")).transpose();
    let node_mounts = node_mounts.doing(|| "cannot open the node's mount namespace".to_owned())?;
    let mut users = None;
    if pod.namespaces {
        users = enter_namespaces(&pod)?;
        device::make_shared_memory_dir(&dir)?;
    }

    let (listener, signals) = open_inputs(&dir)?;
    let context = PodContext::new(dir.clone(), pod, linked, node_mounts.map(Into::into), users);
    let server = ShimServer::new(context, listener, signals).doing(|| "cannot wait for events".to_owned())?;
    announce(&dir)?;
    Ok(server)
}

/// Returns the listener of `shim.sock`, and a descriptor for the signals of this process.
///
/// # Errors
/// If either cannot be created.
pub fn open_inputs(dir: &Path) -> Result<(UnixListener, OwnedFd), SetupError> {
    // The path of the socket may be longer than a socket address allows, so it is bound by its relative name.
    chdir(dir).doing(|| format!("cannot change to {}", dir.display()))?;
    let listener = listen()?;
    chdir("/").doing(|| "cannot change to /".to_owned())?;
    let signals = sys::signal_fd(&[libc::SIGCHLD, libc::SIGTERM, libc::SIGINT, libc::SIGHUP]);
    let signals = signals.doing(|| "cannot wait for signals".to_owned())?;
    Ok((listener, signals))
}

fn refuse_second(dir: &Path) -> Result<(), SetupError> {
    match files::read_json::<ShimInfo>(&dir.join("shim.json")) {
        Ok(Some(other)) if other.is_alive() => Err(SetupError(format!(
            "the pod in {} already has a shim: process {}",
            dir.display(),
            other.pid
        ))),
        _ => Ok(()),
    }
}

/// Creates the pod's namespaces. Mounts become slaves of the node's: mounts made here stay here, and unmounting on the
/// node also takes effect here.
fn enter_namespaces(pod: &PodSpec) -> Result<Option<UserNamespace>, SetupError> {
    let mut flags = libc::CLONE_NEWNS;
    for (shared, flag) in [
        (false, libc::CLONE_NEWUTS),
        (pod.host_network || pod.network_on_stdin, libc::CLONE_NEWNET),
        (pod.host_ipc, libc::CLONE_NEWIPC),
    ] {
        if !shared && pod.user_namespace.is_none() {
            flags |= flag;
        }
    }
    sys::unshare(flags).doing(|| "cannot make the pod's namespaces".to_owned())?;
    let propagation = MountPropagationFlags::DOWNSTREAM | MountPropagationFlags::REC;
    mount_change("/", propagation).doing(|| "cannot separate the pod's mounts".to_owned())?;
    let Some(spec) = &pod.user_namespace else {
        return configure_namespaces(pod).map(|()| None);
    };
    let users = UserNamespace::create(spec, || configure_namespaces(pod))?;
    for (volume, layers) in &spec.images {
        rootfs::cover_image(volume, layers, &users)?;
    }
    Ok(Some(users))
}

/// Sets up the caller's network, host name and sysctls.
fn configure_namespaces(pod: &PodSpec) -> Result<(), SetupError> {
    if pod.network_on_stdin {
        let entered = move_into_link_name_space(stdin(), Some(LinkNameSpaceType::Network));
        entered.doing(|| "cannot enter the pod's network namespace".to_owned())?;
    } else if !pod.host_network {
        net::loopback_up().doing(|| "cannot bring up the pod's loopback interface".to_owned())?;
    }

    if !pod.hostname.is_empty() {
        let set = sethostname(pod.hostname.as_bytes());
        set.doing(|| format!("cannot set the host name \"{}\"", pod.hostname))?;
    }

    if !pod.host_network {
        // As with Docker, containers may bind low ports without privileges, since the pod has all ports to itself.
        let _ = fs::write("/proc/sys/net/ipv4/ip_unprivileged_port_start", "0");
        // As with containerd, every group may send pings without CAP_NET_RAW.
        let groups = pod
            .user_namespace
            .as_ref()
            .map_or(1 << 31, |users| users.count.min(1 << 31));
        let _ = fs::write("/proc/sys/net/ipv4/ping_group_range", format!("0 {}", groups - 1));
    }

    for (name, value) in &pod.sysctls {
        let ours = SYSCTLS.iter().any(|prefix| name.starts_with(prefix))
            && !name.contains(['/', '\0'])
            && !name.contains("..");
        let of_node = if name.starts_with("net.") {
            pod.host_network
        } else {
            pod.host_ipc
        };
        if !ours || of_node {
            return Err(SetupError(format!(
                "sysctl \"{name}\" is not allowed: it is not namespaced and would change the node"
            )));
        }

        let path = Path::new("/proc/sys").join(name.replace('.', "/"));
        fs::write(path, value).doing(|| format!("cannot set sysctl {name} to \"{value}\""))?;
    }

    Ok(())
}

fn listen() -> Result<UnixListener, SetupError> {
    const SOCKET: &str = "shim.sock";
    let before = umask(Mode::from_raw_mode(0o177));
    let listener = match fs::remove_file(SOCKET) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => UnixListener::bind(SOCKET),
    };
    umask(before);
    let listener = listener.doing(|| "cannot listen on shim.sock".to_owned())?;
    listener
        .set_nonblocking(true)
        .doing(|| "cannot listen on shim.sock".to_owned())?;
    Ok(listener)
}

/// Writes `shim.json`, prints its content, and closes stdout, for which the parent waits.
///
/// # Errors
/// If the file cannot be written.
pub fn announce(dir: &Path) -> Result<(), SetupError> {
    let pid = getpid().as_raw_nonzero().get();
    let start_ticks = process::start_ticks(pid).map_or(0, |(ticks, _)| ticks);
    let info = ShimInfo {
        pid,
        start_ticks,
        boot: process::boot_id(),
    };
    files::write_json(&dir.join("shim.json"), &info, false)
        .doing(|| format!("cannot write {}/shim.json", dir.display()))?;
    // The parent may be gone.
    let _ = writeln!(io::stdout(), "{}", serde_json::json!(info));
    let nothing = openat(CWD, "/dev/null", OFlags::RDWR | OFlags::CLOEXEC, Mode::empty());
    let nothing = nothing.doing(|| "cannot open /dev/null".to_owned())?;
    dup2_stdin(&nothing)
        .and_then(|()| dup2_stdout(&nothing))
        .doing(|| "cannot close stdout".to_owned())
}
