//! `create service`: Services of each type, from flags.
use crate::commands::write_args::WriteArgs;
use anyhow::{Result, bail};
use clap::{Args, Subcommand};
use sampan_api::views::{ServicePort, ServiceSpec};
use serde_json::{Value, json};

#[derive(Debug, Args)]
pub struct ServiceArgs {
    #[command(subcommand)]
    kind: ServiceKind,
}

#[derive(Debug, Subcommand)]
enum ServiceKind {
    /// Create a service with an address within the cluster
    #[command(after_help = "Examples:
  sampan create service clusterip web --tcp=80:8080
  sampan create service clusterip db --clusterip=None    # headless")]
    Clusterip {
        #[command(flatten)]
        flags: ServiceFlags,
        /// Address of the service; None creates a headless service
        #[arg(long, value_name = "ADDRESS")]
        clusterip: Option<String>,
    },
    /// Create a service with a port on every node
    #[command(after_help = "Example:\n  sampan create service nodeport web --tcp=80:8080 --node-port=30080")]
    Nodeport {
        #[command(flatten)]
        flags: ServiceFlags,
        /// Port on the nodes [default: a free one]
        #[arg(long, value_name = "PORT")]
        node_port: Option<u16>,
    },
    /// Create a service with an address outside of the cluster
    #[command(after_help = "Example:\n  sampan create service loadbalancer web --tcp=80:8080")]
    Loadbalancer {
        #[command(flatten)]
        flags: ServiceFlags,
    },
    /// Create a service that stands for a host name outside of the cluster
    #[command(after_help = "Example:\n  sampan create service externalname db --external-name=db.example.com")]
    Externalname {
        #[command(flatten)]
        flags: ServiceFlags,
        /// Host name for which the service stands
        #[arg(long, value_name = "HOST")]
        external_name: String,
    },
}

/// Flags of every type.
#[derive(Clone, Debug, Default, Args)]
struct ServiceFlags {
    /// Name of the service, which selects pods with the label app=NAME
    name: String,
    /// Port of the service, and the port on the pods if it is another; can be repeated
    #[arg(long, value_name = "PORT[:TARGET]", value_delimiter = ',')]
    tcp: Vec<String>,
    #[command(flatten)]
    write_flags: WriteArgs,
}

/// Returns the manifest of the Service, and the output flags.
///
/// # Errors
/// If a port is missing or malformed.
pub fn service(args: ServiceArgs) -> Result<(Value, WriteArgs)> {
    let (flags, spec) = match args.kind {
        ServiceKind::Clusterip { flags, clusterip } => {
            let mut spec = json!({"type": "ClusterIP", "ports": ports(&flags.tcp)?});
            if let Some(address) = &clusterip {
                spec[ServiceSpec::CLUSTER_IP] = json!(address);
            }
            if clusterip.as_deref() != Some("None") {
                needs_port(&flags)?;
            }
            (flags, spec)
        }
        ServiceKind::Nodeport { flags, node_port } => {
            needs_port(&flags)?;
            let mut ports = ports(&flags.tcp)?;
            if let Some(number) = node_port {
                ports
                    .iter_mut()
                    .for_each(|port| port[ServicePort::NODE_PORT] = number.into());
            }
            (flags, json!({"type": "NodePort", "ports": ports}))
        }
        ServiceKind::Loadbalancer { flags } => {
            needs_port(&flags)?;
            let spec = json!({"type": "LoadBalancer", "ports": ports(&flags.tcp)?});
            (flags, spec)
        }
        ServiceKind::Externalname { flags, external_name } => {
            let spec = json!({"type": "ExternalName", "externalName": external_name, "ports": ports(&flags.tcp)?});
            (flags, spec)
        }
    };

    Ok((manifest(&flags.name, spec), flags.write_flags))
}

fn manifest(name: &str, mut spec: Value) -> Value {
    let labels = json!({"app": name});
    spec[ServiceSpec::SELECTOR] = labels.clone();
    json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": name, "labels": labels}, "spec": spec})
}

fn needs_port(flags: &ServiceFlags) -> Result<()> {
    if flags.tcp.is_empty() {
        bail!("at least one port must be specified: --tcp=PORT or --tcp=PORT:TARGET");
    }
    Ok(())
}

/// Returns the Service's ports, named as kubectl names them: `80-8080`.
fn ports(tcp: &[String]) -> Result<Vec<Value>> {
    tcp.iter().map(|text| port(text)).collect()
}

fn port(text: &str) -> Result<Value> {
    let (port, target) = text.split_once(':').unwrap_or((text, text));
    let Ok(port) = port.parse::<u16>() else {
        bail!("cannot read \"{text}\" as a port: expected PORT or PORT:TARGET, as in 80:8080");
    };
    let target = target
        .parse::<u16>()
        .map_or_else(|_| json!(target), |number| json!(number));
    Ok(json!({"name": text.replace(':', "-"), "port": port, "protocol": "TCP", "targetPort": target}))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn flags(tcp: &[&str]) -> ServiceFlags {
        ServiceFlags {
            name: "web".into(),
            tcp: tcp.iter().map(|port| (*port).to_owned()).collect(),
            write_flags: WriteArgs::default(),
        }
    }

    fn made(kind: ServiceKind) -> Result<Value> {
        let (value, _) = service(ServiceArgs { kind })?;
        let checked = sampan_kinds::validate::manifest(value.to_string().as_bytes());
        assert!(checked.is_ok(), "{checked:?}");
        Ok(value)
    }

    #[test]
    fn each_type_is_a_valid_manifest() {
        let value = made(ServiceKind::Clusterip {
            flags: flags(&["80:8080", "443:https", "22"]),
            clusterip: None,
        });
        assert_eq!(
            value.unwrap()["spec"]["ports"],
            json!([{"name": "80-8080", "port": 80, "protocol": "TCP", "targetPort": 8080},
                {"name": "443-https", "port": 443, "protocol": "TCP", "targetPort": "https"},
                {"name": "22", "port": 22, "protocol": "TCP", "targetPort": 22}])
        );
        let value = made(ServiceKind::Clusterip {
            flags: flags(&[]),
            clusterip: Some("None".into()),
        });
        assert_eq!(value.unwrap()["spec"]["clusterIP"], "None");
        let value = made(ServiceKind::Nodeport {
            flags: flags(&["80"]),
            node_port: Some(30080),
        });
        assert_eq!(value.unwrap()["spec"]["ports"][0]["nodePort"], 30080);
        let value = made(ServiceKind::Loadbalancer { flags: flags(&["80"]) });
        assert_eq!(value.unwrap()["spec"]["selector"], json!({"app": "web"}));
        let value = made(ServiceKind::Externalname {
            flags: flags(&[]),
            external_name: "db.example.com".into(),
        });
        assert_eq!(value.unwrap()["spec"]["externalName"], "db.example.com");
    }

    #[test]
    fn a_port_is_needed_and_checked() {
        let error = |tcp: &[&str]| {
            let kind = ServiceKind::Loadbalancer { flags: flags(tcp) };
            service(ServiceArgs { kind }).unwrap_err().to_string()
        };
        assert!(error(&[]).contains("--tcp=PORT"));
        assert!(error(&["http"]).contains("cannot read \"http\" as a port"));
    }
}
