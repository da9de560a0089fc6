//! The settings of this server that controllers follow. They read them as the object of the resource `ServerSettings`.
//!
//! A plugin's configuration cannot hold them: each server has its own, and a default plugin has no configuration.
use sampan_api::Object;
use std::time::Duration;

/// The resource of the document. It is not stored, so it is no known resource.
pub const RESOURCE: &str = "ServerSettings";

/// Settings of the collection of pods. The defaults are Kubernetes'.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PodGcConfig {
    /// The number of terminated pods that are kept; 0 keeps all.
    pub threshold: usize,
    /// Time between two passes.
    pub period: Duration,
}

impl Default for PodGcConfig {
    fn default() -> Self {
        PodGcConfig {
            threshold: 12_500,
            period: Duration::from_secs(20),
        }
    }
}

pub fn document(event_ttl: Duration, pod_gc: PodGcConfig) -> Object {
    let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    Object::default()
        .with_field("eventTtlMs", &millis(event_ttl))
        .with_field("podGcPeriodMs", &millis(pod_gc.period))
        .with_field("terminatedPodGcThreshold", &pod_gc.threshold)
}
