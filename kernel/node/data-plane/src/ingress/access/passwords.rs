//! Compares passwords with the hashes of an htpasswd file: <https://httpd.apache.org/docs/2.4/misc/password_encryptions.html>,
//! and nginx' `{PLAIN}` and `{SSHA}`.
use base64::{
    Engine, alphabet,
    engine::{GeneralPurpose, general_purpose::NO_PAD},
    prelude::BASE64_STANDARD,
};
use md5::{Digest, Md5};
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, SHA1_OUTPUT_LEN, digest};
use sha_crypt::{Params, sha256_crypt, sha512_crypt};
use subtle::ConstantTimeEq;

/// A tenant chooses the cost of its hashes, and all share the thread. These take about a second.
const MAX_BCRYPT_COST: u32 = 14;
const MAX_SHA_ROUNDS: u32 = 1_000_000;

const BCRYPT_BASE64: GeneralPurpose =
    GeneralPurpose::new(&alphabet::BCRYPT, NO_PAD.with_decode_allow_trailing_bits(true));

/// The order in which each scheme of crypt(3) writes the bytes of its digest.
const MD5_ORDER: [u8; 16] = [0, 6, 12, 1, 7, 13, 2, 8, 14, 3, 9, 15, 4, 10, 5, 11];
const SHA256_ORDER: [u8; 32] = [
    0, 10, 20, 21, 1, 11, 12, 22, 2, 3, 13, 23, 24, 4, 14, 15, 25, 5, 6, 16, 26, 27, 7, 17, 18, 28, 8, 9, 19, 29, 31,
    30,
];
const SHA512_ORDER: [u8; 64] = [
    0, 21, 42, 22, 43, 1, 44, 2, 23, 3, 24, 45, 25, 46, 4, 47, 5, 26, 6, 27, 48, 28, 49, 7, 50, 8, 29, 9, 30, 51, 31,
    52, 10, 53, 11, 32, 12, 33, 54, 34, 55, 13, 56, 14, 35, 15, 36, 57, 37, 58, 16, 59, 17, 38, 18, 39, 60, 40, 61, 19,
    62, 20, 41, 63,
];

pub struct PasswordHash {
    scheme: Scheme,
    salt: Vec<u8>,
    expected: Vec<u8>,
}

enum Scheme {
    Plain,
    Sha1,
    /// The prefix is part of the hashed text.
    Md5(&'static str),
    Sha256(Params),
    Sha512(Params),
    Bcrypt(u32, [u8; 16]),
}

impl PasswordHash {
    /// Returns `None` if the scheme is unknown, or the hash is malformed or too expensive.
    pub fn parse(text: &str) -> Option<Self> {
        let new = |scheme, salt: &[u8], expected: &[u8]| {
            Some(PasswordHash {
                scheme,
                salt: salt.to_vec(),
                expected: expected.to_vec(),
            })
        };

        if let Some(password) = text.strip_prefix("{PLAIN}") {
            return new(Scheme::Plain, &[], password.as_bytes());
        }
        if let Some(encoded) = text.strip_prefix("{SHA}").or(text.strip_prefix("{SSHA}")) {
            let bytes = BASE64_STANDARD.decode(encoded).ok()?;
            let (expected, salt) = bytes.split_at_checked(SHA1_OUTPUT_LEN)?;
            return new(Scheme::Sha1, salt, expected);
        }

        let sha = |id: &str, rounds: &str| {
            let rounds = rounds
                .strip_prefix("rounds=")?
                .parse()
                .ok()
                .filter(|rounds| *rounds <= MAX_SHA_ROUNDS)?;
            let params = Params::new(rounds).ok()?;
            Some(if id == "5" {
                Scheme::Sha256(params)
            } else {
                Scheme::Sha512(params)
            })
        };

        let (scheme, salt, expected) = match Vec::from_iter(text.splitn(6, '$'))[..] {
            ["", "2a" | "2b" | "2y", cost, rest] => {
                let cost = cost.parse().ok().filter(|cost| (4..=MAX_BCRYPT_COST).contains(cost))?;
                let (salt, expected) = rest.split_at_checked(22)?;
                (
                    Scheme::Bcrypt(cost, BCRYPT_BASE64.decode(salt).ok()?.try_into().ok()?),
                    "",
                    expected,
                )
            }
            ["", "apr1", salt, expected] if salt.len() <= 8 => (Scheme::Md5("$apr1$"), salt, expected),
            ["", "1", salt, expected] if salt.len() <= 8 => (Scheme::Md5("$1$"), salt, expected),
            ["", id @ ("5" | "6"), salt, expected] => (sha(id, "rounds=5000")?, salt, expected),
            ["", id @ ("5" | "6"), rounds, salt, expected] => (sha(id, rounds)?, salt, expected),
            _ => return None,
        };
        new(scheme, salt.as_bytes(), expected.as_bytes())
    }

    pub fn matches(self, password: &[u8]) -> bool {
        let salt = &self.salt[..];
        let actual = match self.scheme {
            Scheme::Plain => password.to_vec(),
            Scheme::Sha1 => digest(&SHA1_FOR_LEGACY_USE_ONLY, &[password, salt].concat())
                .as_ref()
                .to_vec(),
            Scheme::Md5(prefix) => encode(md5_crypt(password, prefix, salt), MD5_ORDER),
            Scheme::Sha256(params) => encode(sha256_crypt(password, salt, params), SHA256_ORDER),
            Scheme::Sha512(params) => encode(sha512_crypt(password, salt, params), SHA512_ORDER),
            Scheme::Bcrypt(cost, salt) => {
                // The key is a string of C, and the last byte of the result is not stored.
                let key = Vec::from_iter(password.iter().copied().chain([0]).take(72));
                BCRYPT_BASE64
                    .encode(&bcrypt::bcrypt(cost, salt, &key)[..23])
                    .into_bytes()
            }
        };
        actual.ct_eq(&self.expected).into()
    }
}

/// Writes each three bytes as four letters, the lowest bits first.
fn encode<const N: usize>(digest: [u8; N], order: [u8; N]) -> Vec<u8> {
    let letters = alphabet::CRYPT.as_str().as_bytes();
    let groups = order.chunks(3).flat_map(|group| {
        let bits = group
            .iter()
            .fold(0, |bits, at| (bits << 8) | usize::from(digest[usize::from(*at)]));
        (0..=group.len()).map(move |place| letters[(bits >> (6 * place)) & 63])
    });
    groups.collect()
}

/// The MD5 scheme of FreeBSD's crypt(3), which is the default of `htpasswd`.
fn md5_crypt(password: &[u8], prefix: &str, salt: &[u8]) -> [u8; 16] {
    let md5 = |pieces: &[&[u8]]| <[u8; 16]>::from(Md5::digest(pieces.concat()));
    let mut tail = Vec::from_iter(
        md5(&[password, salt, password])
            .into_iter()
            .cycle()
            .take(password.len()),
    );
    let mut length = password.len();
    while length > 0 {
        tail.push(if length & 1 == 1 { 0 } else { password[0] });
        length >>= 1;
    }
    (0..1000).fold(md5(&[password, prefix.as_bytes(), salt, &tail]), |before, round| {
        let (first, last) = if round % 2 == 1 {
            (password, &before[..])
        } else {
            (&before[..], password)
        };
        let salt = if round % 3 == 0 { &[] } else { salt };
        md5(&[first, salt, if round % 7 == 0 { &[] } else { password }, last])
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hashes_of_htpasswd_and_openssl_match_only_their_password() {
        for text in [
            "$apr1$7FmYM1Ut$aogXjqdwXAuBgHTMjfq1b.",
            "$2y$04$i0LVv3nXFSyjsAvk2GyrCODtITAg/xVGZwj1sV8VvljlfY9vWuCO.",
            "{SHA}UoTt3E6YDLuOZsoRDXtuOEYWGKY=",
            "$5$YtmnVMyIC8AFbVlc$7h0x6k65CYwUCOt8dKGGC5HvfuNojcuP7AaRur8BMJ6",
            "$6$rounds=1000$4NGaJZH40.2TxBeR$SawknWeiHzKzncATHioZMvWnDWmL4Uo5hXKTb61LrNdxPvYNkFBVUsKbGYGbbFM0iEVIr8ki35jT29F5g7THv1",
            "$1$HeHbAyAe$T/1RpoWghcnyyiJw3DiBb/",
            "{PLAIN}open sesame, please",
        ] {
            let matches = |password: &str| PasswordHash::parse(text).unwrap().matches(password.as_bytes());
            assert_eq!(
                ["open sesame, please", "open sesame", ""].map(matches),
                [true, false, false],
                "{text}"
            );
        }
    }

    #[test]
    fn unknown_and_expensive_hashes_are_refused() {
        let costly = format!("$2y$15${}", "e".repeat(53));
        for text in ["", "sesame", "{SHA}", "$2y$05$short", "$6$rounds=1000001$a$b", &costly] {
            assert!(PasswordHash::parse(text).is_none(), "{text}");
        }
    }
}
