//! The controller world: reconciles a key against a snapshot and returns a plan.
//!
//! ```
//! use sampan_sdk::{controller::*, serde_json::json};
//!
//! /// Gives each namespace a ConfigMap.
//! #[derive(Default)]
//! struct Settings;
//!
//! impl Controller for Settings {
//!     fn describe() -> Description {
//!         description("settings", "1.0.0", "Each namespace has settings.")
//!     }
//!     fn watches() -> Vec<Watch> {
//!         vec![Watch::For("namespaces")]
//!     }
//!     fn access() -> Option<Access> {
//!         Some(Access { reads: &["configmaps"], writes: &["configmaps"] })
//!     }
//!     fn reconcile(&self, key: &Key, snapshot: &dyn Snapshot, _now_ms: u64) -> Result<Plan, String> {
//!         let mut plan = Plan::default();
//!         let is_live = snapshot.get(key).is_some_and(|namespace| !namespace.is_deleting());
//!         if is_live && snapshot.get(&Key::new("configmaps", &key.name, "settings")).is_none() {
//!             let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "settings"}});
//!             plan.create("configmaps", &key.name, map);
//!         }
//!         Ok(plan)
//!     }
//! }
//!
//! sampan_sdk::export_controller!(Settings);
//!
//! let mut snapshot = FakeSnapshot::from_json(&json!([{"kind": "Namespace", "metadata": {"name": "shop"}}]));
//! let key = Key::new("namespaces", "", "shop");
//! let plan = Settings.reconcile(&key, &snapshot, 0).unwrap();
//! assert_eq!(plan.writes.len(), 1);
//! snapshot.apply(&plan);
//! assert_eq!(Settings.reconcile(&key, &snapshot, 0), Ok(Plan::default()));
//! ```
mod apply;
mod declaration;
mod guest;
mod label_selector;
mod lifecycle;
mod object;
mod page;
mod password;
mod plan;
mod read;
mod snapshot;

pub(crate) use declaration::undeclared;
pub use declaration::{Access, Predicate};
pub use guest::{Host, Reconciler};
pub use lifecycle::Condition;
pub use object::{Key, Object};
pub use page::Page;
pub use plan::{Event, Operation, Plan, Write};
pub use snapshot::{FakeSnapshot, Query, Snapshot};

pub use crate::{
    lifecycle::{Description, description},
    log,
};

/// The generated bindings of the contract.
#[doc(hidden)]
pub use world_controller as bindings;

/// The generated bindings of the contract's additions in 0.2.
#[doc(hidden)]
pub use world_controller_02 as bindings_02;

/// The generated bindings of the contract's additions in 0.3.
#[doc(hidden)]
pub use world_controller_03 as bindings_03;

/// A condition on the labels of an object; [`Query::matching_selector`] creates them.
pub use bindings_02::sampan::controller0_2_0::label_reader::Requirement as LabelRequirement;

/// A trigger of [`Controller::reconcile`], and the keys that are reconciled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Watch {
    /// Reconciles the changed object itself.
    For(&'static str),
    /// Reconciles the owner of a changed object, if that is of the controller's own resource (the one of the first
    /// `For`).
    Owns(&'static str),
    /// Reconciles the objects that list a changed object as their owner. `*` stands for any deleted object.
    Dependents(&'static str),
    /// Reconciles the objects of the controller's own resource whose `spec.selector` matches a changed object of their
    /// namespace, or matched it before the change.
    Selected(&'static str),
}

impl Watch {
    /// Returns the watched resource.
    pub(crate) fn resource(self) -> &'static str {
        match self {
            Watch::For(resource) | Watch::Owns(resource) | Watch::Dependents(resource) | Watch::Selected(resource) => {
                resource
            }
        }
    }
}

/// A controller.
pub trait Controller: Default + 'static {
    /// Whether a key is reconciled again when anything changes that its last reconciliation has read, or when an object appears
    /// that it has missed. Turn this off if the watches say all that matters, or if a reconciliation reads many objects whose
    /// changes do not concern it.
    const TRACKS_READS: bool = true;

    fn describe() -> Description;

    /// Receives the `config` of the Plugin object. By default a plugin has no configuration, and any key is refused. One
    /// that has some passes its keys to [`check_keys`](crate::check_keys) first.
    ///
    /// # Errors
    /// Returns a message for the operator if the config is invalid. The plugin is then refused.
    fn configure(&mut self, config: &crate::Value) -> Result<(), String> {
        crate::check_keys(config, &[])
    }

    /// Returns the triggers of `reconcile`. With [`Controller::TRACKS_READS`], a single [`Watch::For`] is usually enough.
    fn watches() -> Vec<Watch>;

    /// Returns filters of the watched objects. Without one for a resource, every change of its objects counts.
    fn predicates() -> Vec<Predicate> {
        Vec::new()
    }

    /// Returns what the controller reads, besides the resources that it watches, and what it writes. The servers allow
    /// nothing else, and operators see it before they load the plugin. `None` stands for everything but Secrets, and for
    /// Secrets too if they are watched.
    fn access() -> Option<Access> {
        None
    }

    /// Returns the writes that bring the object of a key to its desired state. The plan is empty if nothing needs to
    /// change. `now_ms` is the time in milliseconds of Unix time.
    ///
    /// # Errors
    /// Returns a message for the operator. The key is reconciled again later.
    fn reconcile(&self, key: &Key, snapshot: &dyn Snapshot, now_ms: u64) -> Result<Plan, String>;
}

/// Exports a [`Controller`] as the plugin of this crate.
/// See the example of [`controller`](crate::controller).
#[macro_export]
macro_rules! export_controller {
    ($policy:ty) => {
        #[cfg(target_arch = "wasm32")]
        const _: () = {
            use $crate::controller::{
                Description, Reconciler,
                bindings::exports::{
                    sampan::controller::policy::{Guest, Key, Plan, Snapshot, Watch},
                    sampan::controller::selection,
                    sampan::lifecycle::lifecycle,
                },
                bindings_02::exports::sampan::controller0_2_0::declaration,
                bindings_03::exports::sampan::controller0_3_0::tracking,
            };
            std::thread_local! {
                static RECONCILER: std::cell::RefCell<Reconciler<$policy>> = Default::default();
            }
            struct Export;
            impl lifecycle::Guest for Export {
                fn describe() -> lifecycle::Description {
                    let described = <$policy as $crate::controller::Controller>::describe();
                    lifecycle::Description {
                        name: described.name,
                        version: described.version,
                        summary: described.summary,
                    }
                }
                fn configure(config: String) -> Result<(), String> {
                    $crate::panic_hook::install();
                    RECONCILER.with_borrow_mut(|reconciler| reconciler.configure(&config))
                }
            }
            impl Guest for Export {
                fn watches() -> Vec<Watch> {
                    RECONCILER.with_borrow(|reconciler| reconciler.watches())
                }
                fn reconcile(keys: Vec<Key>, snapshot: &Snapshot, now_ms: u64) -> Result<Plan, String> {
                    RECONCILER.with_borrow(|reconciler| reconciler.reconcile(keys, snapshot, now_ms))
                }
            }
            impl selection::Guest for Export {
                fn selects() -> Vec<String> {
                    RECONCILER.with_borrow(|reconciler| reconciler.selects())
                }
            }
            impl declaration::Guest for Export {
                fn access() -> Option<declaration::Rules> {
                    RECONCILER.with_borrow(|reconciler| reconciler.access())
                }
                fn predicates() -> Vec<declaration::Predicate> {
                    RECONCILER.with_borrow(|reconciler| reconciler.predicates())
                }
            }
            impl tracking::Guest for Export {
                fn tracks_reads() -> bool {
                    <$policy as $crate::controller::Controller>::TRACKS_READS
                }
            }
    $crate::controller::bindings_03::export_world!(Export with_types_in $crate::controller::bindings_03);
    $crate::controller::bindings::export_world!(Export with_types_in $crate::controller::bindings);
    $crate::controller::bindings_02::export_world!(Export with_types_in $crate::controller::bindings_02);
        };
    };
}
