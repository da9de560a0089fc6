//! The flags that add to the `Node` object. They are checked here, since a node that the servers refuse would only try again.
use clap::Args;
use sampan_agent::Registration;
use sampan_auth::authorization::is_reserved_label;
use sampan_kinds::{is_label_text, is_qualified_name};
use serde_json::{Value, json};
use std::net::IpAddr;

#[derive(Debug, Args)]
pub struct RegistrationArgs {
    /// Label of this node
    #[arg(long, value_name = "KEY=VALUE", value_delimiter = ',', value_parser = label, conflicts_with = "no_agent")]
    node_label: Vec<(String, String)>,
    /// Taint that this node gets when it first registers
    #[arg(long, value_name = "KEY[=VALUE]:EFFECT", value_delimiter = ',', value_parser = taint, conflicts_with = "no_agent")]
    node_taint: Vec<Value>,
    /// Address at which clients reach this node, as through NAT; load balancers and Ingresses show it
    #[arg(long, value_name = "IP", value_delimiter = ',', conflicts_with = "no_agent")]
    node_external_ip: Vec<IpAddr>,
    /// The machine's id for a cloud's controller
    #[arg(long, value_name = "ID", conflicts_with = "no_agent")]
    provider_id: Option<String>,
}

impl From<RegistrationArgs> for Registration {
    fn from(args: RegistrationArgs) -> Self {
        Registration {
            labels: args.node_label,
            taints: args.node_taint,
            provider_id: args.provider_id,
            external_addresses: args.node_external_ip,
        }
    }
}

fn pair(text: &str) -> Result<(String, String), &'static str> {
    let (key, value) = text.split_once('=').unwrap_or((text, ""));
    if !is_qualified_name(key) || !(value.is_empty() || is_label_text(value)) {
        return Err("expected a key and a value as in example.com/rack=a1");
    }
    Ok((key.to_owned(), value.to_owned()))
}

fn label(text: &str) -> Result<(String, String), &'static str> {
    let (key, value) = pair(text)?;
    if is_reserved_label(&key) {
        return Err("a node may not give itself this label: set it with `sampan label node`");
    }
    Ok((key, value))
}

fn taint(text: &str) -> Result<Value, &'static str> {
    let Some((rest, effect @ ("NoSchedule" | "PreferNoSchedule" | "NoExecute"))) = text.rsplit_once(':') else {
        return Err("expected :NoSchedule, :PreferNoSchedule or :NoExecute at its end");
    };
    let (key, value) = pair(rest)?;
    Ok(json!({"key": key, "value": value, "effect": effect}))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_that_the_servers_would_refuse_are_refused() {
        assert!(label("topology.kubernetes.io/zone=a").is_ok() && taint("a:NoExecute").is_ok());
        for wrong in ["node-role.kubernetes.io/worker=", "a b=c", "a=b c"] {
            assert!(label(wrong).is_err(), "{wrong}");
        }
        assert!(taint("a=b").is_err() && taint(":NoSchedule").is_err());
    }
}
