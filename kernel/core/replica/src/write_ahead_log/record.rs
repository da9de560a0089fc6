//! The format of the log's segments.
//!
//! A segment begins with a magic of 8 bytes. Records follow, each aligned to 8 bytes: length of the payload (u32,
//! little-endian), CRC-32 of the number and the payload (u32), number (u64), payload ([`Persisted`]). Numbers rise by one
//! through all segments, so a missing record is detected. A length of 0 ends the log.
//!
//! An encrypted segment begins with the header of [`crate::encryption`]. Its payloads are sealed, and the CRC-32 covers them so.
use crate::{
    EncryptionKeys,
    encryption::{Cipher, OVERHEAD},
};
use prost::Message;
use sampan_state::Persisted;
use std::io;

pub const MAGIC: &[u8; 8] = b"SAMPLOG1";
pub const HEADER: u64 = 8;

/// The magic of an encrypted segment. Builds without encryption refuse it as newer.
pub const ENCRYPTED: &[u8; 8] = b"SAMPLOG2";

/// Size of the header of a record.
pub const FRAME: u64 = 16;

/// Size limit of a record; an entry is at most half of this.
const MAX_RECORD_BYTES: u64 = 256 << 20;

/// The smallest unit that a disk writes whole or not at all.
const SECTOR: usize = 512;

/// Returns the header and the cipher of a new segment.
pub fn begin(keys: &EncryptionKeys) -> io::Result<(Vec<u8>, Option<Cipher>)> {
    let (header, cipher) = keys.create(ENCRYPTED)?.unzip();
    Ok((header.unwrap_or_else(|| MAGIC.to_vec()), cipher))
}

/// Encodes a record with its number.
///
/// # Errors
/// If it is too large.
pub fn encode(number: u64, record: &Persisted, cipher: Option<&Cipher>) -> io::Result<Vec<u8>> {
    let payload = record.encoded_len() + cipher.map_or(0, |_| OVERHEAD);
    let length = u32::try_from(payload)
        .ok()
        .filter(|length| u64::from(*length) <= MAX_RECORD_BYTES);
    let length = length.ok_or_else(|| io::Error::other("a record is too large"))?;
    let mut bytes = Vec::with_capacity(payload + 32);
    bytes.extend_from_slice(&length.to_le_bytes());
    bytes.extend_from_slice(&[0; 4]);
    bytes.extend_from_slice(&number.to_le_bytes());
    record.encode(&mut bytes).map_err(io::Error::other)?;
    if let Some(cipher) = cipher {
        cipher.seal(number, &mut bytes, FRAME as usize)?;
    }
    // The checksum covers what follows it, so it is filled in last.
    let crc = checksum(number, &bytes[FRAME as usize..]);
    bytes[4..8].copy_from_slice(&crc.to_le_bytes());
    bytes.resize(usize::try_from(aligned(bytes.len() as u64)).unwrap_or(bytes.len()), 0);
    Ok(bytes)
}

fn checksum(number: u64, payload: &[u8]) -> u32 {
    let mut crc = crc32fast::Hasher::new();
    crc.update(&number.to_le_bytes());
    crc.update(payload);
    crc.finalize()
}

pub fn aligned(bytes: u64) -> u64 {
    bytes.next_multiple_of(8)
}

/// Decodes the header of a record: length, checksum and number.
fn frame(bytes: &[u8]) -> Option<(u32, u32, u64)> {
    let (length, rest) = bytes.split_first_chunk()?;
    let (crc, rest) = rest.split_first_chunk()?;
    let number = u64::from_le_bytes(*rest.first_chunk()?);
    Some((u32::from_le_bytes(*length), u32::from_le_bytes(*crc), number))
}

/// Decodes the record at a position: its number, which leaves room for those that follow, and its end.
pub fn decode_at(bytes: &[u8], at: u64, cipher: Option<&Cipher>) -> Option<(u64, Persisted, u64)> {
    let rest = bytes.get(usize::try_from(at).ok()?..)?;
    let (length, crc, number) = frame(rest)?;
    let length = u64::from(length);
    if length == 0 || length > MAX_RECORD_BYTES || number > u64::MAX / 2 {
        return None;
    }
    let payload = rest[FRAME as usize..].get(..usize::try_from(length).ok()?)?;
    if checksum(number, payload) != crc {
        return None;
    }
    let record = match cipher {
        Some(cipher) => Persisted::decode(cipher.open(number, &mut payload.to_vec())?),
        None => Persisted::decode(payload),
    };
    Some((number, record.ok()?, at + aligned(FRAME + length)))
}

/// Returns whether the invalid record at a position was written completely, and has changed since. An interrupted write leaves
/// some of the zeros that were there before: at the record's end, or in a whole sector.
pub fn was_complete(bytes: &[u8], at: usize, expected: Option<u64>) -> bool {
    let begin = at + FRAME as usize;
    let Some((length, crc, number)) = bytes.get(at..).and_then(frame) else {
        return false;
    };
    let expected = expected.unwrap_or(number);
    // A payload ends with a number of Raft's hard state, and protobuf omits those that are zero; or with a nonce.
    let written = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    if written > begin && checksum(expected, &bytes[begin..written]) == crc {
        // Only the length or the number has changed.
        return true;
    }
    let end = begin.saturating_add(length as usize);
    let is_whole = number == expected && length > 0 && bytes.get(end - 1).is_some_and(|last| *last != 0);
    let sectors = bytes.get(at.next_multiple_of(SECTOR)..end).unwrap_or_default();
    is_whole
        && sectors
            .chunks(SECTOR)
            .all(|sector| sector.iter().any(|byte| *byte != 0))
}

/// Returns the position of the next valid record after a position. The checksum is only calculated where the number is
/// plausible, and for `budget` bytes in all. Beyond that a record cannot be ruled out, so the end is returned.
pub fn find_next(bytes: &[u8], at: u64, next: u64, cipher: Option<&Cipher>, budget: &mut u64) -> Option<u64> {
    let coming = next..next.saturating_add(1 << 32);
    let end = bytes.len() as u64;
    for place in (at..end).step_by(8) {
        let (length, _, number) = frame(bytes.get(usize::try_from(place).ok()?..)?)?;
        // The invalid record counts, too: the caller has calculated its checksum.
        if (place == at || coming.contains(&number)) && u64::from(length) < end - place {
            *budget = budget.saturating_sub(length.into());
            if *budget == 0 || decode_at(bytes, place, cipher).is_some() {
                return Some(if *budget == 0 { end } else { place });
            }
        }
    }
    None
}
