//! Images on disk: a content-addressed store, safe unpacking into overlay lowers, archives of images and of volumes,
//! and building. Names, manifests and the registry client are in [`sampan_oci`].
//!
//! A node needs four calls: [`Store::open`], [`Store::pull`] (or [`Store::load`], [`Store::build`]), [`Store::prepare`]
//! just before a container starts, and [`Store::remove`]. Pulling over TLS needs a process-wide rustls provider.
//!
//! Invariants:
//! - A file below `blobs/` has the digest that its name says, and a directory below `layers/` is complete: both are
//!   renamed into place after an fsync.
//! - Content is never collected while a lease, the index or one of the caller's used digests refers to it.
//! - A large blob or layer leaves a reserve of the disk free.
//! - No path outside the target directory is ever written when a layer is unpacked.
#![cfg_attr(not(target_os = "linux"), allow(dead_code))] // The client for macOS builds images, and unpacks none.

mod build;
mod builtin;
mod config;
mod download;
mod files;
#[cfg(target_os = "linux")]
mod layers;
mod load;
mod merged;
mod peers;
mod pull;
mod reserve;
mod resolve;
#[cfg(target_os = "linux")]
mod rootfs;
mod signal;
mod spin;
mod store;
mod unpack;
mod user;
mod verification;
#[cfg(target_os = "linux")]
pub mod volume_archive;

use sampan_oci::{archive, digest, error, manifest, platform, pull_options, reference, registry, selection, wasm};

pub use build::{BaseImage, BaseLayers, BuildSource, build_archive, resolve_owner};
pub use config::ImageConfig;
pub use files::{FileContent, FileEntry, FileKind, Files, LocalFile, files_below};
pub use peers::{Chunks, FindPeers, Peer};
pub use pull::{NodeOptions, Origin, Progress};
pub use reserve::FreeSpace;
#[cfg(target_os = "linux")]
pub use rootfs::{Prepared, PreparedComponent};
pub use sampan_oci::{
    Auth, CredentialProvider, Digest, ImageError, InvalidDigest, InvalidProviders, MAX_LAYERS, Mirror, Platform,
    PodAccount, PublicKey, PullOptions, Reference, Result, RetryTimes,
    archive::TEMPORARY_PREFIX,
    artifact::{self, builtin_name},
};
pub use signal::signal_number;
pub use spin::SpinComponent;
pub use store::{BlobReader, Image, Kind, Lease, Removed, Store};
#[cfg(target_os = "linux")]
pub use unpack::unpack_layer;
pub use unpack::{UnpackLimits, list_archive};
pub use user::{ResolvedUser, resolve_user};
pub use verification::{InvalidVerification, Verification};
