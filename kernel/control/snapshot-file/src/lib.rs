//! Snapshot files: their forms, their encryption, and their places in a directory or in S3.
mod cluster_keys;
mod contents;
mod encryption;
pub mod error;
mod file;
mod listing;
pub mod s3;
mod s3_args;
pub mod target;

pub use cluster_keys::ClusterKeys;
pub use contents::{Contents, Member, name_in};
pub use encryption::{Encryption, Identities, KEY_FILE, Recipient};
pub use error::BackupError;
pub use file::{Encoder, SnapshotFile, load_state};
pub use listing::Listed;
pub use s3_args::S3Args;
pub use sampan_state::ChecksumVerifier;
pub use target::Target;
