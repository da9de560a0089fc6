//! The digest of a set of objects, by which a watch resumes without the history. It is part of the protocol.
use std::hash::Hasher;

/// The wrapping sum of the hashes of uids, so a client follows it without keeping them. No user chooses a uid.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct UidDigest(pub u64);

impl UidDigest {
    pub fn add(&mut self, uid: &str) {
        self.0 = self.0.wrapping_add(hash(uid));
    }

    pub fn remove(&mut self, uid: &str) {
        self.0 = self.0.wrapping_sub(hash(uid));
    }
}

/// FNV-1a with 64 bits.
pub fn hash(uid: &str) -> u64 {
    let mut hasher = fnv::FnvHasher::default();
    hasher.write(uid.as_bytes());
    hasher.finish()
}
