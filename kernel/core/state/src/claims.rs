//! Values that only one Service in the cluster may have: cluster IPs and node ports. They are chosen on a snapshot that
//! may be outdated, so the state machine refuses one that is taken, as it does with bindings.
//!
//! Keeps the invariant S8 of `docs/internals/state.md`.
use imbl::HashMap;
use sampan_api::{ApiError, Cause, Key, Object};
use serde::Deserialize;
use std::{fmt, net::IpAddr};

/// The feature level from which on the state machine checks claims. Builds below it do not, so the replicas would
/// diverge.
pub const LEVEL: u32 = 3;

/// The object whose status has the feature level in force.
pub const CLUSTER: (&str, &str) = ("clusters.sampan.dev", "cluster");

/// The resource whose objects have claims.
pub const RESOURCE: &str = "services";

/// A value that only one Service may have.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Claim {
    /// A cluster IP.
    Address(IpAddr),
    /// A port on every node, and its protocol (`TCP`).
    NodePort(u16, String),
}

impl Claim {
    /// Returns the path of the claim's field, for error messages.
    fn field(&self) -> &'static str {
        match self {
            Claim::Address(_) => "spec.clusterIP",
            Claim::NodePort(..) => "spec.ports.nodePort",
        }
    }
}

impl fmt::Display for Claim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Claim::Address(address) => write!(f, "the address {address}"),
            Claim::NodePort(port, protocol) => write!(f, "the node port {port}/{protocol}"),
        }
    }
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Spec {
    #[serde(rename = "clusterIP")]
    cluster_ip: Option<String>,
    #[serde(rename = "clusterIPs")]
    cluster_ips: Option<Vec<String>>,
    ports: Option<Vec<Port>>,
    health_check_node_port: Option<u16>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Port {
    protocol: Option<String>,
    node_port: Option<u16>,
}

/// Returns the claims of a Service, sorted and without duplicates. Values that cannot be parsed are ignored.
pub fn of(service: &Object) -> Vec<Claim> {
    let spec: Spec = service.field("spec").unwrap_or_default();
    let texts = spec.cluster_ip.into_iter().chain(spec.cluster_ips.unwrap_or_default());
    let addresses = texts.filter_map(|text| text.parse().ok()).map(Claim::Address);
    let ports = spec.ports.unwrap_or_default().into_iter().filter_map(|port| {
        let number = port.node_port.filter(|number| *number > 0)?;
        Some(Claim::NodePort(
            number,
            port.protocol.unwrap_or_else(|| "TCP".to_owned()),
        ))
    });
    let health = spec.health_check_node_port.filter(|number| *number > 0);
    let health = health.map(|number| Claim::NodePort(number, "TCP".to_owned()));
    let mut claims: Vec<Claim> = addresses.chain(ports).chain(health).collect();
    claims.sort();
    claims.dedup();
    claims
}

/// The Service that holds each claim; cloning it is cheap.
#[derive(Clone, Default)]
pub struct Claims(HashMap<Claim, Key>);

impl Claims {
    /// Updates the claims after a Service was created, changed or deleted.
    pub fn change(&mut self, key: &Key, before: Option<&Object>, after: Option<&Object>) {
        for claim in before.map(of).unwrap_or_default() {
            if self.0.get(&claim) == Some(key) {
                self.0.remove(&claim);
            }
        }
        for claim in after.map(of).unwrap_or_default() {
            self.0.insert(claim, key.clone());
        }
    }

    /// Returns the Service that holds a claim.
    pub fn holder(&self, claim: &Claim) -> Option<&Key> {
        self.0.get(claim)
    }
}

/// Returns the error for a claim that another Service holds.
pub fn taken(key: &Key, claim: &Claim, holder: &Key) -> ApiError {
    let message = format!("{claim} is already allocated to {holder}: leave the field out to get a free one");
    let cause = Cause::new(claim.field(), message);
    ApiError::invalid(format!("{key} cannot use {claim}"), vec![cause])
}
