//! Plugins of the world `conversion`, which convert custom objects between versions.
use crate::{CallError, error::bounded, instance::Instance, world};
use serde_json::Value;

pub(crate) mod bindings {
    #![allow(missing_docs, clippy::all, rust_2018_idioms)]
    wasmtime::component::bindgen!({
        path: ["../../../wit/lifecycle", "../../../wit/conversion"],
        world: "sampan:conversion/conversion",
        additional_derives: [PartialEq, Eq, Clone],
    });
}

pub(crate) use bindings::Conversion as ConversionWorld;

world!(
    Conversion,
    ConversionPre,
    policy: "sampan:conversion/policy@0.1.0",
    imports: [],
    deadline_ms: 200
);

/// An instance of a conversion plugin.
pub struct ConversionPlugin {
    pub(crate) instance: Instance<bindings::Conversion>,
}

impl ConversionPlugin {
    /// Returns an object, which is given in JSON, in another version; or the plugin's reason to refuse.
    ///
    /// # Errors
    /// If the call fails, or its result is not JSON.
    pub fn convert(&mut self, object: &str, api_version: &str) -> Result<Result<Value, Unconvertible>, CallError> {
        let policy = self.instance.world.sampan_conversion_policy();
        let guarded = &mut self.instance.guarded;
        match guarded.call(|store| policy.call_convert(store, object, api_version))? {
            Ok(json) => match serde_json::from_str(&json) {
                Ok(converted) => Ok(Ok(converted)),
                Err(error) => Err(guarded.invalid(format!("the object is not JSON: {error}"))),
            },
            Err(reason) => Ok(Err(Unconvertible(bounded(reason)))),
        }
    }
}

/// A plugin's reason to refuse an object.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Unconvertible(pub String);
