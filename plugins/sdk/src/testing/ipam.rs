//! Tests IPAM policies: a node that assigns its pods the addresses that a policy chooses.
use crate::ipam::{Allocator, Holder, Identity, Ipam, Pod};
use serde_json::Value;
use std::net::Ipv4Addr;

/// A node whose pod range starts at 10.42.0.0.
///
/// ```
/// # use sampan_sdk::{Value, ipam::*, testing::Addresses};
/// # #[derive(Default)]
/// # struct InOrder;
/// # impl Ipam for InOrder {
/// #     fn describe() -> Description { description("in-order", "1.0.0", "") }
/// #     fn claim(&self, _: &Pod, range: &Range) -> Result<std::net::Ipv4Addr, String> { range.free().next().ok_or("full".into()) }
/// # }
/// // A range of four addresses has one for a pod.
/// let mut node = Addresses::<InOrder>::new(30, &Value::Null);
/// node.keep("old", "10.42.0.2");
/// assert!(node.claim("new", &[]).is_err());
/// node.release("old");
/// assert_eq!(node.claim("new", &[]).unwrap(), "10.42.0.2");
/// ```
pub struct Addresses<P: Ipam> {
    allocator: Allocator<P>,
}

impl<P: Ipam> Addresses<P> {
    pub fn new(prefix: u8, config: &Value) -> Self {
        let mut allocator = Allocator::default();
        let config = match config {
            Value::Null => "{}".to_owned(),
            config => config.to_string(),
        };
        if let Err(error) = allocator.configure(&config) {
            panic!("the config was refused: {error}");
        }
        let base = u32::from(Ipv4Addr::new(10, 42, 0, 0));
        allocator.start(Identity {
            node: "a".to_owned(),
            base,
            prefix,
            reserved: vec![base, base + 1, base + ((1 << (32 - prefix)) - 1)],
        });
        Addresses { allocator }
    }

    /// Records that a pod has an address already.
    pub fn keep(&mut self, name: &str, address: &str) {
        let address: Ipv4Addr = address.parse().unwrap_or_else(|_| panic!("{address} is not valid"));
        self.allocator.keep(vec![Holder {
            pod: pod(name, &[]),
            address: address.into(),
        }]);
    }

    /// Requests an address for a pod with these annotations in the namespace `default`.
    ///
    /// # Errors
    /// Returns the error of the policy.
    pub fn claim(&mut self, name: &str, annotations: &[(&str, &str)]) -> Result<String, String> {
        let address = self.allocator.claim(pod(name, annotations))?;
        Ok(address.to_string())
    }

    pub fn release(&mut self, name: &str) {
        self.allocator.release(name);
    }
}

fn pod(name: &str, annotations: &[(&str, &str)]) -> Pod {
    let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
    Pod {
        namespace: "default".to_owned(),
        name: name.to_owned(),
        uid: name.to_owned(),
        labels: Vec::new(),
        annotations: annotations.iter().map(owned).collect(),
    }
}
