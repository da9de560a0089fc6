//! Rules of a container's probes, lifecycle hooks, restart and resize policies and environment variables.
use super::{downward_api::field_ref, volumes::within_volume};
use crate::{Causes, FieldValue};
use sampan_api::pod_model::containers::is_json_sidecar;
use serde_json::Value;

const PROBES: [&str; 3] = ["livenessProbe", "readinessProbe", "startupProbe"];

/// The fields of a pod that an environment variable can have, besides single labels and annotations.
const FIELDS_OF_VARIABLES: [&str; 9] = [
    "metadata.name",
    "metadata.namespace",
    "metadata.uid",
    "spec.nodeName",
    "spec.serviceAccountName",
    "status.hostIP",
    "status.hostIPs",
    "status.podIP",
    "status.podIPs",
];

/// Checks the containers of a pod's spec; `path` is its position in the object.
pub(super) fn containers(path: &str, spec: &Value, causes: &mut Causes) {
    for (number, container) in spec["containers"].indexed() {
        let at = format!("{path}.containers[{number}]");
        restart_policy(&at, container, causes);
        resize_policy(&at, container, spec["restartPolicy"] != "Never", causes);
        variables(&at, container, spec, causes);
    }
    for (number, container) in spec["initContainers"].indexed() {
        let at = format!("{path}.initContainers[{number}]");
        if !is_json_sidecar(container) {
            for field in PROBES.iter().chain(&["lifecycle"]) {
                if !container[*field].is_null() {
                    let message = "is only for sidecars: set restartPolicy: Always, or leave it out";
                    causes.add(format!("{at}.{field}"), message);
                }
            }
        }
        let restarts = is_json_sidecar(container) && spec["restartPolicy"] != "Never";
        restart_policy(&at, container, causes);
        resize_policy(&at, container, restarts, causes);
        variables(&at, container, spec, causes);
    }
}

fn restart_policy(at: &str, container: &Value, causes: &mut Causes) {
    let rules = &container["restartPolicyRules"];
    if !rules.items().is_empty() && container["restartPolicy"].is_null() {
        causes.add(
            format!("{at}.restartPolicy"),
            "required: must specify restartPolicy when restart rules are used",
        );
    }
}

fn resize_policy(at: &str, container: &Value, may_restart: bool, causes: &mut Causes) {
    let policies = &container["resizePolicy"];
    for (number, policy) in policies.indexed() {
        let at = format_args!("{at}.resizePolicy[{number}]");
        if policies
            .indexed()
            .take(number.min(2))
            .any(|(_, earlier)| earlier["resourceName"] == policy["resourceName"])
        {
            let message = "has a policy already: remove one of the two";
            causes.add(format_args!("{at}.resourceName"), message);
        }
        if policy["restartPolicy"] == "RestartContainer" && !may_restart {
            let message = "must be NotRequired in an init container, and if the pod's restartPolicy is Never";
            causes.add(format_args!("{at}.restartPolicy"), message);
        }
    }
}

pub(super) fn variables(at: &str, container: &Value, spec: &Value, causes: &mut Causes) {
    for (number, variable) in container["env"].indexed() {
        let at = format!("{at}.env[{number}].valueFrom");
        let source = &variable["valueFrom"];
        let has_value = variable["value"].as_str().is_some_and(|value| !value.is_empty());
        if has_value && !source.is_null() {
            causes.add(&at, "cannot be set beside value: leave one of them out");
        }
        field_ref(
            format_args!("{at}.fieldRef"),
            &source["fieldRef"],
            &FIELDS_OF_VARIABLES,
            causes,
        );
        if !source["fileKeyRef"].is_null() {
            file_key_ref(&format!("{at}.fileKeyRef"), &source["fileKeyRef"], spec, causes);
        }
    }
}

fn file_key_ref(at: &str, reference: &Value, spec: &Value, causes: &mut Causes) {
    causes.required(at, reference, &["key", "path", "volumeName"]);
    within_volume(
        format!("{at}.path"),
        reference["path"].text().trim_start_matches('/'),
        causes,
    );
    if reference["key"]
        .text()
        .contains(|one: char| one == '=' || !(' '..='~').contains(&one))
    {
        causes.add(
            format!("{at}.key"),
            "must consist of printable ASCII characters other than '='",
        );
    }
    let name = reference["volumeName"].text();
    let message = match spec["volumes"].items().iter().find(|volume| volume["name"] == name) {
        None if !name.is_empty() => format!("Not found: \"{name}\""),
        // A volume without a type becomes an emptyDir.
        Some(volume)
            if volume["emptyDir"].is_null()
                && volume
                    .entries()
                    .any(|(field, value)| field != "name" && !value.is_null()) =>
        {
            format!("\"{name}\": referenced volume must be of type emptyDir")
        }
        _ => return,
    };
    causes.add(format!("{at}.volumeName"), message);
}

#[cfg(test)]
mod tests {
    use crate::validate::manifest;
    use serde_json::{Value, json};

    /// Returns the wrong fields of a container, with their messages. `list` is the list that it is in.
    fn wrong(list: &str, more: &Value) -> Vec<(String, String)> {
        let mut container = json!({"name": "x", "image": "i"});
        container
            .as_object_mut()
            .unwrap()
            .extend(more.as_object().unwrap().clone());
        let mut spec = json!({"containers": [{"name": "c", "image": "i"}]});
        spec[list] = json!([container]);
        let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "p"}, "spec": spec});
        let causes = manifest(pod.to_string().as_bytes()).map_or_else(|error| error.causes, |_| Vec::new());
        let place = format!("spec.{list}[0].");
        let short = |field: String| field.strip_prefix(&place).unwrap_or(&field).to_owned();
        let pairs = causes.into_iter().map(|cause| (short(cause.field), cause.message));
        pairs.collect()
    }

    fn one(list: &str, more: &Value, field: &str, expected: &str) {
        let wrong = wrong(list, more);
        let [(at, message)] = &wrong[..] else {
            panic!("{more}: {wrong:?}")
        };
        assert!(at == field && message.contains(expected), "{more}: {at}: {message}");
    }

    #[test]
    fn probes_and_hooks_do_one_thing() {
        let get = json!({"port": 80});
        let good = json!({"livenessProbe": {"httpGet": get, "exec": null}, "readinessProbe": {"grpc": {"port": 1}},
            "startupProbe": null, "lifecycle": {"preStop": {"sleep": {"seconds": 1}}, "postStart": {"exec": {"command": ["a"]}}}});
        assert_eq!(wrong("containers", &good), []);
        assert_eq!(wrong("containers", &json!({"lifecycle": {}})), []);
        let both = json!({"exec": {"command": ["a"]}, "httpGet": get});
        for (more, field, expected) in [
            (
                json!({"livenessProbe": both}),
                "livenessProbe",
                "has exec and httpGet: expected one of them",
            ),
            (
                json!({"readinessProbe": {}}),
                "readinessProbe",
                "required: one of exec, grpc, httpGet, tcpSocket",
            ),
            (
                json!({"startupProbe": {"periodSeconds": 1}}),
                "startupProbe",
                "required: one of",
            ),
            (
                json!({"lifecycle": {"preStop": both}}),
                "lifecycle.preStop",
                "has exec and httpGet",
            ),
            (
                json!({"lifecycle": {"postStart": {}}}),
                "lifecycle.postStart",
                "required: one of exec, httpGet, sleep",
            ),
        ] {
            one("containers", &more, field, expected);
        }
    }

    #[test]
    fn only_sidecars_among_init_containers_have_probes_and_hooks() {
        let probe = json!({"tcpSocket": {"port": 80}});
        for field in ["livenessProbe", "readinessProbe", "startupProbe"] {
            let ordinary = json!({ field: probe });
            one("initContainers", &ordinary, field, "is only for sidecars");
            let sidecar = json!({field: probe, "restartPolicy": "Always"});
            assert_eq!(wrong("initContainers", &sidecar), [], "{field}");
        }
        one(
            "initContainers",
            &json!({"lifecycle": {}}),
            "lifecycle",
            "is only for sidecars",
        );
        let sidecar = json!({"restartPolicy": "Always", "livenessProbe": {}});
        one("initContainers", &sidecar, "livenessProbe", "required");
    }

    #[test]
    fn variables_have_one_source() {
        let from = |value: Value, source: Value| json!({"env": [{"name": "A", "value": value, "valueFrom": source}]});
        let field = |path: &str| json!({"fieldRef": {"fieldPath": path}});
        for source in [
            field("status.podIPs"),
            field("metadata.labels['app.kubernetes.io/name']"),
            json!({"fieldRef": {"fieldPath": "spec.nodeName", "apiVersion": "v1"}}),
            json!({"secretKeyRef": {"name": "s", "key": "k"}, "configMapKeyRef": null}),
            Value::Null,
        ] {
            assert_eq!(wrong("containers", &from(json!(""), source.clone())), [], "{source}");
        }
        let (path, both) = (
            "env[0].valueFrom.fieldRef.fieldPath",
            json!({"secretKeyRef": {"name": "s", "key": "k"}, "configMapKeyRef": {"name": "c", "key": "k"}}),
        );
        for (more, field, expected) in [
            (
                from(json!("x"), field("metadata.name")),
                "env[0].valueFrom",
                "cannot be set beside value",
            ),
            (
                from(json!(""), json!({})),
                "env[0].valueFrom",
                "required: one of configMapKeyRef",
            ),
            (
                from(json!(""), both),
                "env[0].valueFrom",
                "has configMapKeyRef and secretKeyRef",
            ),
            (
                from(json!(""), field("status.phase")),
                path,
                "\"status.phase\" is not one of metadata.name",
            ),
            (
                from(json!(""), field("metadata.labels")),
                path,
                "metadata.labels['KEY']",
            ),
            (from(json!(""), field("metadata.labels['a b']")), path, "is not one of"),
            (from(json!(""), field("spec.nodeSelector['a']")), path, "is not one of"),
            (
                from(
                    json!(""),
                    json!({"fieldRef": {"fieldPath": "metadata.name", "apiVersion": "v2"}}),
                ),
                "env[0].valueFrom.fieldRef.apiVersion",
                "\"v2\" is not v1",
            ),
        ] {
            one("containers", &more, field, expected);
        }
    }

    #[test]
    fn restart_rules_and_files_are_checked_and_need_their_level() {
        let rule = json!({"action": "Restart", "exitCodes": {"operator": "In", "values": [3]}});
        let rules = |rules: Value| json!({"restartPolicy": "Never", "restartPolicyRules": rules});
        let file =
            json!({"env": [{"name": "A", "valueFrom": {"fileKeyRef": {"volumeName": "v", "path": "a", "key": "A"}}}]});
        assert_eq!(wrong("initContainers", &rules(json!([rule]))), []);
        for (more, field, expected) in [
            (json!({"restartPolicyRules": [rule]}), "restartPolicy", "required"),
            (rules(json!(vec![&rule; 21])), "restartPolicyRules", "at most 20"),
            (
                rules(json!([{"action": "Restart"}])),
                "restartPolicyRules[0].exitCodes",
                "required",
            ),
            (file, "env[0].valueFrom.fileKeyRef.volumeName", "Not found"),
        ] {
            one("containers", &more, field, expected);
        }
    }

    #[test]
    fn a_container_may_have_a_restart_policy() {
        for list in ["containers", "initContainers"] {
            assert_eq!(wrong(list, &json!({"restartPolicy": "Never"})), []);
            one(
                list,
                &json!({"restartPolicy": "never"}),
                "restartPolicy",
                "is not one of",
            );
        }
    }
}
