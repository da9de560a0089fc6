//! Why an attempt has failed, and when the next one is due.
use jiff::Timestamp;
use sampan_api::ApiError;
use std::{collections::BTreeMap, net::IpAddr, time::Duration};

const MINUTE: Duration = Duration::from_secs(60);

/// A cause is cut at this length, since the authority chooses a part of it. Bytes.
const MAX_MESSAGE: usize = 1024;

/// For each host that has failed, why.
pub type Causes = BTreeMap<String, String>;

#[derive(Debug, thiserror::Error)]
pub enum Failure {
    #[error(
        "the name {0} has no address to which the servers may connect: give it a DNS record that leads to the cluster"
    )]
    Unresolved(String),
    /// It does not say how the request has ended, since a tenant chooses the address.
    #[error(
        "a request for {0} to port 80 of {1} has not reached this cluster: check the DNS record and the firewall. If the \
         cluster cannot reach its own public address, run `sampan acme enable --self-check=false`"
    )]
    Unreached(String, IpAddr),
    /// Some hosts have failed the self-check, or else the authority's validation.
    #[error("{}", Vec::from_iter(causes.values().cloned()).join(". "))]
    Unproven { causes: Causes, is_refused: bool },
    /// The cluster keeps a limit by itself.
    #[error("it waits until {until} to keep {limit}")]
    Limited { limit: &'static str, until: Timestamp },
    /// The authority has answered with `Retry-After`.
    #[error("the authority asks to wait until {until}: {message}")]
    Deferred {
        message: String,
        until: Timestamp,
        /// The authority is overloaded or down, and has not merely counted these hosts.
        is_for_all: bool,
    },
    #[error("the authority does not answer as it should: {0}")]
    Away(String),
    /// The order is over, without a certificate.
    #[error("the authority has refused: {0}")]
    Refused(String),
    #[error("the authority does not know the account any more, so the cluster registers a new one")]
    AccountLost,
    #[error("the hosts or the Secret have changed during the order")]
    Outdated,
    #[error("{0}")]
    Settings(String),
    #[error("it cannot be stored: {0}")]
    Unwritten(#[from] ApiError),
}

impl Failure {
    /// Returns the cause as one short line.
    pub fn message(&self) -> String {
        let whole = self.to_string();
        whole[..whole.floor_char_boundary(MAX_MESSAGE)].replace(char::is_control, " ")
    }

    /// Returns the time of the next attempt, after this many have failed in a row.
    pub fn retry_at(&self, attempts: u32, now: Timestamp) -> Timestamp {
        let is_costly = matches!(self, Failure::Refused(_) | Failure::Limited { .. });
        let next = now + Self::backoff(attempts, is_costly);

        match self {
            Failure::Limited { until, .. } if attempts <= 1 => *until,
            Failure::Limited { until, .. } | Failure::Deferred { until, .. } => next.max(*until),
            _ => next,
        }
    }

    /// Returns the wait after this many attempts, which is longer if they count against limits.
    pub fn backoff(attempts: u32, is_costly: bool) -> Duration {
        let (first, longest) = if is_costly {
            (MINUTE, 60 * MINUTE)
        } else {
            (Duration::from_secs(2), 5 * MINUTE)
        };
        let doubled = first.saturating_mul(2_u32.saturating_pow(attempts.saturating_sub(1)));
        doubled.min(longest)
    }

    /// Returns whether a later attempt needs a new order.
    pub fn ends_order(&self) -> bool {
        matches!(
            self,
            Failure::Refused(_) | Failure::AccountLost | Failure::Unproven { is_refused: true, .. }
        )
    }
}
