//! Writes the Cluster object: creates it, and raises the feature level once the builds of all members have reached it.
//!
//! Keeps the invariant S15 of `docs/internals/state.md`.
use crate::new_object;
use sampan_api::{
    ApiError, Key, Object, Operation, Plan, Reason, Selection, Write,
    defaults::{self, Change},
    dual_stack::ClusterRanges,
    plugin::{self, HOLDS_PODS, PluginSpec, World},
};
use sampan_plugin_host::BUILTIN;
use sampan_replica::peers::{self, Peer};
use sampan_state::{
    Snapshot,
    features::{FIRST, Feature, LEVEL, NAME, RESOURCE, in_force, key},
    priority::{self, SYSTEM_CLASSES},
    ranges,
};
use serde_json::json;

/// The field of the Cluster object's status that says that the objects of older servers have got their defaults.
const DEFAULTS: &str = "defaults";

/// Version and feature level of a build.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Build {
    pub version: String,
    pub level: u32,
}

impl Build {
    /// Returns this build.
    pub fn this() -> Self {
        Build {
            version: sampan_api::version::full(),
            level: LEVEL,
        }
    }

    /// Reads a server's build from its Member object.
    pub fn of(member: &Object) -> Self {
        let status = member.field_value("status");
        let level = status["level"].as_u64().and_then(|level| u32::try_from(level).ok());
        Build {
            version: status["version"].as_str().unwrap_or_default().to_owned(),
            level: level.unwrap_or(FIRST).max(FIRST),
        }
    }

    /// Returns the status of a Member object with this build.
    pub fn status(&self) -> serde_json::Value {
        json!({"version": self.version, "level": self.level})
    }

    /// Checks that this build may be part of a cluster with this state.
    ///
    /// # Errors
    /// `Invalid`, with both levels and what to do.
    pub fn check(&self, state: &Snapshot) -> Result<(), ApiError> {
        let in_force = in_force(state);
        if self.level >= in_force {
            return Ok(());
        }
        Err(ApiError::new(Reason::Invalid, self.too_old(in_force)))
    }

    /// Returns the error message for a build that is too old.
    pub fn too_old(&self, in_force: u32) -> String {
        format!(
            "the build {} understands features up to level {}, and level {in_force} is in force in this cluster: install a \
             newer sampan on this machine, as the other servers have it (`sampan member list -o wide`)",
            self.version, self.level
        )
    }
}

/// Returns the write that creates the Cluster object of a new cluster with these ranges.
///
/// # Errors
/// None that a user could cause.
pub fn first(build: &Build, of: &ClusterRanges) -> Result<Write, ApiError> {
    let mut status = json!({"level": build.level});
    if build.level >= Feature::Defaults.level() {
        status[DEFAULTS] = true.into();
    }
    if build.level >= LEVEL {
        status[defaults::VERSION_FIELD] = defaults::CURRENT.into();
    }
    ranges::note(of, &mut status);
    let object = new_object(RESOURCE, NAME)?.with_field("status", &status);
    Ok(Write::new(key(), Operation::Create(object)))
}

/// Returns a plan that raises the level to the lowest one of all members, if that is higher. It commits only if the members
/// are unchanged: each join writes to the Cluster object, and a server with a new build to its Member object.
///
/// # Errors
/// None that a user could cause.
pub fn raise(state: &Snapshot) -> Result<Option<Plan>, ApiError> {
    let found: Vec<_> = state
        .list(&Selection::of(peers::RESOURCE))
        .filter(|(_, object)| Peer::of(object).is_some())
        .collect();
    let lowest = found.iter().map(|(_, object)| Build::of(object).level).min();
    let Some(level) = lowest.filter(|level| *level > in_force(state)) else {
        return Ok(None);
    };
    let as_it_was = |(key, object): &(Key, std::sync::Arc<Object>)| {
        let nothing = Operation::MergeStatus(json!({"status": {}}));
        Write::new(key.clone(), nothing).expecting(object.metadata.resource_version)
    };
    let mut writes: Vec<Write> = found.iter().map(as_it_was).collect();
    // Without a recorded version the level tells it, so it is recorded before the level changes.
    let before = state.get(&key()).map(|cluster| cluster.field_value("status"));
    let mut status = json!({"level": level, defaults::VERSION_FIELD: defaults::version(&before.unwrap_or_default())});
    if let Some(time) = sampan_kinds::agent_level::unchecked_pods_until(state) {
        status["uncheckedPodsUntil"] = time.into();
    }
    writes.push(written(state, &status)?);
    writes.extend(system_classes(state, level)?);
    writes.extend(crate::storage_classes::first(in_force(state), level)?);
    if in_force(state) < Feature::StarvationCheck.level() && level >= Feature::StarvationCheck.level() {
        let plugins = Selection::of(plugin::RESOURCE);
        writes.extend(
            state
                .list(&plugins)
                .filter_map(|(key, object)| allow_holding_pods(key, &object)),
        );
    }
    Ok(Some(Plan { writes }))
}

/// Returns the write that lets a user's scheduler go on holding pods back, as it could under the lower level. `None` for
/// other plugins, and if the user has set the annotation.
fn allow_holding_pods(key: Key, object: &Object) -> Option<Write> {
    let (spec, annotations) = (object.field::<PluginSpec>("spec").ok()?, &object.metadata.annotations);
    let is_builtin = annotations.get(BUILTIN) == Some(&spec.digest);
    if spec.world != World::Scheduler || is_builtin || annotations.contains_key(HOLDS_PODS) {
        return None;
    }
    let patch = json!({"metadata": {"annotations": {HOLDS_PODS: "true"}}});
    Some(Write::new(key, Operation::Merge(patch)))
}

/// Returns the writes that create missing PriorityClasses of the system, if the level has them.
///
/// # Errors
/// None that a user could cause.
pub fn system_classes(state: &Snapshot, level: u32) -> Result<Vec<Write>, ApiError> {
    if level < Feature::Scheduling.level() {
        return Ok(Vec::new());
    }
    let missing = SYSTEM_CLASSES
        .iter()
        .filter(|(name, ..)| state.get(&priority::key(name)).is_none());
    let class = |(name, value, description): &(&str, i32, &str)| {
        let class = new_object(priority::CLASSES, name)?
            .with_field("value", value)
            .with_field("description", description)
            .with_field("preemptionPolicy", priority::PREEMPTS);
        Ok(Write::new(priority::key(name), Operation::Create(class)))
    };
    missing.map(class).collect()
}

/// Returns a write to the Cluster object that fails if the object has changed since this state.
///
/// # Errors
/// None that a user could cause.
fn written(state: &Snapshot, status: &serde_json::Value) -> Result<Write, ApiError> {
    match state.get(&key()) {
        Some(cluster) => {
            let write = Write::new(key(), Operation::MergeStatus(json!({"status": status})));
            Ok(write.expecting(cluster.metadata.resource_version))
        }
        None => {
            let object = new_object(RESOURCE, NAME)?.with_field("status", status);
            Ok(Write::new(key(), Operation::Create(object)))
        }
    }
}

/// Returns whether the objects of older servers have got their defaults.
pub fn has_defaults(state: &Snapshot) -> bool {
    let cluster = state.get(&key());
    cluster.is_some_and(|cluster| cluster.field_value("status")[DEFAULTS] == true)
}

/// Returns the write that notes that the objects of older servers have got their defaults.
///
/// # Errors
/// None that a user could cause.
pub fn note_defaults(state: &Snapshot) -> Result<Write, ApiError> {
    written(state, &json!({DEFAULTS: true}))
}

/// Returns the write that adopts the newer behaviour of some defaults, and keeps the older one of others.
///
/// # Errors
/// `BadRequest` for a name that this build does not know.
pub fn choose_defaults(state: &Snapshot, adopt: &[String], keep: &[String]) -> Result<Write, ApiError> {
    let mut chosen = json!({});
    for (names, is_kept) in [(adopt, false), (keep, true)] {
        for name in names {
            let unknown = || {
                ApiError::bad_request(format!(
                    "the server knows no default {name:?}: see `sampan defaults --all`"
                ))
            };
            chosen[Change::named(name).ok_or_else(unknown)?.name] = is_kept.into();
        }
    }
    let write = written(state, &json!({defaults::KEPT_FIELD: chosen}))?;
    // The choice depends on nothing that was read, and each join changes the object.
    Ok(Write::new(write.key, write.operation))
}

/// Returns the write that each join adds to its plan. Of two joins decided on the same state only one commits, so no range
/// of addresses is assigned twice, and the level is not raised beyond that of a joining build.
///
/// # Errors
/// None that a user could cause.
pub fn join_write(state: &Snapshot) -> Result<Write, ApiError> {
    let before = state
        .get(&key())
        .map(|cluster| cluster.field_value("status")["joined"].take());
    let joined = before.and_then(|count| count.as_u64()).unwrap_or(0);
    written(state, &json!({"joined": joined + 1}))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_schedulers_of_users_may_go_on_holding_pods() {
        let is_allowed = |world: &str, annotation: (&str, &str)| {
            let mut object = Object::default().with_field("spec", &json!({"world": world, "digest": "sha256:a"}));
            object
                .metadata
                .annotations
                .insert(annotation.0.to_owned(), annotation.1.to_owned());
            allow_holding_pods(Key::new(plugin::RESOURCE, "", "mine"), &object).is_some()
        };
        assert!(is_allowed("scheduler", ("team", "a")));
        assert!(is_allowed("scheduler", (BUILTIN, "sha256:replaced")));
        assert!(!is_allowed("scheduler", (BUILTIN, "sha256:a")));
        assert!(!is_allowed("scheduler", (HOLDS_PODS, "false")));
        assert!(!is_allowed("controller", ("team", "a")));
    }
}
