//! The JSON of an object as its difference to the JSON that a watch has sent before, for `WatchEvent.patch`. The protocol has
//! the format.
use crate::uid_digest;
use prost::encoding::{decode_varint, encode_varint};

/// A copy is at least as long as the bytes by which it is found.
const MIN_COPY: usize = 8;

/// Limit of a patched text, above the size of any object.
const MAX_TEXT: usize = 64 << 20;

/// Returns the patch that turns `base` into `text`. Time and memory are linear in their lengths.
pub fn encode(uid: &str, base: &[u8], text: &[u8]) -> Vec<u8> {
    let mut patch = uid_digest::hash(uid).to_le_bytes().to_vec();
    patch.extend(crc32fast::hash(base).to_le_bytes());

    let bits = (base.len() + 1).next_power_of_two().ilog2() + 1;
    let slot = |bytes: &[u8]| {
        let word = u64::from_le_bytes(*bytes.first_chunk::<MIN_COPY>()?);
        usize::try_from(word.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> (64 - bits)).ok()
    };
    // The first offset of each sequence of bytes.
    let mut offsets = vec![0; 1 << bits];
    for offset in (0..base.len()).rev() {
        if let Some(slot) = slot(&base[offset..]) {
            offsets[slot] = offset;
        }
    }

    // `aligned` is the offset in `base` that corresponds to `written` if only a value has changed.
    let mut written = 0;
    let mut aligned = 0;
    let mut at = 0;
    while let Some(found) = slot(&text[at..]).map(|slot| offsets[slot]) {
        let equal = |offset: usize| {
            let rest = base.get(offset..).unwrap_or_default();
            (rest.iter().zip(&text[at..]).take_while(|(a, b)| a == b).count(), offset)
        };
        let (length, offset) = equal(found).max(equal(aligned + at - written));
        if length < MIN_COPY {
            at += 1;
            continue;
        }

        push(&mut patch, &text[written..at], length, offset);
        at += length;
        (written, aligned) = (at, offset + length);
    }

    if written < text.len() {
        push(&mut patch, &text[written..], 0, 0);
    }
    patch
}

fn push(patch: &mut Vec<u8>, new: &[u8], length: usize, offset: usize) {
    encode_varint(new.len() as u64, patch);
    patch.extend(new);
    encode_varint(length as u64, patch);
    encode_varint(offset as u64, patch);
}

/// Returns the [`uid_digest::hash`] of the object that a patch is for.
pub fn target(patch: &[u8]) -> Option<u64> {
    patch.first_chunk().copied().map(u64::from_le_bytes)
}

/// Returns the patched text, or None if the patch is malformed or was made for another base.
pub fn apply(base: &[u8], patch: &[u8]) -> Option<Vec<u8>> {
    let (checksum, mut rest) = patch.get(8..)?.split_first_chunk()?;
    if u32::from_le_bytes(*checksum) != crc32fast::hash(base) {
        return None;
    }
    let number = |rest: &mut &[u8]| usize::try_from(decode_varint(rest).ok()?).ok();
    let mut text = Vec::with_capacity(base.len() + patch.len());
    while !rest.is_empty() {
        let count = number(&mut rest)?;
        text.extend_from_slice(rest.split_off(..count)?);
        let length = number(&mut rest)?;
        let offset = number(&mut rest)?;
        text.extend_from_slice(base.get(offset..)?.get(..length)?);
        if text.len() > MAX_TEXT {
            return None;
        }
    }
    Some(text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use test_support::seeded::Random;

    #[test]
    fn a_patch_restores_any_text_and_fits_only_its_base() {
        let mut random = Random::new(74);
        for _ in 0..2000 {
            let base = Vec::from_iter((0..random.index(300)).map(|_| b"abc"[random.index(3)]));
            let mut text = base.clone();
            for _ in 0..random.index(4) {
                let start = random.index(text.len() + 1);
                let end = start + random.index(text.len() - start + 1);
                text.splice(start..end, vec![b'x'; random.index(20)]);
            }
            let mut patch = encode("uid", &base, &text);
            assert_eq!(apply(&base, &patch), Some(text));
            assert_eq!(apply(&[&base, &b"d"[..]].concat(), &patch), None);
            let at = random.index(patch.len());
            patch[at] ^= 0xff;
            // A damaged patch must not panic.
            let _ = apply(&base, &patch);
        }
    }

    #[test]
    fn a_replaced_endpoint_costs_little_more_than_its_own_values() {
        let slice = |first: u32| {
            let endpoint = |number: u32| {
                let uid = uid_digest::hash(&number.to_string());
                format!(
                    r#"{{"addresses":["10.42.{number}.7"],"conditions":{{"ready":true}},"targetRef":{{"uid":"{uid:x}"}}}}"#
                )
            };
            Vec::from_iter((first..first + 100).map(endpoint)).join(",")
        };
        let patch = encode("uid", slice(0).as_bytes(), slice(1).as_bytes());
        assert!(patch.len() < 80, "{}", patch.len());
    }
}
