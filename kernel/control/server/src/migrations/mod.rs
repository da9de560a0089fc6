//! The migrations of the state: all code that reads what only earlier versions have stored, and rewrites it.
//!
//! Most run once, in the plan that raises the feature level, and are listed in [`MIGRATIONS`]. Two run later, since their work is
//! too large for one plan or needs a plugin: [`object_defaults`] and [`plugin_configuration`].
//!
//! Keeps the invariant S15 of `docs/internals/state.md`.
pub mod cluster_settings;
mod explicit_grants;
mod holding_schedulers;
pub mod kept_defaults;
mod namespace_finalizers;
mod nginx_settings;
pub mod object_defaults;
pub mod plugin_configuration;
mod shared_hosts;

use crate::{
    cluster_object::{self, Build},
    own_objects::first_classes,
};
use sampan_api::{ApiError, Key, Object, Operation, Plan, Selection, Write};
use sampan_replica::peers::{self, Peer};
use sampan_state::{Snapshot, features};
use serde_json::json;
use std::sync::Arc;

/// Returns the writes for a state from before the rise of the level. It may be several levels lower, and has none of the other
/// migrations' writes. If one of the writes cannot be committed, the level does not rise.
type Migration = fn(&Snapshot) -> Result<Vec<Write>, ApiError>;

/// The migrations in their order, each with the level whose arrival runs it.
const MIGRATIONS: &[(u32, Migration)] = &[
    (4, first_classes::of_priority),
    (8, |_| first_classes::of_storage()),
    (11, holding_schedulers::writes),
    (13, kept_defaults::record_version),
    (14, kept_defaults::writes),
    (14, cluster_settings::writes),
    (14, shared_hosts::writes),
    (14, nginx_settings::writes),
    (14, namespace_finalizers::writes),
    (14, explicit_grants::writes),
];

/// Returns a plan that raises the level to the lowest one of all members, if that is higher, and migrates the state. It commits
/// only if the members are unchanged: each join writes to the Cluster object, and a server with a new build to its Member object.
///
/// # Errors
/// None that a user could cause.
pub fn raise(state: &Snapshot) -> Result<Option<Plan>, ApiError> {
    let members: Vec<_> = state
        .list(&Selection::of(peers::RESOURCE))
        .filter(|(_, object)| Peer::of(object).is_some())
        .collect();
    let before = features::in_force(state);
    let lowest = members.iter().map(|(_, object)| Build::of(object).level).min();
    let Some(level) = lowest.filter(|level| *level > before) else {
        return Ok(None);
    };

    let as_it_was = |(key, object): &(Key, Arc<Object>)| {
        let nothing = Operation::MergeStatus(json!({"status": {}}));
        Write::new(key.clone(), nothing).expecting(object.metadata.resource_version)
    };
    let mut writes: Vec<Write> = members.iter().map(as_it_was).collect();
    writes.push(cluster_object::set_status(state, &json!({"level": level}))?);

    for (_, migration) in MIGRATIONS.iter().filter(|(at, _)| (before + 1..=level).contains(at)) {
        writes.extend(migration(state)?);
    }
    Ok(Some(Plan { writes }))
}
