//! Counters of the DNS server.
use crate::counters::{self, Series};
use sampan_metrics::Exposition;
use std::sync::atomic::{AtomicU64, Ordering};

/// Counters since the start.
#[derive(Debug, Default)]
pub struct DnsMetrics {
    counts: [AtomicU64; SERIES.len()],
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

/// In the order of [`DnsCounter`].
#[rustfmt::skip]
const SERIES: [Series; 12] = [
    ("sampan_dns_answers_total", &[("kind", "found")], "Answers of the DNS server, by kind."),
    ("sampan_dns_answers_total", &[("kind", "nodata")], "Answers of the DNS server, by kind."),
    ("sampan_dns_answers_total", &[("kind", "nxdomain")], "Answers of the DNS server, by kind."),
    ("sampan_dns_answers_total", &[("kind", "forwarded")], "Answers of the DNS server, by kind."),
    ("sampan_dns_cache_hits_total", &[], "Forwarded queries that the cache answered."),
    ("sampan_dns_joined_total", &[], "Forwarded queries that joined an identical one in flight."),
    ("sampan_dns_unanswered_total", &[], "Queries that no upstream server answered."),
    ("sampan_dns_upstream_failures_total", &[], "Failed attempts at an upstream server."),
    ("sampan_dns_unbelieved_total", &[], "Packets of upstream servers that did not match the query."),
    ("sampan_dns_malformed_total", &[], "Packets that were not valid requests."),
    ("sampan_dns_truncated_total", &[], "UDP answers that were truncated for their size."),
    ("sampan_dns_overload_total", &[], "Requests and connections that were refused at a limit."),
];

impl DnsMetrics {
    pub fn count(&self, figure: DnsCounter) {
        self.counts[figure as usize].fetch_add(1, Ordering::Relaxed);
    }

    pub fn add_to(&self, exposition: &mut Exposition) {
        counters::add(exposition, &SERIES, &self.counts);
    }
}
