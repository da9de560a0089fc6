//! Errors of a server's start.
use sampan_api::ApiError;
use sampan_auth::pki::PkiError;
use sampan_replica::{Lock, OpenError, ReplicaConfig, peers::Peer};
use sampan_tls::CredentialsError;
use std::{
    fmt, io,
    net::SocketAddr,
    path::{Path, PathBuf},
};

/// A repair from the other servers. It holds the directory's lock, so its attempts need not read the damaged files again.
pub struct PendingRepair {
    pub(crate) own: ReplicaConfig,
    pub(crate) lock: Lock,
    pub(crate) others: Vec<Peer>,
    pub(crate) damage: String,
}

impl fmt::Debug for PendingRepair {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        to.debug_struct("PendingRepair")
            .field("own", &self.own)
            .finish_non_exhaustive()
    }
}

/// The cause, and how to resolve it.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("{} cannot be written ({source}): give this user write access, or choose another --data-dir", path.display())]
    NotWritable { path: PathBuf, source: io::Error },
    #[error("{} cannot be written ({source}): give this user write access, or choose another --snapshot-dir", path.display())]
    SnapshotDir { path: PathBuf, source: io::Error },
    /// The directory is locked by another process, or its files cannot be read.
    #[error(transparent)]
    Replica(OpenError),
    #[error(
        "{damage}. Nothing was changed. `sampan up --repair` continues with all records before the damage \
         (log entries lost: {}), and keeps the old files. Or restore a snapshot, if one is newer than those records",
        lost_entries.map_or("unknown".to_owned(), |count| count.to_string())
    )]
    Damaged { damage: String, lost_entries: Option<u64> },
    #[error("{damage}, and no earlier state is intact: restore a snapshot (`sampan snapshot restore`)")]
    Destroyed { damage: String },
    /// The directory stays locked until this error is dropped.
    #[error(
        "{damage}. This server repairs itself once the others have a majority without it ({failures}). If they cannot have \
         one, go on with the server that is furthest: the records here are intact up to entry {intact}. If `sampan status` \
         shows another server's APPLIED as at least that, run `sampan up --force-new-cluster` there, and join again here \
         with --rejoin. Otherwise run `sampan up --force-new-cluster --repair` here, and let the others join again"
    )]
    RepairWaits {
        damage: String,
        failures: String,
        intact: u64,
        repair: Box<PendingRepair>,
    },
    #[error(
        "{} is damaged, so this server does not know its id: run `sampan member remove` for it and join again with --rejoin. \
         On the only server, write its id from members.json into the file",
        .0.display()
    )]
    UnreadableId(PathBuf),
    #[error("{damage}, and this server was removed from its cluster: join again with --rejoin")]
    DamagedAndRemoved { damage: String },
    #[error(
        "{} has lost this server's state: mount its disk, or run `sampan member remove` for it and join again with --rejoin",
        .0.display()
    )]
    Emptied(PathBuf),
    #[error(
        "{} is missing: copy it from another server or a backup. The only server of a cluster creates a new authority if \
         ca.crt and ca.key are both missing; all contexts and nodes must then be created anew",
        .0.display()
    )]
    NoAuthority(PathBuf),
    #[error(
        "the state is that of cluster {cluster}, but the file that names the cluster was lost or changed. On the server that \
         created the cluster, write this id into {}. On another, restore enrolled.json, or run `sampan member remove` for it \
         and join again with --rejoin",
        path.display()
    )]
    OtherCluster { path: PathBuf, cluster: String },
    #[error("the address {0} is in use by another process: stop it, or choose another address with --listen")]
    AddressInUse(SocketAddr),
    #[error("cannot listen on {address}: {source}")]
    Listen { address: SocketAddr, source: io::Error },
    #[error(transparent)]
    Pki(#[from] PkiError),
    #[error(transparent)]
    Keys(#[from] sampan_auth::keys::KeyError),
    #[error("the audit log {} cannot be written ({source}): choose another --audit-log", path.display())]
    AuditLog { path: PathBuf, source: io::Error },
    #[error("this machine cannot run the plugins' engine: {0}")]
    Engine(String),
    #[error("the cluster's first objects cannot be written: {0}")]
    Bootstrap(ApiError),
    #[error("{0}")]
    TooOld(String),
    /// The cluster has other ranges than requested.
    #[error("{0}")]
    Ranges(sampan_state::ranges::RangesMismatch),
    #[error(transparent)]
    Tls(#[from] CredentialsError),
}

impl StartError {
    /// Describes a failure to use a file or a directory of the server.
    pub(crate) fn io(path: &Path, source: io::Error) -> Self {
        let path = path.to_owned();
        if cannot_write(&source) {
            StartError::NotWritable { path, source }
        } else {
            PkiError::Io { path, source }.into()
        }
    }
}

impl From<OpenError> for StartError {
    fn from(error: OpenError) -> Self {
        match error {
            OpenError::Io { path, source } if cannot_write(&source) => StartError::NotWritable { path, source },
            other => StartError::Replica(other),
        }
    }
}

/// Returns whether this user has no write access.
pub fn cannot_write(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem | io::ErrorKind::NotADirectory
    )
}
