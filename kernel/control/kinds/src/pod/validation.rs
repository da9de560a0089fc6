//! Rules of the spec of pods and pod templates: containers, ports and resources.
use super::{
    hosts,
    lists::{all_containers, declared_containers, requests_and_limits},
    users,
};
use crate::{
    Causes,
    names::{bad_port_name, is_dns_label, is_port_name},
};
use sampan_api::{
    quantity,
    views::{Container, ContainerPort, PodSpec, ResourceRequirements},
};
use serde_json::Value;
use std::{collections::BTreeSet, fmt::Arguments};

/// Checks a pod's spec; `path` is its position in the object.
pub fn spec(path: &str, spec: PodSpec<'_>, restart_policies: &[&str], causes: &mut Causes) {
    // The default is not among the policies of all kinds.
    let given_policy = &spec.json()[PodSpec::RESTART_POLICY];
    causes.one_of(format_args!("{path}.restartPolicy"), given_policy, restart_policies);

    if spec.containers().is_empty() {
        causes.add(format!("{path}.containers"), "required: at least one");
    }
    let mut names = BTreeSet::new();
    for (place, one) in all_containers(spec) {
        container(format_args!("{path}.{place}"), one, &mut names, causes);
    }

    host_ports(path, spec, causes);
    hosts::hosts(path, spec, causes);
    users::validate(path, spec, causes);
}

/// Checks a container; `names` are those of the containers before it.
fn container<'a>(at: Arguments<'_>, container: Container<'a>, names: &mut BTreeSet<&'a str>, causes: &mut Causes) {
    let name = container.name();
    if !is_dns_label(name) {
        let message = format!("\"{name}\" is not a valid container name: 1 to 63 lower-case letters, digits and '-'");
        causes.add(format!("{at}.name"), message);
    } else if !names.insert(name) {
        causes.add(format!("{at}.name"), format!("\"{name}\" is a duplicate"));
    }

    causes.required(at, container.json(), &[Container::IMAGE.name]);
    quantities(at, container.resources(), causes);

    let mut ports = BTreeSet::new();
    for (number, one) in container.ports().iter().enumerate() {
        port(format_args!("{at}.ports[{number}]"), one, &mut ports, causes);
    }
}

/// Checks a container's port; `names` are those of the ports before it.
fn port<'a>(at: Arguments<'_>, port: ContainerPort<'a>, names: &mut BTreeSet<&'a str>, causes: &mut Causes) {
    causes.port_number(format_args!("{at}.containerPort"), port.container_port());
    if let Some(number) = host_port(port) {
        causes.port_number(format_args!("{at}.hostPort"), number);
    }

    let name = port.name();
    if name.is_empty() {
        return;
    }
    if !is_port_name(name) {
        causes.add(format!("{at}.name"), bad_port_name(name));
    } else if !names.insert(name) {
        causes.add(format!("{at}.name"), format!("\"{name}\" is a duplicate"));
    }
}

/// Returns the host port that a container's port requests, if any.
fn host_port(port: ContainerPort<'_>) -> Option<i64> {
    Some(port.host_port()).filter(|number| *number != 0)
}

/// Checks the host ports of all containers that run at the same time.
fn host_ports(path: &str, spec: PodSpec<'_>, causes: &mut Causes) {
    let mut taken = BTreeSet::new();
    for (place, container) in declared_containers(spec) {
        let is_main = place.list == PodSpec::CONTAINERS.name;
        for (number, port) in container.ports().iter().enumerate() {
            let Some(on_host) = host_port(port) else { continue };
            let field = format!("{path}.{place}.ports[{number}].hostPort");
            let protocol = port.protocol();

            if spec.host_network() && port.container_port() != on_host {
                let given = &port.json()[ContainerPort::CONTAINER_PORT];
                let message =
                    format!("{on_host} is not the containerPort, which is {given}: with hostNetwork they are one");
                causes.add(field, message);
            } else if is_main && !taken.insert((on_host, protocol, port.host_ip())) {
                causes.add(field, format!("{on_host}/{protocol} is a duplicate"));
            }
        }
    }
}

pub(super) fn quantities(at: Arguments<'_>, resources: ResourceRequirements<'_>, causes: &mut Causes) {
    for (list, amounts) in requests_and_limits(resources) {
        for (name, value) in amounts.iter() {
            let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            let message = match quantity::millis(&text) {
                Err(error) => error.to_string(),
                Ok(..0) => format!("{text} is negative: expected 0 or more"),
                Ok(_) => continue,
            };
            causes.add(format!("{at}.resources.{list}.{name}"), message);
        }
    }

    super::exclusive::huge_pages(at, resources, causes);

    for name in ["cpu", "memory"] {
        let millis = |amounts: &Value| quantity::millis(amounts[name].as_str()?).ok();
        let limit = millis(resources.limits().json());
        if limit.is_some() && millis(resources.requests().json()) > limit {
            let message = "must not be more than the limit";
            causes.add(format!("{at}.resources.requests.{name}"), message);
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::validate::manifest;
    use serde_json::{Value, json};

    /// Returns the wrong fields, as paths within the spec, with their messages. All kinds with a pod template must
    /// agree.
    fn wrong(more: &Value) -> Vec<(String, String)> {
        let mut spec = json!({"containers": [{"name": "c", "image": "i"}]});
        spec.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        let labels = json!({"app": "a"});
        let template = json!({"metadata": {"labels": labels}, "spec": spec});
        let many = json!({"selector": {"matchLabels": labels}, "template": template});
        let mut once = many.clone();
        once["template"]["spec"]["restartPolicy"] = json!("Never");
        once.as_object_mut().unwrap().remove("selector");
        let all = [
            ("v1", "Pod", spec, "spec."),
            ("apps/v1", "Deployment", many.clone(), "spec.template.spec."),
            ("apps/v1", "ReplicaSet", many, "spec.template.spec."),
            ("batch/v1", "Job", once, "spec.template.spec."),
        ];
        let found = all.map(|(version, kind, spec, path)| {
            let object = json!({"apiVersion": version, "kind": kind, "metadata": {"name": "x"}, "spec": spec});
            let causes = manifest(object.to_string().as_bytes()).map_or_else(|error| error.causes, |_| Vec::new());
            let short = |field: String| field.strip_prefix(path).unwrap_or(&field).to_owned();
            let causes = causes.into_iter().map(|cause| (short(cause.field), cause.message));
            causes.collect::<Vec<_>>()
        });
        assert!(found.iter().all(|one| *one == found[0]), "{found:?}");
        found[0].clone()
    }

    fn ports(ports: Value) -> Value {
        json!({"containers": [{"name": "c", "image": "i", "ports": ports}]})
    }

    fn on_host(ports: Value) -> Value {
        json!({"hostNetwork": true, "containers": [{"name": "c", "image": "i", "ports": ports}]})
    }

    #[test]
    fn valid_specs_are_accepted() {
        for more in [
            ports(
                json!([{"containerPort": 1}, {"containerPort": 65_535, "name": "http", "protocol": "SCTP", "hostPort": 0}]),
            ),
            ports(json!([{"containerPort": 80, "hostPort": 65_535}])),
            ports(
                json!([{"containerPort": 53, "hostPort": 53}, {"containerPort": 53, "hostPort": 53, "protocol": "UDP"}]),
            ),
            ports(json!([{"containerPort": 80, "hostPort": 80, "hostIP": "192.0.2.1"},
                {"containerPort": 81, "hostPort": 80, "hostIP": "192.0.2.2"}])),
            on_host(json!([{"containerPort": 80}, {"containerPort": 81, "hostPort": 81}])),
            json!({"hostNetwork": false, "containers": [
                {"name": "a", "image": "i", "ports": [{"containerPort": 80, "name": "http"}]},
                {"name": "b", "image": "i", "ports": [{"containerPort": 80, "hostPort": 8080, "name": "http"}]}]}),
        ] {
            assert_eq!(wrong(&more), [], "{more}");
        }
    }

    #[test]
    fn invalid_ports_are_refused() {
        let beside = json!({"containers": [
            {"name": "a", "image": "i", "ports": [{"containerPort": 80, "hostPort": 8080}]},
            {"name": "b", "image": "i", "ports": [{"containerPort": 81, "hostPort": 8080, "protocol": "TCP"}]}]});
        let before = json!({"hostNetwork": true, "containers": [{"name": "c", "image": "i"}],
            "initContainers": [{"name": "i", "image": "i", "ports": [{"containerPort": 80, "hostPort": 8080}]}]});
        let one = |port: Value| ports(json!([port]));
        let first = |field: &str| format!("containers[0].ports[0].{field}");
        for (more, field, expected) in [
            (
                one(json!({"containerPort": 80, "hostPort": 70_000})),
                first("hostPort"),
                "70000 is not a valid port: expected 1 to 65535",
            ),
            (
                one(json!({"containerPort": 80, "hostPort": -1})),
                first("hostPort"),
                "-1 is not a valid port",
            ),
            (
                one(json!({"containerPort": 0})),
                first("containerPort"),
                "0 is not a valid port",
            ),
            (
                one(json!({"containerPort": 65_536})),
                first("containerPort"),
                "65536 is not a valid port",
            ),
            (
                one(json!({"containerPort": 80, "protocol": "ICMP"})),
                first("protocol"),
                "\"ICMP\" is not one of TCP, UDP, SCTP",
            ),
            (
                one(json!({"containerPort": 80, "name": "Http"})),
                first("name"),
                "\"Http\" is not a valid name of a port",
            ),
            (
                ports(json!([{"containerPort": 80, "name": "a"}, {"containerPort": 81, "name": "a"}])),
                "containers[0].ports[1].name".to_owned(),
                "\"a\" is a duplicate",
            ),
            (
                on_host(json!([{"containerPort": 80, "hostPort": 8080}])),
                first("hostPort"),
                "8080 is not the containerPort, which is 80",
            ),
            (
                before,
                "initContainers[0].ports[0].hostPort".to_owned(),
                "with hostNetwork",
            ),
            (
                beside,
                "containers[1].ports[0].hostPort".to_owned(),
                "8080/TCP is a duplicate",
            ),
        ] {
            let wrong = wrong(&more);
            let [(at, message)] = &wrong[..] else {
                panic!("{more}: {wrong:?}")
            };
            assert!(*at == field && message.contains(expected), "{more}: {at}: {message}");
        }
    }

    #[test]
    fn an_overridden_host_name_is_valid_and_the_only_one() {
        assert_eq!(
            wrong(&json!({"hostnameOverride": "mail.corp.test", "subdomain": "a"})),
            []
        );
        for more in [
            json!({"hostnameOverride": "Not A_Name"}),
            json!({"hostnameOverride": "a.".repeat(32) + "a"}),
            json!({"hostnameOverride": "mail", "setHostnameAsFQDN": true}),
            json!({"hostnameOverride": "mail", "hostNetwork": true}),
        ] {
            assert_eq!(wrong(&more)[0].0, "hostnameOverride");
        }
    }

    #[test]
    fn templates_name_their_hosts_as_pods_do() {
        assert_eq!(wrong(&json!({"hostname": "Not_Good"}))[0].0, "hostname");
        assert_eq!(wrong(&json!({"dnsPolicy": "None"}))[0].0, "dnsConfig.nameservers");
    }

    #[test]
    fn an_empty_protocol_is_tcp() {
        let ports = json!([{"containerPort": 1, "hostPort": 80}, {"containerPort": 2, "hostPort": 80, "protocol": ""}]);
        let spec = json!({"containers": [{"name": "c", "image": "i", "ports": ports}]});
        let mut causes = super::Causes::default();

        super::host_ports("spec", super::PodSpec::new(&spec), &mut causes);

        assert_eq!(causes.0[0].message, "80/TCP is a duplicate");
    }
}
