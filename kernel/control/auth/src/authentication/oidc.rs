//! Authenticates users by the ID tokens of an OpenID Connect provider.
mod keys;

pub use keys::ALGORITHMS;

use super::jwt::{Jwt, TokenError};
use crate::pki::{AUTHENTICATED, Identity, Validity};
use keys::IssuerKeys;
use std::sync::Arc;

/// Names with this prefix belong to the cluster, and no provider can give them.
const RESERVED: &str = "system:";

/// The provider, and how its claims become users: kube-apiserver's flags `--oidc-*`.
#[derive(Clone, Debug, Default)]
pub struct OidcConfig {
    /// An `https` URL, exactly as tokens have it in `iss`.
    pub issuer_url: String,
    /// The audience that tokens must have.
    pub client_id: String,
    /// The authorities of the provider's certificate in PEM. None: those of this machine.
    pub ca_pem: Option<String>,
    pub username_claim: String,
    /// None: the issuer and `#`, unless the claim is `email`. `-` stands for no prefix.
    pub username_prefix: Option<String>,
    pub groups_claim: Option<String>,
    pub groups_prefix: String,
    /// Claims that tokens must have, with their values.
    pub required_claims: Vec<(String, String)>,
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
            keys: IssuerKeys::new(config.issuer_url.clone(), config.ca_pem.clone()),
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
        let wrong = |claim: &str| TokenError::Claim(claim.to_owned());
        claims.get("exp").ok_or_else(|| wrong("exp"))?;
        token.check_times(now)?;
        if !token.texts("aud").any(|audience| audience == config.client_id) {
            return Err(TokenError::Audience);
        }
        if let Some((claim, _)) = config
            .required_claims
            .iter()
            .find(|(claim, value)| claims[claim] != *value)
        {
            return Err(wrong(claim));
        }
        let is_email = config.username_claim == "email";
        if is_email && claims.get("email_verified").is_some_and(|verified| *verified != true) {
            return Err(wrong("email_verified"));
        }
        let prefix = match config.username_prefix.as_deref() {
            Some("-") => String::new(),
            Some(prefix) => prefix.to_owned(),
            None if is_email => String::new(),
            None => format!("{}#", config.issuer_url),
        };
        let name = claims[&config.username_claim].as_str().filter(|name| !name.is_empty());
        let user = name
            .map(|name| prefix + name)
            .filter(|user| !user.starts_with(RESERVED));
        let groups = config.groups_claim.iter().flat_map(|claim| token.texts(claim));
        let groups = groups.map(|group| format!("{}{group}", config.groups_prefix));
        let groups = groups
            .filter(|group| !group.starts_with(RESERVED))
            .chain([AUTHENTICATED.to_owned()]);
        let user = user.ok_or_else(|| wrong(&config.username_claim))?;
        Ok(Identity {
            token: Some(Arc::new(Validity {
                key: None,
                expires: token.expires(),
                objects: Vec::new(),
            })),
            ..Identity::new(user, groups.collect())
        })
    }
}
