//! Finds the user of a client certificate or of a bearer token.
use super::{
    account_tokens::{AccountTokens, IssuerConfig},
    configuration::{AuthenticationConfig, ConfigError, require},
    jwt::{Jwt, TokenError},
    oidc::Oidc,
};
use crate::{
    authorization::{self, request_info::RequestInfo},
    pki::{AUTHENTICATED, Authority, Identity},
};
use futures::FutureExt;
use parking_lot::Mutex;
use rustls_pki_types::CertificateDer;
use sampan_api::{ApiError, Reason, rbac::Action, rest::RestRequest};
use sampan_metrics::Distribution;
use sampan_replica::{ReplicaHandle, clock};
use std::{cell::RefCell, collections::HashMap, sync::Arc};

pub const ANONYMOUS: &str = "system:anonymous";

/// The call that needs no credentials and no configuration, if a binding allows it.
const ANONYMOUS_CALL: &str = "/sampan.v1.Cluster/TokenIssuer";

/// Limit of the tokens that are kept parsed.
const MAX_PARSED: usize = 64;

static TIME_LEFT: Distribution<0> = Distribution::new(
    "apiserver_client_certificate_expiration_seconds",
    "Remaining lifetime of the client certificate, for each call that has one",
    [],
    // An hour, six hours, a day, two days, a week, a month, three months, a year.
    &[
        0.0,
        3600.0,
        21_600.0,
        86_400.0,
        172_800.0,
        604_800.0,
        2_592_000.0,
        7_776_000.0,
        31_104_000.0,
    ],
);

thread_local! {
    /// The last certificate that this thread has parsed, and its identity. Most callers call again, and parsing takes longer
    /// than many calls.
    static LAST: RefCell<Option<(Vec<u8>, Identity, i64)>> = const { RefCell::new(None) };
}

/// The verifiers of bearer tokens.
pub struct Authenticator {
    replica: ReplicaHandle,
    pub accounts: Arc<AccountTokens>,
    oidc: Mutex<Arc<[Oidc]>>,
    anonymous_paths: Option<Vec<String>>,
    /// Tokens that were accepted; each call checks them again. The gateway makes two calls for a write.
    parsed: Mutex<HashMap<String, Arc<Jwt>>>,
}

impl Authenticator {
    pub fn new(
        replica: ReplicaHandle,
        authority: Arc<Authority>,
        keys: Arc<crate::keys::SharedKeys>,
        issuer: IssuerConfig,
        config: AuthenticationConfig,
    ) -> Self {
        Authenticator {
            replica,
            accounts: Arc::new(AccountTokens::new(authority, keys, issuer)),
            oidc: Mutex::new(
                config
                    .providers
                    .into_iter()
                    .map(|provider| Oidc::new(provider, &[]))
                    .collect(),
            ),
            anonymous_paths: config.anonymous_paths,
            parsed: Mutex::default(),
        }
    }

    /// Replaces the providers of ID tokens.
    ///
    /// # Errors
    /// If the anonymous paths differ, as in Kubernetes. Nothing changes then.
    pub fn reconfigure(&self, config: AuthenticationConfig) -> Result<(), ConfigError> {
        require(
            config.anonymous_paths == self.anonymous_paths,
            "anonymous",
            "changes only with a restart of the server",
        )?;
        let mut oidc = self.oidc.lock();
        *oidc = config
            .providers
            .into_iter()
            .map(|provider| Oidc::new(provider, &oidc))
            .collect();
        Ok(())
    }

    /// Returns the user of a call without credentials.
    ///
    /// # Errors
    /// `Unauthorized`, unless the configuration names the request's path; `Forbidden` for a path of no resource without a role.
    pub fn anonymous(&self, call: &str, request: Option<&RestRequest>) -> Result<Identity, ApiError> {
        let who = Identity::new(ANONYMOUS.to_owned(), vec!["system:unauthenticated".to_owned()]);
        if call == ANONYMOUS_CALL {
            return Ok(who);
        }
        let is_open = |request: &&RestRequest| {
            let path = request.target.split('?').next().unwrap_or_default();
            self.anonymous_paths.iter().flatten().any(|open| open == path)
        };
        let request = request.filter(is_open);
        let request = request.ok_or_else(|| no_certificate("neither a client certificate nor a token was sent"))?;
        let info = RequestInfo::new(&request.method, &request.target);
        // The gateway answers some paths by itself, and this user may not ask for a review.
        if let Action::Path { path, .. } = info.action() {
            authorization::check_path(&who, path, &self.replica.snapshot())?;
        }
        Ok(who)
    }

    /// Returns the user of a token, and those of the audiences that it is meant for. Without any, it must be meant for the API.
    pub async fn verify(&self, text: &str, audiences: &[String]) -> Result<(Identity, Vec<String>), TokenError> {
        let known = self.parsed.lock().get(text).cloned();
        let now = clock::now_millis();
        let token = known.clone().map_or_else(|| Jwt::parse(text).map(Arc::new), Ok)?;

        let mut audiences: Vec<String> = if audiences.is_empty() {
            self.accounts.issuers().map(str::to_owned).collect()
        } else {
            audiences.to_vec()
        };

        let issuer = token.registered_claims().issuer().unwrap_or_default();
        let who = if self.accounts.is_own(issuer) {
            audiences.retain(|wanted| token.texts("aud").any(|audience| audience == wanted));
            self.verify_account(&token, now).await
        } else {
            audiences.retain(|wanted| self.accounts.is_own(wanted));
            let providers = self.oidc.lock().clone();
            let oidc = providers.iter().find(|oidc| oidc.has_issued(&token));
            // Boxed, since the future of every call would have its size.
            Box::pin(
                oidc.ok_or(TokenError::Issuer)?
                    .verify(&token, (now / 1000).cast_signed()),
            )
            .await
        }?;
        if audiences.is_empty() {
            return Err(TokenError::Audience);
        }

        if known.is_none() {
            let mut parsed = self.parsed.lock();
            if parsed.len() == MAX_PARSED {
                parsed.clear();
            }
            parsed.insert(text.to_owned(), token);
        }
        Ok((who, audiences))
    }

    /// Verifies the token of a ServiceAccount. Catches up with the signer and the leader before it refuses an unknown one.
    async fn verify_account(&self, token: &Jwt, now: u64) -> Result<Identity, TokenError> {
        let verify = || self.accounts.verify(token, &self.replica.snapshot(), now);
        let mut verified = verify();
        if let (Err(TokenError::UnknownKey), Some(signer)) = (&verified, &self.accounts.external)
            && signer.refresh().boxed().await.is_ok()
        {
            verified = verify();
        }

        match verified {
            // Another server has issued it for an object, or with a key, that this one does not have yet.
            Err(TokenError::Gone(_) | TokenError::UnknownKey) if self.replica.barrier().await.is_ok() => verify(),
            verified => verified,
        }
    }

    /// Returns the user of the header `authorization`.
    ///
    /// # Errors
    /// `Unauthorized`, with the reason.
    pub async fn of_header(&self, header: &http::HeaderValue) -> Result<Identity, ApiError> {
        let parts = header.to_str().ok().and_then(|text| text.trim().split_once(' '));
        let refused = |why: &dyn std::fmt::Display| {
            ApiError::new(Reason::Unauthorized, format!("the bearer token is not accepted: {why}"))
        };
        let Some((_, token)) = parts.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer")) else {
            return Err(refused(&"the header authorization must be \"Bearer TOKEN\""));
        };
        let verified = self.verify(token.trim_start(), &[]).await;
        verified.map(|(who, _)| who).map_err(|error| refused(&error))
    }
}

fn no_certificate(why: &str) -> ApiError {
    let how = "use the certificate and key of a context that `sampan up` wrote";
    ApiError::new(Reason::Unauthorized, format!("{why}: {how}"))
}

/// Returns the user of a certificate that TLS has verified.
///
/// # Errors
/// `Unauthorized`, if it names none, or was issued for a CertificateSigningRequest and has ended since the handshake.
pub fn of_certificate(certificate: &CertificateDer<'_>) -> Result<Identity, ApiError> {
    let (who, expires) = identity_in(certificate)?;
    let left = expires as f64 - jiff::Timestamp::now().as_duration().as_secs_f64();
    TIME_LEFT.observe([], left);
    if who.is_by_request() && left < 0.0 {
        let message = "the client certificate has expired: create another CertificateSigningRequest";
        return Err(ApiError::new(Reason::Unauthorized, message));
    }
    Ok(who)
}

/// Returns the identity, and the end of the certificate in seconds since the Unix epoch.
fn identity_in(certificate: &CertificateDer<'_>) -> Result<(Identity, i64), ApiError> {
    let known = LAST.with_borrow(|last| {
        let (read, identity, expires) = last.as_ref()?;
        (read[..] == **certificate).then(|| (identity.clone(), *expires))
    });
    if let Some(known) = known {
        return Ok(known);
    }
    let (mut identity, expires) =
        Identity::with_expiry(certificate).map_err(|error| no_certificate(&error.to_string()))?;
    if !identity.is_in(AUTHENTICATED) {
        identity.groups.push(AUTHENTICATED.to_owned());
    }
    LAST.set(Some((certificate.to_vec(), identity.clone(), expires)));
    Ok((identity, expires))
}

/// Returns the identity of an authenticated caller.
///
/// # Errors
/// `Unauthorized`, if the call is not authenticated.
pub fn caller<T>(request: &tonic::Request<T>) -> Result<Identity, ApiError> {
    let nobody = || ApiError::new(Reason::Unauthorized, "the call is not authenticated");
    request.extensions().get::<Identity>().cloned().ok_or_else(nobody)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pki::SigningRequest;
    use rustls_pki_types::pem::PemObject;
    use std::time::Duration;

    #[test]
    fn a_requested_certificate_ends_on_an_open_connection() {
        let authority = Authority::make("one").unwrap();
        let request = SigningRequest::parse(sampan_tls::Request::new().unwrap().csr_pem.as_bytes()).unwrap();
        let caller = |seconds| {
            let life = Some(Duration::from_secs(seconds));
            let pem = authority.sign_request(&request, "uid", life, false).unwrap();
            of_certificate(&CertificateDer::from_pem_slice(pem.as_bytes()).unwrap())
        };
        assert!(caller(600).unwrap().is_by_request());
        assert!(caller(0).unwrap_err().message.contains("has expired"));
    }
}
