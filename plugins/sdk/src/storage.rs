//! The storage world: decides how a node keeps and mounts the volumes of a StorageClass.
//!
//! A [`Driver`] receives a [`Request`] with a volume and facts about the node, and returns layouts and plans. The node
//! creates, mounts, copies and deletes. [`crate::testing::storage::conformance`] tests a driver against the contract.
//!
//! ```
//! use sampan_sdk::{storage::*, testing::storage::{conformance, request}};
//!
//! /// Keeps each volume in a directory.
//! #[derive(Default)]
//! struct Directories;
//!
//! impl Driver for Directories {
//!     fn describe() -> Description {
//!         description("directories", "1.0.0", "A directory for each volume.")
//!     }
//!     fn create(&self, request: &Request) -> Result<Layout, String> {
//!         check_request(&request.volume, &[])?;
//!         Ok(Layout { backing: Backing::Directory, bytes: request.volume.bytes })
//!     }
//!     fn expand(&self, request: &Request, _current: &Layout) -> Result<u64, String> {
//!         Ok(request.volume.bytes)
//!     }
//! }
//!
//! sampan_sdk::export_storage!(Directories);
//!
//! assert_eq!(Directories.create(&request(MIB, &[])).unwrap().bytes, MIB);
//! conformance::<Directories>(&[]);
//! ```
mod export;
mod requests;

pub use crate::lifecycle::{Description, description};

/// The generated bindings, for drivers that implement the contract directly.
#[doc(hidden)]
pub use world_storage as bindings;

pub use bindings::sampan::storage::types::{
    AccessMode, Backing, Fuse, Image, Layout, MountFlag, Nfs, Node, Probe, PublishPlan, Removal, Request, Room, Share,
    StagePlan, Volume,
};
pub use requests::{
    check_changes, check_parameters, check_request, max_volumes, mount_flags, parameter, removal, switch,
};

use crate::Value;

/// The size of an image is a multiple of this.
pub const MIB: u64 = 1 << 20;

/// A storage driver. Each call gets a fresh instance. An error is a message for users, and the node calls again later.
pub trait Driver: Default + 'static {
    fn describe() -> Description;

    /// Receives the `config` of the Plugin object. By default any key is refused.
    ///
    /// # Errors
    /// Returns a message for the operator if the config is invalid. The plugin is then refused.
    fn configure(&mut self, config: &Value) -> Result<(), String> {
        crate::check_keys(config, &[])
    }

    /// Returns the layout of a new, empty volume. [`check_request`] finds the usual reasons to refuse it.
    fn create(&self, request: &Request) -> Result<Layout, String>;

    /// Returns the new size of a volume that requests more than it has.
    fn expand(&self, request: &Request, current: &Layout) -> Result<u64, String>;

    /// Returns the layout of a new volume that begins as a copy: the call `clone`. By default it is that of an empty one.
    fn create_from(&self, request: &Request, source: &Layout) -> Result<Layout, String> {
        let layout = self.create(request)?;
        let from = &image(source)?.file_system;
        let to = &image(&layout)?.file_system;
        if from != to {
            return Err(format!(
                "the source has {from} and the class {to}: use the class of the source"
            ));
        }
        if layout.bytes < source.bytes {
            return Err(format!(
                "the source has {}Mi: request at least that",
                source.bytes / MIB
            ));
        }
        Ok(layout)
    }

    /// Agrees to other parameters than those `before`, and returns the layout, in which only `preallocated` may change. By
    /// default none can change; see [`check_changes`].
    fn modify(&self, request: &Request, current: &Layout, before: &[(String, String)]) -> Result<Layout, String> {
        check_changes(&request.volume, before, &[]).map(|()| current.clone())
    }

    /// Agrees to a snapshot. By default every image can have one.
    fn snapshot(&self, _request: &Request, current: &Layout) -> Result<(), String> {
        image(current).map(drop)
    }

    /// Returns what becomes of the files of a deleted volume. By default the parameter `onDelete` says it.
    fn delete(&self, request: &Request, _current: &Layout) -> Result<Removal, String> {
        removal(&request.volume)
    }

    /// Agrees that the node uses a remote volume. Each attachment has a higher epoch than all before it.
    fn attach(&self, _request: &Request, _current: &Layout, _epoch: u64) -> Result<(), String> {
        Ok(())
    }

    /// Agrees that an attachment ends, after the node has unmounted the volume.
    fn detach(&self, _request: &Request, _current: &Layout, _epoch: u64) -> Result<(), String> {
        Ok(())
    }

    /// Returns how the node mounts a volume. By default the flags are its mount options. A driver of remote volumes must
    /// name their share.
    fn stage(&self, request: &Request, current: &Layout, _epoch: u64) -> Result<StagePlan, String> {
        let options = &request.volume.mount_options;
        if matches!(current.backing, Backing::Directory | Backing::Quota) && !options.is_empty() {
            return Err("a directory has no mount options: remove them, or use the driver image".to_owned());
        }
        let (mount_flags, others) = mount_flags(&request.volume);
        match others.first() {
            Some(option) => Err(format!(
                "the mount option \"{option}\" is not one of noatime, nodiratime, noexec, sync, lazytime"
            )),
            None => Ok(StagePlan {
                share: None,
                mount_flags,
            }),
        }
    }

    /// Returns how a pod gets a volume. By default it is a bind mount.
    fn publish(&self, _request: &Request, _current: &Layout) -> Result<PublishPlan, String> {
        Ok(PublishPlan::Bind)
    }

    /// Returns the keys of the labels that a node must share with this one to reach a remote volume. By default all nodes
    /// reach it.
    fn topology(&self, _request: &Request, _current: &Layout) -> Result<Vec<String>, String> {
        Ok(Vec::new())
    }

    /// Returns the node's room for the class with the request's parameters. By default there is no limit.
    fn capacity(&self, _request: &Request) -> Result<Room, String> {
        Ok(Room {
            bytes: None,
            volumes: None,
        })
    }

    /// Returns what is wrong with a volume that pods use. By default that is what [`usual_problem`] finds.
    fn health(&self, _request: &Request, _current: &Layout, probe: &Probe) -> Option<String> {
        usual_problem(probe)
    }
}

/// Returns a message if a file system fails, has turned read-only, or has less than 1 % of its space left.
///
/// ```
/// use sampan_sdk::storage::{Probe, usual_problem};
///
/// let probe = |free_bytes| Probe { failure: None, read_only: false, total_bytes: 1000, free_bytes };
/// assert_eq!(usual_problem(&probe(10)), None);
/// assert!(usual_problem(&probe(9)).unwrap().contains("full"));
/// ```
pub fn usual_problem(probe: &Probe) -> Option<String> {
    if let Some(failure) = &probe.failure {
        Some(format!(
            "the file system fails: {failure}; check its disk or server, and restart the volume's pods"
        ))
    } else if probe.read_only {
        Some("the file system has turned read-only: check its disk, and restart the volume's pods".to_owned())
    } else {
        let is_full = probe.free_bytes < probe.total_bytes / 100;
        is_full.then(|| "the file system is full: delete files, or expand the claim".to_owned())
    }
}

fn image(layout: &Layout) -> Result<&Image, String> {
    match &layout.backing {
        Backing::Image(image) => Ok(image),
        _ => Err("only images have snapshots and clones: use the class image".to_owned()),
    }
}

/// Passes the JSON of a configuration to a driver.
#[doc(hidden)]
pub fn configure(driver: &mut impl Driver, config: &str) -> Result<(), String> {
    driver.configure(&serde_json::from_str(config).map_err(|error| format!("the config is not JSON: {error}"))?)
}
