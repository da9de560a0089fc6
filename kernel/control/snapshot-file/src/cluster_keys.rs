//! The keys that all servers of a cluster share, as the files of a server's directory. Their holder is the cluster's authority.
use crate::error::{BackupError, io_error};
use sampan_state::CheckpointError;
use sampan_tls::files::write_private;
use std::{collections::BTreeMap, io, path::Path};

const REQUIRED: [&str; 2] = ["ca.crt", "ca.key"];
const OPTIONAL: [&str; 3] = ["authority.json", "generation", "keys.json"];

/// The text of each file, by its name.
pub struct ClusterKeys(BTreeMap<String, String>);

impl ClusterKeys {
    /// Reads the keys in a server's directory through `read`, which decrypts a file. Take the state first: a key is on disk before the state uses it.
    pub fn read(server: &Path, read: impl Fn(&str) -> io::Result<Option<String>>) -> Result<Self, BackupError> {
        let mut files = BTreeMap::new();
        // `authority.json` comes first: while a rotation replaces the required files, it overrides them.
        for name in OPTIONAL.into_iter().chain(REQUIRED) {
            let path = server.join(name);
            match read(name).map_err(io_error(&path))? {
                Some(text) => drop(files.insert(name.to_owned(), text)),
                None if REQUIRED.contains(&name) => return Err(io_error(&path)(io::ErrorKind::NotFound.into())),
                None => {}
            }
        }
        Ok(ClusterKeys(files))
    }

    pub fn encode(&self) -> Vec<u8> {
        serde_json::json!(self.0).to_string().into_bytes()
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, CheckpointError> {
        let files = serde_json::from_slice::<BTreeMap<String, String>>(bytes).unwrap_or_default();
        if !REQUIRED.iter().all(|name| files.contains_key(*name)) {
            return Err(CheckpointError::Damaged("its keys cannot be read".to_owned()));
        }
        // The names become paths.
        let is_known = |name: &String| REQUIRED.iter().chain(&OPTIONAL).any(|known| known == name);
        if !files.keys().all(is_known) {
            return Err(CheckpointError::Newer);
        }
        Ok(ClusterKeys(files))
    }

    pub fn write(&self, server: &Path) -> io::Result<()> {
        let mut files = self.0.iter();
        files.try_for_each(|(name, text)| write_private(&server.join(name), text.as_bytes()))
    }
}
