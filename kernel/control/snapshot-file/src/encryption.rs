//! The keys of snapshot files in the format of age (<https://age-encryption.org/v1>): recipients, identities and passphrases.
use crate::error::{BackupError, failed, invalid, io_error, read_text, unusable};
use age::{
    DecryptError, Decryptor, Encryptor, IdentityFile, pq, scrypt,
    secrecy::{ExposeSecret, SecretString},
    stream, x25519,
};
use sampan_atomic_file::Fsync;
use sampan_state::CheckpointError;
use std::{
    fmt,
    io::{self, BufRead, Read, Write},
    path::{Path, PathBuf},
    str::FromStr,
    sync::Arc,
};

/// The name of the file with the key that a server or a client has made for its snapshots.
pub const KEY_FILE: &str = "snapshot.key";

/// The work of scrypt as a power of two, and the most that is accepted. The library would derive both from this machine's pace,
/// and a slow machine could not open the backup of a fast one.
const WORK_FACTOR: u8 = 18;
const MAX_WORK_FACTOR: u8 = 22;

/// A public key with its text, or a passphrase without one.
#[derive(Clone)]
pub struct Recipient(Arc<dyn age::Recipient + Send + Sync>, String);

impl fmt::Debug for Recipient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Recipient")
    }
}

impl FromStr for Recipient {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let text = text.trim();
        #[allow(deprecated)] // The `age-keygen` of most distributions makes no other keys.
        let classic = x25519::Recipient::from_str(text).map(|key| Recipient(Arc::new(key), text.to_owned()));
        let key =
            classic.or_else(|_| pq::Recipient::from_str(text).map(|key| Recipient(Arc::new(key), text.to_owned())));
        key.map_err(
            |_| "expected a public key as `age-keygen` prints it (age1…); keys of SSH and of plugins are not supported",
        )
    }
}

impl Recipient {
    /// Reads a file with a public key in each line, and comments after `#`.
    pub fn read_all(path: &Path) -> Result<Vec<Self>, BackupError> {
        let mut all = Vec::new();
        for (number, line) in (1..).zip(read_text(path)?.lines().map(str::trim)) {
            if !line.is_empty() && !line.starts_with('#') {
                all.push(
                    line.parse()
                        .map_err(|why| invalid(path, format!("line {number}: {why}")))?,
                );
            }
        }
        if all.is_empty() {
            return Err(invalid(path, "it has no recipient"));
        }
        Ok(all)
    }

    /// Returns the public key for the first key in a file. A missing file is created, and is on the disk when this returns.
    #[allow(deprecated)] // The program `age` of most distributions reads no other keys.
    pub fn of_own_key(path: &Path) -> Result<Self, BackupError> {
        if !path.try_exists().map_err(io_error(path))? {
            let key = x25519::Identity::generate();
            let text = format!(
                "# public key: {}\n{}\n",
                key.to_public(),
                key.to_string().expose_secret()
            );
            create_unless_present(path, &text).map_err(io_error(path))?;
        }

        let text = read_text(path)?;
        let key = text
            .lines()
            .find_map(|line| x25519::Identity::from_str(line.trim()).ok());
        let key = key.ok_or_else(|| invalid(path, "it has no key: put your copy back, or move the file away"))?;
        Ok(Recipient(Arc::new(key.to_public()), key.to_public().to_string()))
    }

    /// Returns whether the key resists quantum computers. age encrypts no file to keys of both sorts.
    pub fn is_post_quantum(&self) -> bool {
        pq::Recipient::from_str(&self.1).is_ok()
    }

    pub fn of_passphrase_file(path: &Path) -> Result<Self, BackupError> {
        let mut recipient = scrypt::Recipient::new(read_passphrase(path)?);
        recipient.set_work_factor(WORK_FACTOR);
        Ok(Recipient(Arc::new(recipient), String::new()))
    }
}

/// Of two processes that create the file at once, the first wins.
fn create_unless_present(path: &Path, text: &str) -> io::Result<()> {
    let dir = path.with_file_name(".");
    if !dir.exists() {
        sampan_atomic_file::private_dir(path.parent().unwrap_or(&dir))?;
    }

    let mut file = sampan_atomic_file::create_in(&dir, ".key-")?;
    file.write_all(text.as_bytes())?;
    let created = sampan_atomic_file::commit_new(file, path, Fsync::FileAndDirectory);
    sampan_atomic_file::ignoring(io::ErrorKind::AlreadyExists, created.map(drop))
}

fn read_passphrase(path: &Path) -> Result<SecretString, BackupError> {
    let text = read_text(path)?;
    let line = text.trim_end_matches(['\r', '\n']);
    if line.trim().is_empty() || line.contains('\n') {
        return Err(invalid(path, "expected one line with the passphrase"));
    }
    Ok(line.to_owned().into())
}

/// How a snapshot is encrypted.
#[derive(Clone, Debug)]
pub struct Encryption {
    recipients: Vec<Recipient>,
    /// If true, the snapshot carries the cluster's keys.
    pub with_keys: bool,
}

impl Encryption {
    /// Without a recipient, each write fails.
    pub fn new(recipients: Vec<Recipient>, with_keys: bool) -> Self {
        Encryption { recipients, with_keys }
    }

    pub fn public_keys(&self) -> Vec<String> {
        self.recipients.iter().map(|recipient| recipient.1.clone()).collect()
    }

    /// Returns the public settings as text.
    pub fn settings(&self) -> String {
        format!("recipients={} keys={}", self.public_keys().join(","), self.with_keys)
    }

    pub(crate) fn encrypt<W: Write>(&self, out: W) -> io::Result<stream::StreamWriter<W>> {
        let recipients = self.recipients.iter().map(|one| &*one.0 as &dyn age::Recipient);
        let encryptor = Encryptor::with_recipients(recipients).map_err(|error| io::Error::other(error.to_string()))?;
        encryptor.wrap_output(out)
    }
}

/// The private keys and the passphrase with which snapshots are opened.
#[derive(Default)]
pub struct Identities {
    keys: Vec<Box<dyn age::Identity + Send + Sync>>,
    passphrase: Option<scrypt::Identity>,
    /// The user has named the files of the keys.
    are_named: bool,
}

impl Identities {
    /// Returns the keys in those of these files that can be read.
    pub fn found_in(key_files: impl IntoIterator<Item = PathBuf>) -> Self {
        let readable = key_files.into_iter().filter_map(|path| Self::read(&[path], None).ok());
        Identities {
            keys: readable.flat_map(|one| one.keys).collect(),
            ..Identities::default()
        }
    }

    pub fn read(key_files: &[PathBuf], passphrase_file: Option<&Path>) -> Result<Self, BackupError> {
        let mut all = Identities {
            are_named: true,
            ..Identities::default()
        };
        for path in key_files {
            let file = IdentityFile::from_buffer(read_text(path)?.as_bytes()).ok();
            let keys = file.and_then(|file| file.into_identities().ok()).unwrap_or_default();
            if keys.is_empty() {
                return Err(invalid(
                    path,
                    "expected private keys as `age-keygen` writes them (AGE-SECRET-KEY-…)",
                ));
            }
            all.keys.extend(keys);
        }
        if let Some(path) = passphrase_file {
            let identity = all.passphrase.insert(scrypt::Identity::new(read_passphrase(path)?));
            identity.set_max_work_factor(MAX_WORK_FACTOR);
        }
        Ok(all)
    }

    pub(crate) fn decrypt(&self, path: &Path, input: impl BufRead) -> Result<Vec<u8>, BackupError> {
        let mut content = Vec::new();
        match self.reader(path, input)?.read_to_end(&mut content) {
            Ok(_) => Ok(content),
            // A chunk has no stored length, so a part of one fails its authentication as a changed one does.
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                let reason = "the key is right, but the content is cut short or was changed";
                Err(unusable(path)(CheckpointError::Damaged(reason.to_owned())))
            }
            Err(error) => Err(failed(path)(error)),
        }
    }

    fn reader<R: BufRead>(&self, path: &Path, input: R) -> Result<stream::StreamReader<R>, BackupError> {
        let damaged = |error: DecryptError| match error {
            DecryptError::Io(error) => failed(path)(error),
            error => unusable(path)(CheckpointError::Damaged(error.to_string())),
        };
        let decryptor = Decryptor::new_buffered(input).map_err(damaged)?;
        let has_passphrase = decryptor.is_scrypt();
        let keys: Vec<&dyn age::Identity> = match &self.passphrase {
            Some(passphrase) if has_passphrase => vec![passphrase],
            None if has_passphrase => return Err(BackupError::NoPassphrase(path.to_owned())),
            _ if self.keys.is_empty() => return Err(BackupError::NoIdentity(path.to_owned())),
            _ => self.keys.iter().map(|key| &**key as &dyn age::Identity).collect(),
        };
        decryptor.decrypt(keys.into_iter()).map_err(|error| match error {
            DecryptError::DecryptionFailed | DecryptError::NoMatchingKeys if has_passphrase => {
                BackupError::WrongPassphrase(path.to_owned())
            }
            DecryptError::NoMatchingKeys if self.are_named => BackupError::WrongIdentity(path.to_owned()),
            DecryptError::NoMatchingKeys => BackupError::NoIdentity(path.to_owned()),
            error => damaged(error),
        })
    }
}
