//! The writes that accompany a change of a plugin's spec, in the same plan: a swap in its slot, the plugin that keeps the version
//! before, and its status.
//!
//! Keeps the invariant P13 of `docs/internals/plugins.md`.
use crate::{new_object, own_objects::conditions};
use sampan_api::{
    ApiError, Key, Object, Operation, OwnerReference, Write, is_name,
    plugin::{self, HOLDS_PODS, Mode, PluginSpec, PluginStatus, World},
    time::Timestamp,
    views,
};
use sampan_objects::plugins::invalid;
use sampan_plugin_host::{
    BUILTIN,
    load_failures::check_loadable,
    modes::{self, PREVIOUS, SlotPlugin},
};
use sampan_sandbox::Loaded;
use sampan_state::Snapshot;
use serde_json::{Value, json};
use std::{cell::LazyCell, sync::Arc};

/// Returns the status of a component that has passed its test. It calls the component, so it may block.
pub fn ready_status(world: World, loaded: &Loaded, size: usize, image_digest: &str) -> PluginStatus {
    let description = loaded.description();
    PluginStatus {
        watches: super::tables::watches(world, loaded),
        phase: "Ready".to_owned(),
        message: String::new(),
        name: description.name.clone(),
        version: description.version.clone(),
        summary: description.summary.clone(),
        size: size as u64,
        image_digest: image_digest.to_owned(),
    }
}

/// Returns the write that gives a plugin the status of another component.
pub fn status_write(key: &Key, status: &PluginStatus) -> Write {
    let mut patch = json!(status);
    // A merge patch removes only the fields that it names.
    for field in [
        views::PluginStatus::MESSAGE.name,
        views::PluginStatus::IMAGE_DIGEST.name,
        views::PluginStatus::WATCHES.name,
        views::PluginStatus::CONDITIONS.name,
        views::PluginStatus::OBSERVED_GENERATION.name,
    ] {
        if patch.get(field).is_none() {
            patch[field] = Value::Null;
        }
    }
    Write::new(key.clone(), Operation::MergeStatus(json!({ "status": patch })))
}

/// Returns the writes that must follow the write of `next` over `stored`.
///
/// # Errors
/// `Invalid` if the version before cannot be kept; as [`check_loadable`] for a plugin that enters its slot.
pub fn slot_writes(
    state: &Snapshot,
    key: &Key,
    stored: Option<&Object>,
    next: &Object,
    now: Timestamp,
) -> Result<Vec<Write>, ApiError> {
    let wanted: PluginSpec = next.field("spec")?;
    let before: PluginSpec = stored.and_then(|stored| stored.field("spec").ok()).unwrap_or_default();
    if before == wanted {
        return Ok(Vec::new());
    }

    let this = in_slot(key, stored, next, &wanted);
    // This reads all plugins, and most changes concern no other.
    let others = LazyCell::new(|| {
        let mut others = SlotPlugin::all(state, wanted.world, &wanted.slot);
        others.retain(|other| other.key != *key);
        others
    });

    let stays_in_slot = (before.world, &before.slot) == (wanted.world, &wanted.slot);
    let had = before.clone().effective().mode;
    let was = if stays_in_slot { had } else { Mode::Standby };
    let is_replaced = was == Mode::Active && before.digest != wanted.digest;
    let enters_slot = this.spec.mode != was && matches!(this.spec.mode, Mode::Active | Mode::Shadow);
    let is_same_component = (&before.digest, &before.config) == (&wanted.digest, &wanted.config);
    if let Some(stored) = stored.filter(|_| enters_slot && is_same_component) {
        check_loadable(stored)?;
    }

    let mut writes = Vec::new();
    if let Some(stored) = stored.filter(|_| is_replaced && matches!(wanted.mode, Mode::Active | Mode::Shadow)) {
        writes.extend(keep_version(state, &others, stored, this.spec.mode)?);
    }
    match this.spec.mode {
        Mode::Active if was != Mode::Active => writes.extend(modes::activation(&others, &this, now)),
        Mode::Active if is_replaced => writes.extend([this.ready()].into_iter().chain(this.activating(now))),
        Mode::Shadow if was != Mode::Shadow => {
            let shadows = others.iter().filter(|other| other.spec.mode == Mode::Shadow);
            writes.extend(shadows.filter_map(|shadow| shadow.with_mode(Mode::Standby)));
            writes.push(this.ready());
        }
        Mode::Standby | Mode::LastGood => {
            let is_marked = stored.is_some_and(|stored| !conditions::find(stored, plugin::ROLLED_BACK).is_null());
            if had == Mode::Active || (is_marked && !before.is_same_version(&wanted)) {
                writes.push(this.ready());
            }
        }
        Mode::Active | Mode::Shadow => {}
    }

    if before.mode != Mode::Standby && wanted.mode == Mode::Standby {
        writes.extend(stop_version_before(&others, key));
    }
    if wanted.is_pending() {
        writes.push(pending_write(key));
    }
    Ok(writes)
}

/// Returns a plugin as its slot will have it, but at the revision that is stored.
fn in_slot(key: &Key, stored: Option<&Object>, next: &Object, spec: &PluginSpec) -> SlotPlugin {
    let mut object = next.clone();
    object.metadata.resource_version = stored.map_or(0, |stored| stored.metadata.resource_version);
    SlotPlugin {
        key: key.clone(),
        object: Arc::new(object),
        spec: spec.clone().effective(),
    }
}

/// Returns the write of the status of a plugin whose image is yet to be pulled.
fn pending_write(key: &Key) -> Write {
    let pending = PluginStatus {
        phase: "Pending".to_owned(),
        ..PluginStatus::default()
    };
    status_write(key, &pending)
}

/// Returns true if an object keeps the version before of the plugin with this name.
pub fn keeps_version_of(object: &Object, name: &str) -> bool {
    let mut owners = object.metadata.owner_references.iter();
    object.metadata.name.strip_suffix(plugin::PREVIOUS_SUFFIX) == Some(name)
        && owners.any(|owner| owner.kind == "Plugin" && owner.name == name)
}

/// Returns true if an object keeps the version before of a plugin that was deleted. The garbage collector, like any
/// controller, cannot write plugins.
pub fn is_orphaned_version(state: &Snapshot, object: &Object) -> bool {
    object.metadata.owner_references.iter().any(|owner| {
        let found = state.get(&Key::new(plugin::RESOURCE, "", &owner.name));
        keeps_version_of(object, &owner.name) && found.is_none_or(|found| found.metadata.uid != owner.uid)
    })
}

/// Returns the writes that deactivate the version before of a plugin, if that decides in its place.
fn stop_version_before(slot: &[SlotPlugin], key: &Key) -> Vec<Write> {
    let decides = |other: &&SlotPlugin| other.spec.mode == Mode::Active && keeps_version_of(&other.object, &key.name);
    let Some(kept) = slot.iter().find(decides) else {
        return Vec::new();
    };
    kept.with_mode(Mode::Standby)
        .into_iter()
        .chain(kept.deactivated())
        .collect()
}

/// Returns the writes that keep an active plugin's version under another name, when a version in the mode `successor` replaces it.
/// It is the last good plugin if its successor is active, and goes on deciding otherwise.
fn keep_version(
    state: &Snapshot,
    others: &[SlotPlugin],
    stored: &Object,
    successor: Mode,
) -> Result<Vec<Write>, ApiError> {
    let owner = &stored.metadata.name;
    let name = format!("{owner}{}", plugin::PREVIOUS_SUFFIX);
    let key = Key::new(plugin::RESOURCE, "", &name);
    let existing = state.get(&key);
    if !is_name(&name) || existing.as_ref().is_some_and(|other| !keeps_version_of(other, owner)) {
        let message = format!("the version before needs the name \"{name}\", which is taken or too long");
        return Err(invalid(owner, "metadata.name", message));
    }

    let is_replaced = successor == Mode::Active;
    let mut kept = copy_of(stored, &name, if is_replaced { Mode::LastGood } else { Mode::Active })?;
    let mut writes = Vec::new();
    if let Some(existing) = existing {
        kept.metadata.uid.clone_from(&existing.metadata.uid);
        kept.metadata.resource_version = existing.metadata.resource_version;
        let operations = [Operation::Replace(kept.clone()), Operation::ReplaceStatus(kept)];
        writes.extend(operations.map(|operation| Write::new(key.clone(), operation)));
    } else {
        writes.push(Write::new(key.clone(), Operation::Create(kept)));
    }

    let is_displaced = |other: &&SlotPlugin| is_replaced && other.spec.mode == Mode::LastGood && other.key != key;
    let displaced = others.iter().filter(is_displaced);
    writes.extend(displaced.filter_map(|other| other.with_mode(Mode::Standby)));
    Ok(writes)
}

/// Returns a plugin with the component and the settings of another, which owns it. It has no image, so nothing pulls it again.
fn copy_of(stored: &Object, name: &str, mode: Mode) -> Result<Object, ApiError> {
    let spec = PluginSpec {
        mode,
        image: String::new(),
        image_pull_secrets: Vec::new(),
        ..stored.field::<PluginSpec>("spec")?
    };
    let status: PluginStatus = stored.field("status").unwrap_or_default();
    let mut copy = new_object(plugin::RESOURCE, name)?
        .with_field("spec", &spec)
        .with_field("status", &status);
    for annotation in [BUILTIN, PREVIOUS, HOLDS_PODS] {
        if let Some(value) = stored.metadata.annotations.get(annotation) {
            copy.metadata.annotations.insert(annotation.to_owned(), value.clone());
        }
    }
    copy.metadata.owner_references.push(OwnerReference {
        api_version: "sampan.dev/v1".to_owned(),
        kind: "Plugin".to_owned(),
        name: stored.metadata.name.clone(),
        uid: stored.metadata.uid.clone(),
        ..OwnerReference::default()
    });
    Ok(copy)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_version_before_of_a_scheduler_may_go_on_holding_pods() {
        let mut stored = new_object(plugin::RESOURCE, "mine").unwrap();
        stored
            .metadata
            .annotations
            .insert(HOLDS_PODS.to_owned(), "true".to_owned());
        let copy = copy_of(&stored, "mine.previous", Mode::Active).unwrap();
        assert_eq!(copy.metadata.annotations, stored.metadata.annotations);
    }
}
