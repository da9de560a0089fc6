//! Counters of the ingress.
use crate::counters::{self, Series};
use http::StatusCode;
use sampan_metrics::{Exposition, Labels, Value};
use std::sync::atomic::{AtomicU64, Ordering};

/// Counters since the start.
#[derive(Debug, Default)]
pub struct IngressMetrics {
    counts: [AtomicU64; SERIES.len()],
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
    /// Requests that were sent again.
    Retried,
    /// Connections that were upgraded.
    Upgraded,
    Connections,
    /// Connections whose TLS handshake failed.
    Handshakes,
    /// Connections that ended because of an invalid or incomplete request.
    Malformed,
    /// Connections and sessions that were closed for a new one.
    Evicted,
    /// Copies of requests that exceeded the budget of mirrors.
    MirrorDropped,
}

/// In the order of [`IngressCounter`].
#[rustfmt::skip]
const SERIES: [Series; 19] = [
    ("sampan_ingress_requests_total", &[("class", "1xx")], "Responses, by the class of their status."),
    ("sampan_ingress_requests_total", &[("class", "2xx")], "Responses, by the class of their status."),
    ("sampan_ingress_requests_total", &[("class", "3xx")], "Responses, by the class of their status."),
    ("sampan_ingress_requests_total", &[("class", "4xx")], "Responses, by the class of their status."),
    ("sampan_ingress_requests_total", &[("class", "5xx")], "Responses, by the class of their status."),
    ("sampan_ingress_no_route_total", &[], "Requests that matched no rule."),
    ("sampan_ingress_refused_total", &[], "Invalid requests."),
    ("sampan_ingress_no_backend_total", &[], "Requests whose Service had no endpoint."),
    ("sampan_ingress_no_filter_total", &[], "Requests whose filter was not loaded."),
    ("sampan_ingress_upstream_errors_total", &[("kind", "connect")], "Failures of backends, by kind."),
    ("sampan_ingress_upstream_errors_total", &[("kind", "broken")], "Failures of backends, by kind."),
    ("sampan_ingress_upstream_errors_total", &[("kind", "timeout")], "Failures of backends, by kind."),
    ("sampan_ingress_retries_total", &[], "Requests that were sent again."),
    ("sampan_ingress_upgrades_total", &[], "Connections that changed their protocol, as to WebSocket."),
    ("sampan_ingress_connections_total", &[], "Connections of clients."),
    ("sampan_ingress_handshake_failures_total", &[], "TLS handshakes that failed."),
    ("sampan_ingress_malformed_total", &[], "Connections whose request could not be parsed."),
    ("sampan_ingress_evictions_total", &[], "Connections and UDP sessions that were closed at their limit."),
    ("sampan_ingress_mirrors_dropped_total", &[], "Copies of requests that exceeded the budget of mirrors."),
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

    pub fn add_to(&self, exposition: &mut Exposition) {
        counters::add(exposition, &SERIES, &self.counts);
        let name = "sampan_ingress_requests_in_flight";
        let help = "Requests that have no response yet.";
        let value = Value::Gauge(self.in_flight.load(Ordering::Relaxed));
        exposition.add(name, help, Labels::default(), value);
    }
}
