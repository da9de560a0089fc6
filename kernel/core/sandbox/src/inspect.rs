//! Compiles a component of any world, and describes it.
use crate::{
    Contract, Description, LoadError,
    code::digest_of,
    engine::{Loaded, PluginEngine, component, names},
    limiter::Limits,
};
use sampan_api::plugin::{World, access::AccessRequest};

/// The result of an inspection, also of a component that cannot be loaded.
#[derive(Clone, Debug, Default)]
pub struct Inspection {
    pub digest: String,
    pub size: usize,
    pub world: Option<World>,
    pub imports: Vec<String>,
    pub exports: Vec<String>,
    pub description: Description,
    /// The access that the plugin asks for, if its contract gives it any.
    pub access_request: Option<AccessRequest>,
    /// Why the component cannot be loaded; empty if it can.
    pub problems: Vec<String>,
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
        let contract = Contract::find(self.contracts(), &imports, &exports)?;
        Ok((
            contract.world,
            self.load_component(contract, &component, config, limits)?,
        ))
    }

    /// Inspects a component. It runs only to describe itself, within its world's limits.
    pub fn inspect(self: &std::sync::Arc<Self>, bytes: &[u8]) -> Inspection {
        self.inspect_configured(bytes, &serde_json::Value::Null)
    }

    /// As [`PluginEngine::inspect`], with a configuration: the access that a plugin asks for may depend on it.
    pub fn inspect_configured(self: &std::sync::Arc<Self>, bytes: &[u8], config: &serde_json::Value) -> Inspection {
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
        match Contract::find(self.contracts(), &inspection.imports, &inspection.exports) {
            Err(error) => inspection.problems.push(error.to_string()),
            Ok(contract) => {
                inspection.world = Some(contract.world);
                match self.load_component(contract, &component, config, limits) {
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
