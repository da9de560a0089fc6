//! The Raft id of this server: the one from its join, or from its last repair. Under a wrong id it would count as removed, so
//! the list of members has a second copy.
use crate::StartError;
use sampan_replica::{Lock, peers::Peer};
use sampan_tls::files::{read_small, write_private};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::{io, path::Path};

/// The file with the Raft id from the last repair.
pub const FILE: &str = "member-id";
/// The file with the members, for a start at which the state cannot tell them.
pub const MEMBERS: &str = "members.json";
const MAX_FILE: u64 = 1 << 20;

/// An entry of the list of members.
#[derive(Serialize, Deserialize)]
pub struct Listed {
    #[serde(flatten)]
    peer: Peer,
    /// The id again, in this server's entry. Damage makes the two differ.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    own: Option<u64>,
}

pub fn read<T: DeserializeOwned>(path: &Path) -> io::Result<Option<T>> {
    let parse = |text: String| serde_json::from_str(&text).map_err(io::Error::from);
    read_small(path, MAX_FILE)?.map(parse).transpose()
}

pub fn read_id(path: &Path) -> Result<Option<u64>, StartError> {
    match read(path) {
        Err(error) if matches!(error.kind(), io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof) => {
            Err(StartError::UnreadableId(path.to_owned()))
        }
        found => found.map_err(|source| StartError::io(path, source)),
    }
}

/// Returns the list of members, with the entry of the id `own` marked.
pub fn list(members: &[Peer], own: u64) -> Vec<Listed> {
    let listed = |peer: &Peer| Listed {
        peer: peer.clone(),
        own: Some(own).filter(|own| *own == peer.id),
    };
    members.iter().map(listed).collect()
}

/// Returns the id, and restores its file if that is lost or damaged. `first` is the id before any repair.
pub fn load(dir: &Path, first: u64) -> Result<u64, StartError> {
    let path = dir.join(FILE);
    let found = read_id(&path).map(|id| id.unwrap_or(first));
    let members: Vec<Listed> = read(&dir.join(MEMBERS)).ok().flatten().unwrap_or_default();
    let is_intact = match &found {
        Ok(id) => members.iter().any(|member| member.peer.id == *id),
        Err(error) => !matches!(error, StartError::UnreadableId(_)),
    };
    let copy = members
        .iter()
        .find_map(|member| member.own.filter(|own| *own == member.peer.id));
    let Some(id) = copy.filter(|_| !is_intact) else {
        return found;
    };
    let _lock = Lock::take(dir)?;
    write_private(&path, id.to_string().as_bytes()).map_err(|source| StartError::io(&path, source))?;
    tracing::warn!(path = %path.display(), "this server's id was missing or damaged, and is taken from {MEMBERS}");
    Ok(id)
}
