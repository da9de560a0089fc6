//! The cluster's account at the authority, and the meaning of the authority's errors.
use crate::{
    failure::Failure,
    limits::Ledger,
    settings::Settings,
    step::RenewalAdvice,
    stored::Stored,
    term::Term,
    transport::{LastAnswer, Transport, Trusted},
};
use http::StatusCode;
use instant_acme::{Account, AccountBuilder, AccountCredentials, CertificateIdentifier, Error, NewAccount, Problem};
use jiff::Timestamp;
use sampan_api::ApiError;
use std::{error::Error as _, time::Duration};

/// The delay after an answer 429 without `Retry-After`.
const DEFAULT_DELAY: Duration = Duration::from_secs(3600);

/// The longest pause of all requests, so that one wrong header cannot let certificates expire.
const MAX_PAUSE: Duration = Duration::from_secs(24 * 3600);

/// The interval at which renewal information is read if it has no `Retry-After`.
const DEFAULT_ASKING: Duration = Duration::from_secs(6 * 3600);

impl Stored for AccountCredentials {
    const PREFIX: &str = "acme-account-";
}

/// The connection of one task.
pub struct Authority<'a> {
    term: &'a Term,
    settings: &'a Settings,
    transport: Transport,
}

impl<'a> Authority<'a> {
    /// Fails while the authority wants no requests.
    pub async fn new(term: &'a Term, settings: &'a Settings, trusted: Trusted) -> Result<Self, Failure> {
        let ledger = Ledger::read(&settings.directory, &term.replica.snapshot());
        ledger.unwrap_or_default().check_pause(term.now())?;

        let own = settings.clone();
        let made = sampan_tasks::spawn_blocking(move || Transport::new(&own, trusted)).await;
        let transport = made.map_err(|error| ApiError::internal(error.to_string()))??;
        Ok(Authority {
            term,
            settings,
            transport,
        })
    }

    /// Reads the directory, and returns the stored account.
    pub async fn account(&self) -> Result<Account, Failure> {
        let stored = AccountCredentials::read(&self.settings.directory, &self.term.replica.snapshot());
        let opened = self
            .builder()
            .from_credentials(stored.ok_or(Failure::AccountLost)?)
            .await;
        opened.map_err(|error| self.failure(error))
    }

    /// Gives the stored account the configured address, or else registers one. Returns its URL.
    pub async fn register(&self) -> Result<String, Failure> {
        let contact = format!("mailto:{}", self.settings.email);
        let contact = [contact.as_str()];
        let updated = async {
            let account = self.account().await?;
            let result = account.update_contacts(&contact).await;
            result.map_err(|error| self.failure(error))?;
            Ok(account.id().to_owned())
        };
        match updated.await {
            Err(Failure::AccountLost) => {}
            result => return result,
        }

        let new = NewAccount {
            contact: &contact,
            terms_of_service_agreed: true,
            only_return_existing: false,
        };
        let directory = &self.settings.directory;
        let created = self.builder().create(&new, directory.clone(), None).await;
        let (account, credentials) = created.map_err(|error| self.failure(error))?;
        let stored = self
            .term
            .commit(|state, _| credentials.write(directory, state).map(|write| vec![write]));
        stored.await?;
        Ok(account.id().to_owned())
    }

    /// Returns `None` if the authority has no renewal information.
    pub async fn advice(&self, id: &str) -> Result<Option<RenewalAdvice>, Failure> {
        let Some(id) = certificate_id(id) else { return Ok(None) };
        let window = match self.account().await?.renewal_info(&id).await {
            Ok((information, _)) => information.suggested_window,
            Err(Error::Unsupported(_)) => return Ok(None),
            Err(error) => return Err(self.failure(error)),
        };

        let [start, end] = [window.start, window.end].map(|time| Timestamp::from_second(time.unix_timestamp()).ok());
        Ok(start.zip(end).map(|(start, end)| RenewalAdvice {
            window: start..end,
            ask_again_in: self.retry_after().unwrap_or(DEFAULT_ASKING),
        }))
    }

    /// Returns the `Retry-After` of the last answer.
    pub fn retry_after(&self) -> Option<Duration> {
        self.transport.last_answer().retry_after
    }

    /// Interprets the error of the last request.
    pub fn failure(&self, error: Error) -> Failure {
        interpret(&error, self.transport.last_answer(), self.term.now())
    }

    fn builder(&self) -> AccountBuilder {
        Account::builder_with_http(Box::new(self.transport.clone()))
    }
}

pub fn certificate_id(text: &str) -> Option<CertificateIdentifier<'_>> {
    let (key, serial) = text.split_once('.')?;
    Some(CertificateIdentifier {
        authority_key_identifier: key.into(),
        serial: serial.into(),
    })
}

/// Returns the words of a problem document.
pub fn describe(problem: &Problem) -> String {
    let parts = problem.subproblems.iter().filter_map(|part| part.detail.as_deref());
    let detail = problem.detail.as_deref().or(problem.r#type.as_deref());
    Vec::from_iter(detail.into_iter().chain(parts)).join(": ")
}

pub fn interpret(error: &Error, answer: LastAnswer, now: Timestamp) -> Failure {
    let (kind, message) = match (error, answer.status) {
        (Error::Api(problem), _) => (problem.r#type.as_deref().unwrap_or_default(), describe(problem)),
        (_, Some(status)) if !status.is_success() => ("", format!("it has answered {status}")),
        _ => {
            let causes = std::iter::successors(error.source(), |cause| (*cause).source());
            (
                "",
                causes.fold(error.to_string(), |text, cause| format!("{text}: {cause}")),
            )
        }
    };
    let kind = kind.trim_start_matches("urn:ietf:params:acme:error:");
    let status = answer.status.unwrap_or_default();

    // The time here has whole seconds, and no retry may come early.
    let deferred = |delay: Duration, is_for_all| Failure::Deferred {
        message: message.clone(),
        until: now + Duration::from_secs(delay.as_secs() + 1),
        is_for_all,
    };
    match answer.retry_after {
        Some(delay) if status.is_server_error() => deferred(delay.min(MAX_PAUSE), true),
        _ if status.is_server_error() || kind == "badNonce" => Failure::Away(message),
        delay if status == StatusCode::TOO_MANY_REQUESTS || kind == "rateLimited" => {
            deferred(delay.unwrap_or(DEFAULT_DELAY), false)
        }
        _ if kind == "accountDoesNotExist" => Failure::AccountLost,
        _ if matches!(error, Error::Api(_)) => Failure::Refused(message),
        _ if message.contains("invalid peer certificate") => Failure::Away(format!(
            "{message}: give `sampan acme enable` the certificate that verifies this server, with --ca-file"
        )),
        _ => Failure::Away(message),
    }
}
