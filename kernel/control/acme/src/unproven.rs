//! The hosts of a Secret that fail the self-check or the authority's validation. Orders go on without them.
use crate::{
    failure::{Causes, Failure},
    record::{Hosts, full_name},
    settings::Settings,
    stored::{self, Stored},
};
use jiff::Timestamp;
use sampan_api::{ApiError, Key, Write};
use sampan_state::Snapshot;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Default, Serialize, Deserialize)]
pub struct Unproven {
    /// The version of the settings. With others, all hosts get a new chance.
    settings: String,
    pub hosts: BTreeMap<String, Setback>,
}

/// The failures of one host in a row.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Setback {
    pub message: String,
    /// The authority has refused the host, so only an order can show that it works again.
    pub is_refused: bool,
    pub attempts: u32,
    pub since: Timestamp,
    pub retry_at: Timestamp,
}

impl Stored for Unproven {
    const PREFIX: &str = "acme-unproven-";
}

impl Unproven {
    pub fn of(secret: &Key, settings: &Settings, state: &Snapshot) -> Self {
        let settings = format!("{}/{}", settings.uid, settings.generation);
        let stored = Self::read(&full_name(secret), state).filter(|stored| stored.settings == settings);
        let hosts = stored.unwrap_or_default().hosts;
        Unproven { settings, hosts }
    }

    /// Returns the write that forgets the hosts which do not pass a test, if there are any.
    pub fn retain(
        &mut self,
        secret: &Key,
        state: &Snapshot,
        is_kept: impl Fn(&String) -> bool,
    ) -> Result<Option<Write>, ApiError> {
        if self.hosts.keys().all(&is_kept) {
            return Ok(None);
        }
        self.hosts.retain(|host, _| is_kept(host));
        self.store(secret, state)
    }

    pub fn store(&self, secret: &Key, state: &Snapshot) -> Result<Option<Write>, ApiError> {
        if self.hosts.is_empty() {
            return Ok(stored::deletion_if_present(Self::key(&full_name(secret)), state));
        }
        self.write(&full_name(secret), state).map(Some)
    }

    pub fn note(&mut self, causes: &Causes, is_refused: bool, now: Timestamp) {
        for (host, message) in causes {
            let earlier = self.hosts.get(host);
            let attempts = earlier.map_or(0, |earlier| earlier.attempts).saturating_add(1);
            let setback = Setback {
                message: message.clone(),
                is_refused,
                attempts,
                since: earlier.map_or(now, |earlier| earlier.since),
                retry_at: now + Failure::backoff(attempts, is_refused),
            };
            self.hosts.insert(host.clone(), setback);
        }
    }

    /// Returns the hosts that no order may have now.
    pub fn left_out(&self, now: Timestamp) -> Hosts {
        let all = self.hosts.iter();
        let out = all.filter(|(_, one)| !one.is_refused || now < one.retry_at);
        out.map(|(host, _)| host.clone()).collect()
    }

    /// Returns the next self-check. It has all hosts that need one, so that those which work again share an order.
    pub fn next_check(&self) -> Option<(Timestamp, Hosts)> {
        let unchecked = || self.hosts.iter().filter(|(_, one)| !one.is_refused);
        let time = unchecked().map(|(_, one)| one.retry_at).min()?;
        Some((time, unchecked().map(|(host, _)| host.clone()).collect()))
    }
}
