//! Counters of the DNS server.
use std::sync::atomic::{AtomicU64, Ordering};

/// Counters since the start.
#[derive(Debug, Default)]
pub struct DnsMetrics {
    counts: [AtomicU64; NAMES.len()],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DnsCounter {
    /// Answers from the cluster's own zones.
    Found,
    NoData,
    NoName,
    /// Answers from upstream servers, including cached ones.
    Forwarded,
    /// … of these, from the cache.
    CacheHits,
    /// … of these, by joining an identical query in flight.
    Joined,
    /// Queries that no upstream server answered.
    Unanswered,
    /// Failed attempts at an upstream server.
    UpstreamFailures,
    /// Packets of upstream servers that did not match the query.
    Mismatched,
    /// Packets that were not valid requests.
    Malformed,
    /// UDP answers truncated because of their size.
    Truncated,
    /// Requests and connections refused because of a limit.
    Overload,
}

/// Names in Prometheus, in the order of [`DnsCounter`].
const NAMES: [&str; 12] = [
    "sampan_dns_answers_total{kind=\"found\"}",
    "sampan_dns_answers_total{kind=\"nodata\"}",
    "sampan_dns_answers_total{kind=\"nxdomain\"}",
    "sampan_dns_answers_total{kind=\"forwarded\"}",
    "sampan_dns_cache_hits_total",
    "sampan_dns_joined_total",
    "sampan_dns_unanswered_total",
    "sampan_dns_upstream_failures_total",
    "sampan_dns_unbelieved_total",
    "sampan_dns_malformed_total",
    "sampan_dns_truncated_total",
    "sampan_dns_overload_total",
];

impl DnsMetrics {
    pub fn count(&self, figure: DnsCounter) {
        self.counts[figure as usize].fetch_add(1, Ordering::Relaxed);
    }

    /// Returns all counters by name.
    pub fn all(&self) -> Vec<(&'static str, u64)> {
        let counts = self.counts.iter().map(|count| count.load(Ordering::Relaxed));
        NAMES.into_iter().zip(counts).collect()
    }
}
