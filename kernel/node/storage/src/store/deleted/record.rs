//! Describes a deleted volume for its node, and computes when it expires.
use rustix::time::{ClockId, clock_gettime};
use sampan_api::{Object, storage, views::PersistentVolumeSpec};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::time::Duration;

/// Seconds after a boot in which the wall clock may be wrong, since the machine has yet to ask a time server.
const CLOCK_SETTLING_SECONDS: u64 = 600;

/// A moment by two clocks. The wall clock may jump, and the other one begins anew with each boot.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Time {
    pub boot: String,
    pub uptime_seconds: u64,
    pub unix_seconds: u64,
}

impl Time {
    pub fn now(boot: &str) -> Self {
        let seconds = |clock| u64::try_from(clock_gettime(clock).tv_sec).unwrap_or(0);
        Time {
            boot: boot.to_owned(),
            uptime_seconds: seconds(ClockId::Boottime),
            unix_seconds: seconds(ClockId::Realtime),
        }
    }

    /// Only the time before the current boot is taken from the wall clock.
    fn seconds_since(&self, earlier: &Time) -> u64 {
        if self.boot == earlier.boot {
            return self.uptime_seconds.saturating_sub(earlier.uptime_seconds);
        }
        let by_wall_clock = self.unix_seconds.saturating_sub(earlier.unix_seconds);
        by_wall_clock.max(self.uptime_seconds)
    }
}

/// The content of `deleted.json`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Record {
    pub volume: String,
    pub uid: String,
    pub namespace: String,
    pub claim: String,
    pub claim_uid: String,
    pub class: String,
    /// It rises with each deletion on the node, whatever the clocks do.
    pub number: u64,
    pub deleted: Time,
    pub keep_seconds: u64,
    /// `None` until the volume is measured.
    pub disk_bytes: Option<u64>,
    /// The spec of a volume on a file server, from which its driver tells how to reach that.
    pub remote_spec: Option<Value>,
}

impl Record {
    pub fn new(volume: &Object, deleted: Time, keep_time: Duration) -> Self {
        let json = volume.field_value("spec");
        let spec = PersistentVolumeSpec::new(&json);
        let claim = spec.claim_ref();
        Record {
            volume: volume.metadata.name.clone(),
            uid: storage::data_uid(volume).to_owned(),
            namespace: claim.namespace().to_owned(),
            claim: claim.name().to_owned(),
            claim_uid: claim.uid().to_owned(),
            class: spec.storage_class_name().to_owned(),
            number: 0,
            deleted,
            keep_seconds: keep_time.as_secs(),
            disk_bytes: None,
            remote_spec: Some(spec.json().clone()),
        }
    }

    /// Returns the record for data that has turned out to be on the node's disk.
    pub fn on_node(self) -> Self {
        Record {
            remote_spec: None,
            ..self
        }
    }

    pub fn is_local(&self) -> bool {
        self.remote_spec.is_none()
    }

    /// Returns the time until the volume expires.
    pub fn seconds_left(&self, now: &Time) -> u64 {
        let left = self.keep_seconds.saturating_sub(now.seconds_since(&self.deleted));
        if now.boot == self.deleted.boot {
            return left;
        }
        left.max(CLOCK_SETTLING_SECONDS.saturating_sub(now.uptime_seconds))
    }
}
