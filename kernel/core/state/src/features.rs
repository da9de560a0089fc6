//! Feature levels: a feature may be used once every server of the cluster understands it.
//!
//! A build has a *level*: which commands in the log, and which content of checkpoints and objects, it understands. The level
//! *in force* is part of the state, in the Cluster object. The leader raises it when the builds of all members have reached
//! a higher one, and nobody lowers it: from then on the state may contain things that a build of a lower level would get
//! wrong. Such a build cannot join, does not start on that state, and stops serving if it meets it.
//!
//! To add a feature that older servers would get wrong: raise [`sampan_api::FEATURE_LEVEL`] by one, name that level in a constant
//! that documents what an older server would do, and check [`require_level`] or [`in_force`] before the feature's first use. The
//! constants of the state machine are in `levels.rs`.
//! A new kind or plugin world needs no constant: its line in `sampan_api::kinds` or `sampan_api::plugin` has the level.
use crate::Snapshot;
use sampan_api::{ApiError, Key, Reason, kinds, plugin::World};

/// The resource of the Cluster object.
pub const RESOURCE: &str = crate::claims::CLUSTER.0;

/// The name of the only Cluster object.
pub const NAME: &str = crate::claims::CLUSTER.1;

/// The level of this build.
pub const LEVEL: u32 = sampan_api::FEATURE_LEVEL;

/// The level of builds without feature levels, and of a state that records none.
pub const FIRST: u32 = 1;

/// Returns the key of the Cluster object.
pub fn key() -> Key {
    Key::new(RESOURCE, "", NAME)
}

/// Returns the level in force.
pub fn in_force(state: &Snapshot) -> u32 {
    u32::try_from(state.index.level).map_or(FIRST, |level| level.max(FIRST))
}

/// Checks that plugins of a world may be stored.
///
/// # Errors
/// As [`require_level`].
pub fn require_world(state: &Snapshot, world: World) -> Result<(), ApiError> {
    require_level(state, world.level())
}

/// Checks that the features of a level may be used.
///
/// # Errors
/// `Conflict`, with what to do, if they may not be used yet.
pub fn require_level(state: &Snapshot, level: u32) -> Result<(), ApiError> {
    if in_force(state) >= level {
        return Ok(());
    }
    let message = format!(
        "this needs the features of level {level}, but level {} is in force: upgrade all servers first (`sampan status` says \
         which are behind)",
        in_force(state)
    );
    Err(ApiError::new(Reason::Conflict, message))
}

/// Checks that objects of a resource may be written.
///
/// # Errors
/// As [`require_level`].
pub fn admits(state: &Snapshot, resource: &str) -> Result<(), ApiError> {
    require_level(state, kinds::of_resource(resource).map_or(FIRST, |kind| kind.level))
}
