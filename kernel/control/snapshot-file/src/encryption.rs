//! The keys of snapshot files in the format of age (<https://age-encryption.org/v1>): recipients, identities and passphrases.
use crate::error::{BackupError, failed, invalid, read_text, unusable};
use age::{DecryptError, Decryptor, Encryptor, IdentityFile, pq, scrypt, secrecy::SecretString, stream, x25519};
use sampan_state::CheckpointError;
use std::{
    fmt,
    io::{self, BufRead, Read, Write},
    path::{Path, PathBuf},
    str::FromStr,
    sync::Arc,
};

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

    pub fn of_passphrase_file(path: &Path) -> Result<Self, BackupError> {
        let mut recipient = scrypt::Recipient::new(read_passphrase(path)?);
        recipient.set_work_factor(WORK_FACTOR);
        Ok(Recipient(Arc::new(recipient), String::new()))
    }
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
    /// Returns `None` without a recipient.
    pub fn new(recipients: Vec<Recipient>, with_keys: bool) -> Option<Self> {
        (!recipients.is_empty()).then_some(Encryption { recipients, with_keys })
    }

    /// Returns the public settings as text.
    pub fn settings(&self) -> String {
        let recipients = Vec::from_iter(self.recipients.iter().map(|recipient| recipient.1.as_str()));
        format!("recipients={} keys={}", recipients.join(","), self.with_keys)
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
}

impl Identities {
    pub fn read(key_files: &[PathBuf], passphrase_file: Option<&Path>) -> Result<Self, BackupError> {
        let mut all = Identities::default();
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
            DecryptError::NoMatchingKeys => BackupError::WrongIdentity(path.to_owned()),
            error => damaged(error),
        })
    }
}
