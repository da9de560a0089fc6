//! The ipam world: assigns addresses to the pods of a node.
//!
//! An [`Ipam`] policy receives a pod and the node's range, and returns an address or an error message. The SDK records
//! which pod has which address, and in which order free ones are assigned.
//!
//! ```
//! use sampan_sdk::ipam::{Description, Ipam, Pod, Range, description};
//! use std::net::Ipv4Addr;
//!
//! /// Assigns the lowest free address.
//! #[derive(Default)]
//! struct Lowest;
//!
//! impl Ipam for Lowest {
//!     fn describe() -> Description {
//!         description("lowest", env!("CARGO_PKG_VERSION"), "The lowest address that is free.")
//!     }
//!     fn claim(&self, _pod: &Pod, range: &Range) -> Result<Ipv4Addr, String> {
//!         range.free().min().ok_or_else(|| format!("no address is free in {range}"))
//!     }
//! }
//!
//! sampan_sdk::export_ipam!(Lowest);
//!
//! let mut node = sampan_sdk::testing::Addresses::<Lowest>::new(24, &sampan_sdk::Value::Null);
//! assert_eq!(node.claim("web", &[]).unwrap(), "10.42.0.2");
//! ```
pub use crate::lifecycle::{Description, description};

/// The generated bindings, for policies that implement the contract directly.
#[doc(hidden)]
pub use world_ipam as bindings;

pub use bindings::sampan::ipam::types::{Holder, Identity, Pod};

use crate::Value;
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    net::Ipv4Addr,
};

/// A policy that assigns pod addresses.
pub trait Ipam: Default + 'static {
    fn describe() -> Description;

    /// Receives the `config` of the Plugin object. By default a plugin has no configuration, and any key is refused. One
    /// that has some passes its keys to [`check_keys`](crate::check_keys) first.
    ///
    /// # Errors
    /// Returns a message for the operator if the config is invalid. The plugin is then refused.
    fn configure(&mut self, config: &Value) -> Result<(), String> {
        crate::check_keys(config, &[])
    }

    /// Chooses a free address for a pod that has none. The node rejects any other.
    ///
    /// # Errors
    /// Returns a message for users, which becomes an event of the pod. The pod waits, and the node asks again later.
    fn claim(&self, pod: &Pod, range: &Range) -> Result<Ipv4Addr, String>;
}

/// Returns the value of a pod's annotation.
///
/// ```
/// let pod = sampan_sdk::ipam::Pod {
///     annotations: vec![("example.com/ip".into(), "10.42.0.9".into())],
/// #   labels: Vec::new(), namespace: "shop".into(), name: "web".into(), uid: "u1".into(),
///     // …
/// };
/// assert_eq!(sampan_sdk::ipam::annotation(&pod, "example.com/ip"), Some("10.42.0.9"));
/// ```
pub fn annotation<'a>(pod: &'a Pod, name: &str) -> Option<&'a str> {
    let found = pod.annotations.iter().find(|(known, _)| known == name);
    found.map(|(_, value)| value.as_str())
}

/// Returns the value of a pod's label.
///
/// ```
/// let pod = sampan_sdk::ipam::Pod {
///     labels: vec![("app".into(), "web".into())],
/// #   annotations: Vec::new(), namespace: "shop".into(), name: "web".into(), uid: "u1".into(),
///     // …
/// };
/// assert_eq!(sampan_sdk::ipam::label(&pod, "app"), Some("web"));
/// ```
pub fn label<'a>(pod: &'a Pod, name: &str) -> Option<&'a str> {
    let found = pod.labels.iter().find(|(known, _)| known == name);
    found.map(|(_, value)| value.as_str())
}

/// The address range of a node's pods, and the pod of each address.
///
/// ```
/// # use sampan_sdk::{Value, ipam::*, testing::Addresses};
/// # #[derive(Default)]
/// # struct InOrder;
/// # impl Ipam for InOrder {
/// #     fn describe() -> Description { description("in-order", "1.0.0", "") }
/// fn claim(&self, _pod: &Pod, range: &Range) -> Result<std::net::Ipv4Addr, String> {
///     range.free().next().ok_or_else(|| format!("{range} is full"))
/// }
/// # }
///
/// let mut node = Addresses::<InOrder>::new(29, &Value::Null);
/// assert_eq!(node.claim("a", &[]).unwrap(), "10.42.0.2");
/// node.release("a");
/// assert_eq!(node.claim("b", &[]).unwrap(), "10.42.0.3");
/// ```
#[derive(Debug, Default)]
pub struct Range {
    node: String,
    base: u32,
    prefix: u8,
    reserved: BTreeSet<u32>,
    held: BTreeMap<u32, Pod>,
    by_uid: BTreeMap<String, u32>,
    /// The last address that was assigned in order.
    last: u32,
}

impl Range {
    fn new(me: Identity) -> Self {
        Range {
            node: me.node,
            base: me.base,
            prefix: me.prefix.min(32),
            reserved: me.reserved.into_iter().collect(),
            last: me.base,
            ..Range::default()
        }
    }

    /// Returns the node's name.
    pub fn node(&self) -> &str {
        &self.node
    }

    fn size(&self) -> u64 {
        1 << (32 - u32::from(self.prefix))
    }

    /// Returns whether an address is in the range.
    pub fn contains(&self, address: Ipv4Addr) -> bool {
        u64::from(u32::from(address).wrapping_sub(self.base)) < self.size()
    }

    /// Returns whether an address is reserved. The first and the last of the range are, and the node's own.
    pub fn is_reserved(&self, address: Ipv4Addr) -> bool {
        self.reserved.contains(&u32::from(address))
    }

    /// Returns the pod that has an address.
    pub fn holder(&self, address: Ipv4Addr) -> Option<&Pod> {
        self.held.get(&u32::from(address))
    }

    /// Returns all addresses except for the reserved ones, in ascending order.
    pub fn usable(&self) -> impl Iterator<Item = Ipv4Addr> + '_ {
        let base = u64::from(self.base);
        let all = (base..base + self.size()).filter_map(|address| u32::try_from(address).ok());
        all.filter(|address| !self.reserved.contains(address))
            .map(Ipv4Addr::from)
    }

    /// Returns the free addresses, starting after the last one that was assigned and wrapping around. So an address is
    /// reused as late as possible.
    pub fn free(&self) -> impl Iterator<Item = Ipv4Addr> + '_ {
        let base = u64::from(self.base);
        let size = self.size();
        let after = u64::from(self.last.wrapping_sub(self.base));
        let around = (1..=size).map(move |step| base + (after + step) % size);
        let addresses = around.filter_map(|address| u32::try_from(address).ok());
        let free = addresses.filter(|address| !self.reserved.contains(address) && !self.held.contains_key(address));
        free.map(Ipv4Addr::from)
    }

    fn keep(&mut self, pod: Pod, address: u32) {
        self.release(&pod.uid);
        self.by_uid.insert(pod.uid.clone(), address);
        self.held.insert(address, pod);
    }

    fn release(&mut self, uid: &str) {
        if let Some(address) = self.by_uid.remove(uid) {
            self.held.remove(&address);
        }
    }
}

impl fmt::Display for Range {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", Ipv4Addr::from(self.base), self.prefix)
    }
}

/// Adapts an [`Ipam`] to the contract.
#[derive(Default)]
pub struct Allocator<P: Ipam> {
    policy: P,
    range: Range,
}

impl<P: Ipam> Allocator<P> {
    /// Passes the config to the policy.
    ///
    /// # Errors
    /// Fails if the config is not JSON, or if the policy refuses it.
    pub fn configure(&mut self, config: &str) -> Result<(), String> {
        let config = serde_json::from_str(config).map_err(|error| format!("the config is not JSON: {error}"))?;
        self.policy.configure(&config)
    }

    pub fn start(&mut self, me: Identity) {
        self.range = Range::new(me);
    }

    /// Records the addresses that pods have already. Assignment continues after the highest of them, since the order of
    /// former assignments is unknown.
    pub fn keep(&mut self, holders: Vec<Holder>) {
        let last = holders.iter().map(|holder| holder.address).max();
        for holder in holders {
            self.range.keep(holder.pod, holder.address);
        }
        let within = last.filter(|last| self.range.contains((*last).into()));
        self.range.last = self.range.last.max(within.unwrap_or_default());
    }

    /// Assigns an address to a pod.
    ///
    /// # Errors
    /// Returns the error of the policy.
    pub fn claim(&mut self, pod: Pod) -> Result<Ipv4Addr, String> {
        let address = self.policy.claim(&pod, &self.range)?;
        // An address out of order, such as a requested one, does not move the position.
        if self.range.free().next() == Some(address) {
            self.range.last = address.into();
        }
        self.range.keep(pod, address.into());
        Ok(address)
    }

    pub fn release(&mut self, uid: &str) {
        self.range.release(uid);
    }
}

/// Exports an [`Ipam`] as the plugin of this crate.
/// See the example of [`ipam`](crate::ipam).
#[macro_export]
macro_rules! export_ipam {
    ($policy:ty) => {
        #[cfg(target_arch = "wasm32")]
        const _: () = {
            use $crate::ipam::{
                Holder, Identity, Pod,
                bindings::exports::sampan::{ipam::policy, lifecycle::lifecycle},
            };
            std::thread_local! {
                static ALLOCATOR: std::cell::RefCell<$crate::ipam::Allocator<$policy>> = Default::default();
            }
            struct Export;
            impl lifecycle::Guest for Export {
                fn describe() -> lifecycle::Description {
                    let described = <$policy as $crate::ipam::Ipam>::describe();
                    lifecycle::Description {
                        name: described.name,
                        version: described.version,
                        summary: described.summary,
                    }
                }
                fn configure(config: String) -> Result<(), String> {
                    $crate::panic_hook::install();
                    ALLOCATOR.with_borrow_mut(|allocator| allocator.configure(&config))
                }
            }
            impl policy::Guest for Export {
                fn start(me: Identity) -> Result<(), String> {
                    ALLOCATOR.with_borrow_mut(|allocator| allocator.start(me));
                    Ok(())
                }
                fn keep(holders: Vec<Holder>) {
                    ALLOCATOR.with_borrow_mut(|allocator| allocator.keep(holders));
                }
                fn claim(pod: Pod) -> Result<u32, String> {
                    ALLOCATOR.with_borrow_mut(|allocator| allocator.claim(pod).map(u32::from))
                }
                fn release(uid: String) {
                    ALLOCATOR.with_borrow_mut(|allocator| allocator.release(&uid));
                }
            }
    $crate::ipam::bindings::export_world!(Export with_types_in $crate::ipam::bindings);
        };
    };
}
