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
    #[arg(long, value_name = "IP", value_delimiter = ',', value_parser = external_ip, conflicts_with = "no_agent")]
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

fn external_ip(text: &str) -> Result<IpAddr, &'static str> {
    let address = text
        .parse::<IpAddr>()
        .map_err(|_| "expected an address as in 203.0.113.5")?
        .to_canonical();
    let is_local = match address {
        IpAddr::V4(address) => address.is_link_local() || address.is_broadcast() || address.octets()[0] == 0,
        IpAddr::V6(address) => address.is_unicast_link_local() || address.is_unspecified(),
    };
    if is_local || address.is_loopback() || address.is_multicast() {
        return Err("clients cannot reach a node at this address: give its public address, or one on the LAN");
    }
    Ok(address)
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
    fn an_external_address_must_be_reachable() {
        assert!(external_ip("192.168.1.7").is_ok() && external_ip("2001:db8::1").is_ok());
        for wrong in ["0.0.0.0", "127.0.0.1", "::", "::ffff:127.0.0.1", "fe80::1", "224.0.0.1"] {
            assert!(external_ip(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn values_that_the_servers_would_refuse_are_refused() {
        assert!(label("topology.kubernetes.io/zone=a").is_ok() && taint("a:NoExecute").is_ok());
        for wrong in ["node-role.kubernetes.io/worker=", "a b=c", "a=b c"] {
            assert!(label(wrong).is_err(), "{wrong}");
        }
        assert!(taint("a=b").is_err() && taint(":NoSchedule").is_err());
    }
}
