//! The secret keys of servers. None of them is in the state, so none is in the log or in a plain snapshot.
//!
//! `shared` distributes the keys that all servers need, such as that of `tokens`. Each server also has a key of its own for its
//! files: `key_file` stores it, `disk` replaces it, and `encryption` does so on request. `files` encrypts the
//! cluster's keys with it.
mod disk;
mod encryption;
mod error;
mod files;
mod key_file;
mod shared;
mod tokens;

pub use disk::DiskKeys;
pub use encryption::{Encryption, request as request_encryption};
pub use error::KeyError;
pub use files::{ENCRYPTED_LEVEL, KeyFiles, SHARED_KEYS_FILE};
pub use key_file::check as check_key_file;
pub use shared::{SharedKeys, lacking, listed, store as store_shared_keys};
pub use tokens::{
    TokenKey, TokenKeys, ensure as ensure_token_key, rotate as rotate_token_key, signer as token_signer, signing_id,
};
