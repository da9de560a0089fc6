//! The scheduler world, version 0.1. New policies should use version 0.2: [`crate::scheduler`].
//!
//! A [`Scheduler`] has `filter` and `score`, which evaluate one pod and one node. The SDK adds a mirror of the nodes
//! and an index of their scores. It calls `filter` and `score` again only if something has changed, so their results
//! may depend only on the pod's class (its requests, selector and tolerations) and on the state of that node.
//!
//! ```
//! use sampan_sdk::scheduler_01::{Description, Node, Pod, Scheduler, description, filters, testing};
//!
//! /// Prefers the node that is most used.
//! #[derive(Default)]
//! struct Pack;
//!
//! impl Scheduler for Pack {
//!     fn describe() -> Description {
//!         description("pack", "1.0.0", "The node that is most used.")
//!     }
//!     fn score(&self, pod: &Pod, node: &Node) -> i64 {
//!         filters::used_share(pod, node)
//!     }
//! }
//!
//! sampan_sdk::export_scheduler_01!(Pack);
//!
//! let mut cluster = testing::Cluster::<Pack>::new(vec![testing::node(1, 4000, 1 << 30), testing::node(2, 1000, 1 << 30)]);
//! assert_eq!(cluster.place(&[testing::pod(600, 0), testing::pod(600, 0)]), [Some(2), Some(1)]);
//! ```
pub mod filters;
mod mirror;
pub mod testing;

pub use mirror::Engine;

/// The generated bindings, for policies that implement the contract directly.
#[doc(hidden)]
pub use world_scheduler as bindings;

pub use bindings::exports::sampan::lifecycle::lifecycle::Description;
pub use bindings::sampan::scheduler::types::{
    Delta, Effect, Label, Node, Placement, Pod as Waiting, PodClass, Refusal, Resources, Taint, Toleration, Usage,
};

/// Creates the description of a policy.
pub fn description(name: &str, version: &str, summary: &str) -> Description {
    Description {
        name: name.into(),
        version: version.into(),
        summary: summary.into(),
    }
}

/// The result for a pod.
#[derive(Clone, Debug, PartialEq)]
pub enum Outcome {
    Bind(u32),
    Unschedulable(Refusal),
}

/// A pod and its result.
#[derive(Clone, Debug, PartialEq)]
pub struct Assignment {
    pub pod: u32,
    pub outcome: Outcome,
}

/// A pod to be placed.
#[derive(Clone, Debug, PartialEq)]
pub struct Pod {
    /// The kernel's number for it, unique within one call.
    pub id: u32,
    pub requests: Resources,
    pub node_selector: Vec<Label>,
    pub tolerations: Vec<Toleration>,
    pub priority: i32,
    /// The class of the pod. Pods of one class have equal requests, selector and tolerations.
    pub class: u32,
}

impl From<PodClass> for Pod {
    /// Creates a pod that represents all pods of a class.
    fn from(class: PodClass) -> Self {
        Pod {
            id: 0,
            requests: class.requests,
            node_selector: class.node_selector,
            tolerations: class.tolerations,
            priority: 0,
            class: class.id,
        }
    }
}

/// The reason why a node is infeasible.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Reason {
    Cordoned,
    NotReady,
    Tainted,
    Selector,
    Cpu,
    Memory,
    EphemeralStorage,
    Pods,
}

/// A policy that filters and scores nodes.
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

    /// Returns whether a node is feasible for a pod. By default, Kubernetes' required rules apply.
    ///
    /// # Errors
    /// Returns the reason why it is not.
    fn filter(&self, pod: &Pod, node: &Node) -> Result<(), Reason> {
        filters::default(pod, node)
    }

    /// Scores a feasible node; the highest score wins, and among equals the lowest node number.
    fn score(&self, pod: &Pod, node: &Node) -> i64;
}

/// Exports a [`Scheduler`] as the plugin of this crate.
/// See the example of [`scheduler_01`](crate::scheduler_01).
#[macro_export]
macro_rules! export_scheduler_01 {
    ($policy:ty) => {
        #[cfg(target_arch = "wasm32")]
        const _: () = {
            use $crate::scheduler_01::{Delta, Description, Engine, Placement, PodClass, Waiting, bindings::exports};
            std::thread_local! {
                static ENGINE: std::cell::RefCell<Engine<$policy>> = std::cell::RefCell::new(Engine::default());
            }
            struct Export;
            impl exports::sampan::lifecycle::lifecycle::Guest for Export {
                fn describe() -> Description {
                    <$policy as $crate::scheduler_01::Scheduler>::describe()
                }
                fn configure(config: String) -> Result<(), String> {
                    $crate::panic_hook::install();
                    ENGINE.with_borrow_mut(|engine| engine.configure(&config))
                }
            }
            impl exports::sampan::scheduler::policy::Guest for Export {
                fn sync(base: u64, next: u64, deltas: Vec<Delta>) -> Result<(), String> {
                    ENGINE.with_borrow_mut(|engine| engine.sync(base, next, deltas))
                }
                fn place(classes: Vec<PodClass>, pods: Vec<Waiting>) -> Placement {
                    ENGINE.with_borrow_mut(|engine| engine.place_by_class(classes, &pods))
                }
            }
    $crate::scheduler_01::bindings::export_world!(Export with_types_in $crate::scheduler_01::bindings);
        };
    };
}
