//! Metrics of the control plane in Prometheus' text format: counters, gauges and histograms by name and labels.
//!
//! The registry is global: a metric is defined where it is first used.
use crate::{Exposition, Histogram, Labels, Value};
use parking_lot::Mutex;
use std::collections::BTreeMap;

/// Maximum number of series, since a label with ever new values would exhaust the memory.
const MAX_SERIES: usize = 4096;

/// Upper bounds of the histograms' buckets, in seconds.
const BUCKETS: [f64; 12] = [
    0.0001, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.1, 0.5, 1.0, 5.0, 30.0,
];

static SERIES: Mutex<BTreeMap<(&'static str, Labels), Value>> = Mutex::new(BTreeMap::new());

fn change(name: &'static str, labels: &[(&'static str, &str)], empty: fn() -> Value, change: impl FnOnce(&mut Value)) {
    let key = (name, crate::labels(labels));
    let mut series = SERIES.lock();
    if series.len() < MAX_SERIES || series.contains_key(&key) {
        change(series.entry(key).or_insert_with(empty));
    }
}

/// Adds to a counter. Its name ends with `_total`.
pub fn count(name: &'static str, labels: &[(&'static str, &str)], more: u64) {
    let empty = || Value::Counter(0);
    change(name, labels, empty, |value| {
        if let Value::Counter(count) = value {
            *count += more;
        }
    });
}

/// Sets a gauge.
pub fn set(name: &'static str, labels: &[(&'static str, &str)], now: u64) {
    change(name, labels, || Value::Gauge(0), |value| *value = Value::Gauge(now));
}

/// Adds an observation, in seconds, to a histogram.
pub fn observe(name: &'static str, labels: &[(&'static str, &str)], seconds: f64) {
    let empty = || Value::Histogram(Histogram::new(BUCKETS));
    change(name, labels, empty, |value| {
        if let Value::Histogram(histogram) = value {
            histogram.observe(seconds);
        }
    });
}

/// Returns all metrics in Prometheus' text format.
pub fn text() -> String {
    let series = SERIES.lock().clone();
    let mut exposition = Exposition::default();
    for ((name, labels), value) in series {
        exposition.add(name, "", labels, value);
    }
    exposition.text()
}

#[cfg(test)]
mod tests {
    #[test]
    fn figures_become_text() {
        super::count("t_things_total", &[("what", "a\"b")], 2);
        super::count("t_things_total", &[("what", "a\"b")], 1);
        super::set("t_level", &[], 7);
        super::observe("t_seconds", &[], 0.002);
        let text = super::text();
        assert!(
            text.contains("# TYPE t_things_total counter\nt_things_total{what=\"a\\\"b\"} 3\n"),
            "{text}"
        );
        assert!(text.contains("t_level 7\n"), "{text}");
        assert!(
            text.contains("t_seconds_bucket{le=\"0.001\"} 0\nt_seconds_bucket{le=\"0.0025\"} 1\n"),
            "{text}"
        );
        assert!(text.contains("t_seconds_count 1\n"), "{text}");
    }
}
