//! Rules of a pod's user namespace, and of its supplemental groups.
use super::lists::all_containers;
use crate::Causes;
use sampan_api::views::{Container, PodSpec, SecurityContext, VolumeMount};

const FORBIDDEN: &str = "Forbidden: when `hostUsers` is false";

/// Checks a pod's spec; `path` is its position in the object.
pub(super) fn validate(path: &str, spec: PodSpec<'_>, causes: &mut Causes) {
    let has_own_users = spec.host_users() == Some(false);
    if has_own_users {
        causes.add_if(spec.host_network(), format_args!("{path}.hostNetwork"), FORBIDDEN);
        causes.add_if(spec.host_pid(), format_args!("{path}.hostPID"), FORBIDDEN);
        causes.add_if(spec.host_ipc(), format_args!("{path}.hostIPC"), FORBIDDEN);
    }

    for (place, container) in all_containers(spec) {
        let at = format_args!("{path}.{place}");
        if has_own_users {
            volumes(&at.to_string(), container, causes);
        } else if container.security_context().proc_mount() == Some(SecurityContext::PROC_MOUNT_UNMASKED) {
            let message = "`hostUsers` must be false to use `Unmasked`";
            causes.add(format_args!("{at}.securityContext.procMount"), message);
        }
    }
}

/// Checks the volumes of a container in a user namespace.
fn volumes(at: &str, container: Container<'_>, causes: &mut Causes) {
    if !container.volume_devices().is_empty() {
        causes.add(format_args!("{at}.volumeDevices"), FORBIDDEN);
    }

    for (number, mount) in container.volume_mounts().iter().enumerate() {
        if mount.mount_propagation() == Some(VolumeMount::MOUNT_PROPAGATION_BIDIRECTIONAL) {
            let message = format!("{FORBIDDEN}: Linux passes no mount from a user namespace to the node");
            causes.add(format_args!("{at}.volumeMounts[{number}].mountPropagation"), message);
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::validate::manifest;
    use serde_json::{Value, json};

    fn pod(mut spec: Value, mut container: Value) -> Value {
        (container["name"], container["image"]) = (json!("c"), json!("i"));
        spec["containers"] = json!([container]);
        spec["volumes"] = json!([{"name": "v", "persistentVolumeClaim": {"claimName": "v"}}]);
        json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "p"}, "spec": spec})
    }

    #[test]
    fn fields_that_exclude_each_other_are_refused() {
        let (own, none) = (|| json!({"hostUsers": false}), || json!({}));
        let proc = |kind: &str| json!({"securityContext": {"procMount": kind}});
        let device = json!({"volumeDevices": [{"name": "v", "devicePath": "/dev/v"}]});
        let shared = json!({"securityContext": {"privileged": true},
            "volumeMounts": [{"name": "v", "mountPath": "/v", "mountPropagation": "Bidirectional"}]});
        let groups = json!({"securityContext": {"supplementalGroupsPolicy": "None"}});
        let on_host = json!({"hostUsers": false, "hostNetwork": true, "hostPID": true, "hostIPC": true});
        for (spec, container, expected) in [
            (own(), proc("Unmasked"), ""),
            (none(), proc("Unmasked"), "procMount"),
            (own(), proc("Open"), "procMount"),
            (own(), device, "volumeDevices"),
            (own(), shared, "mountPropagation"),
            (groups, none(), "supplementalGroupsPolicy"),
            (on_host, none(), "hostNetwork hostPID hostIPC"),
        ] {
            let pod = pod(spec, container).to_string();
            let causes = manifest(pod.as_bytes()).map_or_else(|error| error.causes, |_| Vec::new());
            let fields = Vec::from_iter(causes.iter().filter_map(|cause| cause.field.rsplit('.').next()));
            assert_eq!(fields.join(" "), expected, "{pod}");
        }
    }
}
