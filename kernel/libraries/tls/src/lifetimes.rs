//! Lifetimes of certificates, and when they are renewed.
use std::time::Duration;

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// Lifetime of the authority's certificate. It is not renewed.
pub const AUTHORITY: Duration = DAY.saturating_mul(3650);

/// The start of 2025, since the Unix epoch. A clock that shows less is wrong.
pub const EARLIEST: Duration = Duration::from_secs(1_735_689_600);

/// Certificates are valid from this long before their issue, so that clocks an hour apart break neither a join nor a
/// renewal. The time of issue is therefore `notBefore` plus this.
pub const BACKDATED: Duration = Duration::from_secs(24 * 60 * 60);

/// An operator is warned when the context's certificate expires within this time.
pub const WARN: Duration = DAY.saturating_mul(30);

/// Longest interval between checks of the wall clock: the machine may have slept, or its clock may have been set.
pub const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Delay after a failed renewal. It doubles with each failure, with jitter, up to [`MAX_RETRY_DELAY`].
pub const MIN_RETRY_DELAY: Duration = Duration::from_secs(1);
pub const MAX_RETRY_DELAY: Duration = Duration::from_secs(10 * 60);

/// Lifetimes of certificates, from their issue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lifetimes {
    pub server: Duration,
    pub node: Duration,
    /// For the contexts of people and programs.
    pub client: Duration,
}

impl Default for Lifetimes {
    /// 90 days for servers and nodes, which renew by themselves; a year for contexts, which a person has to renew.
    fn default() -> Self {
        Lifetimes {
            server: DAY * 90,
            node: DAY * 90,
            client: DAY * 365,
        }
    }
}

/// Returns when a certificate with this lifetime is renewed, counted from its issue: after two thirds of its life, and
/// up to a tenth of it later depending on `chance` (0 to 1), so that certificates issued together are not renewed
/// together.
pub fn renewed_after(life: Duration, chance: f64) -> Duration {
    life * 2 / 3 + life.mul_f64(chance.clamp(0.0, 1.0) / 10.0)
}

/// Returns when a node's certificate is renewed at the latest. A node needs a valid certificate to get the next one, so it can
/// be switched off only for the rest of that life.
pub fn node_renewed_after(chance: f64) -> Duration {
    DAY * 7 + DAY.mul_f64(chance.clamp(0.0, 1.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn there_is_time_left_to_renew() {
        let life = Lifetimes::default().node;
        assert_eq!(renewed_after(life, 0.0), DAY * 60);
        assert_eq!(renewed_after(life, 1.0), DAY * 69);
        assert_eq!(renewed_after(life, 7.0), DAY * 69, "a chance above one counts as one");
        assert_eq!(renewed_after(Duration::ZERO, 0.5), Duration::ZERO);
    }
}
