//! Mounts the share of a remote volume: by the kernel's NFS client, or by a FUSE program that the driver was granted.
use super::{drivers::Staging, mount_flags::mount_flags, nfs_options};
use rustix::{
    io::Errno,
    mount::{self, MountFlags},
    process::{Pid, Signal, kill_process_group},
};
use sampan_api::plugin::mounts;
use sampan_node_plugins::storage::{Fuse, Nfs, Share};
use sampan_shim::RuntimeCgroup;
use std::{
    ffi::CString,
    fs::File,
    io::{self, Read},
    net::ToSocketAddrs,
    os::unix::{fs::OpenOptionsExt, process::CommandExt},
    path::Path,
    process::{Command, Stdio},
    time::{Duration, Instant},
};

/// The environment variable with the volume's name, by which FUSE daemons are also recognized.
pub const FUSE_VARIABLE: &str = "SAMPAN_VOLUME";

const PROGRAM_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(5);
const MAX_MESSAGE_BYTES: u64 = 500;

/// Blocks. A FUSE program runs in `cgroup`, and writes its messages to `log`.
pub fn mount(staging: &Staging, volume: &str, at: &Path, log: &Path, cgroup: &RuntimeCgroup) -> io::Result<()> {
    let flags = mount_flags(&staging.plan.mount_flags);
    match &staging.plan.share {
        Some(Share::Nfs(nfs)) => mount_nfs(nfs, at, flags),
        Some(Share::Fuse(fuse)) => {
            run_program(fuse, staging, volume, at, log, cgroup)?;
            let remounted = mount::mount_remount(at, flags | MountFlags::BIND, "");
            remounted.map_err(|error| io::Error::other(format!("{} has mounted nothing: {error}", fuse.program)))
        }
        None => Err(io::Error::other("the plan has no share")),
    }
}

/// The kernel resolves no names, and takes the server's address as an option: see nfs(5).
fn mount_nfs(nfs: &Nfs, at: &Path, flags: MountFlags) -> io::Result<()> {
    let host = nfs.server.trim_matches(['[', ']']);
    let source = format!("{}:{}", nfs.server, nfs.path);
    let failed = |why: &dyn std::fmt::Display| io::Error::other(format!("cannot mount {source} by NFS: {why}"));
    let options = nfs_options::for_kernel(&nfs.options, flags);
    let mut addresses = (host, 0).to_socket_addrs().map_err(|error| failed(&error))?;
    let address = addresses.find(|address| options.is_ipv6.is_none_or(|is_ipv6| address.is_ipv6() == is_ipv6));
    let address = address.ok_or_else(|| failed(&"the server has no address"))?;
    let mut first_error = None;
    for attempt in &options.attempts {
        let text = CString::new(format!("{attempt},addr={}", address.ip()))?;
        match mount::mount(&source, at, "nfs", options.flags, text.as_c_str()) {
            Ok(()) => return Ok(()),
            Err(Errno::PROTONOSUPPORT) => {}
            // A server may have an export only in version 3.
            Err(error @ (Errno::NOENT | Errno::PERM | Errno::ACCESS | Errno::INVAL)) => {
                first_error.get_or_insert(error);
            }
            Err(error) => return Err(failed(&first_error.unwrap_or(error))),
        }
    }
    Err(failed(&first_error.unwrap_or(Errno::PROTONOSUPPORT)))
}

/// The daemon that the program leaves is in no way tied to the agent, and ends with its last mount.
fn run_program(
    fuse: &Fuse,
    staging: &Staging,
    volume: &str,
    at: &Path,
    log: &Path,
    cgroup: &RuntimeCgroup,
) -> io::Result<()> {
    let failed = |why: String| io::Error::other(format!("cannot mount {} with {}: {why}", fuse.source, fuse.program));
    let command = mounts::fuse_command(&staging.grants, &fuse.program);
    let (path, arguments) = command.ok_or_else(|| failed("the program was not granted".to_owned()))?;

    let mut options = File::options();
    let output = options.write(true).create(true).truncate(true).mode(0o600).open(log)?;
    let mut command = Command::new(path);
    if let Err(error) = cgroup.add_at_spawn(&mut command) {
        tracing::warn!(volume, %error, "the FUSE daemon ends with the agent's unit, unless KillMode=process");
    }

    let mut child = command
        .arg(&fuse.source)
        .arg(at)
        .args(arguments)
        .env_clear()
        .env("PATH", "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin")
        .env(FUSE_VARIABLE, volume)
        .env("SAMPAN_EPOCH", staging.epoch.to_string())
        .env("SAMPAN_TOKEN", &staging.token)
        .stdin(Stdio::null())
        .stdout(output.try_clone()?)
        .stderr(output)
        .process_group(0)
        .spawn()
        .map_err(|error| failed(format!("{path}: {error}; install it on the node")))?;

    let deadline = Instant::now() + PROGRAM_TIMEOUT;
    let outcome = loop {
        match child.try_wait()? {
            Some(status) if status.success() => return Ok(()),
            Some(status) => break status.to_string(),
            None if Instant::now() < deadline => std::thread::sleep(POLL_INTERVAL),
            None => {
                kill_process_group(Pid::from_child(&child), Signal::KILL)?;
                child.wait()?;
                break format!("it did not exit within {} s", PROGRAM_TIMEOUT.as_secs());
            }
        }
    };

    let mut log_text = Vec::new();
    File::open(log)?.take(MAX_MESSAGE_BYTES).read_to_end(&mut log_text)?;
    let log_text = String::from_utf8_lossy(&log_text);
    let lines: Vec<&str> = [outcome.as_str()].into_iter().chain(log_text.lines()).collect();
    Err(failed(lines.join(": ")))
}
