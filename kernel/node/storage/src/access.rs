//! Reads and writes the files of a claim for `sampan volume`.
//!
//! A call gets the volume as a pod does, with a directory among those of pods. So every driver serves it, the volume stays
//! mounted meanwhile, and the next agent removes what a killed one has left.
use super::{
    Storage, StorageError,
    fence::Fence,
    stream::{RequestReader, Responder, Responses, respond},
};
use crate::claimed::ClaimedVolume;
use k8s_openapi::api::core::v1::Pod;
use rustix::fs::{Mode, OFlags, ResolveFlags, openat2, syncfs};
use sampan_api::{ApiError, rpc};
use sampan_images::volume_archive::{self as archive, Dialect, fd_path};
use serde_json::json;
use std::{
    ffi::OsString,
    fs::{self, File},
    io::{self, Read, Write},
    os::unix::fs::{DirBuilderExt, MetadataExt},
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};
use tonic::Streaming;

/// The directory in a volume in which an archive is unpacked before its files replace the volume's.
const STAGING: &str = ".sampan-import";

const FILES_PER_MESSAGE: usize = 500;

/// A volume that is mounted for one call.
struct Access {
    volume: String,
    root: File,
}

impl Storage {
    pub fn browse(self: &Arc<Self>, request: rpc::BrowseVolumeRequest) -> Responses<rpc::BrowseVolumeResponse> {
        let claim = request.claim.unwrap_or_default();
        let path = request.path;
        respond(|responder| {
            self.clone().with_volume(claim, move |_, access| {
                browse(&access.root, &path, responder)
                    .map_err(|error| StorageError::Refused(format!("cannot read {path:?}: {error}")))
            })
        })
    }

    pub fn export(self: &Arc<Self>, claim: rpc::VolumeClaim) -> Responses<rpc::VolumeChunk> {
        respond(|responder| {
            self.clone().with_volume(claim, move |_, access| {
                let out = responder.writer(|data| rpc::VolumeChunk { data, disk_bytes: 0 });
                Ok(archive::pack(&access.root, Dialect::Portable, out)?)
            })
        })
    }

    /// # Errors
    /// If the volume is in use, or is not empty and not to be replaced, or the archive is invalid or does not fit.
    pub async fn import(
        self: &Arc<Self>,
        mut requests: Streaming<rpc::ImportVolumeRequest>,
    ) -> Result<rpc::ImportVolumeResponse, ApiError> {
        let mut first = requests.message().await?.unwrap_or_default();
        let claim = first.claim.take().unwrap_or_default();
        let replace = first.replace;
        let data = RequestReader::new(first, requests, |request| request.data);
        let work = self.clone().with_volume(claim, move |storage, access| {
            let entry = storage.store.lock(&access.volume)?;
            if entry.applications()?.len() > 1 {
                return Err(StorageError::Refused(
                    "the volume is in use: stop its pods, which `sampan describe pvc` lists".to_owned(),
                ));
            }
            storage.fences.set(&access.volume, Fence::Import);
            drop(entry);
            let imported = import(data, &access.root, replace);
            storage.fences.remove(&access.volume);
            Ok(imported?)
        });
        // The task cleans up even if the client leaves.
        let imported = tokio::spawn(work).await;
        Ok(imported.map_err(|error| ApiError::internal(error.to_string()))??)
    }

    /// Mounts the volume of a claim, runs work that may block, and unmounts the volume unless pods use it.
    async fn with_volume<T: Send + 'static>(
        self: Arc<Self>,
        claim: rpc::VolumeClaim,
        work: impl FnOnce(&Self, Access) -> Result<T, StorageError> + Send + 'static,
    ) -> Result<T, StorageError> {
        static CALLS: AtomicU64 = AtomicU64::new(0);
        let name = format!("access-{}", CALLS.fetch_add(1, Ordering::Relaxed));
        // The claim is read-only, since a writing pod may get an overlay in place of the volume. `readOnly` does not
        // restrict the agent itself.
        let source = json!({"claimName": claim.name, "readOnly": true});
        let pod = json!({"metadata": {"name": name, "namespace": claim.namespace, "uid": name},
            "spec": {"containers": [], "volumes": [{"name": "data", "persistentVolumeClaim": source}]}});
        let pod: Pod = sampan_api::decode::from_value(&pod).map_err(io::Error::from)?;
        let dir = self.pods_dir.join(name);
        let records = dir.join("volumes");
        let result = match self.publish(&pod, &records).await {
            Ok(()) => self.blocking(move |storage| work(storage, open(&records)?)).await,
            Err(error) => Err(StorageError::Refused(error.to_string())),
        };
        // The directory does not exist if the volume was refused.
        let _ = tokio::fs::remove_dir_all(dir).await;
        self.unpublish(&pod).await;
        result
    }
}

fn open(records: &Path) -> io::Result<Access> {
    let record = ClaimedVolume::all(records).pop().ok_or(io::ErrorKind::NotFound)?;
    Ok(Access {
        root: File::open(record.path)?,
        volume: record.volume,
    })
}

fn browse(root: &File, path: &str, responder: Responder<rpc::BrowseVolumeResponse>) -> io::Result<()> {
    let resolve = ResolveFlags::IN_ROOT | ResolveFlags::NO_MAGICLINKS | ResolveFlags::NO_XDEV;
    // Opening a device or a pipe for reading could have effects, or block.
    let found = File::from(openat2(
        root,
        format!("./{path}"),
        OFlags::PATH | OFlags::CLOEXEC,
        Mode::empty(),
        resolve,
    )?);

    let kind = found.metadata()?.file_type();
    if kind.is_file() {
        let mut out = responder.writer(|data| rpc::BrowseVolumeResponse {
            data,
            files: Vec::new(),
        });
        io::copy(&mut File::open(fd_path(&found))?, &mut out)?;
        return out.flush();
    }

    if !kind.is_dir() {
        return Err(io::Error::other("it is neither a file nor a directory"));
    }

    // Pods may remove files meanwhile.
    let mut files = fs::read_dir(fd_path(&found))?
        .filter_map(|entry| describe(&entry.ok()?).ok())
        .peekable();
    while files.peek().is_some() {
        responder.send(rpc::BrowseVolumeResponse {
            files: files.by_ref().take(FILES_PER_MESSAGE).collect(),
            ..rpc::BrowseVolumeResponse::default()
        })?;
    }
    Ok(())
}

fn describe(entry: &fs::DirEntry) -> io::Result<rpc::VolumeFile> {
    let status = entry.metadata()?;
    Ok(rpc::VolumeFile {
        name: entry.file_name().to_string_lossy().into_owned(),
        mode: status.mode(),
        uid: status.uid(),
        gid: status.gid(),
        bytes: status.len(),
        modified: status.mtime(),
        target: fs::read_link(entry.path())
            .unwrap_or_default()
            .to_string_lossy()
            .into_owned(),
    })
}

/// Unpacks an archive beside the volume's files, and replaces these only if that has succeeded.
fn import(data: impl Read, root: &File, replace: bool) -> io::Result<rpc::ImportVolumeResponse> {
    let top = fd_path(root);
    let staging = top.join(STAGING);
    let old = names_in(&top)?;
    if !old.is_empty() && !replace {
        return Err(io::Error::other("the volume is not empty: --replace deletes its files"));
    }
    // A killed import may have left the staging directory behind.
    if staging.symlink_metadata().is_ok() {
        remove(&staging)?;
    }
    fs::DirBuilder::new().mode(0o700).create(&staging)?;
    let staged = archive::open_directory(root, Path::new(STAGING))?;
    let unpacked = archive::unpack(data, Dialect::Portable, &staged);
    let unpacked = unpacked.and_then(|unpacked| Ok(syncfs(root).map(|()| unpacked)?));
    let unpacked = unpacked.inspect_err(|_| drop(remove(&staging)))?;
    old.iter().try_for_each(|name| remove(&top.join(name)))?;
    for name in names_in(&fd_path(&staged))? {
        rustix::fs::renameat(&staged, &name, root, &name)?;
    }
    remove(&staging)?;
    unpacked.root.iter().try_for_each(|attributes| attributes.apply(root))?;
    syncfs(root)?;
    Ok(rpc::ImportVolumeResponse {
        entries: unpacked.entries,
        bytes: unpacked.bytes,
    })
}

fn names_in(dir: &Path) -> io::Result<Vec<OsString>> {
    let names = fs::read_dir(dir)?.map(|entry| Ok(entry?.file_name()));
    names
        .filter(|name| !name.as_ref().is_ok_and(|name: &OsString| name == STAGING))
        .collect()
}

/// Removes a file or a directory, without following links.
fn remove(path: &Path) -> io::Result<()> {
    if path.symlink_metadata()?.is_dir() {
        fs::remove_dir_all(path)
    } else {
        fs::remove_file(path)
    }
}
