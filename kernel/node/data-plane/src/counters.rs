//! Shows the counters of the DNS server and of the ingress to Prometheus.
use sampan_metrics::{Exposition, Value, labels};
use std::sync::atomic::{AtomicU64, Ordering};

/// The name, the labels and the help text of a counter.
pub type Series = (&'static str, &'static [(&'static str, &'static str)], &'static str);

pub fn add(exposition: &mut Exposition, series: &[Series], counts: &[AtomicU64]) {
    for ((name, pairs, help), count) in series.iter().zip(counts) {
        exposition.add(name, help, labels(pairs), Value::Counter(count.load(Ordering::Relaxed)));
    }
}
