//! The handler `nvidia`: `NVIDIA_VISIBLE_DEVICES` names devices in the CDI file of NVIDIA's toolkit.
//!
//! Every CUDA image sets the variable to `all`, and NVIDIA's runtime then gives it all GPUs, past the scheduler and quotas. Here it
//! counts only from a device plugin, and in containers that manage the node's devices.
use crate::{Config, Edits};
use sampan_shim::{ContainerSpec, MountSource};

const VARIABLE: &str = "NVIDIA_VISIBLE_DEVICES";
const KIND: &str = "nvidia.com/gpu";

/// The plugin's strategy `volume-mounts` sets the variable to this directory, and names each GPU by a mount in it.
const LIST_DIR: &str = "/var/run/nvidia-container-devices";

/// Adds the names of a container's GPUs. Returns a warning if it names some that it does not get.
pub(crate) fn add_gpus(config: &Config, edits: &mut Edits, spec: &ContainerSpec, has_handler: bool) -> Option<String> {
    if edits.cdi.iter().any(|name| name.contains(KIND)) {
        return None;
    }

    let assigned = edits.env.get(VARIABLE).map(String::as_str);
    let own = spec
        .env
        .iter()
        .rev()
        .find_map(|line| line.strip_prefix(VARIABLE)?.strip_prefix('='));

    let ids: Vec<&str> = match assigned.or(own.filter(|_| has_handler))? {
        "" | "void" | "none" => return None,
        _ if !has_handler => {
            return Some(format!(
                "{VARIABLE} of the device plugin has no effect: set runtimeClassName: nvidia"
            ));
        }
        _ if assigned.is_none() && !manages_devices(config, spec) => {
            return Some(format!(
                "{VARIABLE} gives no GPU to a container that is not privileged: set {KIND} in resources.limits"
            ));
        }
        LIST_DIR => {
            let mounts = edits.mounts.iter();
            mounts
                .filter_map(|mount| mount.target.strip_prefix(LIST_DIR)?.strip_prefix('/'))
                .collect()
        }
        list => list.split(',').map(str::trim).collect(),
    };

    let name = |id: &str| {
        if id.contains('=') {
            id.to_owned()
        } else {
            format!("{KIND}={id}")
        }
    };
    edits.cdi.extend(ids.into_iter().map(name));
    None
}

/// Returns whether a container could take any device anyway. Pod Security's level `baseline` admits none of them.
fn manages_devices(config: &Config, spec: &ContainerSpec) -> bool {
    let sockets = config.sockets.canonicalize().ok();
    let is_plugin = spec.mounts.iter().any(|mount| match &mount.source {
        // A pod can make the source of a `subPath` a link.
        MountSource::Bind(source) if mount.within.is_none() => {
            sockets.is_some() && source.canonicalize().ok() == sockets
        }
        _ => false,
    });
    is_plugin || spec.privileged || spec.capabilities.iter().any(|name| name == "CAP_SYS_ADMIN")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::edits::bind;

    #[test]
    fn only_the_plugin_and_privileged_containers_choose_gpus() {
        let config = Config {
            sockets: "/".into(),
            ..Config::default()
        };
        let gpus = |assigned: Option<&str>, spec: &ContainerSpec, has_handler| {
            let mut edits = Edits::default();
            edits
                .env
                .extend(assigned.map(|list| (VARIABLE.to_owned(), list.to_owned())));
            edits
                .mounts
                .push(bind("/dev/null".into(), format!("{LIST_DIR}/GPU-3"), false));
            let warning = add_gpus(&config, &mut edits, spec, has_handler).map(|_| "warning".to_owned());
            String::from_iter(edits.cdi.into_iter().chain(warning)).replace(KIND, "")
        };
        let plain = ContainerSpec {
            env: vec![format!("{VARIABLE}=all")],
            ..ContainerSpec::default()
        };
        assert_eq!(gpus(None, &plain, true), "warning");
        assert_eq!(gpus(Some("GPU-1,GPU-2"), &plain, true), "=GPU-1=GPU-2");
        assert_eq!(gpus(Some(LIST_DIR), &plain, true), "=GPU-3");
        assert_eq!(gpus(Some("GPU-1"), &plain, false), "warning");
        let [mut privileged, mut plugin] = [plain.clone(), plain];
        privileged.privileged = true;
        plugin.mounts.push(bind("/".into(), "/sockets".into(), false));
        for spec in [&privileged, &plugin] {
            assert_eq!(gpus(None, spec, true), "=all");
            assert_eq!(gpus(Some("0"), spec, true), "=0");
            assert_eq!(gpus(None, spec, false), "");
        }
    }
}
