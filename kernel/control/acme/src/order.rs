//! Carries out an order (RFC 8555, 7.4), from the self-check to the Secret. Each step follows from the order's status at the
//! authority, so a resumed order takes the same path as a new one.
//!
//! Keeps the invariant A5 of `docs/internals/acme.md`.
use crate::{
    authority::{self, Authority},
    failure::{Causes, Failure},
    progress::{self, Order},
    record::{self, Hosts, Issued},
    responder::Responder,
    review::Job,
    step,
    term::Term,
};
use instant_acme::{
    Account, AuthorizationStatus, CertificateIdentifier, ChallengeStatus, ChallengeType, Error, Identifier, NewOrder,
    OrderStatus,
};
use rustls_pki_types::CertificateDer;
use sampan_api::{ApiError, Key};
use sampan_tls::{Certificate, KeyPair};
use std::time::Duration;
use tokio::time::sleep;

/// The first and the longest interval at which an order is read, unless the authority names one.
const FIRST_POLL: Duration = Duration::from_millis(200);
const LONGEST_POLL: Duration = Duration::from_secs(5);

/// A longer `Retry-After` ends the attempt, so that other orders get its turn.
const LONGEST_WAIT: Duration = Duration::from_secs(30);

/// Size limit of a token, in bytes. All nodes get it.
const MAX_TOKEN: usize = 256;

pub struct Attempt<'a> {
    pub term: &'a Term,
    pub secret: &'a Key,
    pub job: &'a Job,
    pub responder: Responder<'a>,
}

impl Attempt<'_> {
    /// Returns the certificate that it has written to the Secret.
    pub async fn run(&self, authority: Authority<'_>) -> Result<Issued, Failure> {
        let stored = Order::of(self.secret, &self.term.replica.snapshot());
        let (order, mut placed) = match stored.and_then(|order| Some((order.url.clone()?, order))) {
            Some((url, order)) => {
                let placed = authority.account().await?.order(url).await;
                (order, placed.map_err(|error| authority.failure(error))?)
            }
            None => self.place(&authority).await?,
        };

        let cert_pem = self.advance(&order, &mut placed, &authority).await?;
        let issued = self.describe(&order, &cert_pem)?;
        let written = self.term.commit(|state, now| {
            progress::complete(&order, &cert_pem, issued.clone(), self.responder.settings, state, now)
        });
        written.await.map(|()| issued.clone())
    }

    async fn place(&self, authority: &Authority<'_>) -> Result<(Order, instant_acme::Order), Failure> {
        let request = &self.job.request;
        progress::check(self.secret, request, &self.term.replica.snapshot(), self.term.now())?;

        self.responder.probe(&request.hosts).await?;

        let account = authority.account().await?;
        let mut order = Order {
            secret_name: self.secret.name.to_string(),
            request: request.clone(),
            private_key: rcgen::KeyPair::generate().map_err(unusable_key)?.serialize_pem(),
            url: None,
            begun: self.term.now(),
            was_missing: self.job.is_missing,
        };
        self.term
            .commit(|state, now| progress::begin(&order, state, now))
            .await?;

        let placed = self.new_order(&account, authority).await?;
        order.url = Some(placed.url().to_owned());
        let stored = self.term.commit(|state, _| order.store(state).map(|write| vec![write]));
        stored.await?;
        Ok((order, placed))
    }

    async fn new_order(&self, account: &Account, authority: &Authority<'_>) -> Result<instant_acme::Order, Failure> {
        let identifiers = Vec::from_iter(self.job.request.hosts.iter().cloned().map(Identifier::Dns));
        if let Some(id) = self.job.replaces.as_deref().and_then(authority::certificate_id) {
            match account.new_order(&NewOrder::new(&identifiers).replaces(id)).await {
                Ok(placed) => return Ok(placed),
                Err(Error::Unsupported(_)) => {}
                // A lost order may have replaced the certificate already, or another account may have ordered it.
                Err(error) => match authority.failure(error) {
                    Failure::Refused(_) => {}
                    Failure::Away(why) if why.contains("replaces field") => {}
                    failure => return Err(failure),
                },
            }
        }

        let placed = account.new_order(&NewOrder::new(&identifiers)).await;
        placed.map_err(|error| authority.failure(error))
    }

    /// Returns the chain of certificates in PEM.
    async fn advance(
        &self,
        order: &Order,
        placed: &mut instant_acme::Order,
        authority: &Authority<'_>,
    ) -> Result<String, Failure> {
        let failure = |error| authority.failure(error);
        if placed.state().status == OrderStatus::Pending {
            self.answer_challenges(placed, authority).await?;
        }

        let mut interval = FIRST_POLL;
        loop {
            match placed.state().status {
                OrderStatus::Invalid => return Err(why_invalid(placed, &order.request.hosts).await),
                OrderStatus::Valid => {
                    let chain = placed.certificate().await.map_err(failure)?;
                    return chain.ok_or_else(|| Failure::Away("a valid order has no certificate".to_owned()));
                }
                OrderStatus::Ready => {
                    let request = signing_request(order).map_err(unusable_key)?;
                    placed.finalize_csr(request.der()).await.map_err(failure)?;
                    if placed.state().status == OrderStatus::Valid {
                        continue;
                    }
                }
                OrderStatus::Pending | OrderStatus::Processing => {}
            }

            let delay = authority.retry_after().unwrap_or_default().max(interval);
            if delay > LONGEST_WAIT {
                return Err(Failure::Deferred {
                    message: "it is still working on the order".to_owned(),
                    until: self.term.now() + delay,
                    is_for_all: false,
                });
            }
            sleep(delay).await;
            interval = (interval * 3 / 2).min(LONGEST_POLL);
            placed.refresh().await.map_err(failure)?;
        }
    }

    async fn answer_challenges(
        &self,
        placed: &mut instant_acme::Order,
        authority: &Authority<'_>,
    ) -> Result<(), Failure> {
        let failure = |error| authority.failure(error);
        let mut challenges = Vec::new();
        let mut authorizations = placed.authorizations();
        while let Some(authorization) = authorizations.next().await {
            let mut authorization = authorization.map_err(failure)?;
            if authorization.status != AuthorizationStatus::Pending {
                continue;
            }
            let host = authorization.identifier().to_string();
            let offered = authorization.challenge(ChallengeType::Http01);
            let offered = offered.filter(|one| self.job.request.hosts.contains(&host) && is_token(&one.token));
            let offered =
                offered.ok_or_else(|| Failure::Refused(format!("it offers no HTTP-01 challenge for {host}")))?;
            let answer = offered.key_authorization().as_str().to_owned();
            challenges.push(self.responder.challenge(&host, offered.token.clone(), answer));
        }
        if challenges.is_empty() {
            return Ok(());
        }

        self.responder.publish_everywhere(challenges).await?;

        let mut authorizations = placed.authorizations();
        while let Some(authorization) = authorizations.next().await {
            let mut authorization = authorization.map_err(failure)?;
            let is_pending = authorization.status == AuthorizationStatus::Pending;
            let offered = authorization.challenge(ChallengeType::Http01);
            if let Some(mut offered) = offered.filter(|one| is_pending && one.status == ChallengeStatus::Pending) {
                offered.set_ready().await.map_err(failure)?;
            }
        }
        Ok(())
    }

    /// Fails for a certificate that must not replace the present one.
    fn describe(&self, order: &Order, cert_pem: &str) -> Result<Issued, Failure> {
        let unusable = |why: &dyn std::fmt::Display| Failure::Refused(format!("its certificate cannot be used: {why}"));
        let pair = KeyPair {
            cert_pem: cert_pem.to_owned(),
            key_pem: order.private_key.clone(),
        };
        pair.certified().map_err(|error| unusable(&error))?;
        let leaf = Certificate::of_pem(cert_pem).map_err(|error| unusable(&error))?;
        if let Some(host) = order.request.hosts.iter().find(|host| !leaf.names.contains(host)) {
            return Err(unusable(&format!("it does not name {host}")));
        }
        if leaf.not_after <= self.term.now() {
            return Err(unusable(&"it has expired: check the clocks"));
        }

        let der = CertificateDer::from(leaf.der());
        let id = CertificateIdentifier::try_from(&der).map(|id| id.to_string());
        Ok(Issued {
            directory: order.request.directory.clone(),
            hosts: order.request.hosts.clone(),
            digest: record::certificate_digest(cert_pem),
            id: id.unwrap_or_default(),
            not_after: leaf.not_after,
            renew_at: step::default_renewal(&(leaf.not_before..leaf.not_after)),
            ask_at: self.term.now(),
        })
    }
}

fn is_token(text: &str) -> bool {
    let is_base64url = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    (1..=MAX_TOKEN).contains(&text.len()) && text.bytes().all(is_base64url)
}

fn unusable_key(error: rcgen::Error) -> Failure {
    ApiError::internal(format!("the key of the order is unusable: {error}")).into()
}

fn signing_request(order: &Order) -> Result<rcgen::CertificateSigningRequest, rcgen::Error> {
    let mut parameters = rcgen::CertificateParams::new(Vec::from_iter(order.request.hosts.clone()))?;
    parameters.distinguished_name = rcgen::DistinguishedName::new();
    parameters.serialize_request(&rcgen::KeyPair::from_pem(&order.private_key)?)
}

/// Returns the errors of the challenges, or else that of the order.
async fn why_invalid(placed: &mut instant_acme::Order, hosts: &Hosts) -> Failure {
    let of_order = placed.state().error.as_ref().map(authority::describe);
    let mut causes = Causes::new();
    let mut authorizations = placed.authorizations();
    while let Some(Ok(authorization)) = authorizations.next().await {
        let host = authorization.identifier().to_string();
        let problem = authorization.challenges.iter().find_map(|one| one.error.as_ref());
        if let Some(problem) = problem.filter(|_| hosts.contains(&host)) {
            let refusal = Failure::Refused(format!("{host}: {}", authority::describe(problem)));
            causes.insert(host, refusal.message());
        }
    }

    if !causes.is_empty() {
        return Failure::Unproven {
            causes,
            is_refused: true,
        };
    }
    Failure::Refused(of_order.unwrap_or_else(|| "the order has become invalid".to_owned()))
}
