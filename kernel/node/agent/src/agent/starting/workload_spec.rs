//! Builds the part of a spec that all runtimes share, and completes it for a container or for Wasm, as the image requires.
use crate::{
    agent::{
        container_spec::{ContainerSpecBuilder, not_created, stop_signal},
        wasm::{self, Runner, WasmImage},
    },
    apparmor::Support,
    host,
    pod::{
        ConfigError, env,
        limits::Limits,
        restrictions::{self, Restriction},
        runtime_class, security, spin, volumes,
    },
    reconcile::Role,
};
use sampan_atomic_file::ignoring;
use sampan_images::Prepared;
use sampan_shim::ContainerSpec;
use std::{fs, net::SocketAddr, path::PathBuf};

impl ContainerSpecBuilder {
    /// Returns the spec for the shim, and the addresses at which a Wasm server listens. Blocks.
    ///
    /// # Errors
    /// If something in the pod's spec is unavailable or invalid.
    pub fn spec(&self, prepared: Prepared) -> Result<(ContainerSpec, Vec<SocketAddr>), ConfigError> {
        let node = &self.node;
        runtime_class::check_image(&self.desired.pod, &self.container.name, self.wasm_kind)?;
        restrictions::check(&self.desired.pod, &self.container, |one| self.enforces(one))?;

        let places = volumes::set_up(&self.desired.pod, &self.facts, &self.sources, &self.volumes_dir()?)?;
        let variables = env::variables(&self.desired.pod, &self.container, &self.facts, &self.sources, &places)?;
        let limits = node.limits(&self.desired, &self.container)?;
        let base = self.base_spec(&limits)?;

        let manifest = prepared.digest();
        let mut image = WasmImage::default();
        let _lease = match prepared {
            Prepared::Container {
                config,
                lowers,
                lease: _lease,
                ..
            } => {
                // An earlier run may have had a Wasm image.
                let _ = fs::remove_file(wasm::spec_file(node, &self.desired.uid, &self.container.name));
                let spec = self.container_spec(base, &config, lowers, &places, &variables, limits)?;
                return Ok((spec, Vec::new()));
            }
            Prepared::Wasm {
                config,
                module_path,
                files,
                lease,
                ..
            } => {
                image.config = *config;
                image.module = module_path;
                image.files = files;
                lease
            }
            Prepared::Spin {
                variables: defaults,
                components,
                lease,
                ..
            } => {
                image.routes = spin::routes(&defaults, &components, &variables)?;
                lease
            }
        };

        let runner = Runner {
            builder: self,
            manifest,
            image,
            places: &places,
            variables: &variables,
            limits,
        };
        runner.spec(base)
    }

    /// Returns the part of the spec that is the same for all runtimes.
    fn base_spec(&self, limits: &Limits) -> Result<ContainerSpec, ConfigError> {
        let log = self.log()?;
        Ok(ContainerSpec {
            name: self.container.name.clone(),
            attempt: self.attempt,
            stdin: self.container.stdin == Some(true),
            stdin_once: self.container.stdin_once == Some(true),
            tty: self.container.tty == Some(true),
            oom_score_adj: limits.oom_score_adj.max(self.node.oom_floor),
            log: Some(log),
            termination_message: Some(self.termination_message()?),
            apparmor_profile: self.apparmor_profile(self.wasm_kind.is_some())?,
            stop_signal: stop_signal(&self.container, None),
            stop_order: self.stop_order(),
            ..ContainerSpec::default()
        })
    }

    /// Returns whether this node enforces a restriction for this container.
    fn enforces(&self, restriction: Restriction) -> bool {
        let is_wasm = self.wasm_kind.is_some();
        let apparmor = || self.node.apparmor.support();

        match restriction {
            // The default confinement of Wasm is its sandbox.
            Restriction::DefaultAppArmorProfile => is_wasm || matches!(apparmor(), Support::Parser(_)),
            Restriction::OwnAppArmorProfile => !is_wasm && matches!(apparmor(), Support::Parser(_) | Support::NoParser),
            Restriction::OwnSeccompProfile => !is_wasm,
            // As in Kubernetes, a label means nothing where SELinux denies nothing.
            Restriction::SeLinuxLabel => !host::enforces_selinux(),
            Restriction::Sysctls | Restriction::Bandwidth => !self.node.config.rootless,
        }
    }

    /// Returns the container's AppArmor profile. The Wasm runner is a program of the node, and has none.
    fn apparmor_profile(&self, is_wasm: bool) -> Result<Option<String>, ConfigError> {
        if is_wasm {
            return Ok(None);
        }
        let request = security::apparmor(&self.desired.pod, &self.container)?;
        self.node.apparmor.profile(&request)
    }

    /// Returns the container's place when the shim stops the pod: sidecars follow the others, in reverse order.
    fn stop_order(&self) -> u32 {
        let mut backwards = self.desired.containers.iter().rev().zip(1..);
        let own = backwards.find(|(spec, _)| spec.name == self.container.name && spec.role == Role::Sidecar);
        own.map_or(0, |(_, order)| order)
    }

    /// Creates the directory of the pod's volumes, but not that of the pod, which may have been removed while the image
    /// was unpacked.
    fn volumes_dir(&self) -> Result<PathBuf, ConfigError> {
        let dir = self.node.volumes_dir(&self.desired.uid);
        ignoring(std::io::ErrorKind::AlreadyExists, fs::create_dir(&dir))
            .map_err(|error| not_created(format!("{}: {error}", dir.display())))?;
        Ok(dir)
    }
}
