//! The lasting failures that a node lists in the field `status.failures` of its Node, and that `sampan status` reports.
//!
//! A node without failures writes no such field.
use serde::{Deserialize, Serialize};

/// The reason for which one node cannot answer for an address of a load balancer. Another node may be able to.
pub const NOT_ANNOUNCED: &str = "NotAnnounced";

/// Something that keeps failing on a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub struct Failure {
    /// The kind of the object concerned. Empty if that is the node itself.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub kind: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub namespace: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// The address of the backend, the name server or the load balancer, if the failure has one.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub address: String,
    pub reason: String,
    pub message: String,
}

impl Failure {
    /// Creates a failure of the node itself.
    pub fn new(reason: &str, message: String) -> Self {
        Failure {
            reason: reason.to_owned(),
            message,
            ..Failure::default()
        }
    }

    #[must_use]
    pub fn about(mut self, kind: &str, namespace: &str, name: &str) -> Self {
        [self.kind, self.namespace, self.name] = [kind, namespace, name].map(str::to_owned);
        self
    }

    #[must_use]
    pub fn at(self, address: String) -> Self {
        Failure { address, ..self }
    }
}
