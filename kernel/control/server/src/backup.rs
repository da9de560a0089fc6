//! Snapshot files: inspects them, and restores a new cluster from one.
//!
//! A restored cluster has a new id, a new authority, and one member. So servers of the old cluster, should they still run,
//! and those of the new one refuse each other.
//!
//! Keeps the invariant S18 of `docs/internals/backup.md`.
use crate::{cluster_object::Build, membership::FIRST_MEMBER, token};
use sampan_api::{Key, Object, Selection};
use sampan_replica::{
    SnapshotFileError, clock,
    peers::{self, Peer, members},
    read_snapshot_file, write_checkpoint,
};
pub use sampan_state::ChecksumVerifier;
use sampan_state::{Header, Store, restore_as_new_cluster, skip_used_revisions};
use sampan_tls::files::{private_dir, read_small, write_private};
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    fs::{self, File},
    io,
    path::{Path, PathBuf},
};

/// A restore writes here until it is complete; leftovers of an interrupted one may be deleted.
const ASIDE: &str = ".restoring";

/// The server's directory in a data directory.
const SERVER: &str = "server";

const NAMES: &str = "names.json";
const MAX_NAMES: u64 = 64 << 10;

/// Why a snapshot cannot be read or restored.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    #[error("{}: {source}", path.display())]
    Io { path: PathBuf, source: io::Error },
    #[error(transparent)]
    Snapshot(#[from] SnapshotFileError),
    #[error(
        "{} is not empty, there is {found}: a snapshot is restored into a directory of its own, choose another with \
         --data-dir", path.display()
    )]
    NotEmpty { path: PathBuf, found: String },
    #[error("{}: {reason}", path.display())]
    TooOld { path: PathBuf, reason: String },
    #[error("{} cannot be read ({reason}): restore it, or remove it", path.display())]
    Names { path: PathBuf, reason: String },
}

fn io_error(path: &Path) -> impl Fn(io::Error) -> BackupError {
    let path = path.to_owned();
    move |source| BackupError::Io {
        path: path.clone(),
        source,
    }
}

/// Default names of a restored cluster and its first machine; flags of `sampan up` override them.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Names {
    pub name: Option<String>,
    pub cluster_name: Option<String>,
}

/// Summary of a snapshot file.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Contents {
    /// Id of the cluster, and the name that the id contains.
    pub cluster: String,
    pub cluster_name: String,
    pub revision: u64,
    /// Index of the last log entry included.
    pub index: u64,
    pub term: u64,
    pub voters: Vec<u64>,
    pub members: Vec<Peer>,
    /// Number of objects by resource.
    pub objects: BTreeMap<String, u64>,
    pub blobs: u64,
    pub blob_bytes: u64,
    /// Size of the file.
    pub bytes: u64,
}

/// Result of a restore.
#[derive(Clone, Debug, PartialEq)]
pub struct Restored {
    /// Id of the new cluster, and its name.
    pub cluster: String,
    pub cluster_name: String,
    /// Summary of the restored snapshot.
    pub contents: Contents,
}

/// Returns a unique id for a new cluster.
pub(crate) fn new_cluster(name: &str) -> String {
    format!("{name}-{:032x}", rand::random::<u128>())
}

/// Returns the name that a cluster's id contains.
fn name_in(cluster: &str) -> &str {
    match cluster.rsplit_once('-') {
        Some((name, id)) if id.len() == 32 && id.bytes().all(|byte| byte.is_ascii_hexdigit()) => name,
        _ => cluster,
    }
}

/// Reads a whole snapshot file and summarises it.
///
/// # Errors
/// If it cannot be read, is cut short, or was changed.
pub fn inspect(path: &Path) -> Result<Contents, BackupError> {
    let (store, header, bytes) = read_snapshot_file(path)?;
    Ok(contents(&store, header, bytes))
}

fn contents(store: &Store, header: Header, bytes: u64) -> Contents {
    let state = store.snapshot();
    let mut objects = BTreeMap::new();
    for (key, _) in state.list(&Selection::of("*")) {
        *objects.entry(key.resource.to_string()).or_default() += 1;
    }
    let blobs = state.blobs().filter_map(|digest| state.blob(digest));
    Contents {
        cluster_name: name_in(&header.cluster).to_owned(),
        cluster: header.cluster,
        revision: header.revision,
        index: header.index,
        term: header.term,
        voters: header.members.map(|members| members.voters).unwrap_or_default(),
        members: members(&state),
        objects,
        blobs: state.blobs().count() as u64,
        blob_bytes: blobs.map(|blob| blob.len() as u64).sum(),
        bytes,
    }
}

/// Returns whether an object is restored: Member objects are of the old servers, and tokens name the old authority.
fn stays(key: &Key, _: &Object) -> bool {
    *key.resource != *peers::RESOURCE && *key.resource != *token::RESOURCE
}

/// Makes an empty data directory that of a new cluster with the state of a snapshot.
///
/// # Errors
/// As [`inspect`], or if the directory is not empty or cannot be written; nothing is left in it then.
pub fn restore(path: &Path, data: &Path, names: Names) -> Result<Restored, BackupError> {
    check_empty(data)?;
    let (store, header, bytes) = read_snapshot_file(path)?;
    Build::this()
        .check(&store.snapshot())
        .map_err(|error| BackupError::TooOld {
            path: path.to_owned(),
            reason: error.message,
        })?;
    let contents = contents(&store, header, bytes);
    let cluster_name = names.cluster_name.unwrap_or_else(|| contents.cluster_name.clone());
    let cluster = new_cluster(&cluster_name);
    let (mut store, mut header) = restore_as_new_cluster(store, &cluster, FIRST_MEMBER, stays);
    // The file knows nothing of later repairs, or of its earlier restores.
    skip_used_revisions(&mut store, &mut header, clock::now_as_revision());
    let names = Names {
        cluster_name: Some(cluster_name.clone()),
        name: names.name,
    };
    let aside = data.join(ASIDE);
    let server = aside.join(SERVER);
    let write = || {
        private_dir(data)?;
        if aside.exists() {
            fs::remove_dir_all(&aside)?;
        }
        let checkpoints = server.join("snap");
        private_dir(&checkpoints)?;
        let keys = sampan_keys::DiskKeys::open(&server, None, true).map_err(std::io::Error::other)?;
        write_checkpoint(&checkpoints, &header, &store, keys.in_use())?;
        write_private(&server.join(NAMES), &serde_json::to_vec_pretty(&names)?)?;
        write_private(&server.join("cluster"), cluster.as_bytes())?;
        // The restore is complete; the rename publishes it atomically.
        fs::rename(&server, data.join(SERVER))?;
        fs::remove_dir(&aside)?;
        File::open(data)?.sync_all()
    };
    if let Err(error) = write() {
        let _ = fs::remove_dir_all(&aside);
        return Err(io_error(data)(error));
    }
    Ok(Restored {
        cluster,
        cluster_name,
        contents,
    })
}

fn check_empty(data: &Path) -> Result<(), BackupError> {
    let entries = match fs::read_dir(data) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(io_error(data)(error)),
    };
    for entry in entries {
        let name = entry.map_err(io_error(data))?.file_name();
        if name != ASIDE {
            return Err(BackupError::NotEmpty {
                path: data.to_owned(),
                found: name.to_string_lossy().into_owned(),
            });
        }
    }
    Ok(())
}

/// Returns the names that a restore stored in a data directory.
///
/// # Errors
/// I/O, or a file that cannot be read.
pub fn names(data: &Path) -> Result<Names, BackupError> {
    let path = data.join(SERVER).join(NAMES);
    let text = read_small(&path, MAX_NAMES).map_err(io_error(&path))?;
    let read = |text: String| serde_json::from_str(&text);
    text.map(read)
        .transpose()
        .map(Option::unwrap_or_default)
        .map_err(|error| {
            let reason = error.to_string();
            BackupError::Names { path, reason }
        })
}

#[cfg(test)]
#[path = "backup_tests.rs"]
mod tests;
