//! Uids, and generated names. They are derived from the cluster, the revision and a counter, so every replica generates
//! the same.
use std::hash::Hasher;

/// The feature level from which on a long prefix is cut, so that no generated name is longer than a DNS label. Builds below
/// it do not cut it, so the replicas would diverge.
pub const LEVEL: u32 = 7;

/// Kubernetes' limit of a generated name in bytes: that of a DNS label, since a pod's name becomes its host name.
const MAX_BYTES: usize = 63;

/// The length of a suffix.
const SUFFIX_LETTERS: usize = 5;

/// Kubernetes' alphabet for generated names, which has no vowels and so spells no words.
const ALPHABET: &[u8; 27] = b"bcdfghjklmnpqrstvwxz2456789";

pub fn seed(text: &str) -> u64 {
    let mut hasher = fnv::FnvHasher::default();
    hasher.write(text.as_bytes());
    hasher.finish()
}

/// splitmix64's finaliser. Source: Steele, Lea, Flood: Fast splittable pseudorandom number generators, 2014.
pub fn mix(value: u64) -> u64 {
    let value = value.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let value = (value ^ (value >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    value ^ (value >> 31)
}

/// Returns a uid as a UUID of version 8 (RFC 9562): unique for each revision and count of a cluster.
pub fn uid(cluster: u64, revision: u64, count: u64) -> String {
    let high = mix(cluster ^ mix(revision));
    let low = mix(high ^ mix(count.wrapping_add(1)));
    // The revision stays readable in the low half, so that no two of one cluster can ever be equal.
    let high = high ^ low.rotate_left(32);
    let low = (revision << 16 ^ count) & 0x3fff_ffff_ffff_ffff;
    format!(
        "{:08x}-{:04x}-8{:03x}-{:04x}-{:012x}",
        high >> 32,
        high >> 16 & 0xffff,
        high & 0xfff,
        0x8000 | low >> 48,
        low & 0xffff_ffff_ffff
    )
}

/// Returns the part of a prefix that leaves room for a suffix.
pub fn cut(prefix: &str) -> &str {
    &prefix[..prefix.floor_char_boundary(MAX_BYTES - SUFFIX_LETTERS)]
}

/// Returns the suffix of a generated name; each `attempt` gives another.
pub fn suffix(cluster: u64, revision: u64, count: u64, attempt: u64) -> String {
    letters(mix(cluster ^ mix(revision ^ mix(count ^ mix(attempt)))))
}

/// Returns the suffix that spells a number, modulo the 27^5 that there are.
pub fn letters(mut random: u64) -> String {
    let mut letter = || {
        let letter = ALPHABET[(random % 27) as usize];
        random /= 27;
        char::from(letter)
    };
    (0..SUFFIX_LETTERS).map(|_| letter()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn uids_are_uuids_and_differ() {
        let uids: BTreeSet<_> = (0..1000)
            .flat_map(|revision| (0..3).map(move |count| uid(seed("c"), revision, count)))
            .collect();
        assert_eq!(uids.len(), 3000);
        let one = uids.first().unwrap();
        assert_eq!((one.len(), &one[14..15], &one[19..20]), (36, "8", "8"));
        assert_ne!(uid(1, 1, 1), uid(2, 1, 1));
    }

    #[test]
    fn suffixes_repeat_for_the_same_input_only() {
        assert_eq!(suffix(1, 2, 3, 0), suffix(1, 2, 3, 0));
        assert_ne!(suffix(1, 2, 3, 0), suffix(1, 2, 3, 1));
    }

    #[test]
    fn a_cut_prefix_is_text() {
        assert_eq!(cut("web-"), "web-");
        assert_eq!(cut(&"é".repeat(40)), "é".repeat(29));
        assert_eq!(cut(&format!("a{}", "é".repeat(40))), format!("a{}", "é".repeat(28)));
    }
}
