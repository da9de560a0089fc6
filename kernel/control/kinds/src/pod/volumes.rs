//! Rules of a pod's volumes, and of their places in the containers.
use super::{
    downward_api::field_ref,
    lists::{all_containers, is_named},
};
use crate::{
    Causes,
    names::{bad_dns_label, is_dns_label},
    volume,
};
use sampan_api::views::{
    CSIVolumeSource, Container, DownwardAPIVolumeSource, NFSVolumeSource, PodSpec, ProjectedVolumeSource, Volume,
    VolumeMount,
};
use serde_json::Value;
use std::{collections::BTreeSet, fmt::Arguments};

/// The sources that consist of files, which can also be parts of a projected volume.
const FILE_SOURCES: [&str; 3] = [Volume::CONFIG_MAP.name, Volume::DOWNWARD_API.name, Volume::SECRET.name];

/// The fields of a pod that a file can have, besides single labels and annotations.
const FIELDS_OF_FILES: [&str; 5] = [
    "metadata.annotations",
    "metadata.labels",
    "metadata.name",
    "metadata.namespace",
    "metadata.uid",
];

/// The highest mode of a file.
const MAX_MODE: i64 = 0o777;

/// Checks the volumes of a pod's spec, and where they are mounted; `path` is its position in the object.
pub(super) fn volumes(path: &str, spec: PodSpec<'_>, causes: &mut Causes) {
    let mut names = BTreeSet::new();
    for (number, one) in spec.volumes().iter().enumerate() {
        let at = format!("{path}.volumes[{number}]");
        let name = one.name();
        let is_new = names.insert(name);
        if !is_dns_label(name) {
            causes.add(format!("{at}.name"), bad_dns_label(name, "name of a volume"));
        } else if !is_new {
            causes.add(format!("{at}.name"), format!("\"{name}\" is a duplicate"));
        }
        volume(&at, one, causes);
    }

    for (place, container) in all_containers(spec) {
        let at = format!("{path}.{place}");
        mounts(&at, container, &names, causes);
        devices(&format!("{at}.volumeDevices"), container, spec, causes);
    }
}

fn volume(at: &str, volume: Volume<'_>, causes: &mut Causes) {
    let csi = volume.csi();
    if csi.is_set() {
        causes.driver_name(format_args!("{at}.csi.driver"), &csi.json()[CSIVolumeSource::DRIVER]);
    }

    super::exclusive::medium(at, volume, causes);
    export(at, volume.nfs().json(), causes);

    let image = volume.image();
    if image.is_set() && image.reference().is_empty() {
        causes.add(format!("{at}.image.reference"), "required: the name of an image");
    }

    file_sources(at, volume.json(), causes);
    projected(at, volume.projected(), causes);
}

fn projected(at: &str, projected: ProjectedVolumeSource<'_>, causes: &mut Causes) {
    mode(format!("{at}.projected.defaultMode"), projected.default_mode(), causes);

    for (number, part) in projected.sources().iter().enumerate() {
        let at = format!("{at}.projected.sources[{number}]");
        let token = part.service_account_token();
        causes.token_lifetime(format_args!("{at}.serviceAccountToken"), token.json());
        file_sources(&at, part.json(), causes);
    }
}

/// Checks the `nfs` of a volume or a PersistentVolume, if it has one.
pub(crate) fn export(at: &str, nfs: &Value, causes: &mut Causes) {
    let path = NFSVolumeSource::new(nfs).path();
    if !path.is_empty() && !path.starts_with('/') {
        causes.add(format!("{at}.nfs.path"), "must be an absolute path");
    }
}

/// Checks the [`FILE_SOURCES`] of a volume, or of a part of a projected one.
fn file_sources(at: &str, parent: &Value, causes: &mut Causes) {
    for name in FILE_SOURCES {
        // This type has all fields that are checked in any of them.
        let source = DownwardAPIVolumeSource::new(&parent[name]);
        files(&format!("{at}.{name}"), source, causes);
    }
}

fn files(at: &str, source: DownwardAPIVolumeSource<'_>, causes: &mut Causes) {
    mode(format!("{at}.defaultMode"), source.default_mode(), causes);

    for (number, file) in source.items().iter().enumerate() {
        let at = format!("{at}.items[{number}]");
        if let Some(own) = file.mode() {
            mode(format!("{at}.mode"), own, causes);
        }
        within_volume(format!("{at}.path"), file.path(), causes);
        field_ref(
            format_args!("{at}.fieldRef"),
            file.field_ref(),
            &FIELDS_OF_FILES,
            causes,
        );
    }
}

/// Checks that a path cannot lead out of its volume.
pub(super) fn within_volume(field: String, path: &str, causes: &mut Causes) {
    if path.starts_with('/') {
        causes.add(field, format!("\"{path}\": must be a relative path"));
    } else if path.split('/').any(|part| part == "..") {
        causes.add(field, format!("\"{path}\": must not contain '..'"));
    }
}

fn mode(field: String, mode: i64, causes: &mut Causes) {
    if !(0..=MAX_MODE).contains(&mode) {
        let message = format!("{mode} is not a file mode: expected 0 to {MAX_MODE}, which is 0777 in octal");
        causes.add(field, message);
    }
}

/// Checks the mounts of a container; `volumes` are the names of the pod's volumes.
fn mounts(at: &str, container: Container<'_>, volumes: &BTreeSet<&str>, causes: &mut Causes) {
    let is_privileged = container.security_context().privileged() == Some(true);
    let mut paths = BTreeSet::new();
    for (number, mount) in container.volume_mounts().iter().enumerate() {
        let at = format_args!("{at}.volumeMounts[{number}]");

        let name = mount.name();
        if !volumes.contains(name) {
            let message = format!("the pod has no volume \"{name}\": add it to volumes");
            causes.add(format_args!("{at}.name"), message);
        }

        let path = mount.mount_path();
        if !paths.insert(path) {
            causes.add(format_args!("{at}.mountPath"), format!("\"{path}\" is a duplicate"));
        }

        if mount.mount_propagation() == Some(VolumeMount::MOUNT_PROPAGATION_BIDIRECTIONAL) && !is_privileged {
            let message = "Bidirectional mount propagation is available only to privileged containers";
            causes.add(format_args!("{at}.mountPropagation"), message);
        }

        recursive_read_only(at, mount, causes);
        sub_paths(at, mount, causes);
    }
}

fn recursive_read_only(at: Arguments<'_>, mount: VolumeMount<'_>, causes: &mut Causes) {
    if matches!(mount.recursive_read_only(), None | Some("" | "Disabled")) {
        return;
    }

    let field = format_args!("{at}.recursiveReadOnly");
    if !matches!(mount.mount_propagation(), None | Some("" | "None")) {
        causes.add(
            field,
            "needs mountPropagation None: later mounts are not made read-only",
        );
    } else if !mount.read_only() {
        causes.add(field, "needs readOnly: set that, too");
    }
}

fn sub_paths(at: Arguments<'_>, mount: VolumeMount<'_>, causes: &mut Causes) {
    within_volume(format!("{at}.subPath"), mount.sub_path(), causes);
    within_volume(format!("{at}.subPathExpr"), mount.sub_path_expr(), causes);

    if !mount.sub_path().is_empty() && !mount.sub_path_expr().is_empty() {
        let message = "cannot be set beside subPath: leave one of them out";
        causes.add(format_args!("{at}.subPathExpr"), message);
    }
}

/// Checks the block devices of a container in the pod with this spec.
fn devices(at: &str, container: Container<'_>, spec: PodSpec<'_>, causes: &mut Causes) {
    let mounts = container.volume_mounts();
    let has_claim = |volume: Volume<'_>| volume.persistent_volume_claim().is_set() || volume.ephemeral().is_set();
    for (number, device) in container.volume_devices().iter().enumerate() {
        let field = format_args!("{at}[{number}].name");
        let name = device.name();
        let volume = spec.volumes().iter().find(|volume| is_named(volume.json(), name));
        if !volume.is_some_and(has_claim) {
            let message = format!("the pod has no volume \"{name}\" with a claim: add it to volumes");
            causes.add(field, message);
        } else if mounts.iter().any(|mount| is_named(mount.json(), name)) {
            let message = format!("\"{name}\" is in volumeMounts, too: leave one of them out");
            causes.add(field, message);
        }

        let field = format_args!("{at}[{number}].devicePath");
        let path = device.device_path();
        if !path.starts_with('/') || path.split('/').any(|part| part == "..") {
            causes.add(field, "must be absolute and without \"..\"");
        } else if mounts.iter().any(|mount| mount.mount_path() == path) {
            causes.add(field, format!("\"{path}\" is a mountPath, too"));
        }
    }
}

/// Checks the claims in a pod's spec; `path` is its position in the object.
pub fn claims(path: &str, spec: PodSpec<'_>, causes: &mut Causes) {
    for (number, volume) in spec.volumes().iter().enumerate() {
        let named = volume.persistent_volume_claim();
        if named.is_set() {
            let field = format!("{path}.volumes[{number}].persistentVolumeClaim.claimName");
            causes.name(field, named.claim_name());
        }

        let ephemeral = volume.ephemeral();
        if ephemeral.is_set() {
            let at = format!("{path}.volumes[{number}].ephemeral.volumeClaimTemplate.spec");
            volume::claim_spec(&at, ephemeral.volume_claim_template().spec().json(), causes);
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::validate::manifest;
    use serde_json::{Value, json};

    /// Returns the wrong fields of a pod with these volumes and mounts, with their messages.
    fn wrong(volumes: &Value, mounts: &Value) -> Vec<(String, String)> {
        let container = json!({"name": "c", "image": "i", "volumeMounts": mounts});
        let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "p"},
            "spec": {"volumes": volumes, "containers": [container]}});
        let causes = manifest(pod.to_string().as_bytes()).map_or_else(|error| error.causes, |_| Vec::new());
        causes.into_iter().map(|cause| (cause.field, cause.message)).collect()
    }

    fn one(volumes: &Value, mounts: &Value, field: &str, expected: &str) {
        let wrong = wrong(volumes, mounts);
        let [(at, message)] = &wrong[..] else {
            panic!("{volumes} {mounts}: {wrong:?}")
        };
        assert!(
            at == field && message.contains(expected),
            "{volumes} {mounts}: {at}: {message}"
        );
    }

    #[test]
    fn valid_volumes_are_accepted() {
        let sources = json!([{"configMap": {"name": "m", "items": [{"key": "k", "path": "p", "mode": 0}]}},
            {"downwardAPI": {"items": [{"path": "l", "fieldRef": {"fieldPath": "metadata.labels"}}]}}]);
        let volumes = json!([{"name": "a"}, {"name": "b", "emptyDir": {}, "configMap": null},
            {"name": "c", "hostPath": {"path": "/x", "type": ""}}, {"name": "d", "hostPath": {"path": "/x", "type": "Socket"}},
            {"name": "e", "secret": {"secretName": "s", "defaultMode": 511}}, {"name": "f", "projected": {"sources": sources}}]);
        let mounts = json!([{"name": "a", "mountPath": "/a"}, {"name": "a", "mountPath": "/a/b", "subPath": "b"},
            {"name": "b", "mountPath": "/b", "subPath": "", "subPathExpr": "$(POD)"}]);
        assert_eq!(wrong(&volumes, &mounts), []);
    }

    #[test]
    fn volumes_have_a_name_and_one_source() {
        let in_item = |volume: Value| json!([{"name": "a"}, volume]);
        for (volume, field, expected) in [
            (json!({"emptyDir": {}}), "name", "\"\" is not a valid name of a volume"),
            (json!({"name": "A_b"}), "name", "63 at most"),
            (json!({"name": "a"}), "name", "\"a\" is a duplicate"),
            (
                json!({"name": "b", "emptyDir": {}, "secret": {"secretName": "s"}}),
                "",
                "has emptyDir and secret: expected one of them",
            ),
            (
                json!({"name": "b", "hostPath": {"path": "/x", "type": "directory"}}),
                "hostPath.type",
                "did you mean \"Directory\"?",
            ),
            (
                json!({"name": "b", "configMap": {"name": "m", "defaultMode": 644}}),
                "configMap.defaultMode",
                "644 is not a file mode: expected 0 to 511",
            ),
            (
                json!({"name": "b", "secret": {"secretName": "s", "items": [{"key": "k", "path": "p", "mode": -1}]}}),
                "secret.items[0].mode",
                "-1 is not a file mode",
            ),
            (
                json!({"name": "b", "projected": {"sources": [{"secret": {"name": "s"}, "configMap": {"name": "m"}}]}}),
                "projected.sources[0]",
                "has configMap and secret",
            ),
            (
                json!({"name": "b", "downwardAPI": {"items": [{"path": "p", "fieldRef": {"fieldPath": "status.podIP"}}]}}),
                "downwardAPI.items[0].fieldRef.fieldPath",
                "\"status.podIP\" is not one of metadata.annotations",
            ),
        ] {
            let field = format!("spec.volumes[1].{field}");
            one(&in_item(volume), &json!([]), field.trim_end_matches('.'), expected);
        }
    }

    #[test]
    fn exports_are_checked() {
        let of = |path: &str| json!([{"name": "a", "nfs": {"server": "files", "path": path, "readOnly": true}}]);
        assert!(wrong(&of("/srv"), &json!([])).is_empty());
        one(&of("srv"), &json!([]), "spec.volumes[0].nfs.path", "absolute");
    }

    #[test]
    fn mounts_name_a_volume_and_have_a_path_of_their_own() {
        let volumes = json!([{"name": "a"}]);
        let mounts = |mount: Value| json!([{"name": "a", "mountPath": "/a"}, mount]);
        for (mount, field, expected) in [
            (
                json!({"name": "b", "mountPath": "/b"}),
                "name",
                "the pod has no volume \"b\"",
            ),
            (
                json!({"name": "a", "mountPath": "/a"}),
                "mountPath",
                "\"/a\" is a duplicate",
            ),
            (
                json!({"name": "a", "mountPath": "/b", "subPath": "x", "subPathExpr": "y"}),
                "subPathExpr",
                "cannot be set beside subPath",
            ),
            (
                json!({"name": "a", "mountPath": "/b", "mountPropagation": "Bidirectional"}),
                "mountPropagation",
                "only to privileged containers",
            ),
        ] {
            let field = format!("spec.containers[0].volumeMounts[1].{field}");
            one(&volumes, &mounts(mount), &field, expected);
        }
    }
}
