//! The times in the member's token, a JWT. They are not verified: they only say when to renew it, and why it is refused.
use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use serde_json::Value;

/// Seconds of Unix time.
pub struct Validity {
    pub renew_at: u64,
    pub expires_at: u64,
}

/// Returns `None` for a token without such times.
pub fn validity(token: &str) -> Option<Validity> {
    let claims = BASE64_URL_SAFE_NO_PAD.decode(token.split('.').nth(1)?).ok()?;
    let claims: Value = serde_json::from_slice(&claims).ok()?;
    let issued_at = claims["iat"].as_u64()?;
    let expires_at = claims["exp"].as_u64()?;
    Some(Validity {
        renew_at: issued_at + expires_at.saturating_sub(issued_at) / 3,
        expires_at,
    })
}
