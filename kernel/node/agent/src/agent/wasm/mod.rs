//! Wasm containers: the pod's shim runs `sampan __wasm`, a separate process for one component.
mod process;
mod root;

use self::{
    process::{DEFAULT_PORT, arguments, listen, spin_port, trust_variables},
    root::{Root, RootAccess, VolumeMount, bind_token},
};
use super::container_spec::{self, ContainerSpecBuilder, not_created, shim_limits};
use crate::{
    node::Node,
    pod::{
        self, ConfigError, digest_of, env,
        limits::Limits,
        security::{self, SecuritySettings},
        spin,
        volumes::{self, VolumePaths},
    },
    reconcile::Desired,
};
use sampan_atomic_file::{Fsync, ignoring};
use sampan_images::{Digest, ImageConfig};
use sampan_network::dns;
use sampan_shim::{ContainerSpec, Rootfs, User};
use sampan_wasm::{Dormant, KeyValueSpec, Kind, Mount, Proxies, Route, WorkloadSpec};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    io::{self, Read},
    net::{IpAddr, SocketAddr},
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
};

/// Memory of the runner itself, in bytes. It is added to the container's limit, which counts for the component alone.
pub const RUNNER_MEMORY: u64 = 64 << 20;
/// User and group of a container with `runAsNonRoot` if neither its pod nor its image names one: an artifact cannot.
const NOBODY: &str = "65534:65534";
/// Time without a request after which a dormant pod sleeps, unless it names one.
const DEFAULT_IDLE_SECONDS: u32 = 10;
/// Limit in bytes of the spec that the runner reads.
const MAX_SPEC: usize = 4 << 20;

/// The content of a Wasm image.
#[derive(Default)]
pub struct WasmImage {
    pub config: ImageConfig,
    pub module: PathBuf,
    /// Directory with the files beside the module.
    pub files: Option<PathBuf>,
    /// Those of a Spin application, which has neither `module` nor `files`.
    pub routes: Vec<Route>,
}

/// Inputs of a runner's spec.
pub struct Runner<'a> {
    pub builder: &'a ContainerSpecBuilder,
    pub manifest: Digest,
    pub image: WasmImage,
    pub places: &'a VolumePaths,
    pub variables: &'a BTreeMap<String, String>,
    pub limits: Limits,
}

impl Runner<'_> {
    /// Returns the container spec of the runner, and the addresses at which it listens. Blocks.
    ///
    /// # Errors
    /// If the pod has a field that a Wasm container cannot honour, or the runner's files cannot be written.
    pub fn spec(&self, base: ContainerSpec) -> Result<(ContainerSpec, Vec<SocketAddr>), ConfigError> {
        let ContainerSpecBuilder {
            node,
            desired,
            container,
            ..
        } = self.builder;
        pod::wasm::check(&desired.pod, container)?;
        let security = security::settings(&desired.pod, container)?;
        let (user, home) = self.user(&security)?;

        let file = spec_file(node, &desired.uid, &container.name);
        let failed = |error: io::Error| not_created(format!("{}: {error}", file.display()));
        create_within_pod(&node.wasm_dir(&desired.uid)).map_err(failed)?;

        let mut workload = self.workload(&base, &security, home.as_deref())?;
        workload.user = Some(user.uid).filter(|uid| *uid != 0);
        self.apply_annotations(&mut workload)?;
        if desired.is_dormant {
            self.make_dormant(&mut workload)?;
        }
        workload.proxies = Proxies::from_variables(self.variables);
        let given = workload.give_mounts_to_routes(self.variables);
        given.map_err(|error| ConfigError::config(error.to_string()))?;
        let mounts = self.bind_mounts(&mut workload);

        let text = serde_json::to_vec(&workload).map_err(not_created)?;
        if text.len() > MAX_SPEC {
            let message = "the environment, arguments, routes and migrations of a Wasm container are larger than 4 MiB";
            return Err(ConfigError::config(message));
        }
        volumes::memory::restore(&node.volumes_dir(&desired.uid)).map_err(failed)?;
        sampan_atomic_file::write(&file, &file.with_extension("json.new"), &text, Fsync::Nothing).map_err(failed)?;

        let mut capabilities = pod::wasm::capabilities(&security);
        // The runner opens the node's files as root. Then it becomes the container's user, and loses all capabilities.
        capabilities.extend(workload.user.map(|_| "CAP_SETUID".to_owned()));

        let sampan = fs::canonicalize(&node.config.sampan).unwrap_or_else(|_| node.config.sampan.clone());
        let text = |path: PathBuf| path.to_string_lossy().into_owned();
        let spec = ContainerSpec {
            rootfs: Rootfs::Host,
            args: vec![text(sampan), "__wasm".to_owned(), "--spec".to_owned(), text(file)],
            env: env::environment(&[], &trust_variables(), &container.name),
            user: User { uid: 0, ..user },
            capabilities,
            mounts,
            no_new_privileges: true,
            limits: runner_limits(node, &self.limits),
            ..base
        };
        Ok((spec, workload.listen))
    }

    fn make_dormant(&self, workload: &mut WorkloadSpec) -> Result<(), ConfigError> {
        spin::check_dormant(&workload.routes)?;
        let node = &self.builder.node;
        let desired = &self.builder.desired;
        let idle = pod::wasm::settings(&desired.pod)?.idle_seconds;

        let own: Vec<IpAddr> = self
            .builder
            .facts
            .pod_ips
            .iter()
            .filter_map(|ip| ip.parse().ok())
            .collect();
        // A wildcard would take the port from the keeper's other pods.
        let ports: BTreeSet<u16> = workload.listen.iter().map(SocketAddr::port).collect();
        let at_each = |port: u16| own.iter().map(move |ip| SocketAddr::new(*ip, port));
        workload.listen = ports.into_iter().flat_map(at_each).collect();

        workload.dormant = Some(Dormant {
            idle_ms: u64::from(idle.unwrap_or(DEFAULT_IDLE_SECONDS)) * 1000,
            addresses: if node.config.rootless { Vec::new() } else { own },
            etc: node.etc_dir(&desired.uid),
        });

        // Without a digest, each wake would read the module.
        if workload.digest.is_none() && workload.routes.is_empty() {
            let module = fs::read(&workload.module).map_err(not_created)?;
            workload.digest = Some(Digest::of(&module).to_string());
        }
        if let Err(error) = node.images.pinned.pin(self.manifest, workload) {
            let message = format!("cannot pin the compiled code, so a wake may have to compile it: {error}");
            node.warn(&desired.uid, None, "Degraded", message);
        }
        Ok(())
    }

    fn bind_mounts(&self, workload: &mut WorkloadSpec) -> Vec<sampan_shim::Mount> {
        let builder = self.builder;
        if builder.node.config.rootless {
            return Vec::new();
        }
        // The runner resolves names like every other container of the pod.
        let mut mounts: Vec<_> = builder.files(&["hosts", "resolv.conf"]).collect();
        if builder.wasm_kind == Some(Kind::Command) {
            mounts.extend(bind_token(
                &mut workload.mounts,
                &builder.node.rootfs_dir(&builder.desired.uid),
            ));
        }
        mounts
    }

    /// Returns the container's user with its home. A node without root has none to switch to.
    fn user(&self, security: &SecuritySettings) -> Result<(User, Option<String>), ConfigError> {
        let builder = self.builder;
        if builder.node.config.rootless {
            let user = rustix::process::geteuid().as_raw();
            let group = rustix::process::getegid().as_raw();
            pod::wasm::check_rootless(&builder.desired.pod, security, (user, group))?;
            security::check_user(security, user, &builder.container.name)?;
            return Ok((User::default(), None));
        }

        let mut config = self.image.config.clone();
        if security.non_root && config.user.is_empty() {
            config.user = NOBODY.to_owned();
        }
        let (user, home) = container_spec::user(security, &config, self.image.files.as_slice())?;
        security::check_user(security, user.uid, &builder.container.name)?;
        builder.report_user(&user);
        Ok((user, home))
    }

    fn workload(
        &self,
        base: &ContainerSpec,
        security: &SecuritySettings,
        home: Option<&str>,
    ) -> Result<WorkloadSpec, ConfigError> {
        let builder = self.builder;
        let image = &self.image;
        let node = &builder.node;
        let container = &builder.container;
        let working_dir = self.working_dir()?;

        let mut defaults = vec![format!("HOME={}", home.unwrap_or("/"))];
        defaults.extend(base.tty.then(|| "TERM=xterm".to_owned()));
        defaults.extend(working_dir.iter().map(|dir| format!("PWD={dir}")));
        defaults.extend(image.config.env.iter().cloned());
        let mut env = env::environment(
            &defaults,
            self.variables,
            &dns::hostname(&builder.desired.pod, &node.dns),
        );

        let mut port = DEFAULT_PORT;
        let mut access = if security.read_only_root {
            RootAccess::ReadOnly
        } else {
            RootAccess::Writable
        };
        if !image.routes.is_empty() {
            // A component sees only the variables that the application gives it.
            env.retain(|line| !line.starts_with(spin::VARIABLE_PREFIX));
            port = spin_port(self.variables, node.config.rootless);
            access = RootAccess::OfRoutes;
        }

        let message = node.termination_dir(&builder.desired.uid).join(&container.name);
        let message_path = container_spec::message_path(container);
        let root = Root {
            dirs: builder.upper()?,
            access,
            image: image.files.as_deref(),
            working_dir: working_dir.as_deref(),
            message: (&message, &message_path),
        };
        let mounts = root.create(self.volume_mounts()?)?;

        let mut args = arguments(container, &image.config, self.variables).into_iter();
        Ok(WorkloadSpec {
            digest: digest_of(&image.module),
            module: image.module.clone(),
            routes: image.routes.clone(),
            cache: Some(node.config.cache.clone()),
            program: args.next(),
            args: args.collect(),
            env,
            mounts,
            working_dir,
            memory_limit: self.limits.memory,
            listen: listen(container, &builder.facts.pod_ips, node.config.rootless, port),
            ..WorkloadSpec::default()
        })
    }

    fn working_dir(&self) -> Result<Option<String>, ConfigError> {
        let own = self.builder.container.working_dir.as_deref();
        let own = own.filter(|dir| !dir.is_empty());
        if own.is_some_and(|dir| dir != "/") && is_core_module(&self.image.module) {
            let why = "WASI preview 1 has no working directory; use absolute paths, or build a component";
            return Err(pod::wasm::refused("a workingDir", why));
        }
        let dir = own.or(Some(self.image.config.workdir.as_str()).filter(|dir| !dir.is_empty()));
        Ok(dir.map(|dir| format!("/{}", dir.trim_start_matches('/'))))
    }

    fn volume_mounts(&self) -> Result<Vec<VolumeMount>, ConfigError> {
        let container = &self.builder.container;
        let spec = &self.builder.desired.pod.spec;
        let may_be_copied = |name: &str| {
            let mut all = spec.iter().flat_map(|spec| spec.volumes.iter().flatten());
            all.any(|volume| volume.name == name && volumes::is_plain_config(volume))
        };
        let mounts = volumes::mounts(container, self.places, self.variables)?.into_iter();
        let mounts = mounts.zip(container.volume_mounts.iter().flatten());
        let mounts = mounts.map(|(mount, asked)| VolumeMount {
            may_be_copied: may_be_copied(&asked.name),
            mount: Mount {
                host: mount.source,
                volume: mount.volume,
                guest: mount.target,
                readonly: mount.read_only,
            },
        });
        Ok(mounts.collect())
    }

    fn apply_annotations(&self, workload: &mut WorkloadSpec) -> Result<(), ConfigError> {
        let builder = self.builder;
        let settings = pod::wasm::settings(&builder.desired.pod)?;
        // For a command, such as an init container beside the server, the deadline would limit the whole run.
        if builder.wasm_kind == Some(Kind::Server) {
            workload.counts = Some(
                builder
                    .node
                    .request_counts(&builder.desired.uid, &builder.container.name),
            );
            workload.concurrency = settings.concurrency.unwrap_or_default();
            workload.requests_per_instance = settings.requests_per_instance;
            workload.deadline_ms = settings
                .request_timeout_seconds
                .map(|seconds| u64::from(seconds) * 1000);
        }

        workload.sqlite = pod::wasm::sqlite(&settings, self.places, &workload.routes)?;
        workload.allowed_hosts = settings.allowed_hosts;
        workload.key_value = match (&settings.key_value, self.former_store(workload)) {
            (None, Some(former)) => Some(former),
            (source, _) => pod::wasm::key_value(source.as_ref(), self.places, &builder.sources, &workload.routes)?,
        };
        Ok(())
    }

    /// Returns the store that version 0.5 has given the pod in its directory. Its data stays for as long as the pod.
    fn former_store(&self, workload: &WorkloadSpec) -> Option<KeyValueSpec> {
        let name = format!("key-value.{}", workload.user.unwrap_or_default());
        let dir = self.builder.node.wasm_dir(&self.builder.desired.uid).join(name);
        dir.is_dir().then_some(KeyValueSpec::Directory(dir))
    }
}

/// Creates a directory, but not its parent: the pod may have been removed meanwhile.
fn create_within_pod(path: &Path) -> io::Result<()> {
    ignoring(
        io::ErrorKind::AlreadyExists,
        fs::DirBuilder::new().mode(0o700).create(path),
    )
}

fn is_core_module(module: &Path) -> bool {
    let mut header = [0; 8];
    let read = fs::File::open(module).and_then(|mut file| file.read_exact(&mut header));
    read.is_ok() && header == *b"\0asm\x01\0\0\0"
}

/// Returns the path of the runner's configuration, which only Wasm containers have. It has Secrets, and so is in memory.
pub fn spec_file(node: &Node, uid: &str, container: &str) -> PathBuf {
    let dir = volumes::memory::path(&node.volumes_dir(uid)).unwrap_or_else(|| node.wasm_dir(uid));
    dir.join(format!("{container}.json"))
}

/// Removes the configurations that a sandbox of version 0.5 has left. Blocks.
pub fn remove_specs_on_disk(node: &Node, desired: &Desired) -> io::Result<()> {
    let dir = node.wasm_dir(&desired.uid);
    let mut files = desired
        .containers
        .iter()
        .map(|spec| dir.join(format!("{}.json", spec.name)));
    files.try_for_each(|file| ignoring(io::ErrorKind::NotFound, fs::remove_file(file)))
}

/// Returns the limits of the runner's cgroup.
pub fn runner_limits(node: &Node, limits: &Limits) -> sampan_shim::Limits {
    if node.config.rootless {
        return sampan_shim::Limits::default();
    }
    sampan_shim::Limits {
        memory: limits.memory.map(|memory| memory.saturating_add(RUNNER_MEMORY)),
        ..shim_limits(limits)
    }
}
