//! The format of the log's segments.
//!
//! A segment begins with a magic of 8 bytes. Records follow, each aligned to 8 bytes: length of the payload (u32,
//! little-endian), CRC-32 of the number and the payload (u32), number (u64), payload ([`Persisted`]). Numbers rise by one
//! through all segments, so a missing record is detected. A length of 0 ends the log.
use prost::Message;
use sampan_state::Persisted;
use std::io;

pub const MAGIC: &[u8; 8] = b"SAMPLOG1";
pub const HEADER: u64 = 8;

/// Size of the header of a record.
pub const FRAME: u64 = 16;

/// Size limit of a record; an entry is at most half of this.
const MAX_RECORD_BYTES: u64 = 256 << 20;

/// Encodes a record with its number.
///
/// # Errors
/// If it is too large.
pub fn encode(number: u64, record: &Persisted) -> io::Result<Vec<u8>> {
    let payload = record.encoded_len();
    let length = u32::try_from(payload)
        .ok()
        .filter(|length| u64::from(*length) <= MAX_RECORD_BYTES);
    let length = length.ok_or_else(|| io::Error::other("a record is too large"))?;
    let mut bytes = Vec::with_capacity(payload + 32);
    bytes.extend_from_slice(&length.to_le_bytes());
    bytes.extend_from_slice(&[0; 4]);
    bytes.extend_from_slice(&number.to_le_bytes());
    record.encode(&mut bytes).map_err(io::Error::other)?;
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

/// Decodes the record at a position: its number, and its end.
pub fn decode_at(bytes: &[u8], at: u64) -> Option<(u64, Persisted, u64)> {
    let rest = bytes.get(usize::try_from(at).ok()?..)?;
    let (length, rest) = rest.split_first_chunk::<4>()?;
    let (crc, rest) = rest.split_first_chunk::<4>()?;
    let (number, rest) = rest.split_first_chunk::<8>()?;
    let (length, number) = (u64::from(u32::from_le_bytes(*length)), u64::from_le_bytes(*number));
    if length == 0 || length > MAX_RECORD_BYTES {
        return None;
    }
    let payload = rest.get(..usize::try_from(length).ok()?)?;
    if checksum(number, payload).to_le_bytes() != *crc {
        return None;
    }
    Some((number, Persisted::decode(payload).ok()?, at + aligned(FRAME + length)))
}

/// Returns whether a valid record follows anywhere after a position. The checksum is only calculated where the number is
/// plausible, since a torn record may be large.
pub fn follows(bytes: &[u8], at: u64, next: u64) -> bool {
    let coming = next..next.saturating_add(1 << 32);
    let mut place = usize::try_from(at).unwrap_or(usize::MAX).saturating_add(8);
    while let Some((number, _)) = bytes.get(place + 8..).and_then(|rest| rest.split_first_chunk::<8>()) {
        if coming.contains(&u64::from_le_bytes(*number)) && decode_at(bytes, place as u64).is_some() {
            return true;
        }
        place += 8;
    }
    false
}
