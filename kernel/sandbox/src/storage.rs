//! Plugins of the world `storage`, which decide how a node keeps and mounts volumes, and the checks of their answers.
use crate::{
    CallError,
    instance::{Instance, world},
};

pub(crate) mod bindings {
    #![allow(missing_docs, clippy::all, rust_2018_idioms)]
    wasmtime::component::bindgen!({
        path: ["../../wit/lifecycle", "../../wit/storage"],
        world: "sampan:storage/storage",
        additional_derives: [PartialEq, Eq, Clone],
    });
}

pub use bindings::sampan::storage::types::{AccessMode, Backing, Image, Layout, MountFlag, Node, Volume};

pub(crate) use bindings::Storage as StorageWorld;

world!(Storage, StoragePre, (), |_| Ok(()));

/// An instance of a storage driver, for one call. The error `Refused` has the driver's message for users; any other is a
/// failure of the driver.
pub struct StoragePlugin {
    pub(crate) instance: Instance<bindings::Storage>,
}

impl StoragePlugin {
    /// Returns the layout of a new volume.
    ///
    /// # Errors
    /// If the call fails, or the node cannot create that layout from the source.
    pub fn create(mut self, volume: &Volume, source: Option<&Layout>, node: &Node) -> Result<Layout, CallError> {
        let policy = self.instance.world.sampan_storage_policy();
        let answer = self
            .instance
            .guarded
            .call(|store| policy.call_create(store, volume, source, node))?;
        let layout = answer.map_err(CallError::refused)?;
        check_layout(&layout, volume.bytes, source, node).map(|()| layout)
    }

    /// Returns the new size of a volume.
    ///
    /// # Errors
    /// If the call fails, or the size is too small.
    pub fn expand(mut self, volume: &Volume, current: &Layout, node: &Node) -> Result<u64, CallError> {
        let policy = self.instance.world.sampan_storage_policy();
        let answer = self
            .instance
            .guarded
            .call(|store| policy.call_expand(store, volume, current, node))?;
        let bytes = answer.map_err(CallError::refused)?;
        check_size(&current.backing, bytes, volume.bytes.max(current.bytes)).map(|()| bytes)
    }

    /// Returns the flags of a volume's mount.
    ///
    /// # Errors
    /// If the call fails, or a directory gets flags.
    pub fn mount(mut self, volume: &Volume, current: &Layout) -> Result<Vec<MountFlag>, CallError> {
        let policy = self.instance.world.sampan_storage_policy();
        let answer = self
            .instance
            .guarded
            .call(|store| policy.call_mount(store, volume, current))?;
        let flags = answer.map_err(CallError::refused)?;
        require(
            flags.is_empty() || current.backing != Backing::Directory,
            "a directory has no mount flags",
        )?;
        Ok(flags)
    }

    /// Asks whether a snapshot may be taken.
    ///
    /// # Errors
    /// If the call fails, or the volume cannot be copied.
    pub fn snapshot(mut self, volume: &Volume, current: &Layout, node: &Node) -> Result<(), CallError> {
        let policy = self.instance.world.sampan_storage_policy();
        let answer = self
            .instance
            .guarded
            .call(|store| policy.call_snapshot(store, volume, current, node))?;
        answer.map_err(CallError::refused)?;
        require(file_system(&current.backing).is_some(), "only images can be copied")
    }
}

fn check_layout(layout: &Layout, requested: u64, source: Option<&Layout>, node: &Node) -> Result<(), CallError> {
    let chosen = file_system(&layout.backing);
    require(
        node.can_mount || layout.backing == Backing::Directory,
        "the node cannot mount",
    )?;
    require(
        chosen.is_none_or(|name| node.file_systems.contains(name)),
        "the node lacks that file system",
    )?;
    let fits = source.is_none_or(|source| chosen.is_some() && chosen == file_system(&source.backing));
    require(fits, "a copy must be an image with the file system of its source")?;
    check_size(
        &layout.backing,
        layout.bytes,
        requested.max(source.map_or(1, |source| source.bytes)),
    )
}

fn check_size(backing: &Backing, bytes: u64, least: u64) -> Result<(), CallError> {
    require(bytes >= least, "the size is less than the volume needs")?;
    require(i64::try_from(bytes).is_ok(), "the size is 8 EiB or more")?;
    let is_aligned = file_system(backing).is_none() || bytes.is_multiple_of(1 << 20);
    require(is_aligned, "the size of an image must be a multiple of 1 MiB")
}

fn file_system(backing: &Backing) -> Option<&String> {
    match backing {
        Backing::Image(image) => Some(&image.file_system),
        Backing::Directory | Backing::Memory => None,
    }
}

fn require(holds: bool, otherwise: &str) -> Result<(), CallError> {
    holds
        .then_some(())
        .ok_or_else(|| CallError::Rubbish(otherwise.to_owned()))
}
