//! The arguments, variables and addresses with which a Wasm container runs.
use crate::pod::command;
use k8s_openapi::api::core::v1::Container;
use sampan_images::{ImageConfig, Reference};
use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
};

/// Port of an HTTP component whose container names none.
pub const DEFAULT_PORT: u16 = 8080;
/// As [`DEFAULT_PORT`] for a Spin application, which has this port in SpinKube.
const SPIN_PORT: u16 = 80;

/// Returns the port of a Spin application whose container names none. A node without root cannot open port 80.
pub fn spin_port(variables: &BTreeMap<String, String>, rootless: bool) -> u16 {
    let address = variables.get("SPIN_HTTP_LISTEN_ADDR");
    let port = address.and_then(|address| address.rsplit_once(':')?.1.parse().ok());
    port.unwrap_or(if rootless { DEFAULT_PORT } else { SPIN_PORT })
}

/// Returns the program's name and arguments, as for any container. An image without a command has its own name as the
/// entrypoint.
pub fn arguments(container: &Container, image: &ImageConfig, variables: &BTreeMap<String, String>) -> Vec<String> {
    let reference = container.image.as_ref().and_then(|name| name.parse::<Reference>().ok());
    let name = reference
        .as_ref()
        .and_then(|image| image.repository().rsplit('/').next());
    let name = name.unwrap_or(&container.name).to_owned();

    let mut words = if image.entrypoint.is_empty() && image.cmd.is_empty() {
        command::arguments(container, (std::slice::from_ref(&name), &[]), variables)
    } else {
        command::arguments(container, (&image.entrypoint, &image.cmd), variables)
    };
    // As `argv[0]`, a flag would be ignored without an error.
    if words.first().is_some_and(|first| first.starts_with('-')) {
        words.insert(0, name);
    }
    words
}

/// Returns the agent's variables that name the node's certificate authorities, for the runner's HTTPS.
pub fn trust_variables() -> BTreeMap<String, String> {
    let set = |name: &str| Some((name.to_owned(), std::env::var(name).ok()?));
    ["SSL_CERT_FILE", "SSL_CERT_DIR"].into_iter().filter_map(set).collect()
}

/// Returns the component's listen addresses: all addresses of the pod's network, or only the pod's own if it is on the
/// loopback.
pub fn listen(container: &Container, pod_ips: &[String], rootless: bool, default_port: u16) -> Vec<SocketAddr> {
    let tcp = |protocol: Option<&str>| matches!(protocol, None | Some("" | "TCP"));
    let named = container
        .ports
        .iter()
        .flatten()
        .filter(|port| tcp(port.protocol.as_deref()));
    let mut ports: Vec<u16> = named
        .filter_map(|port| u16::try_from(port.container_port).ok())
        .collect();
    if ports.is_empty() {
        ports.push(default_port);
    }

    let own: Vec<IpAddr> = pod_ips.iter().filter_map(|ip| ip.parse().ok()).collect();
    let address = match own.first() {
        _ if rootless => own.first().copied().unwrap_or(Ipv4Addr::LOCALHOST.into()),
        // A socket on IPv6's unspecified address also accepts IPv4.
        _ if own.iter().any(IpAddr::is_ipv6) => Ipv6Addr::UNSPECIFIED.into(),
        _ => Ipv4Addr::UNSPECIFIED.into(),
    };
    ports.into_iter().map(|port| SocketAddr::new(address, port)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn arguments_are_those_of_a_container() {
        let of = |image: &ImageConfig, command: &[&str], args: &[&str]| {
            let container = json!({"name": "c", "image": "r.example/team/tool:1", "command": command, "args": args});
            arguments(&serde_json::from_value(container).unwrap(), image, &BTreeMap::new())
        };
        let mut image = ImageConfig::default();
        assert_eq!(of(&image, &[], &["-v"]), ["tool", "-v"]);
        assert_eq!(of(&image, &["/app.wasm"], &["-v"]), ["/app.wasm", "-v"]);
        assert_eq!(of(&image, &["--dry-run"], &["x"]), ["tool", "--dry-run", "x"]);
        (image.entrypoint, image.cmd) = (vec!["/main.wasm".into()], vec!["serve".into()]);
        assert_eq!(of(&image, &[], &[]), ["/main.wasm", "serve"]);
    }

    #[test]
    fn served_on_the_containers_ports() {
        let of = |ips: &[&str], ports: serde_json::Value, rootless| {
            let container = serde_json::from_value(json!({"name": "c", "ports": ports})).unwrap();
            let ips: Vec<String> = ips.iter().map(ToString::to_string).collect();
            listen(&container, &ips, rootless, DEFAULT_PORT)
                .iter()
                .map(ToString::to_string)
                .collect::<Vec<_>>()
                .join(" ")
        };
        let ports = json!([{"containerPort": 53, "protocol": "UDP"}, {"containerPort": 8000}, {"containerPort": 8001}]);
        assert_eq!(of(&["10.42.0.7"], ports, false), "0.0.0.0:8000 0.0.0.0:8001");
        assert_eq!(of(&["127.5.6.7"], json!([]), true), "127.5.6.7:8080");
        assert_eq!(of(&["10.42.0.7", "fd42::7"], json!([]), false), "[::]:8080");
    }

    #[test]
    fn a_spin_application_has_the_port_of_spinkube() {
        let named = BTreeMap::from([("SPIN_HTTP_LISTEN_ADDR".to_owned(), "[::]:3000".to_owned())]);
        assert_eq!(spin_port(&named, false), 3000);
        assert_eq!(
            [false, true].map(|rootless| spin_port(&BTreeMap::new(), rootless)),
            [80, 8080]
        );
    }
}
