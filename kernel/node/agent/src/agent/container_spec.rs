//! Builds a container's spec for the shim from the pod's spec and the image's configuration.
use crate::{
    logs::layout,
    node::Node,
    pod::{
        ConfigError, DownwardApiContext, Sources, command, env, huge_pages,
        limits::{self, Limits},
        security::{self, SecuritySettings},
        volumes,
    },
    reconcile::{Desired, Report},
};
use k8s_openapi::api::core::v1::Container;
use sampan_atomic_file::ignoring;
use sampan_images::{ImageConfig, resolve_user, signal_number};
use sampan_network::dns;
use sampan_shim::{
    ContainerSpec, Device, Log, Mount, MountSource, Propagation, Rootfs, SHARED_MEMORY_DIR, TerminationMessage, User,
};
use std::{
    collections::BTreeMap,
    fs,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    sync::Arc,
};

// The shim must be able to mount every image that the store accepts.
const _: () = assert!(sampan_images::MAX_LAYERS <= sampan_shim::MAX_LAYERS);

/// Directory of POSIX shared memory.
const SHARED_MEMORY: &str = "/dev/shm";

/// Path of the termination message of a container that names none.
pub const DEFAULT_MESSAGE_PATH: &str = "/dev/termination-log";

/// Most `VOLUME`s of an image.
const MAX_IMAGE_VOLUMES: usize = 256;

/// Returns the error of a container that could not be created for a reason outside the pod's spec.
pub fn not_created(message: impl std::fmt::Display) -> ConfigError {
    ConfigError {
        reason: "CreateContainerError",
        message: message.to_string(),
    }
}

/// Inputs of a container's spec.
pub struct ContainerSpecBuilder {
    pub node: Arc<Node>,
    pub desired: Desired,
    pub container: Container,
    pub attempt: u32,
    pub facts: DownwardApiContext,
    pub sources: Sources,
    /// `None` for the image of a container.
    pub wasm_kind: Option<sampan_wasm::Kind>,
}

impl ContainerSpecBuilder {
    pub(super) fn container_spec(
        &self,
        base: ContainerSpec,
        image: &ImageConfig,
        lowers: Vec<PathBuf>,
        places: &volumes::VolumePaths,
        variables: &BTreeMap<String, String>,
        limits: Limits,
    ) -> Result<ContainerSpec, ConfigError> {
        let container = &self.container;
        let security_settings = security::settings(&self.desired.pod, container)?;
        let (user, home) = user(&security_settings, image, &lowers)?;
        security::check_user(&security_settings, user.uid, &container.name)?;
        self.report_user(&user);

        let args = command::arguments(container, (&image.entrypoint, &image.cmd), variables);
        if args.is_empty() {
            let message = "no command specified in the pod or the image";
            return Err(not_created(message));
        }

        let hostname = dns::hostname(&self.desired.pod, &self.node.dns);
        let mut environment = env::environment(&image.env, variables, &hostname);
        if !environment.iter().any(|line| line.starts_with("HOME=")) {
            environment.push(format!("HOME={}", home.as_deref().unwrap_or("/")));
        }

        let cwd = container.working_dir.clone().filter(|dir| !dir.is_empty());
        let cwd = cwd.or_else(|| Some(image.workdir.clone()).filter(|dir| !dir.is_empty()));

        let (upper, work) = self.upper()?;
        Ok(ContainerSpec {
            image_volumes: image_volumes(image, &upper.with_file_name("volumes"))?,
            rootfs: Rootfs::Overlay {
                lower: lowers,
                upper,
                work,
            },
            args,
            env: environment,
            cwd,
            user,
            seccomp_profile: security::seccomp_program(&security_settings, &self.node.config.kubelet_dir)?,
            capabilities: security_settings.capabilities,
            privileged: security_settings.privileged,
            unmasked: security_settings.unmasked,
            readonly_rootfs: security_settings.read_only_root,
            no_new_privileges: security_settings.no_new_privileges,
            unconfined: security_settings.unconfined,
            stop_signal: stop_signal(container, Some(image)),
            mounts: self.mounts(places, variables, base.termination_message.as_ref())?,
            devices: self.block_devices(places),
            limits: sampan_shim::Limits {
                huge_pages: huge_pages::of_container(&self.desired.pod, container, &self.node.identity.huge_pages),
                ..shim_limits(&limits)
            },
            ..base
        })
    }

    /// Notes the container's user for its status.
    pub fn report_user(&self, user: &User) {
        if let Some(index) = self.desired.index_of(&self.container.name) {
            let user = user.clone();
            self.node
                .report(&self.desired.uid, Report::UserResolved { index, user });
        }
    }

    fn block_devices(&self, places: &volumes::VolumePaths) -> Vec<Device> {
        let wanted = self.container.volume_devices.iter().flatten();
        let devices = wanted.filter_map(|device| {
            places.get(&device.name).map(|place| Device {
                source: place.path.clone(),
                target: device.device_path.clone(),
                readonly: place.read_only,
            })
        });
        devices.collect()
    }

    /// Returns the mounts: files about the network, then volumes, parent directories first, then the file for the
    /// termination message.
    fn mounts(
        &self,
        places: &volumes::VolumePaths,
        variables: &BTreeMap<String, String>,
        message: Option<&TerminationMessage>,
    ) -> Result<Vec<Mount>, ConfigError> {
        let mut of_volumes = volumes::mounts(&self.container, places, variables)?;
        of_volumes.sort_by_key(|mount| mount.target.trim_end_matches('/').matches('/').count());
        let files = self.files(&["hosts", "hostname", "resolv.conf"]);
        let volumes = of_volumes.into_iter().map(|mount| Mount {
            propagation: match mount.propagation {
                // A private copy of the mounts of other pods' volumes would keep their file systems in use.
                Propagation::Private if self.node.config.data.starts_with(&mount.source) => Propagation::FromNode,
                asked => asked,
            },
            target: mount.target,
            source: MountSource::Bind(mount.source),
            readonly: mount.read_only,
            writable_submounts: mount.writable_submounts,
            within: mount.volume,
        });
        let message = message.map(|message| bind(message.path.clone(), message_path(&self.container)));
        Ok(self
            .shared_memory()
            .chain(files)
            .chain(volumes)
            .chain(message)
            .collect())
    }

    /// Returns the mount of the pod's shared memory, or of the node's for a pod that uses the node's IPC.
    fn shared_memory(&self) -> impl Iterator<Item = Mount> + use<> {
        let spec = self.desired.pod.spec.as_ref();
        let source = if spec.is_some_and(|spec| spec.host_ipc == Some(true)) {
            PathBuf::from(SHARED_MEMORY)
        } else {
            self.node.shim_dir(&self.desired.uid).join(SHARED_MEMORY_DIR)
        };
        let mount = source.exists().then(|| bind(source, SHARED_MEMORY.to_owned()));
        mount.into_iter()
    }

    /// Creates an empty file for the termination message of this run, which every user of the container can write.
    pub(super) fn termination_message(&self) -> Result<TerminationMessage, ConfigError> {
        let dir = self.node.termination_dir(&self.desired.uid);
        let path = dir.join(&self.container.name);
        fs::create_dir_all(&dir)
            .and_then(|()| fs::File::create(&path))
            .and_then(|file| file.set_permissions(fs::Permissions::from_mode(0o666)))
            .map_err(|error| not_created(format!("{}: {error}", path.display())))?;
        let policy = self.container.termination_message_policy.as_deref();
        Ok(TerminationMessage {
            path,
            fallback_to_logs: policy == Some("FallbackToLogsOnError"),
        })
    }

    /// Returns the mounts of files in `/etc` about the network.
    pub fn files<'a>(&self, names: &'a [&str]) -> impl Iterator<Item = Mount> + use<'a> {
        let etc = self.node.etc_dir(&self.desired.uid);
        names
            .iter()
            .map(move |name| bind(etc.join(name), format!("/etc/{name}")))
    }

    /// Creates new directories for the container's writable layer, and removes those of earlier runs.
    pub fn upper(&self) -> Result<(PathBuf, PathBuf), ConfigError> {
        let dir = self.node.rootfs_dir(&self.desired.uid).join(&self.container.name);
        let failed = |error: std::io::Error| not_created(format!("{}: {error}", dir.display()));
        ignoring(std::io::ErrorKind::NotFound, fs::remove_dir_all(&dir)).map_err(failed)?;
        fs::create_dir_all(&dir).map_err(failed)?;
        Ok((dir.join("upper"), dir.join("work")))
    }

    /// Creates the log of this run. Logs older than the previous run are removed.
    pub fn log(&self) -> Result<Log, ConfigError> {
        let log_dir = &self.node.config.log_dir;
        let logs = self.node.logs_dir(&self.desired.uid);
        let path = layout::create(log_dir, &logs, &self.desired, &self.container.name, self.attempt)
            .map_err(|error| not_created(format!("cannot create a log in {}: {error}", log_dir.display())))?;
        Ok(Log {
            path,
            max_size: 0,
            max_files: 0,
        })
    }

    /// Returns warnings about fields of the pod's spec that have no effect.
    pub fn unsupported(&self) -> Vec<String> {
        let mut words = Vec::new();
        let mut ports = self.container.ports.iter().flatten();
        if self.node.network.is_none() && ports.any(|port| port.host_port.is_some_and(|port| port != 0)) {
            words.push("hostPort needs root: connect to the port on the pod's address instead".to_owned());
        }
        words
    }
}

/// Returns a writable mount of a path of the node.
pub fn bind(source: PathBuf, target: String) -> Mount {
    Mount {
        target,
        source: MountSource::Bind(source),
        readonly: false,
        writable_submounts: false,
        within: None,
        propagation: Propagation::default(),
    }
}

/// Gives each `VOLUME` of an image a directory below `dir`.
fn image_volumes(image: &ImageConfig, dir: &Path) -> Result<BTreeMap<String, PathBuf>, ConfigError> {
    let count = image.volumes.len();
    if count > MAX_IMAGE_VOLUMES {
        return Err(not_created(format!(
            "the image has {count} VOLUMEs, but the limit is {MAX_IMAGE_VOLUMES}"
        )));
    }
    let dirs = (0..count).map(|number| dir.join(number.to_string()));
    Ok(image.volumes.iter().cloned().zip(dirs).collect())
}

/// Returns the path at which a container writes its termination message.
pub fn message_path(container: &Container) -> String {
    let path = container.termination_message_path.as_deref().unwrap_or_default();
    match path.trim_start_matches('/') {
        "" => DEFAULT_MESSAGE_PATH.to_owned(),
        path => format!("/{path}"),
    }
}

/// Returns the user: the pod's takes precedence over the image's, and names are looked up in the image.
pub fn user(
    security_settings: &SecuritySettings,
    image: &ImageConfig,
    lowers: &[PathBuf],
) -> Result<(User, Option<String>), ConfigError> {
    let name = security_settings
        .user
        .map_or_else(|| image.user.clone(), |user| user.to_string());
    let found = resolve_user(&name, lowers).map_err(|error| ConfigError::config(error.to_string()))?;
    let gid = security_settings.group.unwrap_or(found.gid);
    let mut groups = found.additional_gids;
    if security_settings.strict_groups {
        groups.clear();
    }
    // The primary group is also a supplementary one, so that a setgid program cannot drop it.
    groups.extend(security_settings.groups.iter().chain([&gid]));
    groups.sort_unstable();
    groups.dedup();
    Ok((
        User {
            uid: found.uid,
            gid,
            additional_gids: groups,
        },
        found.home,
    ))
}

/// Converts a container's limits to the shim's.
pub fn shim_limits(limits: &Limits) -> sampan_shim::Limits {
    let period = limits.cpu_period.unwrap_or(sampan_shim::DEFAULT_CPU_PERIOD);
    sampan_shim::Limits {
        // 1000 milli-CPUs are the whole period. The kernel's minimum is 1 ms.
        cpu_quota: limits
            .milli_cpu
            .map(|milli| (milli.saturating_mul(period) / 1000).max(1000)),
        cpu_period: limits.milli_cpu.map(|_| period),
        cpu_shares: Some(limits::cpu_shares(limits.requested_milli_cpu)),
        memory: limits.memory,
        swap: Some(limits.swap),
        ..sampan_shim::Limits::default()
    }
}

/// Returns the stop signal of the pod's spec, or else the image's.
pub fn stop_signal(container: &Container, image: Option<&ImageConfig>) -> Option<i32> {
    let lifecycle = container.lifecycle.as_ref();
    let of_spec = lifecycle.and_then(|lifecycle| lifecycle.stop_signal.as_deref());
    signal_number(of_spec.or_else(|| image?.stop_signal.as_deref())?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_in_the_kernels_terms() {
        let limits = Limits {
            milli_cpu: Some(500),
            requested_milli_cpu: 250,
            memory: Some(1 << 26),
            ..Limits::default()
        };
        let shim = shim_limits(&limits);
        assert_eq!(
            (shim.cpu_quota, shim.cpu_period, shim.cpu_shares),
            (Some(50_000), Some(100_000), Some(256))
        );
        assert_eq!(shim.memory, Some(1 << 26));
        let none = shim_limits(&Limits::default());
        assert_eq!((none.cpu_quota, none.cpu_shares), (None, Some(2)));
        assert_eq!(
            shim_limits(&Limits {
                milli_cpu: Some(1),
                ..Limits::default()
            })
            .cpu_quota,
            Some(1000)
        );
    }

    #[test]
    fn the_pods_user_is_above_the_images() {
        let image = ImageConfig {
            user: "1000:1001".into(),
            ..ImageConfig::default()
        };
        let of = |security_settings: SecuritySettings| user(&security_settings, &image, &[]).unwrap().0;
        assert_eq!(
            of(SecuritySettings::default()),
            User {
                uid: 1000,
                gid: 1001,
                additional_gids: vec![1001]
            }
        );
        let own = SecuritySettings {
            user: Some(5),
            groups: vec![7, 7],
            ..SecuritySettings::default()
        };
        assert_eq!(
            of(own),
            User {
                uid: 5,
                gid: 0,
                additional_gids: vec![0, 7]
            }
        );
        assert_eq!(
            of(SecuritySettings {
                group: Some(9),
                ..SecuritySettings::default()
            }),
            User {
                uid: 1000,
                gid: 9,
                additional_gids: vec![9]
            }
        );
    }
}
