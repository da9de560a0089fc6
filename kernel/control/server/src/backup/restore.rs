//! Restores a cluster from a snapshot file.
//!
//! The cluster gets a new id and one member, so its server and those of the old cluster refuse each other's Raft messages. It
//! keeps its authority if the file has the keys.
//!
//! Keeps the invariant S18 of `docs/internals/backup.md`.
use sampan_api::{kinds::JOIN_TOKENS, pod_model::well_known::MAINTENANCES};
use sampan_atomic_file::ignoring;
use sampan_auth::revocation;
use sampan_replica::{CHECKPOINTS, ReplicaConfig, clock, peers, write_encoded_checkpoint};
use sampan_snapshot_file::{
    KEY_FILE, SnapshotFile,
    error::{BackupError, invalid, io_error},
};
use sampan_state::{eraftpb::ConfState, features, genesis, skip_used_revisions};
use sampan_tls::{
    Revocation,
    files::{private_dir, read_small, write_private},
};
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeSet,
    fs, io,
    path::{Path, PathBuf},
};

/// A restore writes here until it is complete; leftovers of an interrupted one may be deleted.
pub(super) const ASIDE: &str = ".restoring";

/// The server's directory in a data directory.
pub(super) const SERVER: &str = "server";

/// The file with the last known revocations, in a server's data directory and in a node's own directory.
pub const REVOCATIONS_FILE: &str = "revocations.json";

const NAMES: &str = "names.json";
const MAX_NAMES: u64 = 64 << 10;

/// Default names of a restored cluster and its first machine; flags of `sampan up` override them.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Names {
    pub name: Option<String>,
    pub cluster_name: Option<String>,
}

/// Returns a unique id for a new cluster.
pub fn new_cluster(name: &str) -> String {
    format!("{name}-{:032x}", rand::random::<u128>())
}

/// Returns whether a resource is restored: Member objects are of the old servers, and tokens may have been used or revoked since.
/// A Maintenance would run its command again.
fn stays(resource: &str) -> bool {
    ![peers::RESOURCE, JOIN_TOKENS, MAINTENANCES].contains(&resource)
}

/// A restore that is written, and takes effect with [`Restore::commit`]. Dropping it before that removes its files.
#[derive(Debug)]
pub struct Restore {
    /// Id of the new cluster, and its name.
    pub cluster: String,
    pub cluster_name: String,
    /// The revocations that this machine has stored. They stay in force.
    pub revocations: Vec<Revocation>,
    data: PathBuf,
}

impl Restore {
    /// Writes the files of a server with the state and the keys of a snapshot.
    ///
    /// # Errors
    /// If this build is too old for the snapshot, or the data directory is not free or cannot be written.
    pub fn prepare(file: SnapshotFile, data: &Path, mut names: Names) -> Result<Self, BackupError> {
        check_free(data, file.keys.is_some())?;
        let needed = file.contents.level;
        let own = u64::from(features::LEVEL);
        if needed > own {
            let reason = format!("it has the feature level {needed}, and this build {own}: install a newer sampan");
            return Err(invalid(&file.path, reason));
        }
        let cluster_name = names
            .cluster_name
            .get_or_insert_with(|| file.contents.cluster_name.clone());
        let restore = Restore {
            cluster: new_cluster(cluster_name),
            cluster_name: cluster_name.clone(),
            // A new authority accepts no earlier certificate anyway.
            revocations: if file.keys.is_some() {
                stored_revocations(data)?
            } else {
                Vec::new()
            },
            data: data.to_owned(),
        };
        restore.write(file, &names).map_err(io_error(data))?;
        Ok(restore)
    }

    /// The data directory that has the server's files until the commit.
    pub fn aside(&self) -> PathBuf {
        self.data.join(ASIDE)
    }

    fn write(&self, mut file: SnapshotFile, names: &Names) -> io::Result<()> {
        let server = self.aside().join(SERVER);
        let member = ReplicaConfig::first_member(&server, &self.cluster).member;
        let members = ConfState {
            voters: vec![member],
            ..ConfState::default()
        };
        let (mut empty, mut header) = genesis(&self.cluster, members);
        // The file knows nothing of later repairs, or of its earlier restores.
        let used = file.contents.revision.max(clock::now_as_revision());
        skip_used_revisions(&mut empty, &mut header, used);
        ignoring(io::ErrorKind::NotFound, fs::remove_dir_all(self.aside()))?;
        let checkpoints = server.join(CHECKPOINTS);
        private_dir(&checkpoints)?;
        let disk_keys = sampan_auth::keys::DiskKeys::open(&server, None, true).map_err(io::Error::other)?;
        let chunks = file.copy(&header, stays).map_err(io::Error::other)?;
        let chunks = chunks.map(|chunk| chunk.map_err(io::Error::other));
        write_encoded_checkpoint(&checkpoints, header.index, chunks, disk_keys.in_use())?;
        if let Some(keys) = &file.keys {
            keys.write(&server)?;
            revocation::keep_for_first_start(&server, &self.revocations)?;
        }
        write_private(&server.join(NAMES), &serde_json::to_vec_pretty(names)?)?;
        write_private(&server.join("cluster"), self.cluster.as_bytes())
    }

    /// Moves the server's files into place, with one rename.
    pub fn commit(&self) -> Result<(), BackupError> {
        let server = self.data.join(SERVER);
        sampan_atomic_file::rename(&self.aside().join(SERVER), &server).map_err(io_error(&server))
    }
}

impl Drop for Restore {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(self.aside());
    }
}

/// Returns the revocations that the machine's server and node have stored.
fn stored_revocations(data: &Path) -> Result<Vec<Revocation>, BackupError> {
    let mut all = BTreeSet::new();
    for path in [data.to_owned(), data.join("node")].map(|dir| dir.join(REVOCATIONS_FILE)) {
        let unreadable = |error| {
            let step = "remove it, and repeat the revocations that are newer than the snapshot";
            invalid(&path, format!("it cannot be read ({error}): {step}"))
        };
        all.extend(revocation::read_stored(&path).map_err(unreadable)?);
    }
    Ok(Vec::from_iter(all))
}

/// Checks that the directory is empty, but for backups. With the keys the machine's pods can run on, so only an earlier membership is in the way.
fn check_free(data: &Path, has_keys: bool) -> Result<(), BackupError> {
    let entries = match fs::read_dir(data) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(io_error(data)(error)),
    };
    for entry in entries {
        let found = entry
            .map_err(io_error(data))?
            .file_name()
            .to_string_lossy()
            .into_owned();
        let may_stay = match found.as_str() {
            ASIDE | KEY_FILE | REVOCATIONS_FILE | super::schedule::DIRECTORY => true,
            SERVER => fs::read_dir(data.join(SERVER)).is_ok_and(|mut files| files.next().is_none()),
            "enrolled.json" => false,
            _ => has_keys,
        };
        if !may_stay {
            let path = data.to_owned();
            return Err(BackupError::NotEmpty { path, found });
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
        .map_err(|error| invalid(&path, format!("it cannot be read ({error}): restore it, or remove it")))
}
