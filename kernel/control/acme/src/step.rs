//! Decides what is next for one certificate, and when.
use crate::{
    limits::Request,
    record::{Content, Hosts, Issued},
    settings::Settings,
    unproven::Unproven,
};
use jiff::Timestamp;
use sampan_api::acme::{LETS_ENCRYPT, LETS_ENCRYPT_STAGING};
use std::{ops::Range, time::Duration};

/// The bounds of the interval at which the authority is asked for renewal information (RFC 9773, 4.3.2), and the interval
/// after it has given none.
const MIN_ASKING: Duration = Duration::from_secs(60);
const MAX_ASKING: Duration = Duration::from_secs(24 * 3600);
const ASKING_AFTER_ERROR: Duration = Duration::from_secs(6 * 3600);

/// The time for which a failing host of the present certificate holds up new hosts.
const AILING_HOST_DELAY: Duration = Duration::from_secs(3600);

/// The authority's advice about a certificate.
pub struct RenewalAdvice {
    pub window: Range<Timestamp>,
    pub ask_again_in: Duration,
}

/// Returns the order that is due for a Secret which should have a certificate for these hosts.
pub fn due_order(
    namespace: &str,
    wanted: &Hosts,
    unproven: &Unproven,
    content: Content<'_>,
    settings: &Settings,
    now: Timestamp,
) -> Option<Request> {
    let request = |hosts: Hosts, is_renewal| {
        (!hosts.is_empty()).then(|| Request {
            directory: settings.directory.clone(),
            namespace: namespace.to_owned(),
            hosts,
            is_renewal,
        })
    };
    let left_out = unproven.left_out(now);
    let usable = wanted - &left_out;
    let issued = match content {
        Content::Foreign => return None,
        Content::Missing => return request(usable, false),
        Content::Own(issued) => issued,
    };

    // A trial with the staging authority leaves the trusted certificates in use.
    let is_trial = issued.directory == LETS_ENCRYPT && settings.directory == LETS_ENCRYPT_STAGING;
    let is_same_authority = issued.directory == settings.directory;
    // A host that was removed costs no order: it leaves with the next certificate.
    let kept = &usable & &issued.hosts;
    let fits = kept == usable && (is_same_authority || is_trial);

    // A failure may pass, so a host keeps its place for as long as the others can wait.
    let has_time = now < at_fraction(&(issued.renew_at..issued.not_after), 0.5);
    let mut ailing = left_out
        .intersection(&issued.hosts)
        .filter_map(|host| unproven.hosts.get(host));
    if has_time && ailing.any(|setback| fits || now < setback.since + AILING_HOST_DELAY) {
        return None;
    }

    // A new host that cannot be validated must not let the certificate of the others expire.
    if now >= issued.renew_at && !kept.is_empty() {
        let is_renewal = is_same_authority && kept == issued.hosts;
        return request(kept, is_renewal);
    }
    request(usable, false).filter(|_| !fits)
}

/// Returns the time at which a third of a certificate's life is left.
pub fn default_renewal(life: &Range<Timestamp>) -> Timestamp {
    at_fraction(life, 2.0 / 3.0)
}

fn at_fraction(range: &Range<Timestamp>, fraction: f64) -> Timestamp {
    let offset = range.start.duration_until(range.end).mul_f64(fraction);
    Timestamp::from_second(range.start.as_second() + offset.as_secs()).unwrap_or(range.start)
}

/// Follows the authority's advice (RFC 9773, 4.2). `random` is between 0 and 1.
pub fn follow_advice(issued: &mut Issued, advice: Option<RenewalAdvice>, random: f64, now: Timestamp) {
    let is_usable = |advice: &RenewalAdvice| !advice.window.is_empty() && advice.window.start < issued.not_after;
    let Some(advice) = advice.filter(is_usable) else {
        issued.ask_at = now + ASKING_AFTER_ERROR;
        return;
    };

    let window = advice.window.start..advice.window.end.min(issued.not_after);
    if !window.contains(&issued.renew_at) {
        issued.renew_at = at_fraction(&window, random);
    }
    issued.ask_at = now + advice.ask_again_in.clamp(MIN_ASKING, MAX_ASKING);
}
