//! The Raft id of this server: the one from its join, or from its last repair. Under a wrong id it would count as removed, so
//! the list of members has a second copy.
use super::repair::{MEMBERS, read, read_id};
use crate::StartError;
use sampan_replica::{Lock, peers::Peer};
use sampan_tls::files::write_private;
use serde::{Deserialize, Serialize};
use std::path::Path;

/// The file with the Raft id from the last repair.
pub const FILE: &str = "member-id";

/// An entry of the list of members.
#[derive(Serialize, Deserialize)]
pub struct Listed {
    #[serde(flatten)]
    peer: Peer,
    /// The id again, in this server's entry. Damage makes the two differ.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    own: Option<u64>,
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
