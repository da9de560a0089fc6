//! Encryption of the log's segments and of checkpoints, with AES-256-GCM. The caller provides the keys.
//!
//! An encrypted file begins with a magic (8 bytes), the id of its key (8), a salt (28) and the CRC-32 of id and salt (4), which
//! tells damage from a wrong key. HKDF-SHA256 derives a key for each file from the salt, so random nonces do not repeat.
use parking_lot::RwLock;
use ring::{
    aead::{AES_256_GCM, Aad, LessSafeKey, MAX_TAG_LEN, NONCE_LEN, Nonce, UnboundKey},
    hkdf::{HKDF_SHA256, Salt},
    hmac,
};
use std::{fmt, fs::File, io, os::unix::fs::FileExt, path::Path, sync::Arc};

pub const HEADER_BYTES: usize = 48;

/// Bytes that follow each ciphertext: the tag and the nonce.
pub const OVERHEAD: usize = MAX_TAG_LEN + NONCE_LEN;

/// The public name of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyId([u8; 8]);

impl KeyId {
    pub fn of(secret: &[u8]) -> Self {
        let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret), b"sampan key id");
        KeyId(std::array::from_fn(|at| tag.as_ref()[at]))
    }

    /// Returns the key of a file; `None` if it is plain, or its header cannot be read.
    pub fn of_file(path: &Path) -> Option<Self> {
        let mut header = [0; HEADER_BYTES];
        File::open(path).ok()?.read_exact_at(&mut header, 0).ok()?;
        parse(&header).map(|(id, _)| id)
    }
}

impl fmt::Display for KeyId {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(to, "{:016x}", u64::from_be_bytes(self.0))
    }
}

/// Returns the key's id and the salt from the beginning of a file.
fn parse(file: &[u8]) -> Option<(KeyId, &[u8])> {
    let (checked, crc) = file.get(8..HEADER_BYTES)?.split_last_chunk()?;
    let (id, salt) = checked.split_first_chunk()?;
    (crc32fast::hash(checked) == u32::from_le_bytes(*crc)).then_some((KeyId(*id), salt))
}

struct Key {
    id: KeyId,
    secret: Vec<u8>,
}

/// The keys of a replica's files. Without any, new files are plain. Clones share their keys.
#[derive(Clone, Default)]
pub struct EncryptionKeys(Arc<RwLock<Vec<Key>>>);

impl fmt::Debug for EncryptionKeys {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.current().fmt(to)
    }
}

impl EncryptionKeys {
    /// Adds a key, which encrypts all files that are begun from now on.
    pub fn push(&self, secret: &[u8]) {
        let id = KeyId::of(secret);
        let secret = secret.to_vec();
        self.0.write().push(Key { id, secret });
    }

    /// Returns the key of new files.
    pub fn current(&self) -> Option<KeyId> {
        self.0.read().last().map(|key| key.id)
    }

    /// Returns the header and the cipher of a new file; `None` without a key.
    ///
    /// # Errors
    /// If the cipher refuses the key.
    pub fn create(&self, magic: &[u8; 8]) -> io::Result<Option<(Vec<u8>, Cipher)>> {
        let Some(id) = self.current() else { return Ok(None) };
        let mut header = [&magic[..], &id.0, &rand::random::<[u8; 28]>()].concat();
        header.extend(crc32fast::hash(&header[8..]).to_le_bytes());
        Ok(self.open(&header)?.map(|cipher| (header, cipher)))
    }

    /// Returns the cipher of a file that begins with these bytes; `None` if they are no intact header.
    ///
    /// # Errors
    /// If its key is missing. The error has no `errno`, so it never counts as damage.
    pub fn open(&self, file: &[u8]) -> io::Result<Option<Cipher>> {
        let Some((id, salt)) = parse(file) else { return Ok(None) };
        let missing = || io::Error::other(format!("it is encrypted with the key {id}, which is missing"));
        let keys = self.0.read();
        let key = keys.iter().find(|key| key.id == id).ok_or_else(missing)?;
        let extracted = Salt::new(HKDF_SHA256, salt).extract(&key.secret);
        let derived = extracted.expand(&[b"sampan file key"], &AES_256_GCM).map_err(failed)?;
        let key = LessSafeKey::new(UnboundKey::from(derived));
        Ok(Some(Cipher { id, key }))
    }
}

fn failed(_: ring::error::Unspecified) -> io::Error {
    io::Error::other("the cipher has refused its input")
}

/// Encrypts the parts of one file. Each is bound to its number, so they cannot change places.
pub struct Cipher {
    pub id: KeyId,
    key: LessSafeKey,
}

impl Cipher {
    /// Encrypts `bytes[from..]` in place, and appends tag and nonce.
    pub fn seal(&self, number: u64, bytes: &mut Vec<u8>, from: usize) -> io::Result<()> {
        // The number is no nonce: that of a torn record is used again.
        let mut nonce: [u8; NONCE_LEN] = rand::random();
        // The log takes a record that ends with a zero for a torn one.
        nonce[NONCE_LEN - 1] |= 0x81;
        let unique = Nonce::assume_unique_for_key(nonce);
        let number = Aad::from(number.to_le_bytes());
        let tag = self.key.seal_in_place_separate_tag(unique, number, &mut bytes[from..]);
        bytes.extend_from_slice(tag.map_err(failed)?.as_ref());
        bytes.extend_from_slice(&nonce);
        Ok(())
    }

    /// Decrypts in place; `None` if the bytes have changed.
    pub fn open<'a>(&self, number: u64, bytes: &'a mut [u8]) -> Option<&'a [u8]> {
        let (sealed, nonce) = bytes.split_last_chunk_mut()?;
        let nonce = Nonce::assume_unique_for_key(*nonce);
        let number = Aad::from(number.to_le_bytes());
        self.key.open_in_place(nonce, number, sealed).ok().map(|plain| &*plain)
    }
}
