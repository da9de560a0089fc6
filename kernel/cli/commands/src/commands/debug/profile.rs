//! The privileges of a debug container: kubectl's profiles, and the fields of `--custom`.
use super::push;
use crate::{any_object::remove_field, targets};
use anyhow::{Context, Result, anyhow, bail};
use clap::{Args, ValueEnum};
use sampan_api::{
    rpc::PatchType,
    views::{Capabilities, Container, Pod, PodSpec, SecurityContext},
};
use sampan_manifests::manifest;
use sampan_patch::Patch;
use serde_json::{Value, json};
use std::{fs::File, path::PathBuf};

/// Fields that `--custom` cannot set.
const FIXED: [&str; 5] = [
    Container::NAME.name,
    Container::COMMAND.name,
    Container::IMAGE.name,
    Container::LIFECYCLE.name,
    Container::VOLUME_DEVICES.name,
];

#[derive(Debug, Args)]
pub struct ProfileArgs {
    /// Privileges of the debug container
    #[arg(long, value_enum, default_value = "general")]
    profile: Profile,
    /// JSON or YAML file with further fields of the debug container
    #[arg(long, value_name = "FILE")]
    custom: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Profile {
    /// For a pod: adds SYS_PTRACE. For a node: hostNetwork, hostPID, hostIPC, and its root filesystem at /host
    General,
    /// No added privileges
    Baseline,
    /// No root and no capabilities
    Restricted,
    /// Adds NET_ADMIN and NET_RAW; for a node also hostNetwork, hostPID and hostIPC
    Netadmin,
    /// Privileged; for a node also the host access of `general`
    Sysadmin,
}

impl ProfileArgs {
    /// Gives a container the privileges to examine its pod.
    pub fn apply_in_pod(&self, container: &mut Value) {
        let mut allow = |name: &str| {
            let capabilities = &mut container[Container::SECURITY_CONTEXT][SecurityContext::CAPABILITIES];
            push(&mut capabilities[Capabilities::ADD], name.into());
        };
        match self.profile {
            Profile::General => allow("SYS_PTRACE"),
            Profile::Netadmin => ["NET_ADMIN", "NET_RAW"].into_iter().for_each(allow),
            Profile::Sysadmin => container[Container::SECURITY_CONTEXT][SecurityContext::PRIVILEGED] = true.into(),
            Profile::Baseline => remove_field(container, Container::SECURITY_CONTEXT),
            Profile::Restricted => {
                container[Container::SECURITY_CONTEXT] = json!({
                    "runAsNonRoot": true,
                    "allowPrivilegeEscalation": false,
                    "capabilities": {"drop": ["ALL"]},
                    "seccompProfile": {"type": "RuntimeDefault"},
                });
            }
        }
    }

    /// Gives a pod and its container the privileges to examine their node.
    pub fn apply_on_node(&self, spec: &mut Value, container: &mut Value) {
        if self.profile != Profile::General {
            self.apply_in_pod(container);
        }
        if matches!(self.profile, Profile::General | Profile::Netadmin | Profile::Sysadmin) {
            for field in [PodSpec::HOST_NETWORK, PodSpec::HOST_PID, PodSpec::HOST_IPC] {
                spec[field] = true.into();
            }
        }
        if matches!(self.profile, Profile::General | Profile::Sysadmin) {
            spec[PodSpec::VOLUMES] = json!([{"name": "host-root", "hostPath": {"path": "/"}}]);
            container[Container::VOLUME_MOUNTS] = json!([{"name": "host-root", "mountPath": "/host"}]);
        }
    }

    /// Merges the fields of `--custom` into a container.
    pub fn customize(&self, container: &mut Value) -> Result<()> {
        let Some(path) = &self.custom else { return Ok(()) };
        let name = path.display().to_string();
        let file = File::open(path).with_context(|| format!("cannot read {name}"))?;
        let documents = manifest::parse_file(&name, &manifest::read_text(file, &name)?)?;
        let mut fields = match &documents[..] {
            [only] if only.value.is_object() => only.value.clone(),
            _ => bail!("{name} must contain one object with fields of a container"),
        };
        if let Some(field) = FIXED.iter().find(|field| fields.get(field).is_some()) {
            bail!("{name}: {field} cannot be set by a custom profile");
        }

        fields[Container::NAME] = container[Container::NAME].clone();

        // Lists merge by the keys that they have in a pod.
        let kind = targets::kind("pods")?;
        let in_pod = |one: &Value| json!({"spec": {"containers": [one]}});
        let merged = Patch::read(PatchType::Strategic, in_pod(&fields).to_string().as_bytes())
            .and_then(|patch| patch.apply(kind, in_pod(container)))
            .map_err(|error| anyhow!("{name}: {}", error.message))?;
        *container = Pod::new(&merged).spec().containers().json()[0].clone();
        Ok(())
    }
}
