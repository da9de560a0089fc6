//! `expose`: creates a Service for the pods of a deployment, a replica set, a pod or another Service.
use super::{create, write_args::WriteArgs};
use crate::{any_object::metadata_of, targets};
use anyhow::{Result, bail};
use clap::Args;
use sampan_api::views::{Container, Deployment, ObjectMeta, Pod, PodSpec, Service, ServicePort, ServiceSpec};
use sampan_manifests::{doc::Doc, manifest::Files};
use sampan_session::Session;
use serde_json::{Map, Value, json};

const EXAMPLES: &str = "Examples:
  sampan expose deployment web --port=80 --target-port=8080
  sampan expose pod web-0 --port=80 --name=first --type=NodePort
  sampan expose service web --port=443 --target-port=8443 --name=web-https
  sampan expose deploy/web --cluster-ip=None --dry-run=client -o yaml";

/// Limit of a Service's name, which is a DNS label.
const MAX_NAME: usize = 63;

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct ExposeArgs {
    /// A deployment, replica set, pod or service, as TYPE NAME or TYPE/NAME
    #[arg(value_name = "TYPE[/NAME]")]
    args: Vec<String>,
    #[command(flatten)]
    files: Files,
    #[command(flatten)]
    service: ServiceFlags,
    #[command(flatten)]
    write_flags: WriteArgs,
}

/// Fields of the new Service.
#[derive(Clone, Debug, Default, Args)]
struct ServiceFlags {
    /// Port of the service, or several with commas between them [default: the ports that the resource declares]
    #[arg(long, value_delimiter = ',')]
    port: Vec<u16>,
    /// Name or number of the port on the containers [default: the port of the service]
    #[arg(long, value_name = "PORT")]
    target_port: Option<String>,
    /// Network protocol [default: the one that the resource declares for the port, else TCP]
    #[arg(long, value_parser = ["TCP", "UDP", "SCTP"])]
    protocol: Option<String>,
    /// Name of the service [default: the name of the resource]
    #[arg(long)]
    name: Option<String>,
    /// Type of the service [default: ClusterIP]
    #[arg(long = "type", value_name = "TYPE", value_parser = ["ClusterIP", "NodePort", "LoadBalancer", "ExternalName"])]
    kind: Option<String>,
    /// Labels of the pods, as in app=web,tier=db [default: the selector of the resource]
    #[arg(long, value_name = "LABELS")]
    selector: Option<String>,
    /// Labels of the service [default: the labels of the resource]
    #[arg(short = 'l', long)]
    labels: Option<String>,
    /// Further address at which nodes accept connections to the service
    #[arg(long, value_name = "ADDRESS")]
    external_ip: Option<String>,
    /// Address of the service within the cluster; None creates a headless service
    #[arg(long, value_name = "ADDRESS")]
    cluster_ip: Option<String>,
    /// Address that the load balancer is asked for; needs --type=LoadBalancer
    #[arg(long, value_name = "ADDRESS")]
    load_balancer_ip: Option<String>,
    /// Session affinity; with ClientIP, all connections from one client address go to the same pod
    #[arg(long, value_parser = ["None", "ClientIP"])]
    session_affinity: Option<String>,
}

pub async fn run(args: ExposeArgs, session: &Session) -> Result<()> {
    let derive = |doc: &Doc| service(doc, &args.service);
    create::derived(args.args, args.files, &args.write_flags, "exposed", session, derive).await
}

/// Returns the manifest of the Service.
fn service(exposed: &Doc, flags: &ServiceFlags) -> Result<Value> {
    if !matches!(
        exposed.kind.kind,
        "Deployment" | "ReplicaSet" | "ReplicationController" | "StatefulSet" | "DaemonSet" | "Pod" | "Service"
    ) {
        bail!(
            "cannot expose {}: only pods, services, and workloads other than jobs can be exposed",
            exposed.full_name()
        );
    }

    let selector = match &flags.selector {
        Some(labels) => targets::pairs(labels)?,
        None => selector(exposed)?,
    };
    let mut spec = json!({"selector": selector});
    let ports = ports(exposed, flags)?;
    if !ports.is_empty() {
        spec[ServiceSpec::PORTS] = ports.into();
    }

    if flags.load_balancer_ip.is_some() && flags.kind.as_deref() != Some("LoadBalancer") {
        bail!("--load-balancer-ip needs --type=LoadBalancer");
    }
    for (field, value) in [
        (ServiceSpec::TYPE.name, flags.kind.as_ref()),
        (ServiceSpec::CLUSTER_IP.name, flags.cluster_ip.as_ref()),
        (ServiceSpec::SESSION_AFFINITY.name, flags.session_affinity.as_ref()),
        (ServiceSpec::LOAD_BALANCER_IP.name, flags.load_balancer_ip.as_ref()),
    ] {
        if let Some(value) = value {
            spec[field] = value.clone().into();
        }
    }
    if let Some(address) = &flags.external_ip {
        spec[ServiceSpec::EXTERNAL_IPS] = json!([address]);
    }

    let name: String = match &flags.name {
        Some(name) => name.clone(),
        None => exposed.name().chars().take(MAX_NAME).collect(),
    };
    let mut metadata = json!({"name": name});
    let labels = match &flags.labels {
        Some(labels) => targets::pairs(labels)?.into(),
        None => metadata_of(&exposed.value).labels().json().clone(),
    };
    if !labels.is_null() {
        metadata[ObjectMeta::LABELS] = labels;
    }

    Ok(json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec}))
}

/// Returns the labels by which an object selects its pods.
fn selector(exposed: &Doc) -> Result<Map<String, Value>> {
    let name = exposed.full_name();
    let of_workload = Deployment::new(&exposed.value).spec().selector();
    let labels = match exposed.built_in_kind() {
        "Pod" => metadata_of(&exposed.value).labels(),
        "Service" | "ReplicationController" => Service::new(&exposed.value).spec().selector(),
        _ if !of_workload.match_expressions().is_empty() => {
            bail!("{name} selects its pods with matchExpressions, which services do not have: specify --selector")
        }
        _ => of_workload.match_labels(),
    };

    match labels.json().as_object().filter(|labels| !labels.is_empty()) {
        Some(labels) => Ok(labels.clone()),
        None => bail!("{name} has no labels that a service can select: specify --selector"),
    }
}

/// Returns the ports of the Service.
fn ports(exposed: &Doc, flags: &ServiceFlags) -> Result<Vec<Value>> {
    let declared = declared_ports(exposed);
    let protocol = |port: u64| {
        let known = declared.iter().find(|(number, _)| *number == port);
        known.map_or("TCP", |(_, protocol)| protocol)
    };
    let wanted: Vec<(u64, &str)> = if flags.port.is_empty() {
        declared.clone()
    } else {
        let ports = flags.port.iter().map(|port| u64::from(*port));
        ports.map(|port| (port, protocol(port))).collect()
    };
    if wanted.is_empty() && flags.cluster_ip.as_deref() != Some("None") {
        bail!("{} declares no port: specify --port", exposed.full_name());
    }

    let port = |(at, (port, protocol)): (usize, &(u64, &str))| {
        let target = match &flags.target_port {
            None => json!(port),
            Some(text) => text.parse::<u16>().map_or_else(|_| json!(text), |number| json!(number)),
        };
        let protocol = flags.protocol.as_deref().unwrap_or(protocol);
        let mut value = json!({"port": port, "protocol": protocol, "targetPort": target});
        // Ports need names as soon as there are several.
        if wanted.len() > 1 {
            value[ServicePort::NAME] = format!("port-{}", at + 1).into();
        }
        value
    };
    Ok(wanted.iter().enumerate().map(port).collect())
}

/// Returns the ports of a Service or of an object's containers, each with its protocol.
fn declared_ports<'a>(exposed: &'a Doc) -> Vec<(u64, &'a str)> {
    let of_containers = |pod: PodSpec<'a>| {
        let ports = pod.containers().iter().flat_map(Container::ports);
        Vec::from_iter(ports.map(|port| (port.container_port(), port.protocol())))
    };
    let ports = match exposed.built_in_kind() {
        "Service" => {
            let ports = Service::new(&exposed.value).spec().ports().iter();
            ports.map(|port| (port.port(), port.protocol())).collect()
        }
        "Pod" => of_containers(Pod::new(&exposed.value).spec()),
        _ => of_containers(Deployment::new(&exposed.value).spec().template().spec()),
    };

    // A manifest may have a port without a number.
    let numbered = ports.into_iter().filter(|(number, _)| *number > 0);
    numbered
        .map(|(number, protocol)| (number.unsigned_abs(), protocol))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn deployment(ports: &Value) -> Doc {
        let container = json!({"name": "web", "image": "web:1", "ports": ports});
        Doc::new(
            json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web", "labels": {"team": "a"}},
            "spec": {"selector": {"matchLabels": {"app": "web"}}, "template": {"spec": {"containers": [container]}}}}),
        )
        .unwrap()
    }

    #[test]
    fn a_service_selects_the_pods_of_what_is_exposed() {
        let web = deployment(&json!([{"containerPort": 8080}]));
        let flags = ServiceFlags {
            port: vec![80],
            target_port: Some("8080".into()),
            external_ip: Some("192.0.2.1".into()),
            ..ServiceFlags::default()
        };
        let made = service(&web, &flags).unwrap();
        assert_eq!(
            made["spec"],
            json!({"selector": {"app": "web"}, "externalIPs": ["192.0.2.1"],
                "ports": [{"port": 80, "protocol": "TCP", "targetPort": 8080}]})
        );
        assert_eq!(made["metadata"], json!({"name": "web", "labels": {"team": "a"}}));
        assert!(sampan_kinds::validate::manifest(made.to_string().as_bytes()).is_ok());
        // The Service can be exposed in turn.
        let flags = ServiceFlags {
            name: Some("other".into()),
            selector: Some("app=other".into()),
            target_port: Some("https".into()),
            ..ServiceFlags::default()
        };
        let again = service(&Doc::new(made).unwrap(), &flags).unwrap();
        assert_eq!(again["spec"]["selector"], json!({"app": "other"}));
        assert_eq!(
            again["spec"]["ports"],
            json!([{"port": 80, "protocol": "TCP", "targetPort": "https"}])
        );
    }

    #[test]
    fn several_ports_keep_their_protocols_and_get_names() {
        let dns = deployment(&json!([{"containerPort": 53, "protocol": "UDP"}, {"containerPort": 9153}]));
        let made = service(&dns, &ServiceFlags::default()).unwrap();
        assert_eq!(
            made["spec"]["ports"],
            json!([{"name": "port-1", "port": 53, "protocol": "UDP", "targetPort": 53},
                {"name": "port-2", "port": 9153, "protocol": "TCP", "targetPort": 9153}])
        );
        assert!(sampan_kinds::validate::manifest(made.to_string().as_bytes()).is_ok());
    }

    #[test]
    fn missing_input_is_named() {
        let none = deployment(&json!([]));
        let error = |doc: &Doc, flags: &ServiceFlags| service(doc, flags).unwrap_err().to_string();
        assert_eq!(
            error(&none, &ServiceFlags::default()),
            "deployment.apps/web declares no port: specify --port"
        );
        let headless = ServiceFlags {
            cluster_ip: Some("None".into()),
            ..ServiceFlags::default()
        };
        let made = service(&none, &headless).unwrap();
        assert_eq!(made["spec"], json!({"selector": {"app": "web"}, "clusterIP": "None"}));
        let pod = Doc::new(json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "a"}})).unwrap();
        assert!(error(&pod, &headless).contains("--selector"));
        let unbalanced = ServiceFlags {
            load_balancer_ip: Some("192.0.2.1".into()),
            ..headless.clone()
        };
        assert!(error(&none, &unbalanced).contains("--type=LoadBalancer"));
        let map = Doc::new(json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}})).unwrap();
        assert!(error(&map, &headless).starts_with("cannot expose configmap/a"));
    }
}
