//! Counters of the ingress.
use http::StatusCode;
use std::sync::atomic::{AtomicU64, Ordering};

/// Counters since the start.
#[derive(Debug, Default)]
pub struct IngressMetrics {
    counts: [AtomicU64; NAMES.len()],
    in_flight: AtomicU64,
}

/// A request that has no response yet; counted until this is dropped.
pub struct InFlightRequest<'a>(&'a AtomicU64);

impl Drop for InFlightRequest<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IngressCounter {
    /// Responses, by the class of their status.
    Answered1xx,
    Answered2xx,
    Answered3xx,
    Answered4xx,
    Answered5xx,
    /// Requests that match no rule.
    NoRoute,
    /// Invalid requests.
    Refused,
    /// Requests whose pool has no backend.
    NoBackend,
    /// Requests whose filter is not loaded.
    NoFilter,
    /// Failed attempts to connect to a backend.
    Unreached,
    /// Backends that closed the connection before they responded.
    Broken,
    /// Backends that did not respond in time.
    Late,
    /// Requests sent to another backend, because the first one had received nothing.
    Retried,
    /// Connections that were upgraded.
    Upgraded,
    Connections,
    /// Connections whose TLS handshake failed.
    Handshakes,
    /// Connections that ended because of an invalid or incomplete request.
    Malformed,
}

/// Names in Prometheus, in the order of [`IngressCounter`].
const NAMES: [&str; 17] = [
    "sampan_ingress_requests_total{class=\"1xx\"}",
    "sampan_ingress_requests_total{class=\"2xx\"}",
    "sampan_ingress_requests_total{class=\"3xx\"}",
    "sampan_ingress_requests_total{class=\"4xx\"}",
    "sampan_ingress_requests_total{class=\"5xx\"}",
    "sampan_ingress_no_route_total",
    "sampan_ingress_refused_total",
    "sampan_ingress_no_backend_total",
    "sampan_ingress_no_filter_total",
    "sampan_ingress_upstream_errors_total{kind=\"connect\"}",
    "sampan_ingress_upstream_errors_total{kind=\"broken\"}",
    "sampan_ingress_upstream_errors_total{kind=\"timeout\"}",
    "sampan_ingress_retries_total",
    "sampan_ingress_upgrades_total",
    "sampan_ingress_connections_total",
    "sampan_ingress_handshake_failures_total",
    "sampan_ingress_malformed_total",
];

impl IngressMetrics {
    pub fn count(&self, figure: IngressCounter) {
        self.counts[figure as usize].fetch_add(1, Ordering::Relaxed);
    }

    pub fn begun(&self) -> InFlightRequest<'_> {
        self.in_flight.fetch_add(1, Ordering::Relaxed);
        InFlightRequest(&self.in_flight)
    }

    pub fn answered(&self, status: StatusCode) {
        self.count(match status.as_u16() {
            ..200 => IngressCounter::Answered1xx,
            200..300 => IngressCounter::Answered2xx,
            300..400 => IngressCounter::Answered3xx,
            400..500 => IngressCounter::Answered4xx,
            _ => IngressCounter::Answered5xx,
        });
    }

    /// Returns all counters by name.
    pub fn all(&self) -> Vec<(&'static str, u64)> {
        let counts = self.counts.iter().map(|count| count.load(Ordering::Relaxed));
        let in_flight = (
            "sampan_ingress_requests_in_flight",
            self.in_flight.load(Ordering::Relaxed),
        );
        NAMES.into_iter().zip(counts).chain([in_flight]).collect()
    }
}
