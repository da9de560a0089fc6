//! Messages about certificates that expire soon or are rejected: with validity, the clock of this machine, and the next
//! step.
use crate::contexts::Access;
use anyhow::{Context, Result};
use jiff::Timestamp;
use rustls::AlertDescription;
use sampan_tls::{Certificate, CertificateRejected, RejectReason, Validity, lifetimes::WARN};

/// The client certificate of a context.
#[derive(Clone, Debug)]
pub struct ContextCertificate {
    pub context: String,
    pub certificate: Certificate,
}

/// How to replace a client certificate that the server rejects.
const HOW_TO_RENEW: &str = "run `sampan certificate renew --data-dir DIR` or restart `sampan up` on a server's \
    machine, which renews the certificate of the context there";

impl ContextCertificate {
    /// # Errors
    /// If the certificate is malformed.
    pub fn of(access: &Access) -> Result<Self> {
        let certificate = Certificate::of_pem(&access.cert_pem)
            .with_context(|| format!("the certificate of context \"{}\"", access.context))?;
        Ok(ContextCertificate {
            context: access.context.clone(),
            certificate,
        })
    }

    /// Reports whether the certificate is valid according to this machine's clock.
    pub fn is_valid(&self) -> bool {
        self.certificate.validity(Timestamp::now()) == Validity::Good
    }

    /// Returns a warning if the certificate expires soon.
    pub fn warning(&self, now: Timestamp) -> Option<String> {
        let left = now.duration_until(self.certificate.not_after);
        if left.is_negative() || left.unsigned_abs() > WARN {
            return None;
        }
        Some(format!(
            "the certificate of context \"{}\" expires at {}, in {}: renew it with `sampan certificate renew`",
            self.context,
            self.certificate.not_after,
            sampan_printers::age::human(left.as_secs())
        ))
    }

    /// Error for a server's certificate that the client rejects.
    pub fn server_rejected(&self, server: &str, rejected: &CertificateRejected) -> String {
        let next_step = match &rejected.why {
            RejectReason::Expired => {
                "a running server renews its certificate automatically: check the clocks of this machine and of the \
                 server, then restart the server with `sampan up`"
            }
            RejectReason::NotYetValid => "set this machine's clock, or set the server's clock and restart the server",
            RejectReason::Foreign | RejectReason::WrongName(_) => {
                "the server is not the one this context was created for. Choose another with --context or --server; \
                 `sampan up` on the server's machine writes a new context"
            }
            RejectReason::Other(_) => "`sampan up` on the server's machine writes a new context",
        };
        format!(
            "the server {server} is not trusted: {rejected}; {next_step} (context \"{}\")",
            self.context
        )
    }

    /// Error for a client certificate that the server rejects, with the TLS alert if there was one.
    pub fn client_rejected(&self, server: &str, alert: Option<AlertDescription>) -> String {
        let Certificate {
            user,
            issuer,
            not_before,
            not_after,
            ..
        } = &self.certificate;

        let clock = Timestamp::now();
        let now = Timestamp::from_second(clock.as_second()).unwrap_or(clock);
        let why = match (self.certificate.validity(clock), alert) {
            (Validity::Over, _) => format!("It has expired: {HOW_TO_RENEW}"),
            (Validity::NotYet, _) => {
                "It is not valid yet: this machine's clock is probably slow, or the clock of the issuing server was \
                 fast. Set the clock"
                    .to_owned()
            }
            (Validity::Good, Some(AlertDescription::CertificateExpired)) => format!(
                "The server considers it expired or not yet valid, this machine does not: one of the two clocks is \
                 wrong. Compare them with `date`. If the server's clock is right, {HOW_TO_RENEW}"
            ),
            (Validity::Good, Some(AlertDescription::UnknownCA | AlertDescription::DecryptError)) => format!(
                "The server does not trust its issuer, \"{issuer}\": it belongs to another cluster, or was replaced. \
                 Choose another with --context or --server, or ask an administrator for a new certificate"
            ),
            (Validity::Good, alert) => {
                let alert = alert.map_or_else(String::new, |alert| format!(" TLS alert: {alert:?}."));
                format!("The server gave no reason.{alert} If the certificate was revoked or replaced, {HOW_TO_RENEW}")
            }
        };

        format!(
            "the server {server} does not accept the certificate of context \"{}\" (user \"{user}\", valid from \
             {not_before} to {not_after}; this machine's clock: {now}). {why}",
            self.context
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use jiff::ToSpan;
    use sampan_auth::pki::Authority;
    use sampan_server::Lifetimes;
    use std::time::Duration;

    fn issue(lifetime: Duration) -> ContextCertificate {
        let lifetimes = Lifetimes {
            client: lifetime,
            ..Lifetimes::default()
        };
        let authority = Authority::make("lab").unwrap().with_lifetimes(lifetimes);
        ContextCertificate::of(&Access {
            context: "lab".into(),
            cert_pem: authority.issue_admin().unwrap().cert_pem,
            ..Access::default()
        })
        .unwrap()
    }

    #[test]
    fn a_certificate_that_expires_within_a_month_causes_a_warning() {
        let certificate = issue(Lifetimes::default().client);
        let before = |span: jiff::Span| certificate.warning(certificate.certificate.not_after - span);
        assert_eq!(before((31 * 24).hours()), None);
        let text = before((29 * 24).hours()).unwrap();
        assert!(
            text.contains("context \"lab\"") && text.contains("in 29d") && text.contains("certificate renew"),
            "{text}"
        );
        assert_eq!(
            before((-1).hours()),
            None,
            "the error of the call reports an expired one"
        );
    }

    #[test]
    fn the_error_of_a_rejected_certificate_has_the_cause() {
        let mut expired = issue(Duration::ZERO);
        expired.certificate.not_after -= 1.second();
        assert!(!expired.is_valid());
        let text = expired.client_rejected("https://s", Some(AlertDescription::CertificateExpired));
        assert!(
            text.contains("It has expired") && text.contains("\"admin\"") && text.contains("--data-dir"),
            "{text}"
        );
        let valid = issue(Duration::from_secs(3600));
        let text = valid.client_rejected("https://s", Some(AlertDescription::CertificateExpired));
        assert!(text.contains("one of the two clocks is wrong"), "{text}");
        let text = valid.client_rejected("https://s", Some(AlertDescription::UnknownCA));
        assert!(
            text.contains("\"sampan cluster lab\"") && text.contains("another cluster"),
            "{text}"
        );
    }
}
