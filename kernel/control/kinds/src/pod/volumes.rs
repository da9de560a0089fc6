//! Rules of a pod's volumes, and of their places in the containers.
use super::downward_api::field_ref;
use crate::{
    Causes, FieldValue,
    names::{bad_dns_label, is_dns_label},
    volume,
};
use serde_json::Value;
use std::collections::BTreeSet;

/// The sources that consist of files, which can also be parts of a projected volume.
const FILE_SOURCES: [&str; 3] = ["configMap", "downwardAPI", "secret"];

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
pub(super) fn volumes(path: &str, spec: &Value, causes: &mut Causes) {
    let mut names = BTreeSet::new();
    for (number, one) in spec["volumes"].indexed() {
        let at = format!("{path}.volumes[{number}]");
        let name = one["name"].text();
        let is_new = names.insert(name);
        if !is_dns_label(name) {
            causes.add(format!("{at}.name"), bad_dns_label(name, "name of a volume"));
        } else if !is_new {
            causes.add(format!("{at}.name"), format!("\"{name}\" is a duplicate"));
        }
        volume(&at, one, causes);
    }
    for kind in ["containers", "initContainers", "ephemeralContainers"] {
        for (number, container) in spec[kind].indexed() {
            let at = format!("{path}.{kind}[{number}]");
            mounts(&at, container, &names, causes);
            devices(&format!("{at}.volumeDevices"), container, spec, causes);
        }
    }
}

fn volume(at: &str, volume: &Value, causes: &mut Causes) {
    if volume["csi"].is_object() {
        causes.driver_name(format_args!("{at}.csi.driver"), &volume["csi"]["driver"]);
    }
    super::exclusive::medium(at, volume, causes);
    export(at, &volume["nfs"], causes);
    let image = &volume["image"];
    if image.is_object() && image["reference"].text().is_empty() {
        causes.add(format!("{at}.image.reference"), "required: the name of an image");
    }
    for source in FILE_SOURCES {
        files(&format!("{at}.{source}"), &volume[source], causes);
    }
    let projected = &volume["projected"];
    mode(format!("{at}.projected.defaultMode"), &projected["defaultMode"], causes);
    for (number, part) in projected["sources"].indexed() {
        let at = format!("{at}.projected.sources[{number}]");
        causes.token_lifetime(format_args!("{at}.serviceAccountToken"), &part["serviceAccountToken"]);
        for source in FILE_SOURCES {
            files(&format!("{at}.{source}"), &part[source], causes);
        }
    }
}

/// Checks the `nfs` of a volume or a PersistentVolume, if it has one.
pub(crate) fn export(at: &str, nfs: &Value, causes: &mut Causes) {
    if nfs["path"]
        .as_str()
        .is_some_and(|path| !path.is_empty() && !path.starts_with('/'))
    {
        causes.add(format!("{at}.nfs.path"), "must be an absolute path");
    }
}

fn files(at: &str, source: &Value, causes: &mut Causes) {
    mode(format!("{at}.defaultMode"), &source["defaultMode"], causes);
    for (number, file) in source["items"].indexed() {
        let at = format!("{at}.items[{number}]");
        mode(format!("{at}.mode"), &file["mode"], causes);
        within_volume(format!("{at}.path"), file["path"].text(), causes);
        field_ref(
            format_args!("{at}.fieldRef"),
            &file["fieldRef"],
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

fn mode(field: String, mode: &Value, causes: &mut Causes) {
    if let Some(mode) = mode.as_i64().filter(|mode| !(0..=MAX_MODE).contains(mode)) {
        let message = format!("{mode} is not a file mode: expected 0 to {MAX_MODE}, which is 0777 in octal");
        causes.add(field, message);
    }
}

/// Checks the mounts of a container; `volumes` are the names of the pod's volumes.
fn mounts(at: &str, container: &Value, volumes: &BTreeSet<&str>, causes: &mut Causes) {
    let mut paths = BTreeSet::new();
    for (number, mount) in container["volumeMounts"].indexed() {
        let at = format_args!("{at}.volumeMounts[{number}]");
        let field = |name: &str| format!("{at}.{name}");
        let text = |name: &str| mount[name].text();
        let (name, path) = (text("name"), text("mountPath"));
        if !volumes.contains(name) {
            let message = format!("the pod has no volume \"{name}\": add it to volumes");
            causes.add(field("name"), message);
        }
        if !paths.insert(path) {
            causes.add(field("mountPath"), format!("\"{path}\" is a duplicate"));
        }
        if text("mountPropagation") == "Bidirectional" && container["securityContext"]["privileged"] != true {
            let message = "Bidirectional mount propagation is available only to privileged containers";
            causes.add(field("mountPropagation"), message);
        }
        match text("recursiveReadOnly") {
            "" | "Disabled" => {}
            _ if !matches!(text("mountPropagation"), "" | "None") => {
                causes.add(
                    field("recursiveReadOnly"),
                    "needs mountPropagation None: later mounts are not made read-only",
                );
            }
            _ if mount["readOnly"] != true => causes.add(field("recursiveReadOnly"), "needs readOnly: set that, too"),
            _ => {}
        }
        for name in ["subPath", "subPathExpr"] {
            within_volume(field(name), text(name), causes);
        }
        if !text("subPath").is_empty() && !text("subPathExpr").is_empty() {
            causes.add(
                field("subPathExpr"),
                "cannot be set beside subPath: leave one of them out",
            );
        }
    }
}

/// Checks the block devices of a container in the pod with this spec.
fn devices(at: &str, container: &Value, spec: &Value, causes: &mut Causes) {
    let (devices, mounts) = (&container["volumeDevices"], container["volumeMounts"].items());
    for (number, device) in devices.indexed() {
        let field = |name: &str| format!("{at}[{number}].{name}");
        let (name, path) = (device["name"].text(), device["devicePath"].text());
        let volume = spec["volumes"].items().iter().find(|volume| volume["name"] == name);
        if volume.is_none_or(|volume| volume["persistentVolumeClaim"].is_null() && volume["ephemeral"].is_null()) {
            causes.add(
                field("name"),
                format!("the pod has no volume \"{name}\" with a claim: add it to volumes"),
            );
        } else if mounts.iter().any(|mount| mount["name"] == name) {
            causes.add(
                field("name"),
                format!("\"{name}\" is in volumeMounts, too: leave one of them out"),
            );
        }
        if !path.starts_with('/') || path.split('/').any(|part| part == "..") {
            causes.add(field("devicePath"), "must be absolute and without \"..\"");
        } else if mounts.iter().any(|mount| mount["mountPath"] == path) {
            causes.add(field("devicePath"), format!("\"{path}\" is a mountPath, too"));
        }
    }
}

/// Checks the claims in a pod's spec; `path` is its position in the object.
pub fn claims(path: &str, spec: &Value, causes: &mut Causes) {
    for (number, volume) in spec["volumes"].indexed() {
        let (named, ephemeral) = (&volume["persistentVolumeClaim"], &volume["ephemeral"]);
        if !named.is_null() {
            let field = format!("{path}.volumes[{number}].persistentVolumeClaim.claimName");
            causes.name(field, named["claimName"].text());
        }
        if !ephemeral.is_null() {
            let at = format!("{path}.volumes[{number}].ephemeral.volumeClaimTemplate.spec");
            volume::claim_spec(&at, &ephemeral["volumeClaimTemplate"]["spec"], causes);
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
