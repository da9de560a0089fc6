//! The common interface of worlds whose plugins receive changes and answer with operations on tables. The operations are
//! checked and added up, and their sum is the wanted state.
mod ingress;
mod network;

pub use ingress::IngressPlugin;
pub use network::NetworkPlugin;

use crate::{
    ClusterBounds,
    describe::Describe,
    network::{Delta, Identity},
    tables::{TableEntry, Tables},
};
use sampan_api::plugin::World;
use sampan_sandbox::{CallError, Loaded};

pub type TableOf<P> = <<P as Planner>::Entry as TableEntry>::Table;
pub type OpOf<P> = <<P as Planner>::Entry as TableEntry>::Op;

/// An instance of a plugin. After an error it cannot be used again.
pub trait Planner: Sized + Send + 'static {
    type Entry: TableEntry + Describe;
    type Bounds;

    const WORLD: World;
    /// In the order in which comparisons show them.
    const TABLES: &'static [TableOf<Self>];

    /// Returns the bounds that plans are checked against.
    fn bounds(cluster_bounds: &ClusterBounds) -> &Self::Bounds;

    /// # Errors
    /// If the instance does not start, or the plugin is of another world.
    fn new(loaded: &Loaded) -> Result<Self, CallError>;

    /// Returns the resources that the plugin watches.
    ///
    /// # Errors
    /// If the call fails; `Invalid` if there are too many resources.
    fn watches(&mut self) -> Result<Vec<String>, CallError>;

    /// Passes the node's identity to the plugin and returns the tables that it fills. Must be called before `plan`.
    ///
    /// # Errors
    /// If the call fails.
    fn start(&mut self, me: &Identity) -> Result<&[TableOf<Self>], CallError>;

    /// Passes changes to the plugin, checks its operations as a whole, applies them to `sum` and returns them.
    ///
    /// # Errors
    /// If the call fails. `sum` is unchanged then. A new instance gets all objects and starts from an empty table;
    /// `changes_to` returns the difference between the two.
    fn plan(
        &mut self,
        deltas: &[Delta],
        bounds: &Self::Bounds,
        sum: &mut Tables<Self::Entry>,
    ) -> Result<Vec<OpOf<Self>>, CallError>;

    /// Returns the operations that close what a plugin has planned, for when it can no longer be loaded. `None` in a world
    /// where the last good plugin takes over then.
    fn closing(_sum: &Tables<Self::Entry>) -> Option<Vec<OpOf<Self>>> {
        None
    }
}

/// What a network or ingress plugin says of itself.
pub struct Declared {
    pub watches: Vec<String>,
    /// Empty if the plugin does not start on a node without addresses.
    pub tables: Vec<String>,
}

/// Asks a fresh instance. Returns `None` for other worlds, and if the plugin fails.
pub fn declared(world: World, loaded: &Loaded) -> Option<Declared> {
    fn of<P: Planner>(loaded: &Loaded) -> Option<Declared> {
        let mut plugin = P::new(loaded).ok()?;
        let me = Identity {
            node: "node".to_owned(),
            pod_ranges: Vec::new(),
            service_ranges: Vec::new(),
        };
        Some(Declared {
            watches: plugin.watches().ok()?,
            tables: plugin
                .start(&me)
                .unwrap_or_default()
                .iter()
                .map(ToString::to_string)
                .collect(),
        })
    }
    match world {
        World::Network => of::<NetworkPlugin>(loaded),
        World::Ingress => of::<IngressPlugin>(loaded),
        _ => None,
    }
}

/// Defines the [`Planner`] of a world whose generated types are in the module `bindings`. `Entry`, `Table`, `Op`, `Bounds`
/// and `check` are the world's own; `$bounds` is its method of [`ClusterBounds`], and `$more` are further methods of the trait.
macro_rules! planner {
    ($(#[$doc:meta])* $plugin:ident, $world:ident, $policy:ident, $bounds:ident, [$($table:ident),*] $(, $more:item)*) => {
        $(#[$doc])*
        pub struct $plugin {
            instance: sampan_sandbox::instance::Instance<bindings::$world>,
            /// The tables that the plugin fills; set by `start`.
            tables: Vec<Table>,
        }

        impl $plugin {
            pub fn figures(&self) -> sampan_sandbox::Figures {
                self.instance.guarded.figures()
            }
        }

        impl $crate::planner::Planner for $plugin {
            type Entry = Entry;
            type Bounds = Bounds;

            const WORLD: sampan_api::plugin::World = sampan_api::plugin::World::$world;
            const TABLES: &'static [Table] = &[$(Table::$table),*];

            fn bounds(cluster_bounds: &$crate::ClusterBounds) -> &Bounds {
                cluster_bounds.$bounds()
            }

            fn new(loaded: &sampan_sandbox::Loaded) -> Result<Self, sampan_sandbox::CallError> {
                loaded.instance().map(|instance| $plugin { instance, tables: Vec::new() })
            }

            fn watches(&mut self) -> Result<Vec<String>, sampan_sandbox::CallError> {
                const MAX_WATCHES: usize = 32;
                let policy = self.instance.world.$policy();
                let watches = self.instance.guarded.call(|store| policy.call_watches(store))?;
                if watches.len() > MAX_WATCHES {
                    let what = format!("it watches {} resources, and {MAX_WATCHES} are the limit", watches.len());
                    return Err(self.instance.guarded.invalid(what));
                }
                Ok(watches)
            }

            fn start(&mut self, me: &$crate::network::Identity) -> Result<&[Table], sampan_sandbox::CallError> {
                let policy = self.instance.world.$policy();
                let mut tables = self.instance.guarded.call(|store| policy.call_tables(store))?;
                tables.sort();
                tables.dedup();
                let started = self.instance.guarded.call(|store| policy.call_start(store, me))?;
                started.map_err(|words| self.instance.guarded.refused_permanently(words))?;
                self.tables = tables;
                Ok(&self.tables)
            }

            fn plan(
                &mut self,
                deltas: &[$crate::network::Delta],
                bounds: &Bounds,
                sum: &mut $crate::tables::Tables<Entry>,
            ) -> Result<Vec<Op>, sampan_sandbox::CallError> {
                let policy = self.instance.world.$policy();
                let answer = self.instance.guarded.call(|store| policy.call_plan(store, deltas))?;
                let ops = answer.map_err(|words| self.instance.guarded.refused_permanently(words))?;
                check(&ops, &self.tables, bounds, sum).map_err(|what| self.instance.guarded.invalid(what))?;
                sum.apply(&ops);
                Ok(ops)
            }

            $($more)*
        }
    };
}
use planner;
