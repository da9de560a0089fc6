//! Activates, shadows, rolls back and removes plugins. Each change is one plan for all affected plugins, and is retried on a
//! conflict.
use super::{Plugins, found, transitions::keeps_version_of};
use sampan_api::{
    ApiError, Key, Object, Operation, Plan, Reason, Selection, Write,
    plan::Deletion,
    plugin::{self, Mode, PluginSpec},
    rpc,
    time::Timestamp,
};
use sampan_objects::plugin_deletions::keep_policies;
use sampan_plugin_host::{
    load_failures::check_loadable,
    modes::{self, SlotPlugin},
    restart_controller,
};
use sampan_state::Snapshot;

/// Maximum number of attempts for a change.
pub const ATTEMPTS: usize = 8;

/// Returns all plugins in a plugin's slot and world, and the index of that plugin.
fn slot_of(state: &Snapshot, name: &str) -> Result<(Vec<SlotPlugin>, usize), ApiError> {
    let (key, object) = found(state, name)?;
    let spec: PluginSpec = object.field("spec")?;
    let slot = SlotPlugin::all(state, spec.world, &spec.slot);
    let this = slot.iter().position(|plugin| plugin.key == key);
    Ok((slot, this.ok_or_else(|| ApiError::not_found(&key))?))
}

/// Refuses a plugin whose image is not pulled yet, or that cannot be loaded.
fn check_usable(plugin: &SlotPlugin) -> Result<(), ApiError> {
    if !plugin.spec.is_pending() {
        return check_loadable(&plugin.object);
    }
    let key = &plugin.key;
    let image = &plugin.spec.image;
    let message = format!(
        "{key} waits for its image {image}: `sampan plugin describe {}` says why",
        key.name
    );
    Err(ApiError::new(Reason::Conflict, message))
}

/// Refuses the removal of a plugin that would leave its slot without an active one.
fn check_not_active(state: &Snapshot, key: &Key, spec: &PluginSpec) -> Result<(), ApiError> {
    let slot = SlotPlugin::all(state, spec.world, &spec.slot);
    let what = match SlotPlugin::active(&slot) {
        Some(active) if active.key == *key => format!("{key} is active"),
        Some(active) if keeps_version_of(&active.object, &key.name) => {
            format!("\"{}\" goes with {key}, and is active", active.key.name)
        }
        _ => return Ok(()),
    };
    let message = format!(
        "{what} in the slot \"{}\": activate another one first, or leave the slot empty with --force",
        spec.slot
    );
    Err(ApiError::new(Reason::Conflict, message))
}

/// A change of modes, and the event to record.
pub struct Change {
    pub writes: Vec<Write>,
    /// The plugin to return.
    answer: Key,
    reason: &'static str,
    message: String,
}

/// Returns the change that activates a plugin.
pub fn activation(state: &Snapshot, name: &str, now: Timestamp) -> Result<Change, ApiError> {
    let (slot, this) = slot_of(state, name)?;
    let this = &slot[this];
    check_usable(this)?;
    let answer = this.key.clone();
    if this.spec.mode == Mode::Active {
        return Ok(Change {
            writes: Vec::from_iter(restart_controller(&this.key, &this.object)),
            answer,
            reason: "PluginActivated",
            message: "it tries all objects again".to_owned(),
        });
    }
    let before = SlotPlugin::active(&slot);
    let instead = before.map_or(String::new(), |before| format!(" instead of \"{}\"", before.key.name));
    let message = format!("it is active in the slot \"{}\" now{instead}", this.spec.slot);
    Ok(Change {
        writes: modes::activation(&slot, this, now),
        answer,
        reason: "PluginActivated",
        message,
    })
}

impl Plugins {
    pub(super) fn now(&self) -> Timestamp {
        Timestamp::from_millis(self.replica.now_millis())
    }

    async fn change(&self, decide: impl Fn(&Snapshot) -> Result<Change, ApiError>) -> Result<rpc::Object, ApiError> {
        for _ in 0..ATTEMPTS {
            let state = self.replica.snapshot();
            let change = decide(&state)?;
            let mut object = state.get(&change.answer);
            let written = change.writes.iter().position(|write| write.key == change.answer);
            if !change.writes.is_empty() {
                match self.commit(Plan { writes: change.writes }).await {
                    Err(error) if error.reason == Reason::Conflict => continue,
                    Err(error) => return Err(error),
                    Ok(mut objects) => object = written.map_or(object, |at| objects.swap_remove(at)),
                }
                self.events.normal(&change.answer, change.reason, &change.message);
            }
            let object = object.ok_or_else(|| ApiError::not_found(&change.answer))?;
            return Ok(rpc::Object::new(&change.answer, &object));
        }
        Err(keep_changing())
    }

    /// Activates a plugin. The one before becomes the last good one, and the previous last good one goes to standby.
    pub(super) async fn activate_named(&self, name: &str) -> Result<rpc::Object, ApiError> {
        self.change(|state| activation(state, name, self.now())).await
    }

    /// Makes a plugin a shadow, which is called in addition to the active one; its results are only compared.
    pub(super) async fn shadow_named(&self, name: &str) -> Result<rpc::Object, ApiError> {
        self.change(|state| {
            let (slot, this) = slot_of(state, name)?;
            let this = &slot[this];
            check_usable(this)?;
            let answer = this.key.clone();
            if let Some((what, _)) = this.spec.world.no_shadow() {
                let message = format!("{answer} {what}, so it cannot be a shadow");
                return Err(ApiError::new(Reason::Invalid, message));
            }

            let mut writes = Vec::new();
            match this.spec.mode {
                Mode::Active => {
                    let message =
                        format!("{answer} is active: activate another one first, or it would leave its slot empty");
                    return Err(ApiError::new(Reason::Conflict, message));
                }
                Mode::Shadow => {}
                Mode::Standby | Mode::LastGood => {
                    writes.extend(this.with_mode(Mode::Shadow));
                    writes.push(this.ready());
                    let others = slot.iter().filter(|other| other.spec.mode == Mode::Shadow);
                    writes.extend(others.filter_map(|other| other.with_mode(Mode::Standby)));
                }
            }

            let message = format!("it shadows the active plugin in the slot \"{}\"", this.spec.slot);
            Ok(Change {
                writes,
                answer,
                reason: "PluginShadows",
                message,
            })
        })
        .await
    }

    /// Rolls the active plugin of a slot back to standby, and activates the last good one.
    pub(super) async fn rollback_named(&self, name: &str) -> Result<rpc::Object, ApiError> {
        self.change(|state| {
            let (all, this) = slot_of(state, name)?;
            let slot = &all[this].spec.slot;
            let active = SlotPlugin::active(&all);
            if let Some(active) = active.filter(|active| active.key != all[this].key) {
                let key = &all[this].key;
                let active = &active.key.name;
                let message = format!(
                    "{key} is not active in the slot \"{slot}\", \"{active}\" is: use `sampan plugin rollback {active}` \
                     instead"
                );
                return Err(ApiError::new(Reason::Conflict, message));
            }
            let (writes, successor) = modes::rollback(&all, active, self.now());
            let successor = successor.ok_or_else(|| {
                ApiError::new(
                    Reason::Conflict,
                    format!("the slot \"{slot}\" has no last good plugin to roll back to: `sampan plugin remove {name} --force` leaves it empty"),
                )
            })?;
            check_usable(successor)?;

            let from = active.map_or("nothing", |active| &*active.key.name);
            let message = format!("rolled back from \"{from}\" in the slot \"{slot}\"");
            Ok(Change {
                writes,
                answer: successor.key.clone(),
                reason: "PluginRolledBack",
                message,
            })
        })
        .await
    }

    /// Removes a plugin, and its bytes unless another plugin uses them. `force` allows leaving its slot without an active
    /// plugin.
    pub(super) async fn remove_named(&self, name: &str, force: bool) -> Result<rpc::Object, ApiError> {
        for _ in 0..ATTEMPTS {
            let (key, object) = found(&self.replica.snapshot(), name)?;
            let spec: PluginSpec = object.field("spec")?;
            if !force {
                check_not_active(&self.replica.snapshot(), &key, &spec)?;
            }
            let write = Write::new(key.clone(), Operation::Delete(Deletion::default()));
            let mut writes = vec![write.expecting(object.metadata.resource_version)];
            if !force {
                keep_policies(&mut writes, &self.replica.snapshot())?;
            }
            match self.commit(Plan { writes }).await {
                Err(error) if error.reason == Reason::Conflict => continue,
                result => result?,
            };
            let message = format!("{} was removed", spec.digest);
            self.events.normal(&key, "PluginRemoved", &message);
            self.forget_bytes_of(&object).await;
            return Ok(rpc::Object::new(&key, &object));
        }
        Err(keep_changing())
    }

    /// Removes the bytes of a removed plugin, unless another plugin uses them.
    pub(super) async fn forget_bytes_of(&self, object: &Object) {
        let digest = object.field::<PluginSpec>("spec").unwrap_or_default().digest;
        let state = self.replica.snapshot();
        let selection = Selection::of(plugin::RESOURCE);
        let mut others = state
            .list(&selection)
            .map(|(_, other)| other.field::<PluginSpec>("spec").unwrap_or_default());
        if digest.is_empty() || others.any(|spec| spec.digest == digest) {
            return;
        }
        drop(others);
        if let Err(error) = self.replica.forget_blobs(vec![digest]).await {
            tracing::warn!(%error, "cannot delete the bytes of a removed plugin");
        }
    }
}

fn keep_changing() -> ApiError {
    ApiError::new(Reason::Conflict, "the plugins of the slot keep changing: try again")
}
