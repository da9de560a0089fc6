//! JSON Web Tokens in their compact form (RFC 7519, RFC 7515): splits one into its parts, and checks the registered claims.
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use sampan_api::views;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

/// Limit of a token in bytes.
const MAX_BYTES: usize = 32 << 10;

/// Time by which the issuer's clock may be ahead, in seconds.
const CLOCK_SKEW: i64 = 60;

/// Why a token is not accepted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    #[error("it is no JSON Web Token of up to {MAX_BYTES} bytes")]
    Malformed,
    #[error("its issuer is unknown")]
    Issuer,
    #[error("its signature does not match: it was changed, or is of another cluster or issuer")]
    Signature,
    #[error("the key of its signature was retired, or is of another cluster")]
    UnknownKey,
    #[error("it has expired")]
    Expired,
    #[error("it is not valid yet")]
    Early,
    #[error("it is meant for another audience")]
    Audience,
    #[error("its {0} was deleted")]
    Gone(&'static str),
    #[error("its claim {0:?} is missing or not accepted")]
    Claim(String),
    #[error("it breaks a rule: {0}")]
    Rule(String),
    #[error("the keys of its issuer cannot be had: see the server's log")]
    NoKeys,
}

// A view reads null as absent. Where a null must be refused, as in `exp`, `nbf` and `crit`, the field is read by its name.
views::declare! {
    Header {
        algorithm: Option<&'a str> = "alg";
        key_id: Option<&'a str> = "kid";
    }

    RegisteredClaims {
        issuer: Option<&'a str> = "iss";
        subject: &'a str = "sub";
        id: &'a str = "jti";
    }

    /// A JSON Web Key (RFC 7517). Its numbers are in base64url.
    WebKey {
        algorithm: Option<&'a str> = "alg";
        id: Option<&'a str> = "kid";
        modulus: Option<&'a str> = "n";
        exponent: Option<&'a str> = "e";
        x: Option<&'a str>;
        y: Option<&'a str>;
    }
}

/// A token whose signature is not verified yet.
pub struct Jwt {
    pub header: Value,
    pub claims: Value,
    /// The text that the signature is about.
    pub signed: String,
    pub signature: Vec<u8>,
    /// SHA-256 of the whole token.
    pub digest: [u8; 32],
}

impl Jwt {
    pub fn parse(token: &str) -> Result<Self, TokenError> {
        let object = |part: &str| serde_json::from_slice(&decode(part)?).ok().filter(Value::is_object);
        let parsed = || {
            let (signed, signature) = token.rsplit_once('.').filter(|_| token.len() <= MAX_BYTES)?;
            let (header, claims) = signed.split_once('.')?;
            Some(Jwt {
                // `crit` lists extensions that a verifier must understand.
                header: object(header).filter(|header| header.get("crit").is_none())?,
                claims: object(claims)?,
                signed: signed.to_owned(),
                signature: decode(signature)?,
                digest: Sha256::digest(token).into(),
            })
        };
        parsed().ok_or(TokenError::Malformed)
    }

    pub fn header(&self) -> Header<'_> {
        Header::new(&self.header)
    }

    pub fn registered_claims(&self) -> RegisteredClaims<'_> {
        RegisteredClaims::new(&self.claims)
    }

    /// Checks `exp` and `nbf`, as far as the token has them. `now` is in seconds since the Unix epoch.
    pub fn check_times(&self, now: i64) -> Result<(), TokenError> {
        let time = |name: &str| {
            let seconds = self.claims.get(name).map(Value::as_f64);
            seconds
                .map(|seconds| seconds.ok_or_else(|| TokenError::Claim(name.to_owned())))
                .transpose()
        };
        if time("exp")?.is_some_and(|end| end <= now as f64) {
            return Err(TokenError::Expired);
        }
        if time("nbf")?.is_some_and(|start| start > (now + CLOCK_SKEW) as f64) {
            return Err(TokenError::Early);
        }
        Ok(())
    }

    /// Returns `exp` in milliseconds since the Unix epoch, or the maximum if the token has none.
    pub fn expires(&self) -> u64 {
        let seconds = self.claims["exp"].as_f64();
        seconds.map_or(u64::MAX, |seconds| (seconds * 1000.0) as u64)
    }

    /// Returns the entries of a claim that is a text or a list of texts.
    pub fn texts(&self, claim: &str) -> impl Iterator<Item = &str> {
        let value = &self.claims[claim];
        let entries = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
        entries.iter().filter_map(Value::as_str)
    }
}

/// Returns a point of P-256 or P-384 as a JSON Web Key (RFC 7517).
pub fn elliptic_key(id: &str, point: &[u8]) -> Option<Value> {
    // An uncompressed point is the byte 4, then both coordinates.
    let coordinates = point.strip_prefix(&[4]).filter(|rest| matches!(rest.len(), 64 | 96))?;
    let (x, y) = coordinates.split_at(coordinates.len() / 2);
    let bits = coordinates.len() * 4;
    let curve = format!("P-{bits}");
    let algorithm = format!("ES{bits}");
    Some(json!({"use": "sig", "kty": "EC", "crv": curve, "alg": algorithm, "kid": id, "x": encode(x), "y": encode(y)}))
}

pub fn encode(bytes: impl AsRef<[u8]>) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}

pub fn decode(text: &str) -> Option<Vec<u8>> {
    URL_SAFE_NO_PAD.decode(text).ok()
}
