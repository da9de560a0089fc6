//! The replicated state, without I/O: Raft, multi-version objects, plan commits, watches, snapshots.
//!
//! Nothing here reads a clock, draws a random number of its own, or does I/O: time is part of a command, and the driver
//! persists and sends the output of a [`Replica`]. The same commands give the same state, on every replica and in a
//! simulator.
mod apply;
mod bootstrap;
mod checkpoint;
pub mod claims;
mod command;
mod custom_kinds;
mod election;
pub mod features;
mod grants;
mod history;
mod idempotency;
mod index;
mod involved_objects;
mod levels;
mod log;
mod lookup;
mod merge;
pub mod names;
mod node_volumes;
pub mod priority;
pub mod ranges;
mod replica;
mod resource_list;
mod snapshot;
mod static_blobs;
mod store;
mod view;

pub use apply::{lacking_resource, remove_excess_creations, would_admit};
pub use bootstrap::{REVISION_GAP, genesis, reset_to_single_member, skip_used_revisions};
pub use checkpoint::{
    Decoder, Header, Item as CheckpointItem, Loader, decode as decode_checkpoint, encode as encode_checkpoint,
    result_message,
};
pub use command::{Authored, Command, Committed};
pub use custom_kinds::CustomKind;
pub use election::Settings;
pub use grants::Grant;
pub use index::{ADMISSION_GROUP, QUOTAS};
pub use levels::{
    CORDON_LEVEL, EVENT_GENERATION_LEVEL, FINALIZERS_LEVEL, JOB_SELECTORS_LEVEL, MANAGED_FIELDS_LEVEL, OVERDUE_LEVEL,
    QUOTA_STATUS_LEVEL, RESIZE_LEVEL, RETENTION_LEVEL, SIDECARS_LEVEL,
};
pub use log::{Persisted, Recovered};
pub use merge::merge_patch;
pub use raft::eraftpb;
pub use replica::{DecodedEntry, Heartbeats, Outcome, Output, Progress, Replica, ReplicaError, Role, announce_state};
pub use sampan_api::framing::{CheckpointError, ChecksumVerifier};
pub use snapshot::{Cause, Event, EventKind, Snapshot, digest_of};
pub use static_blobs::set_static_blobs;
pub use store::{Applied, Store};
pub use view::node_of;
