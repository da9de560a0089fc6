//! Plugins. The server also loads one whose bytes or configuration change, in `objects/policies.rs`.
use crate::{Causes, Document, FieldValue, Request, Strategy};
use sampan_api::{
    ApiError, Key, Selection,
    plugin::{self, Mode, PluginSpec, World, access},
};
use sampan_printers::columns::{AGE, NAME, or_else, or_none, short_digest, standard, wide};
use sampan_state::features::{self, Feature};
use serde_json::json;

pub(crate) const PLUGIN: Strategy = Strategy {
    kinds: &["Plugin"],
    schema: include_str!("schema.txt"),
    normalize: default_slot,
    admit,
    columns: &[
        NAME,
        standard("WORLD", |o, _| o["spec"]["world"].text().to_owned()),
        standard("SLOT", |o, _| o["spec"]["slot"].text().to_owned()),
        standard("MODE", |o, _| o["spec"]["mode"].text().to_owned()),
        standard("PHASE", |o, _| or_else(o["status"]["phase"].text(), "Pending")),
        standard("DIGEST", |o, _| short_digest(o["spec"]["digest"].text())),
        AGE,
        wide("VERSION", |o, _| or_none(o["status"]["version"].text())),
        wide("SIZE", |o, _| {
            sampan_printers::size(o["status"]["size"].as_u64().unwrap_or(0))
        }),
        wide("SUMMARY", |o, _| or_none(o["status"]["summary"].text())),
    ],
    ..Strategy::DEFAULT
};

fn default_slot(plugin: &mut Document) {
    let spec = &plugin["spec"];
    if spec["slot"].text().is_empty() && spec.is_object() {
        let known = World::ALL.into_iter().find(|world| spec["world"] == world.as_str());
        let slot = known.unwrap_or_default().slot_of(&plugin.metadata.name).into();
        plugin.set_in_spec("slot", slot);
    }
}

/// Validates a Plugin object: its bytes must be uploaded, and only one plugin may be active in a slot. A new controller
/// without grants gets the default ones, since an empty list stands for everything.
///
/// # Errors
/// `Invalid` with the wrong fields; `Conflict` if the feature level is too low for the plugin.
fn admit(request: &Request<'_>, object: &mut Document) -> Result<(), ApiError> {
    let (spec, state): (PluginSpec, _) = (object.to_object().field("spec")?, request.state);
    if let Some(feature) = Feature::of_world(spec.world) {
        features::require(state, feature)?;
    }
    let mut causes = Causes::default();
    if state.blob(&spec.digest).is_none() {
        let message = format!(
            "no plugin with the digest \"{}\" was uploaded: use `sampan plugin load`",
            spec.digest
        );
        causes.add("spec.digest", message);
    }
    if let Some(wrong) = spec.wrong_grant() {
        causes.add("spec.grants", wrong);
    }
    if spec.world == World::Controller && spec.grants.is_empty() {
        let stored = state.get(&Key::new(plugin::RESOURCE, "", &object.metadata.name));
        let stored = stored.map(|stored| stored.field::<PluginSpec>("spec").unwrap_or_default());
        match stored {
            Some(stored) if stored.grants.is_empty() => {}
            Some(_) => causes.add(
                "spec.grants",
                "an empty list would allow everything: list what it may do",
            ),
            None => object.set_in_spec("grants", json!(access::default_grants())),
        }
    }
    if let Some(wrong) = spec.wrong_slot() {
        causes.add("spec.slot", wrong);
    }
    let plugins = Selection::of(plugin::RESOURCE);
    for (_, other) in state
        .list(&plugins)
        .filter(|(_, other)| other.metadata.name != object.metadata.name)
    {
        let its: PluginSpec = other.field("spec").unwrap_or_default();
        let same_slot = its.world == spec.world && its.slot == spec.slot;
        if spec.mode == Mode::Active && its.mode == Mode::Active && same_slot {
            let message = format!(
                "\"{}\" is active in the slot \"{}\": use `sampan plugin activate` to replace it",
                other.metadata.name, spec.slot
            );
            causes.add("spec.mode", message);
        }
    }
    if causes.0.is_empty() {
        return Ok(());
    }
    Err(ApiError::invalid(
        format!("Plugin \"{}\" is invalid", object.metadata.name),
        causes.0,
    ))
}
