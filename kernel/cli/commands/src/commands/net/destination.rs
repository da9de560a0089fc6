//! Destination of a traced packet: a Service, a pod or an address, with a port.
use crate::{
    owner_pods,
    targets::{self, Scope},
};
use anyhow::{Context, Result, anyhow, bail};
use sampan_api::views::{
    Container, ContainerPort, Endpoint, EndpointPort, EndpointSlice, Pod, Service, ServicePort, ServiceSpec,
};
use sampan_manifests::doc::Doc;
use sampan_session::Session;
use std::net::IpAddr;

/// Maximum number of endpoints in an error message.
const EXAMPLES: usize = 3;

const EXPECTED: &str = "svc/NAME[.NAMESPACE][:PORT], pod/NAME:PORT or ADDRESS:PORT";

#[derive(Debug)]
pub struct TraceTarget {
    pub address: IpAddr,
    pub port: u16,
    pub protocol: String,
}

/// # Errors
/// If the destination is malformed, does not exist or has no address; suggests what to use instead.
pub async fn find(text: &str, namespace: &str, session: &Session) -> Result<TraceTarget> {
    let (name, port) = split(text);
    if let Ok(address) = name.trim_matches(['[', ']']).parse() {
        return Ok(TraceTarget {
            address,
            port: number(port, || format!("\"{text}\" has no port: expected ADDRESS:PORT"))?,
            protocol: "tcp".to_owned(),
        });
    }

    let parsed = name.contains('/').then(|| targets::parse(&[name.to_owned()]));
    let target = parsed.transpose()?.and_then(|mut targets| targets.pop());
    let Some(targets::Target { kind, name: Some(name) }) = target else {
        bail!("cannot read \"{text}\": expected {EXPECTED}");
    };

    // The name of a Service has no dot, so it may be written as in DNS. That of a pod may have one.
    let mut labels = name.split('.');
    let (name, namespace) = match (kind.kind, labels.next(), labels.next()) {
        ("Service", Some(name), Some(namespace)) => (name, namespace),
        _ => (name.as_str(), namespace),
    };

    let found = session.get(&targets::key(kind, namespace, name)).await?;
    match kind.kind {
        "Service" if Service::new(&found.value).spec().cluster_ip() == "None" => {
            let scope = Scope {
                labels: format!("kubernetes.io/service-name={name}"),
                ..Scope::default()
            };
            let mut slices = scope.selection(targets::kind("endpointslices")?, session);
            slices.namespace = namespace.to_owned();
            bail!(headless(&found, &session.list(&slices).await?.objects));
        }
        "Service" => of_service(&found, port),
        "Pod" => of_pod(&found, port),
        _ => bail!("{} has no address: expected {EXPECTED}", found.full_name()),
    }
}

/// Splits off the port. A text that ends in a bracket is an IPv6 address without a port.
fn split(text: &str) -> (&str, &str) {
    match text.rsplit_once(':') {
        Some((name, port)) if !text.ends_with(']') => (name, port),
        _ => (text, ""),
    }
}

fn number(port: &str, none: impl FnOnce() -> String) -> Result<u16> {
    match port.parse() {
        Ok(number) if number > 0 => Ok(number),
        _ if port.is_empty() => bail!(none()),
        _ => bail!("\"{port}\" is not a valid port: must be between 1 and 65535"),
    }
}

fn of_service(service: &Doc, port: &str) -> Result<TraceTarget> {
    let name = service.full_name();
    let spec = Service::new(&service.value).spec();
    if spec.type_() == ServiceSpec::TYPE_EXTERNAL_NAME {
        let other = spec.external_name();
        bail!("{name} is an alias of {other} and has no address of its own: trace to an address of {other}");
    }

    let port = ServicePort::new(owner_pods::service_port(service, port)?);
    Ok(TraceTarget {
        address: address(service, spec.cluster_ip())?,
        port: u16::try_from(port.port()).ok().context("the port has no number")?,
        protocol: port.protocol().to_ascii_lowercase(),
    })
}

/// Error for a headless Service, with some of its endpoints.
fn headless(service: &Doc, slices: &[Doc]) -> String {
    let mut endpoints: Vec<String> = slices.iter().flat_map(endpoints).collect();
    let name = service.full_name();
    let why = format!("{name} is headless and has no address of its own");
    if endpoints.is_empty() {
        return format!("{why}; it has no endpoints now");
    }
    endpoints.truncate(EXAMPLES);
    format!("{why}: trace to one of its endpoints, as {}", endpoints.join(" or "))
}

fn endpoints(slice: &Doc) -> Vec<String> {
    let slice = EndpointSlice::new(&slice.value);
    let port = slice.ports().first().and_then(EndpointPort::port);
    let of = |endpoint: Endpoint<'_>| {
        let address: IpAddr = endpoint.addresses().first()?.parse().ok()?;
        let at = match (address, port) {
            (address, None) => format!("{address}, with a port"),
            (IpAddr::V4(address), Some(port)) => format!("{address}:{port}"),
            (IpAddr::V6(address), Some(port)) => format!("[{address}]:{port}"),
        };
        Some(match endpoint.target_ref().name() {
            "" => at,
            pod => format!("{at} (pod/{pod})"),
        })
    };
    slice.endpoints().iter().filter_map(of).collect()
}

fn of_pod(pod: &Doc, wanted: &str) -> Result<TraceTarget> {
    let name = pod.full_name();
    let view = Pod::new(&pod.value);
    let ports = view.spec().containers().iter().flat_map(Container::ports);

    let named = ports.clone().find(|port| !wanted.is_empty() && port.name() == wanted);
    let number = match named {
        Some(port) => u16::try_from(port.container_port()).context("the port has no number")?,
        None => number(wanted, || {
            let ports = Vec::from_iter(ports.map(|port| port.json().clone()));
            let has = owner_pods::format_ports(&ports, ContainerPort::CONTAINER_PORT.name);
            format!("must specify a port of {name}, as pod/NAME:PORT: it has {has}")
        })?,
    };

    Ok(TraceTarget {
        address: address(pod, view.status().pod_ip())?,
        port: number,
        protocol: named.map_or("TCP", ContainerPort::protocol).to_ascii_lowercase(),
    })
}

fn address(of: &Doc, text: &str) -> Result<IpAddr> {
    text.parse()
        .map_err(|_| anyhow!("{} has no address yet", of.full_name()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn doc(kind: &str, name: &str, spec: Value) -> Doc {
        let version = if kind == "EndpointSlice" {
            "discovery.k8s.io/v1"
        } else {
            "v1"
        };
        let mut value =
            json!({"apiVersion": version, "kind": kind, "metadata": {"name": name, "namespace": "default"}});
        let fields = spec.as_object().unwrap().clone();
        value.as_object_mut().unwrap().extend(fields);
        Doc::new(value).unwrap()
    }

    fn outcome(to: Result<TraceTarget>) -> String {
        match to {
            Ok(to) => format!("{} {}/{}", to.address, to.port, to.protocol),
            Err(error) => format!("{error:#}"),
        }
    }

    #[test]
    fn services_are_named_with_one_of_their_ports() {
        let ports = json!([{"name": "http", "port": 80}, {"name": "dns", "port": 53, "protocol": "UDP"}]);
        let web = doc(
            "Service",
            "web",
            json!({"spec": {"clusterIP": "10.96.0.1", "ports": ports}}),
        );
        assert_eq!(outcome(of_service(&web, "")), "10.96.0.1 80/tcp");
        assert_eq!(outcome(of_service(&web, "dns")), "10.96.0.1 53/udp");
        let wrong = "service/web has no port 99999: it has 80 (http), 53 (dns)";
        assert_eq!(outcome(of_service(&web, "99999")), wrong);
        let ext = doc(
            "Service",
            "ext",
            json!({"spec": {"type": "ExternalName", "externalName": "www.example.test"}}),
        );
        assert_eq!(
            outcome(of_service(&ext, "")),
            "service/ext is an alias of www.example.test and has no address of its own: trace to an address of \
             www.example.test"
        );
        let young = doc("Service", "web", json!({"spec": {"ports": ports}}));
        assert_eq!(outcome(of_service(&young, "")), "service/web has no address yet");
    }

    #[test]
    fn a_headless_service_says_what_its_pods_have() {
        let service = doc("Service", "db", json!({"spec": {"clusterIP": "None"}}));
        let endpoint =
            |last: u8| json!({"addresses": [format!("10.42.0.{last}")], "targetRef": {"name": format!("db-{last}")}});
        let endpoints: Vec<Value> = (2..9).map(endpoint).collect();
        let slice = doc(
            "EndpointSlice",
            "db-x",
            json!({"endpoints": endpoints, "ports": [{"port": 5432}]}),
        );
        let why = "service/db is headless and has no address of its own";
        assert_eq!(headless(&service, &[]), format!("{why}; it has no endpoints now"));
        assert_eq!(
            headless(&service, &[slice]),
            format!(
                "{why}: trace to one of its endpoints, as 10.42.0.2:5432 (pod/db-2) or 10.42.0.3:5432 (pod/db-3) or 10.42.0.4:5432 \
                 (pod/db-4)"
            )
        );
    }

    #[test]
    fn pods_are_named_with_a_port() {
        let containers = json!([{"ports": [{"containerPort": 8080, "name": "http"}]}, {"ports": [{"containerPort": 53, "protocol": "UDP"}]}]);
        let pod = doc(
            "Pod",
            "w1",
            json!({"spec": {"containers": containers}, "status": {"podIP": "10.42.0.3"}}),
        );
        assert_eq!(outcome(of_pod(&pod, "8080")), "10.42.0.3 8080/tcp");
        assert_eq!(outcome(of_pod(&pod, "http")), "10.42.0.3 8080/tcp");
        let which = "must specify a port of pod/w1, as pod/NAME:PORT: it has 8080 (http), 53";
        assert_eq!(outcome(of_pod(&pod, "")), which);
        for wrong in ["0", "99999", "-1", "https"] {
            assert_eq!(
                outcome(of_pod(&pod, wrong)),
                format!("\"{wrong}\" is not a valid port: must be between 1 and 65535")
            );
        }
    }

    #[test]
    fn a_port_comes_after_the_last_colon() {
        assert_eq!(split("svc/web"), ("svc/web", ""));
        assert_eq!(split("svc/web:http"), ("svc/web", "http"));
        assert_eq!(split("[fd00::1]:80"), ("[fd00::1]", "80"));
        assert_eq!(split("[fd00::1]"), ("[fd00::1]", ""));
        assert_eq!(port_text(split("1.2.3.4").1), "none");
    }

    fn port_text(port: &str) -> String {
        number(port, || "none".to_owned()).unwrap_err().to_string()
    }
}
