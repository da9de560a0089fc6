//! The builds of servers and agents, and the writes of the Cluster object, which has the feature level in force.
//!
//! Keeps the invariant S15 of `docs/internals/state.md`.
use super::new_object;
use sampan_api::{
    ApiError, Object, Operation, Reason, Write,
    dual_stack::ClusterRanges,
    version::{OLDEST_PEER, OLDEST_PEER_LEVEL},
    views::{ClusterStatus, MemberStatus},
};
use sampan_state::{
    Snapshot,
    features::{FIRST, LEVEL, NAME, RESOURCE, in_force, key},
    ranges,
};
use serde_json::json;

/// The field of the Cluster object's status that says that the objects of older servers have got their defaults.
pub(crate) const HAS_DEFAULTS: &str = ClusterStatus::DEFAULTS.name;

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
        let status = MemberStatus::new(&status);
        let level = status.level().and_then(|level| u32::try_from(level).ok());
        Build {
            version: status.version().to_owned(),
            level: level.unwrap_or(FIRST).max(FIRST),
        }
    }

    /// Returns the status of a Member object with this build.
    pub fn status(&self) -> serde_json::Value {
        MemberStatus::builder().version(&self.version).level(self.level).build()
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

    /// Checks that a machine with this build may join as a server or a node.
    ///
    /// # Errors
    /// `Invalid`, with what to do.
    pub fn check_supported(&self) -> Result<(), ApiError> {
        if self.level >= OLDEST_PEER_LEVEL {
            return Ok(());
        }
        let (major, minor) = OLDEST_PEER;
        let message = format!(
            "this machine's sampan is older than {major}.{minor}, the earliest version that the servers work with: install \
             theirs (`sampan version`)"
        );
        Err(ApiError::new(Reason::Invalid, message))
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
    let mut status = ClusterStatus::builder().level(build.level).defaults(true).build();
    ranges::note(of, &mut status);
    let object = new_object(RESOURCE, NAME)?.with_field("status", &status);
    Ok(Write::new(key(), Operation::Create(object)))
}

/// Returns a write to the Cluster object that fails if the object has changed since this state.
///
/// # Errors
/// None that a user could cause.
pub(crate) fn set_status(state: &Snapshot, status: &serde_json::Value) -> Result<Write, ApiError> {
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

/// Returns the write that each join adds to its plan. Of two joins decided on the same state only one commits, so no range
/// of addresses is assigned twice, and the level is not raised beyond that of a joining build.
///
/// # Errors
/// None that a user could cause.
pub fn join_write(state: &Snapshot) -> Result<Write, ApiError> {
    let status = state.get(&key()).map(|cluster| cluster.field_value("status"));
    let joined = ClusterStatus::new(&status.unwrap_or_default()).joined().unwrap_or(0);
    set_status(state, &ClusterStatus::builder().joined(joined + 1).build())
}
