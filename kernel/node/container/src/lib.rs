//! OCI images: names as Docker reads them, a registry client, a content-addressed store, safe unpacking into overlay
//! lowers, archives of images and of volumes, and building.
//!
//! A node needs four calls: [`Store::open`], [`Store::pull`] (or [`Store::load`], [`Store::build`]), [`Store::prepare`]
//! just before a container starts, and [`Store::remove`]. Pulling over TLS needs a process-wide rustls provider.
//!
//! Invariants:
//! - A file below `blobs/` has the digest that its name says, and a directory below `layers/` is complete: both are
//!   renamed into place after an fsync.
//! - Content is never collected while a lease, the index or one of the caller's used digests refers to it.
//! - No path outside the target directory is ever written when a layer is unpacked.

pub mod artifact;
mod auth;
mod build;
mod builtin;
mod config;
mod cosign;
mod digest;
mod error;
mod files;
mod load;
mod manifest;
mod merged;
mod mirror;
mod platform;
mod pull;
mod pull_options;
mod reference;
mod registry;
mod rootfs;
mod selection;
mod signal;
mod spin;
mod store;
mod unpack;
mod user;
pub mod volume_archive;

pub use auth::{Auth, CredentialProvider, InvalidProviders, PodAccount};
pub use build::{BaseImage, BaseLayers, BuildSource, TEMPORARY_PREFIX, build_archive, resolve_owner};
pub use builtin::builtin_name;
pub use config::ImageConfig;
pub use cosign::PublicKey;
pub use digest::{Digest, InvalidDigest};
pub use error::{ImageError, Result};
pub use files::{FileContent, FileEntry, FileKind, Files, LocalFile, files_below};
pub use manifest::MAX_LAYERS;
pub use mirror::Mirror;
pub use platform::Platform;
pub use pull::Progress;
pub use pull_options::PullOptions;
pub use reference::Reference;
pub use registry::RetryTimes;
pub use rootfs::{Prepared, PreparedComponent};
pub use signal::signal_number;
pub use spin::SpinComponent;
pub use store::{Image, Kind, Lease, Removed, Store};
pub use unpack::{UnpackLimits, list_archive, unpack_layer};
pub use user::{ResolvedUser, resolve_user};
