//! The node's steps in a volume's move: send the data, receive it, and discard the copy that is left.
//!
//! Each step reads the PersistentVolume after it has taken the volume's lock, and holds the lock to its end. So a late call,
//! as of a former leader, changes nothing.
use super::{
    Storage, StorageError,
    fence::Fence,
    store::SPARE,
    stream::{RequestReader, Responder, Responses, respond},
    usage,
};
use crate::disk_usage::disk_usage;
use rustix::fs::{CWD, RenameFlags, renameat_with, syncfs};
use sampan_api::{ApiError, Key, Object, Reason, rpc, storage};
use sampan_atomic_file::ignoring;
use sampan_images::volume_archive::{self as archive, Dialect};
use sampan_node_plugins::storage::Backing;
use std::{
    fs::{self, File},
    io::{self, Read},
    os::unix::fs::DirBuilderExt,
    path::Path,
    sync::Arc,
};
use tokio::runtime::Handle;
use tonic::Streaming;

/// The prefix of a directory whose data is still arriving. Names of volumes have no underscore.
const INCOMING: &str = "incoming_";

impl Storage {
    pub fn send(self: &Arc<Self>, wanted: rpc::VolumeRevision) -> Responses<rpc::VolumeChunk> {
        let storage = self.clone();
        respond(|responder| async move {
            storage.unmount_unused(false).await;
            storage
                .blocking(move |storage| storage.send_data(&wanted, responder))
                .await
        })
    }

    fn send_data(
        &self,
        wanted: &rpc::VolumeRevision,
        responder: Responder<rpc::VolumeChunk>,
    ) -> Result<(), StorageError> {
        let name = &wanted.volume;
        let entry = self.store.lock(name)?;
        let volume = self.read_unchanged(wanted)?;
        if !self.owns(&volume) || storage::move_target(&volume).is_none() {
            return Err(conflict(format!("the volume {name} is not moving from this node")));
        }
        let layout = self
            .store
            .layout(name)?
            .ok_or_else(|| StorageError::Missing(name.clone()))?;
        if !matches!(layout.backing, Backing::Directory | Backing::Image(_)) {
            return Err(StorageError::Refused(
                "its files are not on the node's disk, or have a quota: export them, and import them into another claim".to_owned(),
            ));
        }
        let dir = self.volumes_dir.join(name);
        if !entry.users()?.is_empty() || usage::mounted(&dir).is_some() {
            return Err(conflict(format!(
                "the volume is still in use on the node {}",
                self.node
            )));
        }
        entry
            .check_synced()
            .map_err(|error| StorageError::Refused(error.to_string()))?;

        self.fences.set(name, Fence::Move(wanted.revision));
        // A full disk must not stop a move. Without the mark, the data only stays here too.
        let _ = entry.mark_spare();

        responder.send(rpc::VolumeChunk {
            disk_bytes: disk_usage(&dir).bytes,
            ..rpc::VolumeChunk::default()
        })?;
        let out = responder.writer(|data| rpc::VolumeChunk { data, disk_bytes: 0 });
        Ok(archive::pack(&File::open(dir)?, Dialect::Move, out)?)
    }

    /// # Errors
    /// If the volume is not moving to this node, or the data is incomplete or does not fit.
    pub async fn receive(self: &Arc<Self>, mut requests: Streaming<rpc::ReceiveVolumeRequest>) -> Result<(), ApiError> {
        let mut first = requests.message().await?.unwrap_or_default();
        let wanted = first.volume.take().unwrap_or_default();
        let bytes = first.chunk.as_ref().map_or(0, |chunk| chunk.disk_bytes);
        let data = RequestReader::new(first, requests, |request| request.chunk.unwrap_or_default().data);
        Ok(self
            .blocking(move |storage| storage.receive_data(&wanted, bytes, data))
            .await?)
    }

    fn receive_data(&self, wanted: &rpc::VolumeRevision, bytes: u64, data: impl Read) -> Result<(), StorageError> {
        let name = &wanted.volume;
        let _entry = self.store.lock(name)?;
        if storage::move_target(&self.read_unchanged(wanted)?) != Some(self.node.as_str()) {
            return Err(conflict(format!("the volume {name} is not moving to this node")));
        }
        if self.store.has_original(name)? {
            return Err(StorageError::Refused(format!(
                "the node {} has other data of this volume, which may be newer: take node/volumes/{name} out of its data directory",
                self.node
            )));
        }

        let incoming = self.volumes_dir.join(format!("{INCOMING}{name}"));
        let dir = self.volumes_dir.join(name);
        remove(&incoming)?;
        self.store.make_room(bytes);
        // A copy that fills the disk would cause I/O errors in all sparse images.
        if bytes > self.store.free_bytes()? {
            let message = format!("the node {} does not have {bytes} bytes of free storage", self.node);
            return Err(StorageError::Refused(message));
        }
        let stored = store(data, &incoming, &dir);
        Ok(stored.and(remove(&incoming))?)
    }

    /// Deletes the copy that a move has sent or received. Other data stays.
    ///
    /// # Errors
    /// If the volume belongs to this node or is moving to it.
    pub async fn discard(self: &Arc<Self>, wanted: rpc::VolumeRevision) -> Result<(), ApiError> {
        let discard = move |storage: &Storage| {
            let name = &wanted.volume;
            let entry = storage.store.lock(name)?;
            let volume = storage.read_unchanged(&wanted)?;
            if storage.owns(&volume) || storage::move_target(&volume) == Some(storage.node.as_str()) {
                return Err(conflict(format!("the volume {name} needs its data on this node")));
            }
            remove(&storage.volumes_dir.join(format!("{INCOMING}{name}")))?;

            if storage.store.has_original(name)? {
                storage.orphans_changed.notify_one();
                return Ok(());
            }
            Ok(entry.delete()?)
        };
        Ok(self.blocking(discard).await?)
    }

    /// Keeps later moves from deleting the data of a volume that belongs to this node, unless it is moving.
    pub(super) fn own(&self, volume: &Object) -> Result<(), StorageError> {
        let entry = self.store.lock(&volume.metadata.name)?;
        if self.fences.check(volume).is_ok() {
            entry.own()?;
        }
        Ok(())
    }

    /// Removes the data that a killed agent was receiving.
    pub(super) fn remove_unfinished_copies(&self) -> Result<(), StorageError> {
        for dir in fs::read_dir(&self.volumes_dir).into_iter().flatten().flatten() {
            if let Some(name) = dir.file_name().to_str().and_then(|name| name.strip_prefix(INCOMING)) {
                let _entry = self.store.lock(name)?;
                remove(&dir.path())?;
            }
        }
        Ok(())
    }

    fn owns(&self, volume: &Object) -> bool {
        volume.metadata.labels.get(storage::NODE_LABEL) == Some(&self.node)
    }

    /// Reads a PersistentVolume, which must be as the leader has read it. Blocks.
    fn read_unchanged(&self, wanted: &rpc::VolumeRevision) -> Result<Object, StorageError> {
        let key = Key::new(storage::VOLUMES, "", &wanted.volume);
        let volume = Handle::current().block_on(self.plane.get(&key))?;
        let unchanged = volume.filter(|volume| volume.metadata.resource_version == wanted.revision);
        unchanged.ok_or_else(|| conflict(format!("the volume {} has changed", wanted.volume)))
    }
}

/// Unpacks data in `incoming`, and renames that to `dir`. The rename swaps an earlier copy into `incoming` atomically:
/// `dir` must always hold a complete copy, since the leader may be committing the move based on it.
fn store(data: impl Read, incoming: &Path, dir: &Path) -> io::Result<()> {
    fs::DirBuilder::new().mode(0o700).create(incoming)?;
    let root = File::open(incoming)?;
    archive::unpack(data, Dialect::Move, &root)?;
    File::create(incoming.join(SPARE))?;
    syncfs(&root)?;
    let flags = if dir.exists() {
        RenameFlags::EXCHANGE
    } else {
        RenameFlags::NOREPLACE
    };
    renameat_with(CWD, incoming, CWD, dir, flags)?;
    dir.ancestors()
        .skip(1)
        .take(2)
        .try_for_each(|above| File::open(above)?.sync_all())
}

fn remove(dir: &Path) -> io::Result<()> {
    ignoring(io::ErrorKind::NotFound, fs::remove_dir_all(dir))
}

/// Returns an error after which the leader tries again.
fn conflict(message: String) -> StorageError {
    ApiError::new(Reason::Conflict, message).into()
}
