//! The warnings that may explain the problems of objects.
use super::{
    Problem,
    facts::{Detail, Facts},
    inventory::{Inventory, RESOLUTIONS, WARNINGS},
    status::BLOCKED_BY_JOB,
};
use sampan_api::acme;
use std::collections::HashMap;

/// Warnings that are never the cause: the objects say whether the first five are still true, and the others break nothing.
const NO_CAUSES: [&str; 7] = [
    BLOCKED_BY_JOB,
    "RolloutStopped",
    "FailedScheduling",
    "ServiceMissing",
    "FilterMissing",
    "AnnotationIgnored",
    "SchedulerLimit",
];

/// The beginning of `CertificateExpiring` and `CertificateExpired`.
pub const EXPIRY: &str = "CertificateExpir";

/// The beginnings of the warnings about probes that restart their container.
const FATAL_PROBES: [&str; 2] = ["Liveness probe failed", "Startup probe failed"];

/// Warnings by the UID of their object.
#[derive(Default)]
pub struct Warnings<'a> {
    /// Each with its revision.
    latest: HashMap<&'a str, (u64, &'a Problem)>,
    fatal_probes: HashMap<&'a str, &'a Problem>,
    /// The latest about a certificate by ACME, each with its revision.
    of_acme: HashMap<&'a str, (u64, &'a Problem)>,
    of_expiry: HashMap<&'a str, &'a Problem>,
}

impl<'a> Warnings<'a> {
    pub fn new(inventory: &'a Inventory) -> Self {
        let mut resolutions: HashMap<_, Vec<_>> = HashMap::new();
        for (uid, revision, message) in inventory.all(RESOLUTIONS).filter_map(event) {
            resolutions.entry(uid).or_default().push((revision, message));
        }

        let mut found = Warnings::default();
        let all = inventory
            .all(WARNINGS)
            .filter_map(|facts| event(facts).zip(facts.problem.as_ref()));
        for ((uid, revision, message), warning) in all {
            let is_fatal = FATAL_PROBES.iter().any(|words| message.starts_with(words));
            if is_fatal && found.fatal_probe(uid).is_none_or(|known| known.since < warning.since) {
                found.fatal_probes.insert(uid, warning);
            }

            let mut resolved = resolutions.get(uid).into_iter().flatten();
            let is_resolved = resolved.any(|(at, text)| *at > revision && text.ends_with(message));
            let is_latest = found.latest.get(uid).is_none_or(|(latest, _)| *latest < revision);
            if is_latest && !is_resolved && !NO_CAUSES.contains(&warning.reason.as_str()) {
                found.latest.insert(uid, (revision, warning));
            }

            let is_of_acme = [acme::REFUSED, acme::FAILED, acme::RENEWAL_FAILED].contains(&warning.reason.as_str());
            if is_of_acme && !is_resolved && found.of_acme.get(uid).is_none_or(|(latest, _)| *latest < revision) {
                found.of_acme.insert(uid, (revision, warning));
            }
            if warning.reason.starts_with(EXPIRY) && !is_resolved {
                found.of_expiry.insert(uid, warning);
            }
        }
        found
    }

    /// Returns the latest warning about an object that may be a cause, and is not resolved.
    pub fn latest(&self, uid: &str) -> Option<&'a Problem> {
        self.latest.get(uid).map(|(_, warning)| *warning)
    }

    /// Returns why an Ingress or a Gateway gets no certificate by ACME.
    pub fn of_acme(&self, uid: &str) -> Option<&'a Problem> {
        self.of_acme.get(uid).map(|(_, warning)| *warning)
    }

    /// Returns a warning about the end of an object's certificate.
    pub fn of_expiry(&self, uid: &str) -> Option<&'a Problem> {
        self.of_expiry.get(uid).copied()
    }

    /// Returns the latest failure of a probe that restarts a container of the pod.
    pub fn fatal_probe(&self, uid: &str) -> Option<&'a Problem> {
        self.fatal_probes.get(uid).copied()
    }
}

/// Returns the UID that an event is about, its revision and its message.
fn event(facts: &Facts) -> Option<(&str, u64, &str)> {
    match &facts.detail {
        Detail::Event {
            about_uid,
            revision,
            message,
        } => Some((about_uid, *revision, message)),
        _ => None,
    }
}
