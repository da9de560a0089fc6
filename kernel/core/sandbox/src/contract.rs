//! The contracts of worlds, and the one that a component implements by its imports and exports.
//!
//! Keeps the invariant P1 of `docs/internals/plugins.md`.
use crate::{
    CallError, LoadError,
    linked::{AnyPre, Linked},
};
use sampan_api::plugin::{self, access::AccessRequest};
use std::{any::Any, time::Duration};
use wasmtime::{Engine, component::Component};

/// Every component of componentize-py imports this interface. It has only types, so nothing is linked for it.
const PYTHON_TYPES: &str = "componentize-py:init/types";

/// A component's description of itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Description {
    pub name: String,
    pub version: String,
    pub summary: String,
}

impl Description {
    /// Removes control characters and limits the lengths.
    pub fn bounded(name: String, version: String, summary: String) -> Self {
        let line = |text: String, most: usize| text.chars().filter(|c| !c.is_control()).take(most).collect();
        Description {
            name: line(name, 63),
            version: line(version, 63),
            summary: line(summary, 256),
        }
    }
}

/// What a plugin says of itself when it is loaded.
#[derive(Default)]
pub struct Declaration {
    pub description: Description,
    pub access_request: Option<AccessRequest>,
    /// What only its world understands, such as the rules of an admission plugin.
    pub details: Option<Box<dyn Any + Send + Sync>>,
}

/// A version of a world's contract.
#[derive(Clone, Copy, Debug)]
pub struct Contract {
    pub(crate) world: plugin::World,
    /// The export that identifies the contract. Without a patch version it matches any.
    pub(crate) policy: &'static str,
    pub(crate) allows_import: fn(&str) -> bool,
    /// Processor time of one call.
    pub(crate) deadline: Duration,
    pub(crate) link: fn(&Engine, &Component) -> Result<AnyPre, LoadError>,
    pub(crate) declare: fn(&Linked) -> Result<Declaration, CallError>,
}

impl Contract {
    /// Returns a contract whose components another engine runs. This one only compiles them and checks their imports.
    pub const fn new(world: plugin::World, policy: &'static str, allows_import: fn(&str) -> bool) -> Self {
        Contract {
            world,
            policy,
            allows_import,
            deadline: Duration::from_secs(1),
            link: |_, _| Ok(Box::new(())),
            declare: |_| Ok(Declaration::default()),
        }
    }

    #[must_use]
    pub const fn with_deadline(mut self, millis: u64) -> Self {
        self.deadline = Duration::from_millis(millis);
        self
    }

    /// Returns the contract among `known` that a component implements.
    ///
    /// # Errors
    /// If there is none, or an import is not allowed.
    pub(crate) fn find(known: &[Self], imports: &[String], exports: &[String]) -> Result<Self, LoadError> {
        let is_exported = |contract: &&Self| {
            let mut rests = exports.iter().filter_map(|export| export.strip_prefix(contract.policy));
            rests.any(|rest| rest.is_empty() || rest.starts_with('.'))
        };
        let contract = known.iter().find(is_exported);
        let contract = contract.ok_or_else(|| Self::not_found(known, exports))?;
        let is_allowed = |import: &str| import == PYTHON_TYPES || (contract.allows_import)(import);
        match imports.iter().find(|import| !is_allowed(import)) {
            Some(import) => Err(LoadError::Import {
                import: import.clone(),
                world: contract.world.to_string(),
            }),
            None => Ok(*contract),
        }
    }

    /// Returns the error for a component that implements none of `known`.
    fn not_found(known: &[Self], exports: &[String]) -> LoadError {
        fn interface(name: &str) -> Option<&str> {
            name.split('@').next()
        }
        for export in exports {
            if let Some(contract) = known.iter().find(|one| interface(one.policy) == interface(export)) {
                return LoadError::OtherVersion {
                    found: export.clone(),
                    known: contract.policy,
                };
            }
        }

        let exports = if exports.is_empty() {
            "none".to_owned()
        } else {
            exports.join(", ")
        };
        let known = Vec::from_iter(known.iter().map(|contract| contract.policy)).join(" or ");
        LoadError::NoWorld { known, exports }
    }
}
