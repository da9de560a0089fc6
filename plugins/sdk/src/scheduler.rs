//! The scheduler world: places pods on nodes.
//!
//! There are two traits. [`Scheduler`] is the simple one: `filter` and `score` evaluate one pod and one node. The SDK
//! adds a mirror of the cluster, an index of the nodes, pod groups, refusals by rule and `explain` ([`Engine`]). It
//! calls `filter` and `score` again only if something has changed, so their results may depend only on the pod's class,
//! on that node and on the pods there.
//!
//! [`Policy`] is the contract itself, for policies that look at more than one node (`plugins/schedulers/scheduler`). [`cluster`],
//! [`mirror`], [`select`] and [`batch`] are the parts that both use.
//!
//! ```
//! use sampan_sdk::{scheduler::*, testing::{self, node, pod}};
//!
//! /// Prefers the node that is least used.
//! #[derive(Default)]
//! struct Spread;
//!
//! impl Scheduler for Spread {
//!     fn describe() -> Description {
//!         description("spread", "1.0.0", "The node that is least used.")
//!     }
//!     fn score(&self, pod: &Pod<'_>, node: &Node<'_>) -> i64 {
//!         -scores::used_share(pod, node)
//!     }
//! }
//!
//! sampan_sdk::export_scheduler!(Spread);
//!
//! let mut cluster = testing::cluster::<Spread>([node("a"), node("b")]);
//! cluster.place_all(&pod(), 4);
//! assert_eq!((cluster.pods_on("a"), cluster.pods_on("b")), (2, 2));
//! ```
pub mod batch;
pub mod cluster;
mod engine;
pub mod filters;
pub mod hashing;
pub(crate) mod index;
pub mod lru;
mod matching;
pub mod mirror;
pub mod names;
pub mod scores;
pub mod select;
mod view;

pub use engine::Engine;
pub use types::{PodClass, Resources, Rule};
pub use view::{Node, Pod};

/// The generated bindings of the contract.
#[doc(hidden)]
pub use world_scheduler as bindings;

pub use crate::lifecycle::{Description, description};
pub use bindings::sampan::scheduler::types;
pub use scheduler_harness::no_changes;

use types::{Changes, Explanation, Placement, PodGroup};

/// A policy that filters and scores nodes.
///
/// The results of `filter` and `score` may depend only on the pod's class, on the node and on the pods there: not on a
/// clock, on random numbers or on other nodes. Both are called again only if one of these has changed.
pub trait Scheduler: Default + 'static {
    fn describe() -> Description;

    /// Receives the `config` of the Plugin object. By default a plugin has no configuration, and any key is refused. One
    /// that has some passes its keys to [`check_keys`](crate::check_keys) first.
    ///
    /// # Errors
    /// Returns a message for the operator if the config is invalid. The plugin is then refused.
    fn configure(&mut self, config: &crate::Value) -> Result<(), String> {
        crate::check_keys(config, &[])
    }

    /// Returns whether a node is feasible for a pod. By default, Kubernetes' rules between a pod and a node apply.
    ///
    /// # Errors
    /// Returns the rule that excludes the node. Users see how many nodes each rule excludes if the pod has to wait.
    fn filter(&self, pod: &Pod<'_>, node: &Node<'_>) -> Result<(), Rule> {
        filters::kubernetes(pod, node)
    }

    /// Scores a feasible node; the highest score wins. Among equals, the node with the fewest pods wins, then the one
    /// with the lowest number.
    fn score(&self, pod: &Pod<'_>, node: &Node<'_>) -> i64;

    /// Returns the properties of a class that the policy evaluates. Classes with equal keys share an index. By default
    /// that is the whole class. If the policy ignores some fields, blank those, and thousands of classes may share one
    /// index: `PodClass { id: 0, labels: Vec::new(), owner: 0, siblings: None, ..pod.class().clone() }`.
    fn key(&self, pod: &Pod<'_>) -> PodClass {
        pod.class().clone()
    }
}

/// The contract itself; see `wit/scheduler/0.2/world.wit`.
///
/// ```
/// use sampan_sdk::scheduler::*;
/// # #[derive(Default)]
/// # struct Mine;
/// # impl Scheduler for Mine {
/// #     fn describe() -> Description { description("mine", "1.0.0", "") }
/// #     fn score(&self, _: &Pod<'_>, _: &Node<'_>) -> i64 { 0 }
/// # }
///
/// // `Engine` makes a policy of the scheduler `Mine`.
/// sampan_sdk::export_policy!(Engine<Mine>);
///
/// let mut policy = Engine::<Mine>::default();
/// policy.configure("{}").unwrap();
/// assert_eq!(policy.sync(0, 5, no_changes()), Ok(()));
/// assert!(policy.sync(4, 6, no_changes()).is_err());
/// ```
pub trait Policy: Default + 'static {
    fn describe() -> Description;

    /// Receives the `config` of the Plugin object. Called before all other functions.
    ///
    /// # Errors
    /// Returns a message for the operator if the config is invalid.
    fn configure(&mut self, config: &str) -> Result<(), String>;

    /// Brings the mirror from revision `base` to `next`. If `base` is 0, the mirror is discarded first.
    ///
    /// # Errors
    /// Fails if the mirror is not at `base`, or if a change does not fit it.
    fn sync(&mut self, base: u64, next: u64, changes: Changes) -> Result<(), String>;

    /// Places pods in order, and counts each on its node immediately.
    fn place(&mut self, pods: &[types::Pod], groups: &[PodGroup]) -> Placement;

    /// Explains where a pod would be placed now.
    fn explain(&mut self, pod: &types::Pod, most: u32) -> Explanation;
}

/// Exports a [`Scheduler`] as the plugin of this crate.
/// See the example of [`scheduler`](crate::scheduler).
#[macro_export]
macro_rules! export_scheduler {
    ($policy:ty) => {
        $crate::export_policy!($crate::scheduler::Engine<$policy>);
    };
}

/// Exports a [`Policy`] as the plugin of this crate.
/// See the example of [`Policy`].
#[macro_export]
macro_rules! export_policy {
    ($policy:ty) => {
        #[cfg(target_arch = "wasm32")]
        const _: () = {
            use $crate::scheduler::{Description, Policy, bindings::exports::sampan, types};
            std::thread_local! {
                static POLICY: std::cell::RefCell<$policy> = std::cell::RefCell::default();
            }
            struct Export;
            impl sampan::lifecycle::lifecycle::Guest for Export {
                fn describe() -> Description {
                    <$policy as Policy>::describe()
                }
                fn configure(config: String) -> Result<(), String> {
                    $crate::panic_hook::install();
                    POLICY.with_borrow_mut(|policy| Policy::configure(policy, &config))
                }
            }
            impl sampan::scheduler::policy::Guest for Export {
                fn sync(base: u64, next: u64, changes: types::Changes) -> Result<(), String> {
                    POLICY.with_borrow_mut(|policy| Policy::sync(policy, base, next, changes))
                }
                fn place(pods: Vec<types::Pod>, groups: Vec<types::PodGroup>) -> types::Placement {
                    POLICY.with_borrow_mut(|policy| Policy::place(policy, &pods, &groups))
                }
                fn explain(pod: types::Pod, most: u32) -> types::Explanation {
                    POLICY.with_borrow_mut(|policy| Policy::explain(policy, &pod, most))
                }
            }
    $crate::scheduler::bindings::export_world!(Export with_types_in $crate::scheduler::bindings);
        };
    };
}
