//! The conversion plugins of this server. Requests about custom objects call them.
use crate::{
    on_request::{Instances, RequestPlugins, RequestWorld, Slot},
    registry::comparison::DifferingDecision,
};
use sampan_api::{ApiError, Object, plugin::World};
use sampan_sandbox::{CallError, Loaded, conversion::ConversionPlugin};
use serde_json::Value;
use std::{fmt::Display, sync::Arc};

pub type ConversionPlugins = RequestPlugins<ConversionPlugin>;

/// Why a plugin has not converted an object.
#[derive(Debug, PartialEq, thiserror::Error)]
#[error("{0}")]
pub struct ConversionError(String);

type ConversionResult = Result<Object, ConversionError>;

impl RequestWorld for ConversionPlugin {
    const WORLD: World = World::Conversion;

    fn instantiate(loaded: &Loaded) -> Result<Self, CallError> {
        loaded.conversion()
    }
}

impl ConversionPlugins {
    /// Returns the slot of a resource, if it has an active plugin.
    ///
    /// # Errors
    /// As [`RequestPlugins::loaded`] and [`Slot::check_loaded`].
    pub async fn serving(&self, resource: &str) -> Result<Option<Arc<Slot<ConversionPlugin>>>, ApiError> {
        let slots = self.loaded().await?;
        let found = slots.iter().find(|slot| slot.slot == resource && slot.is_filled());
        found.map_or(Ok(()), |slot| slot.check_loaded())?;
        Ok(found.cloned())
    }

    /// Returns an object as the active plugin of a slot converts it. `accept` checks the result against the object and the
    /// version; one that it refuses counts as a failure of the plugin. Blocks.
    ///
    /// # Errors
    /// The reason why the plugin refuses or fails.
    pub fn convert<E: Display>(
        &self,
        slot: &Slot<ConversionPlugin>,
        resource: &str,
        object: &Object,
        api_version: &str,
        accept: fn(&Object, &Value, &str) -> Result<Object, E>,
    ) -> ConversionResult {
        let json = object.to_json();
        let json = String::from_utf8_lossy(&json);
        let call = |plugin: &mut ConversionPlugin| match plugin.convert(&json, api_version)? {
            Ok(value) => accept(object, &value, api_version).map(Ok).map_err(CallError::invalid),
            Err(reason) => Ok(Err(ConversionError(reason.0))),
        };
        let ask = |plugin: Option<&Instances<ConversionPlugin>>| match plugin {
            Some(plugin) => plugin.call(call),
            None => Ok(Err(ConversionError("no plugin is active".to_owned()))),
        };

        let describe = |active: &Result<ConversionResult, CallError>, shadow: &Result<ConversionResult, CallError>| {
            DifferingDecision {
                resource: resource.to_owned(),
                namespace: object.metadata.namespace.clone(),
                name: object.metadata.name.clone(),
                active: summarize(active),
                candidate: match (active, shadow) {
                    (Ok(Ok(one)), Ok(Ok(other))) => {
                        format!("differ at {}", first_difference(&one.to_value(), &other.to_value()))
                    }
                    _ => summarize(shadow),
                },
                ..DifferingDecision::default()
            }
        };

        self.answer(slot, || true, ask, describe)
            .map_err(|error| ConversionError(error.to_string()))?
    }
}

/// Describes an answer in one line, without the values of the object.
fn summarize(answer: &Result<ConversionResult, CallError>) -> String {
    match answer {
        Err(error) => format!("it fails: {error}"),
        Ok(Err(reason)) => format!("refuse: {reason}"),
        Ok(Ok(object)) => format!("convert to {}", object.api_version),
    }
}

/// Returns the path of the first field in which two values differ, such as `.spec.size`.
pub(crate) fn first_difference(one: &Value, other: &Value) -> String {
    let names = [one, other].into_iter().filter_map(Value::as_object);
    let mut names = names.flat_map(serde_json::Map::keys);
    match names.find(|name| one[*name] != other[*name]) {
        Some(name) => format!(".{name}{}", first_difference(&one[name], &other[name])),
        None => String::new(),
    }
}
