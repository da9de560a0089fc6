//! Rules of a container's probes, lifecycle hooks, restart and resize policies and environment variables.
use super::{
    downward_api::field_ref,
    lists::{containers_in, is_named},
    volumes::within_volume,
};
use crate::{Causes, FieldValue};
use sampan_api::{
    pod_model::containers::is_json_sidecar,
    views::{Container, ContainerResizePolicy, FileKeySelector, PodSpec, Volume},
};

/// The fields that other init containers may not have.
const SIDECAR_FIELDS: [&str; 4] = [
    Container::LIVENESS_PROBE.name,
    Container::READINESS_PROBE.name,
    Container::STARTUP_PROBE.name,
    Container::LIFECYCLE.name,
];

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
pub(super) fn containers(path: &str, spec: PodSpec<'_>, causes: &mut Causes) {
    let may_restart = spec.restart_policy() != "Never";
    for (place, container) in containers_in(spec, PodSpec::CONTAINERS) {
        let at = format!("{path}.{place}");
        restart_policy(&at, container, causes);
        resize_policy(&at, container, may_restart, causes);
        variables(&at, container, spec, causes);
    }

    for (place, container) in containers_in(spec, PodSpec::INIT_CONTAINERS) {
        let at = format!("{path}.{place}");
        let is_sidecar = is_json_sidecar(container.json());
        if !is_sidecar {
            refuse_sidecar_fields(&at, container, causes);
        }
        restart_policy(&at, container, causes);
        resize_policy(&at, container, is_sidecar && may_restart, causes);
        variables(&at, container, spec, causes);
    }
}

fn refuse_sidecar_fields(at: &str, container: Container<'_>, causes: &mut Causes) {
    for field in SIDECAR_FIELDS {
        if !container.json()[field].is_null() {
            let message = "is only for sidecars: set restartPolicy: Always, or leave it out";
            causes.add(format!("{at}.{field}"), message);
        }
    }
}

fn restart_policy(at: &str, container: Container<'_>, causes: &mut Causes) {
    if !container.restart_policy_rules().is_empty() && !container.has(Container::RESTART_POLICY) {
        let message = "required: must specify restartPolicy when restart rules are used";
        causes.add(format!("{at}.restartPolicy"), message);
    }
}

fn resize_policy(at: &str, container: Container<'_>, may_restart: bool, causes: &mut Causes) {
    let policies = container.resize_policy();
    for (number, policy) in policies.iter().enumerate() {
        let at = format_args!("{at}.resizePolicy[{number}]");

        let resource = &policy.json()[ContainerResizePolicy::RESOURCE_NAME];
        let mut earlier = policies.iter().take(number.min(2));
        if earlier.any(|earlier| earlier.json()[ContainerResizePolicy::RESOURCE_NAME] == *resource) {
            let message = "has a policy already: remove one of the two";
            causes.add(format_args!("{at}.resourceName"), message);
        }

        if policy.restart_policy() == ContainerResizePolicy::RESTART_POLICY_RESTART_CONTAINER && !may_restart {
            let message = "must be NotRequired in an init container, and if the pod's restartPolicy is Never";
            causes.add(format_args!("{at}.restartPolicy"), message);
        }
    }
}

pub(super) fn variables(at: &str, container: Container<'_>, spec: PodSpec<'_>, causes: &mut Causes) {
    for (number, variable) in container.env().iter().enumerate() {
        let at = format!("{at}.env[{number}].valueFrom");
        let source = variable.value_from();
        if !variable.value().is_empty() && source.is_set() {
            causes.add(&at, "cannot be set beside value: leave one of them out");
        }

        field_ref(
            format_args!("{at}.fieldRef"),
            source.field_ref(),
            &FIELDS_OF_VARIABLES,
            causes,
        );
        if source.file_key_ref().is_set() {
            file_key_ref(&format!("{at}.fileKeyRef"), source.file_key_ref(), spec, causes);
        }
    }
}

fn file_key_ref(at: &str, reference: FileKeySelector<'_>, spec: PodSpec<'_>, causes: &mut Causes) {
    let required = [
        FileKeySelector::KEY.name,
        FileKeySelector::PATH.name,
        FileKeySelector::VOLUME_NAME.name,
    ];
    causes.required(at, reference.json(), &required);
    within_volume(format!("{at}.path"), reference.path().trim_start_matches('/'), causes);

    let is_forbidden = |one: char| one == '=' || !(' '..='~').contains(&one);
    if reference.key().contains(is_forbidden) {
        let message = "must consist of printable ASCII characters other than '='";
        causes.add(format!("{at}.key"), message);
    }

    let name = reference.volume_name();
    let message = match spec.volumes().iter().find(|volume| is_named(volume.json(), name)) {
        None if !name.is_empty() => format!("Not found: \"{name}\""),
        Some(volume) if !is_empty_dir(volume) => format!("\"{name}\": referenced volume must be of type emptyDir"),
        _ => return,
    };
    causes.add(format!("{at}.volumeName"), message);
}

/// A volume without a type becomes an emptyDir.
fn is_empty_dir(volume: Volume<'_>) -> bool {
    let mut fields = volume.json().entries();
    volume.empty_dir().is_set() || fields.all(|(field, value)| field == Volume::NAME.name || value.is_null())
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
