//! Identifies a component's contract by its imports and exports.
//!
//! Keeps the invariant P1 of `docs/internals/plugins.md`.
use crate::{
    LoadError,
    cache::digest_of,
    compiler::CompileError,
    engine::{Limits, Loaded, PluginEngine},
    log::LOGGING,
};
use sampan_api::plugin::{World, access::AccessRequest};
use wasmtime::component::Component;

/// A component's description of itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Description {
    pub name: String,
    pub version: String,
    pub summary: String,
}

impl Description {
    /// Removes control characters and limits the lengths.
    pub(crate) fn bounded(name: String, version: String, summary: String) -> Self {
        let line = |text: String, most: usize| text.chars().filter(|c| !c.is_control()).take(most).collect();
        Description {
            name: line(name, 63),
            version: line(version, 63),
            summary: line(summary, 256),
        }
    }
}

/// The result of an inspection, also of a component that cannot be loaded.
#[derive(Clone, Debug, Default)]
pub struct Inspection {
    pub digest: String,
    pub size: usize,
    pub world: Option<World>,
    pub imports: Vec<String>,
    pub exports: Vec<String>,
    pub description: Description,
    /// The access that a controller asks for; none for plugins of other worlds.
    pub access_request: Option<AccessRequest>,
    /// Why the component cannot be loaded; empty if it can.
    pub problems: Vec<String>,
}

/// A version of a world's contract.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Contract {
    pub world: World,
    /// The export that identifies the contract.
    policy: &'static str,
    /// Allowed imports, besides `logging`.
    may_import: &'static [&'static str],
}

/// All known contracts; of a world, the newest version first.
const CONTRACTS: [Contract; 10] = [
    Contract {
        world: World::Scheduler,
        policy: "sampan:scheduler/policy@0.2.0",
        may_import: &["sampan:scheduler/types@0.2.0"],
    },
    FORMER_SCHEDULER,
    Contract {
        world: World::Controller,
        policy: "sampan:controller/policy@0.1.0",
        may_import: &[
            "sampan:controller/types@0.1.0",
            "sampan:controller/reader@0.1.0",
            "sampan:controller/label-reader@0.2.0",
        ],
    },
    Contract {
        world: World::Network,
        policy: "sampan:network/policy@0.1.0",
        may_import: &["sampan:network/types@0.1.0"],
    },
    Contract {
        world: World::Ingress,
        policy: "sampan:ingress/policy@0.1.0",
        may_import: &["sampan:ingress/types@0.1.0", "sampan:network/types@0.1.0"],
    },
    Contract {
        world: World::Admission,
        policy: "sampan:admission/policy@0.1.0",
        may_import: &["sampan:admission/types@0.1.0"],
    },
    Contract {
        world: World::Conversion,
        policy: "sampan:conversion/policy@0.1.0",
        may_import: &[],
    },
    Contract {
        world: World::Ipam,
        policy: "sampan:ipam/policy@0.1.0",
        may_import: &["sampan:ipam/types@0.1.0"],
    },
    Contract {
        world: World::Storage,
        policy: "sampan:storage/policy@0.1.0",
        may_import: &["sampan:storage/types@0.1.0"],
    },
    Contract {
        world: World::Filter,
        policy: "wasi:http/incoming-handler@0.2",
        may_import: FILTERS_IMPORT,
    },
];

/// Allowed imports of filters, in any patch version of WASI 0.2. Filters have no files, sockets or terminal, but
/// standard libraries import all of these.
const FILTERS_IMPORT: &[&str] = &[
    "wasi:http/",
    "wasi:io/",
    "wasi:clocks/",
    "wasi:random/",
    "wasi:cli/",
    "wasi:filesystem/",
    "wasi:sockets/",
];

const FORMER_SCHEDULER: Contract = Contract {
    world: World::Scheduler,
    policy: "sampan:scheduler/policy@0.1.0",
    may_import: &["sampan:scheduler/types@0.1.0"],
};

impl Contract {
    /// Returns true for a version before the current one.
    pub fn is_former(&self) -> bool {
        *self == FORMER_SCHEDULER
    }

    /// Contracts of WASI match in any patch version, all others exactly.
    fn matches_export(&self, export: &str) -> bool {
        match self.world {
            World::Filter => export.starts_with(self.policy),
            _ => export == self.policy,
        }
    }

    fn allows_import(&self, import: &str) -> bool {
        match self.world {
            World::Filter => {
                let known = self.may_import.iter().any(|prefix| import.starts_with(prefix));
                known && import.contains("@0.2.")
            }
            _ => import == LOGGING || self.may_import.contains(&import),
        }
    }
}

/// Compiles a component.
///
/// # Errors
/// If the bytes are not a component, or exceed the limit.
pub fn component(engine: &PluginEngine, bytes: &[u8], limits: &Limits) -> Result<Component, LoadError> {
    if bytes.len() > limits.component {
        return Err(LoadError::TooLarge {
            size: bytes.len(),
            limit: limits.component,
        });
    }
    if !bytes.starts_with(b"\0asm") {
        let reason = "no WebAssembly header".to_owned();
        return Err(LoadError::NotAComponent {
            size: bytes.len(),
            reason,
        });
    }
    if bytes.get(4..8) == Some(&[1, 0, 0, 0]) {
        return Err(LoadError::CoreModule);
    }
    engine.component(bytes).map_err(|error| match error {
        CompileError::Refused(reason) => LoadError::NotAComponent {
            size: bytes.len(),
            reason,
        },
        CompileError::Failed(reason) => LoadError::NotCompiled { reason },
    })
}

/// Returns the names of a component's imports and exports.
pub fn names(engine: &PluginEngine, component: &Component) -> (Vec<String>, Vec<String>) {
    let ty = component.component_type();
    let imports = ty.imports(engine.engine()).map(|(name, _)| name.to_owned()).collect();
    let exports = ty.exports(engine.engine()).map(|(name, _)| name.to_owned()).collect();
    (imports, exports)
}

/// Returns the contract that a component implements.
///
/// # Errors
/// If there is none, or an import is not allowed.
pub fn contract(imports: &[String], exports: &[String]) -> Result<Contract, LoadError> {
    let found = CONTRACTS
        .into_iter()
        .find(|contract| exports.iter().any(|export| contract.matches_export(export)));
    let Some(contract) = found else {
        let exports = if exports.is_empty() {
            "none".to_owned()
        } else {
            exports.join(", ")
        };
        let known = CONTRACTS.map(|contract| contract.policy).join(" or ");
        return Err(LoadError::NoWorld { known, exports });
    };
    match imports.iter().find(|import| !contract.allows_import(import)) {
        Some(import) => Err(LoadError::Import {
            import: import.clone(),
            world: contract.world.to_string(),
        }),
        None => Ok(contract),
    }
}

impl PluginEngine {
    /// As [`PluginEngine::load`], for the world that the component's exports name.
    ///
    /// # Errors
    /// If the component is no plugin, or does not start.
    pub fn load_any(
        self: &std::sync::Arc<Self>,
        bytes: &[u8],
        config: &serde_json::Value,
        limits: Limits,
    ) -> Result<(World, Loaded), LoadError> {
        let component = component(self, bytes, &limits)?;
        let (imports, exports) = names(self, &component);
        let contract = contract(&imports, &exports)?;
        Ok((
            contract.world,
            self.load_component(contract, &component, config, limits)?,
        ))
    }

    /// Inspects a component. It runs only to describe itself, within its world's limits.
    pub fn inspect(self: &std::sync::Arc<Self>, bytes: &[u8]) -> Inspection {
        let mut inspection = Inspection {
            digest: digest_of(bytes),
            size: bytes.len(),
            ..Inspection::default()
        };
        let limits = Limits::default();
        let component = match component(self, bytes, &limits) {
            Ok(component) => component,
            Err(error) => {
                inspection.problems.push(error.to_string());
                return inspection;
            }
        };
        (inspection.imports, inspection.exports) = names(self, &component);
        match contract(&inspection.imports, &inspection.exports) {
            Err(error) => inspection.problems.push(error.to_string()),
            Ok(contract) => {
                inspection.world = Some(contract.world);
                match self.load_component(contract, &component, &serde_json::Value::Null, limits) {
                    Ok(loaded) => {
                        inspection.description = loaded.description().clone();
                        inspection.access_request = loaded.access_request().cloned();
                    }
                    Err(error) => inspection.problems.push(error.to_string()),
                }
            }
        }
        inspection
    }
}
