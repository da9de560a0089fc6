//! The writes that change the modes of a slot's plugins: an activation, and the rollback that undoes it.
//!
//! Keeps the invariant P4 of `docs/internals/plugins.md`.
use sampan_api::{
    Key, Object, Operation, Selection, Write,
    plugin::{self, Mode, PluginSpec, World},
    time::Timestamp,
    views::{PluginCondition, PluginStatus},
};
use sampan_state::Snapshot;
use serde_json::{Value, json};
use std::{borrow::Borrow, sync::Arc};

/// Annotation with the uid of the plugin that was active before this one. It becomes the last good one again when a
/// rollback makes this one active. A plugin that was rolled back is in no such annotation.
pub const PREVIOUS: &str = "sampan.dev/previous-plugin";

/// A plugin of a slot.
pub struct SlotPlugin {
    pub key: Key,
    pub object: Arc<Object>,
    /// Has the effective mode.
    pub spec: PluginSpec,
}

impl SlotPlugin {
    /// Returns all plugins of a slot.
    pub fn all(state: &Snapshot, world: World, slot: &str) -> Vec<Self> {
        let mut all = Vec::new();
        // The admission of each new pod asks for a slot, and should not parse the specs of all plugins.
        let plugins = Selection::of(plugin::RESOURCE);
        for (key, object) in state.list(&plugins).filter(|(_, one)| one.may_mention("spec", slot)) {
            let spec = object.field::<PluginSpec>("spec").unwrap_or_default().effective();
            if spec.world == world && spec.slot == slot {
                all.push(SlotPlugin { key, object, spec });
            }
        }
        all
    }

    /// Returns the active one among plugins of a slot, which may be owned or borrowed.
    pub fn active<P: Borrow<Self>>(plugins: impl IntoIterator<Item = P>) -> Option<P> {
        let is_active = |plugin: &Self| plugin.spec.mode == Mode::Active;
        plugins.into_iter().find(|plugin| is_active(P::borrow(plugin)))
    }

    fn uid(&self) -> &str {
        &self.object.metadata.uid
    }

    fn previous(&self) -> Option<&str> {
        self.object.metadata.annotations.get(PREVIOUS).map(String::as_str)
    }

    /// Returns the write that changes the mode and the previous plugin; `None` if both stay the same. It fails if the
    /// plugin has changed since it was read.
    pub fn change(&self, mode: Mode, previous: Option<&str>) -> Option<Write> {
        if self.spec.mode == mode && self.previous() == previous {
            return None;
        }
        let spec = if self.spec.mode == mode {
            json!({})
        } else {
            json!({"mode": mode, "rolledBack": null})
        };
        Some(self.merge(&spec, previous))
    }

    fn merge(&self, spec: &Value, previous: Option<&str>) -> Write {
        let patch = json!({"metadata": {"annotations": {PREVIOUS: previous}}, "spec": spec});
        Write::new(self.key.clone(), Operation::Merge(patch)).expecting(self.object.metadata.resource_version)
    }

    /// Returns the writes that take the plugin out of its slot, and mark it so that its manifest does not bring it back.
    fn roll_back(&self, now: Timestamp) -> [Write; 2] {
        let spec = if self.spec.image.is_empty() {
            json!({"mode": Mode::Standby})
        } else {
            json!({"rolledBack": true})
        };
        let condition = json!({
            "type": plugin::ROLLED_BACK, "status": "True", "reason": self.spec.mode.rollback_reason(),
            "message": "this version stays out of its slot: change it, or use `sampan plugin activate`",
            "lastTransitionTime": now,
        });
        [
            self.merge(&spec, None),
            // `kubectl wait` ignores all conditions beside an older generation.
            self.status(&json!({"conditions": [condition], "observedGeneration": null})),
        ]
    }

    /// Returns the write that changes only the mode.
    pub fn with_mode(&self, mode: Mode) -> Option<Write> {
        self.change(mode, self.previous())
    }

    fn status(&self, patch: &Value) -> Write {
        Write::new(self.key.clone(), Operation::MergeStatus(json!({ "status": patch })))
    }

    /// Returns the write that clears an earlier failure, since the plugin is tried again.
    pub fn ready(&self) -> Write {
        self.status(&json!({"phase": "Ready", "message": null, "refusedBindings": null, "conditions": null}))
    }

    /// Returns the write that sets the condition `Active` to false; the slot's loop sets it to true once the plugin
    /// decides. Plugins on nodes get the condition only when the nodes have switched.
    pub fn activating(&self, now: Timestamp) -> Option<Write> {
        let conditions = [active_condition(false, now)];
        (!self.spec.world.runs_on_nodes()).then(|| self.status(&json!({ "conditions": conditions })))
    }

    /// Returns the write that removes the condition `Active` of a plugin that no longer decides.
    pub fn deactivated(&self) -> Option<Write> {
        let has_conditions = PluginStatus::new(&self.object.field_value("status")).has(PluginStatus::CONDITIONS);
        has_conditions.then(|| self.status(&json!({ "conditions": null })))
    }
}

/// Returns the condition `Active` of a plugin: whether its slot's loop uses it.
pub fn active_condition(active: bool, now: Timestamp) -> Value {
    let (status, reason) = if active {
        ("True", "PluginDecides")
    } else {
        ("False", "Activating")
    };
    json!({"type": "Active", "status": status, "reason": reason, "lastTransitionTime": now})
}

/// Returns the write that sets a plugin's condition `Active` to true for the generation of this object; `None` if it says so.
pub fn confirmation(key: &Key, object: &Object, now: Timestamp) -> Option<Write> {
    let status = object.field_value("status");
    let status = PluginStatus::new(&status);
    let generation = object.metadata.generation;

    // Only `Active` changes here: others own the other conditions.
    let mut conditions = status.conditions().as_slice().to_vec();
    let mut stored = status.conditions().iter().enumerate();
    match stored.find(|(_, condition)| condition.type_() == "Active") {
        Some((at, active)) if active.status() != "True" => conditions[at] = active_condition(true, now),
        Some(_) if status.observed_generation() == Some(generation) => return None,
        Some(_) => {}
        None => conditions.insert(0, active_condition(true, now)),
    }
    conditions.retain(|condition| PluginCondition::new(condition).type_() != plugin::ROLLED_BACK);

    let mut patch = json!({"observedGeneration": generation, "conditions": conditions});
    if !status.has(PluginStatus::PHASE) {
        patch[PluginStatus::PHASE] = json!("Ready");
    }
    let write = Write::new(key.clone(), Operation::MergeStatus(json!({ "status": patch })));
    Some(write.expecting(object.metadata.resource_version))
}

/// Returns the writes that activate a plugin of a slot. The active one becomes the last good one, and the last good one
/// goes to standby.
pub fn activation(slot: &[SlotPlugin], this: &SlotPlugin, now: Timestamp) -> Vec<Write> {
    let others = || slot.iter().filter(|other| other.key != this.key);
    let before = SlotPlugin::active(others());
    let fallback = before.or_else(|| others().find(|other| other.spec.mode == Mode::LastGood));
    let mut writes = Vec::from_iter(this.change(Mode::Active, fallback.map(SlotPlugin::uid)));
    writes.push(this.ready());
    writes.extend(this.activating(now));
    if let Some(before) = before {
        let older = others().filter(|other| other.spec.mode == Mode::LastGood);
        writes.extend(older.filter_map(|older| older.with_mode(Mode::Standby)));
        writes.extend(before.with_mode(Mode::LastGood));
        writes.extend(before.deactivated());
    }
    writes
}

/// Returns the writes that roll a plugin back to standby, and the slot's last good plugin, which they make active if
/// the plugin was. `None` stands for a slot without an active plugin.
///
/// Nothing falls back to the plugin again until it is activated again: the last good plugin is then the one that was
/// active before its successor.
pub fn rollback<'a>(
    slot: &'a [SlotPlugin],
    from: Option<&SlotPlugin>,
    now: Timestamp,
) -> (Vec<Write>, Option<&'a SlotPlugin>) {
    let is = |one: Option<&SlotPlugin>, plugin: &SlotPlugin| one.is_some_and(|one| one.key == plugin.key);
    let leaves_slot_empty = from.is_none_or(|from| from.spec.mode == Mode::Active);
    let successor = slot
        .iter()
        .find(|plugin| leaves_slot_empty && plugin.spec.mode == Mode::LastGood);

    let is_other = |uid: &&str| from.is_none_or(|from| from.uid() != *uid);
    let before = successor.and_then(SlotPlugin::previous).filter(is_other);
    let fallback = slot
        .iter()
        .find(|plugin| plugin.spec.mode == Mode::Standby && Some(plugin.uid()) == before);

    let mut writes = Vec::new();
    for plugin in slot.iter().filter(|plugin| !is(from, plugin)) {
        let previous = plugin.previous().filter(is_other);
        writes.extend(if is(successor, plugin) {
            plugin.change(Mode::Active, fallback.map(SlotPlugin::uid))
        } else if is(fallback, plugin) {
            plugin.change(Mode::LastGood, previous)
        } else {
            plugin.change(plugin.spec.mode, previous)
        });
    }

    writes.extend(from.into_iter().flat_map(|from| from.roll_back(now)));
    writes.extend(successor.and_then(|successor| successor.activating(now)));
    (writes, successor)
}
