//! Settings of a node's datapath.
use super::DatapathError;
use sampan_node_plugins::network::{Address, Family, Range};
use std::net::IpAddr;

/// Size of an interface name, with the terminating zero byte.
const MAX_INTERFACE_NAME: usize = 16;

/// Address ranges of a node's pods, and names of the datapath's objects in the kernel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// Name of the table. An existing table of this name is replaced.
    pub table: String,
    /// Interface that leads to other nodes' pods. None: no routes are set.
    pub overlay_interface: Option<String>,
    /// Interfaces over which direct routes lead to other nodes' pods.
    pub direct_interfaces: Vec<String>,
    /// Prefix of the names of pods' interfaces on the node. No other interface may have it.
    pub pod_interface_prefix: String,
    /// The ranges of this node's pods.
    pub pod_ranges: Vec<Range>,
    /// The ranges of all pods of the cluster, as far as known. The ranges of routes are always included.
    pub cluster_ranges: Vec<Range>,
    /// The ranges of Services. Connections to addresses in them that have no frontend are refused.
    pub service_ranges: Vec<Range>,
    /// The node's own addresses in its pods' ranges: the source of its packets to other nodes' pods. The kernel accepts
    /// only existing addresses as a source, so they must be set before the first route, on an interface that stays
    /// (best the overlay's).
    pub node_addresses: Vec<IpAddr>,
    /// If true, traffic of pods to the outside of the cluster leaves with the node's address.
    pub masquerade: bool,
}

impl Default for Settings {
    /// Settings without pods.
    fn default() -> Self {
        Settings {
            table: "sampan".to_owned(),
            overlay_interface: None,
            direct_interfaces: Vec::new(),
            pod_interface_prefix: "sp".to_owned(),
            pod_ranges: Vec::new(),
            cluster_ranges: Vec::new(),
            service_ranges: Vec::new(),
            node_addresses: Vec::new(),
            masquerade: true,
        }
    }
}

impl Settings {
    pub(super) fn check(&self) -> Result<(), DatapathError> {
        let wrong = |what: String| Err(DatapathError::Settings(what));
        let prefix = &self.pod_interface_prefix;
        if self.table.is_empty() || self.table.len() > 128 || self.table.contains('\0') {
            return wrong(format!("the table name must have 1 to 128 bytes: {:?}", self.table));
        }
        if prefix.is_empty() || prefix.len() >= MAX_INTERFACE_NAME {
            return wrong(format!(
                "the prefix of pods' interfaces must have 1 to 15 bytes: {prefix:?}"
            ));
        }
        if let Some(overlay) = &self.overlay_interface {
            interface(overlay)?;
            if overlay.starts_with(prefix.as_str()) {
                return wrong(format!(
                    "the name of the overlay's interface {overlay} begins like those of pods' interfaces"
                ));
            }
        }
        Ok(())
    }

    /// Returns the families to forward: always IPv4, and IPv6 if pods or Services have it.
    pub(super) fn forwards(&self) -> impl Iterator<Item = Family> + use<> {
        let mut all = self
            .pod_ranges
            .iter()
            .chain(&self.cluster_ranges)
            .chain(&self.service_ranges);
        let v6 = all.any(|range| range.address.family() == Family::V6);
        [Family::V4, Family::V6].into_iter().take(if v6 { 2 } else { 1 })
    }
}

/// A name that no interface can have.
#[derive(Debug, thiserror::Error)]
#[error("an interface name must have 1 to 15 bytes: {0:?}")]
pub(super) struct InvalidInterface(String);

impl From<InvalidInterface> for DatapathError {
    fn from(error: InvalidInterface) -> Self {
        DatapathError::Settings(error.to_string())
    }
}

/// Returns an interface name as nf_tables stores it: sixteen bytes.
pub(super) fn interface(name: &str) -> Result<Vec<u8>, InvalidInterface> {
    if name.is_empty() || name.len() >= MAX_INTERFACE_NAME || name.contains('\0') {
        return Err(InvalidInterface(name.to_owned()));
    }
    let mut bytes = name.as_bytes().to_vec();
    bytes.resize(MAX_INTERFACE_NAME, 0);
    Ok(bytes)
}

/// Returns the bytes of an address in network order.
pub(super) fn octets(address: Address) -> Vec<u8> {
    match IpAddr::from(address) {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    }
}
