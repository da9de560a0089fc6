//! The files with the cluster's private keys. The key of a server's log and checkpoints encrypts them, too.
//!
//! Each file is plain or encrypted as a whole, and says which, so a crash may leave any mixture.
use sampan_atomic_file::ignoring;
use sampan_replica::{EncryptionKeys, KeyId, encryption::HEADER_BYTES};
use sampan_tls::files::write_private;
use std::{
    fs::File,
    io::{self, Read},
    path::{Path, PathBuf},
    sync::Arc,
};

/// The feature level from which the files are encrypted. Below it a server may go back to a build that reads only plain ones.
pub const ENCRYPTED_LEVEL: u32 = 14;

/// A JSON object with the keys that all servers share, in base64, by their ids.
pub const SHARED_KEYS_FILE: &str = "keys.json";

pub(super) const NAMES: [&str; 3] = ["ca.key", "authority.json", SHARED_KEYS_FILE];

const MAGIC: &[u8; 8] = b"SAMPKEY1";
const MAX_FILE: u64 = 16 << 20;

/// The files in one server's directory. Clones share their state.
#[derive(Clone, Default)]
pub struct KeyFiles {
    dir: PathBuf,
    keys: EncryptionKeys,
    /// If this is true, `write` encrypts. A write holds the lock, so that it cannot use a key that a rotation has erased.
    encrypts: Arc<parking_lot::Mutex<bool>>,
}

impl KeyFiles {
    /// Once one of the files is encrypted, all new ones are.
    pub fn new(dir: &Path, keys: EncryptionKeys) -> Self {
        let encrypts = NAMES.iter().any(|name| KeyId::of_file(&dir.join(name)).is_some());
        KeyFiles {
            dir: dir.to_owned(),
            keys,
            encrypts: Arc::new(encrypts.into()),
        }
    }

    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Returns the text of a file; `None` if it does not exist.
    ///
    /// # Errors
    /// I/O, or a missing key. Of the kind `InvalidData` if the file is damaged.
    pub fn read(&self, name: &str) -> io::Result<Option<String>> {
        let mut bytes = Vec::new();
        match File::open(self.dir.join(name)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            file => file?.take(MAX_FILE).read_to_end(&mut bytes)?,
        };

        let damaged = || io::Error::new(io::ErrorKind::InvalidData, "it is damaged");
        if bytes.starts_with(MAGIC) {
            let cipher = self.keys.open(&bytes)?.ok_or_else(damaged)?;
            bytes = cipher.open(0, &mut bytes[HEADER_BYTES..]).ok_or_else(damaged)?.to_vec();
        }
        String::from_utf8(bytes).map(Some).map_err(|_| damaged())
    }

    /// Replaces a file.
    ///
    /// # Errors
    /// I/O. The earlier file remains then.
    pub fn write(&self, name: &str, text: &str) -> io::Result<()> {
        let encrypts = self.encrypts.lock();
        self.store(name, text, *encrypts)
    }

    pub(crate) fn remove(&self, name: &str) -> io::Result<()> {
        let _writing = self.encrypts.lock();
        sampan_atomic_file::remove(&self.dir.join(name))
    }

    fn store(&self, name: &str, text: &str, encrypts: bool) -> io::Result<()> {
        let path = self.dir.join(name);
        let Some((mut bytes, cipher)) = self.keys.create(MAGIC)?.filter(|_| encrypts) else {
            return write_private(&path, text.as_bytes());
        };

        bytes.extend_from_slice(text.as_bytes());
        cipher.seal(0, &mut bytes, HEADER_BYTES)?;
        write_private(&path, &bytes)
    }

    /// Encrypts the files that are written from now on.
    pub fn begin_encryption(&self) {
        *self.encrypts.lock() = true;
    }

    /// Brings all files under the current key, once the encryption has begun.
    pub(super) fn rewrite(&self) -> io::Result<()> {
        let encrypts = self.encrypts.lock();
        for name in NAMES.into_iter().filter(|_| *encrypts) {
            let path = self.dir.join(name);
            if KeyId::of_file(&path) == self.keys.current() {
                continue;
            }

            match self.read(name)? {
                Some(text) => self.store(name, &text, true)?,
                // A killed process may have left a plain one.
                None => ignoring(
                    io::ErrorKind::NotFound,
                    std::fs::remove_file(path.with_added_extension("tmp")),
                )?,
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        keys::{DiskKeys, KeyError},
        pki::Authority,
    };
    use sampan_replica::{CHECKPOINTS, LOG};
    use std::fs;

    #[test]
    fn the_authority_opens_after_a_crash_at_each_step_and_never_without_the_key() {
        let [dir, other_disk] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let (dir, key_file) = (dir.path(), other_disk.path().join("key"));
        for part in [CHECKPOINTS, LOG] {
            fs::create_dir(dir.join(part)).unwrap();
        }
        let start = || DiskKeys::open(dir, Some(&key_file), true);
        let key_pem = || Authority::open_in(start().unwrap().files(), "lab").unwrap().key_pem();
        let is_plain = |name: &str| fs::read(dir.join(name)).unwrap().is_ascii();
        let first = key_pem();
        start().unwrap().files().write(SHARED_KEYS_FILE, "{}").unwrap();

        assert!(start().unwrap().complete(false).unwrap());
        assert!(is_plain("ca.key"), "an earlier build can still start");

        // The server is killed after the first file.
        let disk = start().unwrap();
        disk.files().begin_encryption();
        disk.files().write(SHARED_KEYS_FILE, "{}").unwrap();
        assert_eq!(key_pem(), first);
        start().unwrap().complete(false).unwrap();
        assert!(!is_plain("ca.key") && !is_plain(SHARED_KEYS_FILE));

        // It is killed at the beginning of a rotation.
        start().unwrap().begin_new_key().unwrap();
        assert_eq!(key_pem(), first);
        start().unwrap().complete(false).unwrap();
        assert_eq!(fs::read_to_string(&key_file).unwrap().lines().count(), 2);
        assert_eq!(key_pem(), first);

        let error = Authority::open(dir, "lab").err().unwrap().to_string();
        assert!(error.contains("which is missing"), "{error}");
        fs::remove_file(&key_file).unwrap();
        assert!(matches!(start(), Err(KeyError::Missing { .. })));
    }
}
