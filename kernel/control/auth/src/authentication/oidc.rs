//! Authenticates users by the ID tokens of an OpenID Connect provider.
mod keys;
mod users;

pub use keys::{ALGORITHMS, has_signed};
pub use users::{Mapping, Rule, UserMapping};

use super::{
    jwt::{Jwt, TokenError},
    metrics,
};
use crate::pki::{Identity, Validity};
use keys::IssuerKeys;
use std::{sync::Arc, time::Instant};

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
    keys: Arc<IssuerKeys>,
}

impl Oidc {
    /// Does not contact the provider before one of its tokens arrives, so a server starts while the provider is down.
    /// For the same reason it takes over the keys that an `earlier` configuration has from the same source.
    pub fn new(config: OidcConfig, earlier: &[Oidc]) -> Self {
        let source = |of: &OidcConfig| (of.issuer_url.clone(), of.discovery_url.clone(), of.ca_pem.clone());
        let (issuer, discovery_url, ca_pem) = source(&config);
        let keys = match earlier.iter().find(|one| source(&one.config) == source(&config)) {
            Some(same) => same.keys.clone(),
            None => Arc::new(IssuerKeys::new(issuer, discovery_url, ca_pem)),
        };
        Oidc { config, keys }
    }

    pub fn has_issued(&self, token: &Jwt) -> bool {
        token.registered_claims().issuer() == Some(self.config.issuer_url.as_str())
    }

    /// Returns the user of a token. `now` is in seconds since the Unix epoch.
    pub async fn verify(&self, token: &Jwt, now: i64) -> Result<Identity, TokenError> {
        let started = Instant::now();
        let user = self.user(token, now).await;
        metrics::LATENCY.time(
            [metrics::outcome(user.is_ok()), self.keys.issuer_hash.as_str()],
            started.elapsed(),
        );
        user
    }

    async fn user(&self, token: &Jwt, now: i64) -> Result<Identity, TokenError> {
        let config = &self.config;
        let claims = &token.claims;
        let algorithm = token.header().algorithm();
        if !config.algorithms.iter().any(|name| algorithm == Some(name.as_str())) {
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
