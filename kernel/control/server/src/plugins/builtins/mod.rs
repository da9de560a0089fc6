//! The plugins built into the binary: installs them in a new cluster, and updates them once all servers run the same build,
//! since any of them may become the leader, and its feature level is in force.
pub mod components;

use crate::{migrations::plugin_configuration, new_object, own_objects::cluster_object::Build};
use bytes::Bytes;
use sampan_api::{
    ApiError, Key, Object, Operation, Plan, Selection, Write,
    plugin::{self, BuiltinPlugin, Mode, PluginSpec, PluginStatus},
    time::Timestamp,
    views,
};
use sampan_plugin_host::{BUILTIN, DefaultPlugin, EventRecorder};
use sampan_replica::{ReplicaHandle, leads, peers};
use sampan_sandbox::{PluginEngine, Precompiled};
use sampan_state::{Snapshot, features};
use serde_json::{Value, json};
use std::{sync::Arc, time::Duration};
use tokio_util::sync::CancellationToken;

/// Delay before a retry.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Returns the default plugins of the slots that are never empty.
pub fn defaults(builtins: &[BuiltinPlugin]) -> Vec<DefaultPlugin> {
    let defaults = builtins.iter().filter(|builtin| builtin.is_default);
    defaults
        .map(|builtin| DefaultPlugin::new(builtin.name, builtin.world, builtin.slot, builtin.bytes))
        .collect()
}

/// Returns the plugins of a build that are stored at a feature level. None is below the build's level: an older server could
/// still start or join then, and would misread what they ask, such as conditions on fields.
pub fn stored_at(level: u32, build: &Build, builtins: &[BuiltinPlugin]) -> Vec<BuiltinPlugin> {
    if level < build.level {
        Vec::new()
    } else {
        builtins.to_vec()
    }
}

/// Returns the digests of the plugins, in order.
pub fn digests(builtins: &[BuiltinPlugin], precompiled: Precompiled) -> Vec<String> {
    let digest = |builtin: &BuiltinPlugin| precompiled.digest_of(builtin.bytes);
    builtins.iter().map(digest).collect()
}

/// Stores the bytes that the state lacks, in one entry of the log.
pub async fn upload(replica: &ReplicaHandle, builtins: &[BuiltinPlugin], digests: &[String]) -> Result<(), ApiError> {
    let state = replica.snapshot();
    let missing = builtins
        .iter()
        .zip(digests)
        .filter(|(_, digest)| state.blob(digest).is_none());
    let missing: Vec<Bytes> = missing.map(|(builtin, _)| Bytes::from_static(builtin.bytes)).collect();
    if missing.is_empty() {
        return Ok(());
    }
    replica.put_blobs(missing).await
}

/// Returns the plans that create missing built-in plugins and update the others. [`keep`] updates those with a configuration,
/// which must be tested first.
///
/// # Errors
/// None that a user could cause.
pub fn plans(state: &Snapshot, builtins: &[BuiltinPlugin], digests: &[String]) -> Result<Vec<Plan>, ApiError> {
    let mut outdated = outdated(state, builtins, digests)?;
    outdated.retain(|(builtin, _)| config_of(state, builtin).is_null());
    Ok(outdated.into_iter().map(|(_, plan)| plan).collect())
}

/// Returns the built-in plugins that are missing or not current, each with the plan that creates or updates it.
fn outdated(
    state: &Snapshot,
    builtins: &[BuiltinPlugin],
    digests: &[String],
) -> Result<Vec<(BuiltinPlugin, Plan)>, ApiError> {
    let mut outdated = Vec::new();
    for (builtin, digest) in builtins.iter().zip(digests) {
        let key = Key::new(plugin::RESOURCE, "", builtin.name);
        let plan = match state.get(&key) {
            None => {
                let object = new_plugin(builtin, digest, mode_in(state, builtin))?;
                Some(Plan::from(Write::new(key, Operation::Create(object))))
            }
            Some(stored) => newer(&key, &stored, builtin, digest),
        };
        outdated.extend(plan.map(|plan| (*builtin, plan)));
    }
    Ok(outdated)
}

/// Returns the stored configuration of a plugin; null if it has none.
fn config_of(state: &Snapshot, builtin: &BuiltinPlugin) -> Value {
    let stored = state.get(&Key::new(plugin::RESOURCE, "", builtin.name));
    stored.map_or(Value::Null, |stored| {
        views::PluginSpec::new(&stored.field_value("spec")).config().clone()
    })
}

/// While this member leads, updates the built-in plugins as soon as all members run this build at its level.
pub async fn keep(
    replica: ReplicaHandle,
    builtins: Vec<BuiltinPlugin>,
    build: Build,
    engine: Arc<PluginEngine>,
    events: EventRecorder,
    closing: CancellationToken,
) {
    let mut leadership = replica.leadership();
    let work = async {
        while let Some(term) = leads(&mut leadership).await {
            let state = replica.snapshot();
            let renewed = if all_are(&build, &state) {
                let stored = stored_at(features::in_force(&state), &build, &builtins);
                renew(&replica, &stored, term, &engine, &events).await
            } else {
                Ok(())
            };
            if let Err(error) = renewed {
                tracing::debug!(%error, "cannot update the built-in plugins now");
                tokio::time::sleep(RETRY_DELAY).await;
                continue;
            }

            tokio::select! {
                () = replica.changed_since(state, &[peers::RESOURCE, features::RESOURCE]) => {}
                gone = leadership.changed() => if gone.is_err() { return },
            }
        }
    };

    tokio::select! {
        () = closing.cancelled() => {}
        () = work => {}
    }
}

fn all_are(build: &Build, state: &Snapshot) -> bool {
    let selection = Selection::of(peers::RESOURCE);
    let mut members = state.list(&selection).peekable();
    members.peek().is_some() && members.all(|(_, member)| Build::of(&member) == *build)
}

async fn renew(
    replica: &ReplicaHandle,
    builtins: &[BuiltinPlugin],
    term: u64,
    engine: &Arc<PluginEngine>,
    events: &EventRecorder,
) -> Result<(), ApiError> {
    let digests = digests(builtins, engine.precompiled());
    let state = replica.snapshot();
    if outdated(&state, builtins, &digests)?.is_empty() {
        return Ok(());
    }
    upload(replica, builtins, &digests).await?;

    let state = replica.snapshot();
    let mut plans = Vec::new();
    let mut messages = Vec::new();
    let mut untested = Ok(());
    for (builtin, mut plan) in outdated(&state, builtins, &digests)? {
        match correct_configuration(&mut plan, builtin, config_of(&state, &builtin), engine).await {
            Ok(message) => {
                plans.push(plan);
                messages.push(message);
            }
            // A plugin that cannot be tested now does not delay the updates of the others.
            Err(error) => untested = Err(error),
        }
    }

    let results = replica.commit_in(term, plans).await?;
    for (result, message) in results.iter().zip(messages) {
        if let (Ok(_), Some((key, message))) = (result, message) {
            events.warning(&key, "PluginConfigurationChanged", &message);
        }
    }
    let count = results.len();
    results.into_iter().try_for_each(|result| result.map(drop))?;
    tracing::info!(count, "updated the built-in plugins to this build's");
    untested
}

/// Adds to the update of a plugin the removal of keys that it refuses in its stored configuration. Returns the message about
/// them, with the plugin's key.
async fn correct_configuration(
    update: &mut Plan,
    builtin: BuiltinPlugin,
    config: Value,
    engine: &Arc<PluginEngine>,
) -> Result<Option<(Key, String)>, ApiError> {
    if config.is_null() {
        return Ok(None);
    }
    let engine = engine.clone();
    let tested = sampan_tasks::spawn_blocking(move || plugin_configuration::correct(&engine, &builtin, &config)).await;
    let tested =
        tested.map_err(|error| ApiError::internal(format!("{} could not be tested: {error}", builtin.name)))?;
    let Some(plugin_configuration::Correction { patch, message }) = tested? else {
        return Ok(None);
    };
    let key = Key::new(plugin::RESOURCE, "", builtin.name);
    let config = Operation::Merge(json!({"spec": {"config": patch}}));
    let status = Operation::MergeStatus(json!({"status": {"message": message}}));
    let writes = [config, status].map(|operation| Write::new(key.clone(), operation));
    update.writes.extend(writes);
    Ok(Some((key, message)))
}

fn status(builtin: &BuiltinPlugin) -> PluginStatus {
    PluginStatus {
        phase: "Ready".to_owned(),
        name: builtin.name.to_owned(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        summary: "built in".to_owned(),
        size: builtin.bytes.len() as u64,
        ..PluginStatus::default()
    }
}

/// Returns the mode of a new plugin: standby if another is active in its slot, since a user may have chosen that one.
fn mode_in(state: &Snapshot, builtin: &BuiltinPlugin) -> Mode {
    let plugins = Selection::of(plugin::RESOURCE);
    let decides = |object: &Object| {
        let spec = object.field::<PluginSpec>("spec").unwrap_or_default().effective();
        spec.world == builtin.world && spec.slot == builtin.slot && spec.mode == Mode::Active
    };
    if state.list(&plugins).any(|(_, object)| decides(&object)) {
        Mode::Standby
    } else {
        builtin.mode
    }
}

fn new_plugin(builtin: &BuiltinPlugin, digest: &str, mode: Mode) -> Result<Object, ApiError> {
    let spec = PluginSpec {
        world: builtin.world,
        digest: digest.to_owned(),
        slot: builtin.slot.to_owned(),
        mode,
        grants: builtin.grants.iter().map(ToString::to_string).collect(),
        ..PluginSpec::default()
    };

    let mut status = json!(status(builtin));
    // A built-in plugin starts compiled, so a new cluster needs no further write for each of them.
    if mode == Mode::Active {
        let now = Timestamp::from_millis(sampan_replica::clock::now_millis());
        status[views::PluginStatus::CONDITIONS] = json!([sampan_plugin_host::modes::active_condition(true, now)]);
        status[views::PluginStatus::OBSERVED_GENERATION] = json!(1);
    }

    let mut object = new_object(plugin::RESOURCE, builtin.name)?
        .with_field("spec", &spec)
        .with_field("status", &status);
    object
        .metadata
        .annotations
        .insert(BUILTIN.to_owned(), digest.to_owned());
    Ok(object)
}

/// Returns the plan that updates a built-in plugin, unless it is current or a user has replaced its bytes.
fn newer(key: &Key, stored: &Object, builtin: &BuiltinPlugin, digest: &str) -> Option<Plan> {
    let spec: PluginSpec = stored.field("spec").ok()?;
    let came_with = stored.metadata.annotations.get(BUILTIN)?;
    if spec.digest == digest || spec.digest != *came_with {
        return None;
    }
    let patch = json!({"metadata": {"annotations": {BUILTIN: digest}}, "spec": {"digest": digest}});
    let write = Write::new(key.clone(), Operation::Merge(patch)).expecting(stored.metadata.resource_version);
    let mut status = json!(status(builtin));
    // Clears the message of an earlier upgrade or failure.
    status[views::PluginStatus::MESSAGE] = Value::Null;
    let status = Write::new(key.clone(), Operation::MergeStatus(json!({ "status": status })));
    Some(Plan {
        writes: vec![write, status],
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_builtin::{DECLARED, declared};
    use sampan_replica::ReplicaConfig;

    #[test]
    fn each_declared_slot_has_one_active_plugin() {
        for builtin in DECLARED {
            let of_slot = DECLARED
                .iter()
                .filter(|other| (other.world, other.slot) == (builtin.world, builtin.slot));
            assert_eq!(
                of_slot.filter(|other| other.mode == Mode::Active).count(),
                1,
                "{}",
                builtin.name
            );
        }
        assert!(declared("hub-and-spoke").is_none());
    }

    #[test]
    fn manifests_use_the_names_of_the_kernel() {
        let security = declared("pod-security").unwrap();
        assert_eq!(
            (security.slot, security.is_default),
            (sampan_admission::POD_SECURITY_SLOT, true)
        );
        assert_eq!(declared("volume-shared").unwrap().grants, [plugin::mounts::NFS]);
    }

    /// In a cluster of a build without `scheduler`, the active plugin stays active.
    #[test]
    fn a_slot_keeps_its_active_plugin_when_a_newer_build_brings_another() {
        let dir = tempfile::tempdir().unwrap();
        let replica = ReplicaHandle::open(&ReplicaConfig::first_member(dir.path(), "test")).unwrap();
        let upload = |names: &[&'static str]| {
            let builtins: Vec<_> = names
                .iter()
                .map(|name| BuiltinPlugin {
                    bytes: name.as_bytes(),
                    ..declared(name).unwrap()
                })
                .collect();
            let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
            let digests = digests(&builtins, Precompiled::default());
            runtime.block_on(upload(&replica, &builtins, &digests)).unwrap();
            let plans = plans(&replica.snapshot(), &builtins, &digests).unwrap();
            for result in replica.commit_blocking(plans).unwrap() {
                result.unwrap();
            }
        };
        let mode = |name: &str| {
            let object = replica.snapshot().get(&Key::new(plugin::RESOURCE, "", name)).unwrap();
            object.field::<PluginSpec>("spec").unwrap().mode
        };
        upload(&["spread"]);
        let activate = Operation::Merge(json!({"spec": {"mode": Mode::Active}}));
        let write = Write::new(Key::new(plugin::RESOURCE, "", "spread"), activate);
        replica
            .commit_blocking(vec![Plan::from(write)])
            .unwrap()
            .remove(0)
            .unwrap();
        upload(&["scheduler", "spread", "binpack", "job"]);
        let found = ["scheduler", "spread", "binpack", "job"].map(mode);
        assert_eq!(found, [Mode::Standby, Mode::Active, Mode::Standby, Mode::Active]);
    }
}
