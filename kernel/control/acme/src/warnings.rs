//! Tells users by events why an Ingress or a Gateway lacks a certificate.
use jiff::Timestamp;
use sampan_api::Key;
use sampan_plugin_host::EventRecorder;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// Interval after which a lasting warning is recorded again, since events expire.
const REPEAT_INTERVAL: Duration = Duration::from_secs(30 * 60);

/// An object, a reason and a message.
pub type Warning = (Key, &'static str, String);

/// The warnings that are in force, each with the time at which it is recorded again.
#[derive(Default)]
pub struct Warnings(BTreeMap<Warning, Timestamp>);

impl Warnings {
    /// Makes all due. A warning that a new leader does not repeat counts as resolved.
    pub fn repeat_all(&mut self) {
        self.0.values_mut().for_each(|again| *again = Timestamp::MIN);
    }

    /// Records the warnings that are new or due, and the end of those that are not among them any more.
    pub fn set(&mut self, current: BTreeSet<Warning>, events: &EventRecorder, now: Timestamp) {
        // `sampan status` counts a warning until this event repeats its message.
        for ((about, _, message), _) in self.0.extract_if(.., |warning, _| !current.contains(warning)) {
            events.normal(&about, "Resolved", &format!("no longer true: {message}"));
        }

        self.0.retain(|_, again| *again > now);
        for warning in current {
            self.0.entry(warning).or_insert_with_key(|(about, reason, message)| {
                events.warning(about, reason, message);
                now + REPEAT_INTERVAL
            });
        }
    }
}
