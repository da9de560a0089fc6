//! Authenticates users by the ID tokens of an OpenID Connect provider.
mod keys;
mod users;

pub use keys::ALGORITHMS;
pub use users::{Mapping, Rule, UserMapping};

use super::jwt::{Jwt, TokenError};
use crate::pki::{Identity, Validity};
use keys::IssuerKeys;
use std::sync::Arc;

/// A provider, and how its claims become users.
#[derive(Clone, Debug)]
pub struct OidcConfig {
    /// An `https` URL, exactly as tokens have it in `iss`.
    pub issuer_url: String,
    /// The URL of the discovery document, if it is not below the issuer.
    pub discovery_url: Option<String>,
    /// A token must have one of these.
    pub audiences: Vec<String>,
    /// The authorities of the provider's certificate in PEM. None: those of this machine.
    pub ca_pem: Option<String>,
    pub users: Arc<UserMapping>,
    /// The accepted signature algorithms, a subset of [`ALGORITHMS`].
    pub algorithms: Vec<String>,
}

pub struct Oidc {
    config: OidcConfig,
    keys: IssuerKeys,
}

impl Oidc {
    /// Does not contact the provider before one of its tokens arrives, so a server starts while the provider is down.
    pub fn new(config: OidcConfig) -> Self {
        Oidc {
            keys: IssuerKeys::new(
                config.issuer_url.clone(),
                config.discovery_url.clone(),
                config.ca_pem.clone(),
            ),
            config,
        }
    }

    pub fn has_issued(&self, token: &Jwt) -> bool {
        token.claims["iss"] == self.config.issuer_url
    }

    /// Returns the user of a token. `now` is in seconds since the Unix epoch.
    pub async fn verify(&self, token: &Jwt, now: i64) -> Result<Identity, TokenError> {
        let (config, claims) = (&self.config, &token.claims);
        if !config.algorithms.iter().any(|name| token.header["alg"] == *name) {
            return Err(TokenError::Signature);
        }
        self.keys.verify(token).await?;
        claims.get("exp").ok_or_else(|| TokenError::Claim("exp".to_owned()))?;
        token.check_times(now)?;
        if !token
            .texts("aud")
            .any(|audience| config.audiences.iter().any(|own| own == audience))
        {
            return Err(TokenError::Audience);
        }
        Ok(Identity {
            token: Some(Arc::new(Validity {
                key: None,
                expires: token.expires(),
                objects: Vec::new(),
            })),
            ..config.users.user(claims)?
        })
    }
}
