//! The parent's side of a start. As much as possible is prepared before the fork, so that the child has little to do.
#![allow(unsafe_code)] // The calls of `clone_with` and `clone_into`.
use super::{
    Container, child,
    plan::{ChildPlan, strings},
    processes::{self, ProcessNamespace},
    stdio::{self, Stdio, set_nonblocking},
};
use crate::{
    cgroup::{Cgroup, Hierarchy},
    container_log::LogFile,
    device,
    error::{ErrorContext, SetupError, reason},
    hooks::HookChannel,
    linked_program::{self, LinkedProgram},
    privileges,
    process::namespace,
    protocol::{ContainerSpec, Device, Limits, MAX_LAYERS, PodSpec, Propagation, Rootfs, User, WindowSize},
    seccomp::Filter,
    sys::{self, Forked},
    user_namespace::{self, UserNamespace},
};
use rustix::{
    fd::{AsFd, OwnedFd},
    pipe::{PipeFlags, pipe_with},
};
use std::{
    cell::OnceCell,
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    rc::Rc,
};

/// Data that all containers of a pod share.
pub struct PodContext {
    /// The pod's directory.
    pub dir: PathBuf,
    pub pod: PodSpec,
    hierarchy: OnceCell<Hierarchy>,
    /// System call filters by capability mask.
    filters: BTreeMap<u64, Rc<Filter>>,
    /// First process of the namespace that the containers share, once there is one.
    first_process: Option<i32>,
    /// The processes that run the hooks of containers.
    pub hook_processes: Vec<i32>,
    has_shared_memory: bool,
    linked: Option<LinkedProgram>,
    /// The mount namespace in which the shim was started, if it has left it.
    node_mounts: Option<OwnedFd>,
    pub(super) users: Option<UserNamespace>,
}

impl PodContext {
    pub fn new(
        dir: PathBuf,
        pod: PodSpec,
        linked: Option<LinkedProgram>,
        node_mounts: Option<OwnedFd>,
        users: Option<UserNamespace>,
    ) -> PodContext {
        PodContext {
            dir,
            pod,
            hierarchy: OnceCell::new(),
            filters: BTreeMap::new(),
            first_process: None,
            hook_processes: Vec::new(),
            has_shared_memory: false,
            linked,
            node_mounts,
            users,
        }
    }

    /// Opens the streams for a process of a container's user, as [`Stdio::open`].
    pub(super) fn open_stdio(&self, user: &User, stdin: bool, tty: bool) -> Result<(Stdio, [OwnedFd; 3]), SetupError> {
        let uid = user.uid + self.users.as_ref().map_or(0, UserNamespace::first_id);
        Stdio::open(&User { uid, ..User::default() }, stdin, tty)
    }

    /// Returns the pod's cgroup, if it has one, with the hierarchies. The first call creates it.
    pub fn cgroup(&self) -> Option<(&str, &Hierarchy)> {
        let name = self.pod.cgroup.as_deref()?;
        let hierarchy = self.hierarchy.get_or_init(|| {
            let hierarchy = Hierarchy::detect();
            hierarchy.prepare(name);
            hierarchy
        });
        Some((name, hierarchy))
    }

    /// Notes the end of a process that belongs to no container.
    pub fn ended(&mut self, pid: i32) {
        self.first_process = self.first_process.filter(|first| *first != pid);
        self.hook_processes.retain(|other| *other != pid);
    }

    /// Mounts the pod's shared memory once. Wasm pods do without it: each memory cgroup has a counter for each file system of
    /// the machine, so these grow with the square of the pods.
    fn mount_shared_memory(&mut self) -> Result<(), SetupError> {
        if !self.has_shared_memory {
            device::mount_shared_memory(&self.dir)?;
            self.has_shared_memory = true;
        }
        Ok(())
    }

    /// Returns the process namespace for a new container.
    fn processes(&mut self, isolated: bool, join: Option<i32>) -> Result<ProcessNamespace, SetupError> {
        if !isolated || self.pod.host_pid {
            return Ok(ProcessNamespace::Node);
        }
        if !self.pod.share_processes && join.is_none() {
            return Ok(ProcessNamespace::Own);
        }
        let first = match join.or(self.first_process) {
            Some(first) => first,
            None => *self.first_process.insert(processes::create(&self.dir)?),
        };
        let shared = namespace(&first.to_string(), "pid");
        let shared = shared.doing(|| "cannot open the pod's process namespace".to_owned())?;
        Ok(ProcessNamespace::Shared(shared))
    }

    pub(super) fn filter(&mut self, capabilities: u64) -> Rc<Filter> {
        self.filters
            .entry(capabilities)
            .or_insert_with(|| Rc::new(Filter::new(capabilities)))
            .clone()
    }
}

/// Starts a container. When this returns its program may not run yet: the launch pipe reports that. It joins the process
/// namespace of the process `join`, if given.
pub fn start(context: &mut PodContext, spec: &ContainerSpec, join: Option<i32>) -> Result<Container, SetupError> {
    check(&context.pod, spec)?;
    let capabilities = privileges::capability_mask(&spec.capabilities)?;
    let rlimits = privileges::resource_limits(spec)?;
    let filter = (!spec.unconfined).then(|| context.filter(capabilities));

    let isolated = spec.rootfs != Rootfs::Host;
    if isolated {
        context.mount_shared_memory()?;
    }
    let processes = context.processes(isolated, join)?;

    let own = context.dir.join(&spec.name);
    let target = own.join("rootfs");
    fs::create_dir_all(&target).doing(|| format!("cannot make {}", target.display()))?;
    let mut container = begin_attempt(spec, &own)?;

    let (report_in, report_out) = pipe_with(PipeFlags::CLOEXEC).doing(|| "cannot make a pipe".to_owned())?;
    set_nonblocking(&report_in).doing(|| "cannot set up a pipe".to_owned())?;
    let (stdio, child_stdio) = context.open_stdio(&spec.user, spec.stdin, spec.tty)?;
    let (hooks, child_hooks) = HookChannel::pair(spec, &own)?.unzip();
    (container.cgroup, container.warnings) = cgroup(context, spec)?;

    let plan = ChildPlan {
        spec,
        isolated,
        join: None,
        users: context.users.as_ref(),
        node_mounts: context
            .node_mounts
            .as_ref()
            .filter(|_| mounts_on_node(spec))
            .map(AsFd::as_fd),
        root: rustix::process::geteuid().is_root(),
        target,
        linked: context.linked.filter(|_| linked_program::is_program_of(spec)),
        args: strings(&spec.args, "argument")?,
        env: stdio::environment(spec, spec.tty)?,
        capabilities,
        rlimits,
        filter,
        cgroup: &container.cgroup,
        stdio: child_stdio,
        terminal: spec.tty.then(WindowSize::default),
        report: report_out,
        hooks: child_hooks,
    };

    let pid = match fork(&plan, &processes) {
        Ok(pid) => pid,
        Err(error) => {
            drop(plan);
            container.cgroup.remove();
            return Err(error);
        }
    };
    drop(plan);

    context.hook_processes.extend(hooks.and_then(|hooks| hooks.spawn(pid)));
    container.state.pid = pid;
    container.owns_processes = matches!(processes, ProcessNamespace::Own);
    container.launch = Some(report_in);
    container.stdio = stdio;
    Ok(container)
}

/// Returns a container without a process, with its log open. `own` is its directory.
pub(super) fn begin_attempt(spec: &ContainerSpec, own: &Path) -> Result<Container, SetupError> {
    remove_stale(own)?;
    let mut container = Container::new(spec);
    let log = spec
        .log
        .as_ref()
        .map(|log| LogFile::open(log).doing(|| format!("cannot open the log {}", log.path.display())));
    container.log = log.transpose()?;
    Ok(container)
}

fn fork(plan: &ChildPlan<'_>, processes: &ProcessNamespace) -> Result<i32, SetupError> {
    let mounts = if plan.isolated || !plan.spec.mounts.is_empty() {
        libc::CLONE_NEWNS
    } else {
        0
    };
    let namespaces = match processes {
        ProcessNamespace::Own => mounts | libc::CLONE_NEWPID,
        ProcessNamespace::Node => mounts,
        // SAFETY: the shim has one thread, and the flag only creates a namespace.
        ProcessNamespace::Shared(shared) => return unsafe { processes::clone_into(plan, mounts, shared) },
    };

    let cgroup = plan
        .cgroup
        .clone_target()
        .doing(|| "cannot open the container's cgroup".to_owned())?;
    let thread_id = plan.linked.map(|linked| linked.thread_id);

    // SAFETY: the shim has one thread, which has found `thread_id`, and the flags only create namespaces.
    let forked = unsafe { sys::clone_with(namespaces, cgroup.as_ref().map(AsFd::as_fd), thread_id) };
    match forked.doing(|| "cannot fork".to_owned())? {
        Forked::Parent(pid) => Ok(pid),
        Forked::Child => child::run(plan),
    }
}

fn mounts_on_node(spec: &ContainerSpec) -> bool {
    spec.mounts.iter().any(|mount| mount.propagation == Propagation::Both)
}

/// Rejects invalid specs before the fork.
fn check(pod: &PodSpec, spec: &ContainerSpec) -> Result<(), SetupError> {
    let refuse = |why: String| Err(SetupError(why));
    if spec.args.first().is_none_or(String::is_empty) {
        return refuse("no command specified in the pod or the image".to_owned());
    }

    if let Rootfs::Overlay { lower, .. } = &spec.rootfs {
        if !pod.namespaces {
            return refuse("containers need root: without root only Wasm workloads can run".to_owned());
        }
        if lower.is_empty() || lower.len() > MAX_LAYERS {
            return refuse(format!(
                "an image of {} layers: expected 1 to {MAX_LAYERS}",
                lower.len()
            ));
        }
    } else if spec.seccomp_profile.is_some() {
        return refuse("a program of the node cannot have a seccomp profile".to_owned());
    } else if !spec.mounts.is_empty() && !pod.namespaces {
        return refuse("mounts need root".to_owned());
    }

    if mounts_on_node(spec) && !spec.privileged {
        return refuse("only a privileged container can have Bidirectional mounts".to_owned());
    }
    if let Some(users) = &pod.user_namespace {
        user_namespace::check_user(&spec.user, users.count)?;
    } else if spec.unmasked {
        return refuse("procMount: Unmasked needs hostUsers: false".to_owned());
    }

    let relative = spec.mounts.iter().find(|mount| !mount.target.starts_with('/'));
    match relative {
        Some(mount) => refuse(format!("mount target \"{}\": expected an absolute path", mount.target)),
        None => Ok(()),
    }
}

fn cgroup(context: &PodContext, spec: &ContainerSpec) -> Result<(Cgroup, Vec<String>), SetupError> {
    if let Some(((pod, hierarchy), most)) = context.cgroup().zip(context.pod.max_pids) {
        hierarchy
            .limit_pids(pod, most)
            .doing(|| "cannot enforce --pod-max-pids".to_owned())?;
    }

    let is_limited = |device: &&Device| device.readonly && !spec.privileged;
    let readonly: Vec<&Device> = spec.devices.iter().filter(is_limited).collect();
    let (mut cgroup, mut warnings) = match context.cgroup() {
        Some((pod, hierarchy)) => Cgroup::create(
            hierarchy,
            &format!("{pod}/{}", spec.name),
            &spec.limits,
            spec.privileged || !readonly.is_empty(),
        )?,
        None if spec.limits == Limits::default() => (Cgroup::default(), Vec::new()),
        None => {
            return Err(SetupError(
                "limits cannot be enforced: the pod has no cgroup".to_owned(),
            ));
        }
    };

    if let Err(error) = cgroup.deny_writes(&readonly) {
        cgroup.remove();
        return Err(SetupError(format!(
            "cannot make a device read-only: {}",
            reason(&error)
        )));
    }

    if let Some(users) = context.users.as_ref().filter(|_| spec.privileged)
        && let Err(error) = cgroup.delegate(users.first_id())
    {
        warnings.push(format!("the container cannot create cgroups: {}", reason(&error)));
    }

    Ok((cgroup, warnings))
}

/// Removes the `exit.json` of an earlier attempt, so that it is not mistaken for this one's.
fn remove_stale(own: &Path) -> Result<(), SetupError> {
    match fs::remove_file(own.join("exit.json")) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(SetupError(format!(
            "cannot remove {}/exit.json: {}",
            own.display(),
            reason(&error)
        ))),
        _ => Ok(()),
    }
}
