//! The parts of Services, EndpointSlices, nodes and the administrator's records that DNS names are made of.
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, net::IpAddr};

/// The target of a Service's name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ServiceAddressing {
    /// The Service's own addresses; empty if none is assigned yet.
    Addresses(Vec<IpAddr>),
    /// The addresses of its endpoints.
    Headless,
    /// Another name.
    Alias(String),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceFacts {
    pub uid: String,
    pub face: ServiceAddressing,
    pub ports: Vec<Port>,
    /// `publishNotReadyAddresses`.
    pub all_ready: bool,
}

/// A port. An unnamed port has an empty name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Port {
    pub name: String,
    /// In lower case, as in DNS names.
    pub protocol: String,
    pub number: u16,
}

/// An EndpointSlice.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SliceFacts {
    pub uid: String,
    pub service: String,
    pub ports: Vec<Port>,
    pub endpoints: Vec<Endpoint>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Endpoint {
    /// The label below the Service's name: the host name, or the address with dashes.
    pub label: String,
    pub addresses: Vec<IpAddr>,
    pub ready: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeFacts {
    pub uid: String,
    pub addresses: Vec<IpAddr>,
}

/// The administrator's records. Names are in lower case. `*.example.com` stands for all names below that domain.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RecordFacts {
    /// The first name of an address is its reverse name.
    pub hosts: Vec<(String, IpAddr)>,
    /// The target of each alias.
    pub aliases: BTreeMap<String, String>,
}

/// Returns an address as one label: `10-42-0-7`, `2001-db8--1`.
pub fn dashed(address: &IpAddr) -> String {
    address.to_string().replace(['.', ':'], "-")
}

/// Returns the address that a label represents.
pub fn undashed(label: &str) -> Option<IpAddr> {
    let v4 = label.replace('-', ".").parse().map(IpAddr::V4);
    v4.or_else(|_| label.replace('-', ":").parse().map(IpAddr::V6)).ok()
}
