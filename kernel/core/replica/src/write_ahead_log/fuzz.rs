//! The body of the fuzz target `log_records`.
use super::record::{begin, decode_at, find_next, was_complete};

/// Reads bytes as the records of a plain and of an encrypted segment. Returns whether the first is valid.
pub fn log_records(input: &[u8]) -> bool {
    let mut bytes = input.to_vec();
    let keys = crate::EncryptionKeys::default();
    keys.push(b"key");
    // A fuzzer finds no checksum, so the first record gets its own.
    let length = input.first_chunk().map_or(0, |length| u32::from_le_bytes(*length));
    if let Some(covered) = input.get(8..16 + length as usize) {
        bytes[4..8].copy_from_slice(&crc32fast::hash(covered).to_le_bytes());
    }
    was_complete(input, 0, None);
    find_next(input, 0, 0, None, &mut (1 << 20));
    let cipher = begin(&keys).ok().and_then(|(_, cipher)| cipher);
    assert!(decode_at(&bytes, 0, cipher.as_ref()).is_none());
    decode_at(&bytes, 0, None).is_some()
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_seeds_are_valid() {
        test_support::seeded::check_fuzz_seeds("log_records", super::log_records);
    }
}
