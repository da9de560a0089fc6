//! Plugins on nodes. They receive changes and answer with operations on tables, which are checked and added up.

/// Limit of the resources that a plugin may watch.
pub const MAX_WATCHES: usize = 32;

/// Implements the plugin of a world whose generated types are in the module `bindings`. `Table`, `Op`, `Bounds` and
/// `check` are the world's own; `$sum` is the table that the operations add up to.
macro_rules! node_plugin {
    ($(#[$doc:meta])* $plugin:ident, $world:ident, $policy:ident, $sum:ident) => {
        $(#[$doc])*
        pub struct $plugin {
            pub(crate) instance: $crate::instance::Instance<bindings::$world>,
            /// The tables that the plugin fills; set by `start`.
            tables: Vec<Table>,
        }

        impl $plugin {
            pub(crate) fn new(instance: $crate::instance::Instance<bindings::$world>) -> Self {
                $plugin {
                    instance,
                    tables: Vec::new(),
                }
            }

            /// Returns the resources that the plugin watches.
            ///
            /// # Errors
            /// If the call fails; `Invalid` if there are too many resources.
            pub fn watches(&mut self) -> Result<Vec<String>, $crate::CallError> {
                let policy = self.instance.world.$policy();
                let watches = self.instance.guarded.call(|store| policy.call_watches(store))?;
                let most = $crate::node_plugin::MAX_WATCHES;
                if watches.len() > most {
                    let what = format!("it watches {} resources, and {most} are the limit", watches.len());
                    return Err(self.instance.guarded.invalid(what));
                }
                Ok(watches)
            }

            /// Passes the node's identity to the plugin and returns the tables that it fills. Must be called before
            /// `plan`.
            ///
            /// # Errors
            /// If the call fails.
            pub fn start(&mut self, me: &$crate::network::Identity) -> Result<&[Table], $crate::CallError> {
                let policy = self.instance.world.$policy();
                let mut tables = self.instance.guarded.call(|store| policy.call_tables(store))?;
                tables.sort();
                tables.dedup();
                let started = self.instance.guarded.call(|store| policy.call_start(store, me))?;
                started.map_err(|words| self.instance.guarded.refused_permanently(words))?;
                self.tables = tables;
                Ok(&self.tables)
            }

            /// Passes changes to the plugin, checks its operations as a whole, applies them to `sum` and returns them.
            ///
            /// # Errors
            /// If the call fails. `sum` is unchanged then, and the instance cannot be used again. A new instance gets
            /// all objects and starts from an empty table; `changes_to` returns the difference between the two.
            pub fn plan(
                &mut self,
                deltas: &[$crate::network::Delta],
                bounds: &Bounds,
                sum: &mut $sum,
            ) -> Result<Vec<Op>, $crate::CallError> {
                let policy = self.instance.world.$policy();
                let answer = self.instance.guarded.call(|store| policy.call_plan(store, deltas))?;
                let ops = answer.map_err(|words| self.instance.guarded.refused_permanently(words))?;
                check(&ops, &self.tables, bounds, sum).map_err(|what| self.instance.guarded.invalid(what))?;
                sum.apply(&ops);
                Ok(ops)
            }

            pub fn figures(&self) -> $crate::Figures {
                self.instance.guarded.figures()
            }
        }
    };
}
pub(crate) use node_plugin;
