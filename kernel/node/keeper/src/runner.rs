//! A forked process, from spare to runner. It sends one [`Report`] to its keeper, and gets one [`Assignment`].
#![allow(unsafe_code)] // The call of `replace_environment`.
use rustix::{
    event::{PollFd, PollFlags, poll},
    fd::{AsFd, BorrowedFd, OwnedFd},
    io::{Errno, ioctl_fionread},
    process::{self, DumpableBehavior, Pid, Signal},
    stdio::{dup2_stderr, dup2_stdin, dup2_stdout},
    thread::{CapabilitySet, set_no_new_privs},
};
use sampan_shim::{
    Limits, START_ERROR_CODE, SeccompFilter, User, descriptors,
    parts::{self, Cgroup, ErrorContext, SetupError, Stdio, Title},
};
use sampan_wasm::{Spare, WorkloadEngine, WorkloadSpec};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::{
    ffi::CString,
    fs::File,
    io::{self, Write},
    sync::Arc,
};

/// The pid of a spare, which comes with the pipes from its stdout and stderr; or why there is none.
pub type Report = Result<i32, String>;

/// What makes a spare the runner of a pod. It comes with the pod's listeners.
#[derive(Serialize, Deserialize)]
pub struct Assignment {
    /// The command line to show. It ends with the file of the workload.
    pub args: Vec<String>,
    pub env: Vec<String>,
    pub user: User,
    pub capabilities: Vec<String>,
    pub oom_score_adj: i32,
    pub limits: Limits,
}

/// What the template has prepared.
pub struct Inherited {
    pub engine: Arc<WorkloadEngine>,
    pub filter: SeccompFilter,
    pub keeper: Option<Pid>,
}

/// The files by which a spare takes on a pod's settings. They are closed before the pod's code runs.
struct OwnFiles {
    title: Title,
    /// None without root.
    oom_score_adj: Option<File>,
}

pub fn send(socket: &OwnedFd, message: &impl Serialize, passed: &[OwnedFd]) -> io::Result<()> {
    let passed: Vec<_> = passed.iter().map(AsFd::as_fd).collect();
    descriptors::send(socket, &serde_json::to_vec(message)?, &passed).map(drop)
}

/// Waits for a message. Returns `None` once the other end is closed.
pub fn receive<T: DeserializeOwned>(socket: BorrowedFd<'_>) -> io::Result<Option<(T, Vec<OwnedFd>)>> {
    while poll(&mut [PollFd::new(&socket, PollFlags::IN)], None) == Err(Errno::INTR) {}
    let mut text = vec![0; ioctl_fionread(socket)? as usize];
    let mut passed = Vec::new();
    match descriptors::receive(socket, &mut text, &mut passed)? {
        0 => Ok(None),
        length => Ok(Some((serde_json::from_slice(&text[..length])?, passed))),
    }
}

pub fn report_failure(socket: &OwnedFd, SetupError(why): SetupError) {
    // The keeper may be gone.
    let _ = send(socket, &Report::Err(why), &[]);
}

/// `sample` is the digest of the component with which it warms up.
///
/// # Safety
/// The process must have one thread.
pub unsafe fn run(inherited: &Inherited, cgroup: &Cgroup, sample: Option<&str>, socket: &OwnedFd) -> ! {
    let (spare, files) = prepare(inherited, cgroup, sample, socket).unwrap_or_else(|error| {
        report_failure(socket, error);
        parts::exit_now(START_ERROR_CODE)
    });
    let Ok(Some((assignment, listeners))) = receive(socket.as_fd()) else {
        parts::exit_now(START_ERROR_CODE)
    };

    // SAFETY: a spare has one thread until it serves; its warm-up checks that.
    match unsafe { confine(inherited, cgroup, files, &assignment) } {
        Ok(spec) => std::process::exit(spare.serve(&spec, listeners).into()),
        Err(error) => {
            eprintln!("cannot wake the pod: {error}");
            parts::exit_now(START_ERROR_CODE)
        }
    }
}

/// Does all that does not depend on the pod, and reports.
fn prepare(
    inherited: &Inherited,
    cgroup: &Cgroup,
    sample: Option<&str>,
    socket: &OwnedFd,
) -> Result<(Spare, OwnFiles), SetupError> {
    let entered = cgroup.open_entry().and_then(|entry| entry.enter());
    entered.doing(|| "cannot enter the cgroup".to_owned())?;
    process::setsid().doing(|| "cannot create a session".to_owned())?;
    let title = Title::open();
    title.set(&["sampan", crate::COMMAND, "spare"]);

    let (of_keeper, [input, output, errors]) = Stdio::open(&User::default(), false, false)?;
    // This also closes the template's socket.
    let streams = dup2_stdin(input).and(dup2_stdout(output)).and(dup2_stderr(errors));
    streams.doing(|| "cannot set up the streams".to_owned())?;

    let spare = Spare::new(&inherited.engine).doing(|| "cannot create the runtime".to_owned())?;
    if let Some(sample) = sample {
        cgroup.warm_up();
        spare.warm_up(sample).doing(|| "cannot warm up".to_owned())?;
    }

    let mut oom_score_adj = None;
    if process::geteuid().is_root() {
        oom_score_adj =
            Some(File::create("/proc/self/oom_score_adj").doing(|| "cannot open oom_score_adj".to_owned())?);
        // A runner executes no program.
        parts::limit_bounding_set(0)?;
        let _ = process::set_dumpable_behavior(DumpableBehavior::NotDumpable);
    }
    let filtered = set_no_new_privs(true).and_then(|()| inherited.filter.install());
    filtered.doing(|| "cannot install the system call filter".to_owned())?;

    let pipes: Vec<OwnedFd> = of_keeper.outputs.into_iter().flatten().collect();
    let reported = send(socket, &Report::Ok(process::getpid().as_raw_nonzero().get()), &pipes);
    reported.doing(|| "cannot report to the keeper".to_owned())?;
    Ok((spare, OwnFiles { title, oom_score_adj }))
}

/// Takes on the pod's limits and privileges, and returns its workload.
///
/// # Safety
/// The process must have one thread.
unsafe fn confine(
    inherited: &Inherited,
    cgroup: &Cgroup,
    files: OwnFiles,
    pod: &Assignment,
) -> Result<WorkloadSpec, SetupError> {
    files.title.set(&pod.args);
    cgroup.limit(&pod.limits)?;
    if let Some(mut file) = files.oom_score_adj {
        let adjusted = file.write_all(pod.oom_score_adj.to_string().as_bytes());
        adjusted.doing(|| "cannot set oom_score_adj".to_owned())?;
    }

    if process::geteuid().is_root() {
        parts::switch_user(
            &pod.user,
            parts::capability_mask(&pod.capabilities)?,
            CapabilitySet::empty(),
        )?;
    }

    // Only now, since the kernel clears it when the group changes. A spare ends with its socket.
    let bound = process::set_parent_process_death_signal(Some(Signal::KILL));
    bound.doing(|| "cannot set the parent death signal".to_owned())?;
    if process::getppid() != inherited.keeper {
        parts::exit_now(START_ERROR_CODE);
    }

    let env: Vec<CString> = pod.env.iter().flat_map(|pair| CString::new(pair.as_str())).collect();
    // SAFETY: the caller guarantees that the process has one thread.
    unsafe { parts::replace_environment(&env) }.doing(|| "cannot set the environment".to_owned())?;

    let file = pod.args.last().map_or("", String::as_str);
    WorkloadSpec::read(file.as_ref()).doing(|| format!("cannot read {file}"))
}
