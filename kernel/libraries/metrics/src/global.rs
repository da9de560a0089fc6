//! Metrics that are counted where things happen: counters, gauges and histograms in statics, each with `N` labels.
//!
//! A metric appears in [`text`] from its first use on. Changing a series that exists takes the lock of its metric and a binary
//! search, and allocates nothing.
use crate::{Exposition, Histogram, Value};
use parking_lot::Mutex;
use std::{
    cell::Cell,
    sync::{
        Arc, Once,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

/// Maximum number of series of a metric, since a label with ever new values would exhaust the memory. Further ones share a
/// series whose labels are all [`OTHER`].
const MAX_SERIES: usize = 2048;

/// The label value for everything that has none of its own.
pub const OTHER: &str = "other";

/// Upper bounds of buckets for durations, in seconds.
pub const SECONDS: &[f64] = &[
    0.0001, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.1, 0.5, 1.0, 5.0, 30.0,
];

static USED: Mutex<Vec<&'static dyn Exposed>> = Mutex::new(Vec::new());

thread_local! {
    static IS_MUTED: Cell<bool> = const { Cell::new(false) };
}

/// Runs work that only simulates, so that nothing that it does on this thread is counted.
pub fn muted<T>(work: impl FnOnce() -> T) -> T {
    let before = IS_MUTED.replace(true);
    let result = work();
    IS_MUTED.set(before);
    result
}

trait Exposed: Sync {
    fn add_to(&self, exposition: &mut Exposition);
}

struct Metric<T, const N: usize> {
    name: &'static str,
    help: &'static str,
    labels: [&'static str; N],
    read: fn(&T) -> Value,
    registered: Once,
    /// Sorted by the labels' values.
    series: Mutex<Vec<([String; N], T)>>,
}

impl<T: Send + 'static, const N: usize> Metric<T, N> {
    const fn new(name: &'static str, help: &'static str, labels: [&'static str; N], read: fn(&T) -> Value) -> Self {
        Metric {
            name,
            help,
            labels,
            read,
            registered: Once::new(),
            series: Mutex::new(Vec::new()),
        }
    }

    fn with<R>(&'static self, values: [&str; N], new: impl FnOnce() -> T, change: impl FnOnce(&mut T) -> R) -> R {
        if IS_MUTED.get() {
            return change(&mut new());
        }
        self.registered.call_once(|| USED.lock().push(self));
        let mut series = self.series.lock();
        let find =
            |values: [&str; N]| series.binary_search_by(|(known, _)| known.iter().map(String::as_str).cmp(values));
        let (values, found) = match find(values) {
            Err(_) if series.len() >= MAX_SERIES => ([OTHER; N], find([OTHER; N])),
            found => (values, found),
        };
        let at = found.unwrap_or_else(|at| {
            series.insert(at, (values.map(str::to_owned), new()));
            at
        });
        change(&mut series[at].1)
    }
}

impl<T: Send, const N: usize> Exposed for Metric<T, N> {
    fn add_to(&self, exposition: &mut Exposition) {
        for (values, value) in self.series.lock().iter() {
            let labels = self.labels.into_iter().zip(values.iter().cloned()).collect();
            exposition.add(self.name, self.help, labels, (self.read)(value));
        }
    }
}

/// A number that only grows. Its name ends with `_total`.
pub struct Counter<const N: usize>(Metric<u64, N>);

impl<const N: usize> Counter<N> {
    pub const fn new(name: &'static str, help: &'static str, labels: [&'static str; N]) -> Self {
        Counter(Metric::new(name, help, labels, |count: &u64| Value::Counter(*count)))
    }

    pub fn add(&'static self, values: [&str; N], more: u64) {
        self.0.with(values, || 0, |count| *count += more);
    }
}

/// A number that goes up and down. A series is either set, or the sum of its shares.
pub struct Gauge<const N: usize>(Metric<Arc<AtomicU64>, N>);

impl<const N: usize> Gauge<N> {
    pub const fn new(name: &'static str, help: &'static str, labels: [&'static str; N]) -> Self {
        let read: fn(&Arc<AtomicU64>) -> Value = |number| Value::Gauge(number.load(Relaxed));
        Gauge(Metric::new(name, help, labels, read))
    }

    pub fn set(&'static self, values: [&str; N], now: u64) {
        self.0.with(values, Arc::default, |number| number.store(now, Relaxed));
    }

    /// Adds to a series until the result is dropped.
    pub fn share(&'static self, values: [&str; N], amount: u64) -> Share {
        let sum = self.0.with(values, Arc::default, |sum| sum.clone());
        sum.fetch_add(amount, Relaxed);
        Share { sum, amount }
    }
}

/// A part of a gauge's value, such as one of the requests under way.
#[derive(Debug)]
#[must_use]
pub struct Share {
    sum: Arc<AtomicU64>,
    amount: u64,
}

impl Share {
    pub fn set(&mut self, amount: u64) {
        // Atomics wrap around, so this also subtracts.
        self.sum.fetch_add(amount.wrapping_sub(self.amount), Relaxed);
        self.amount = amount;
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.set(0);
    }
}

/// A histogram for each combination of labels.
pub struct Distribution<const N: usize> {
    metric: Metric<Histogram, N>,
    buckets: &'static [f64],
}

impl<const N: usize> Distribution<N> {
    /// `buckets` are the upper bounds, in ascending order.
    pub const fn new(
        name: &'static str,
        help: &'static str,
        labels: [&'static str; N],
        buckets: &'static [f64],
    ) -> Self {
        let read: fn(&Histogram) -> Value = |histogram| Value::Histogram(histogram.clone());
        Distribution {
            metric: Metric::new(name, help, labels, read),
            buckets,
        }
    }

    pub fn observe(&'static self, values: [&str; N], value: f64) {
        let new = || Histogram::new(self.buckets);
        self.metric.with(values, new, |histogram| histogram.observe(value));
    }

    /// Observes a duration in seconds.
    pub fn time(&'static self, values: [&str; N], took: Duration) {
        self.observe(values, took.as_secs_f64());
    }
}

/// Returns the metrics of all statics in Prometheus' text format.
pub fn text() -> String {
    let used = USED.lock().clone();
    let mut exposition = Exposition::default();
    for metric in used {
        metric.add_to(&mut exposition);
    }
    exposition.text()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn has(lines: &str) {
        let text = text();
        assert!(text.contains(lines), "{text}");
    }

    #[test]
    fn figures_become_text() {
        static THINGS: Counter<1> = Counter::new("t_things_total", "Things", ["what"]);
        static TIMES: Distribution<0> = Distribution::new("t_seconds", "Times", [], SECONDS);
        for (what, more) in [("z", 5), ("a\"b", 2), ("a\"b", 1)] {
            THINGS.add([what], more);
        }
        TIMES.time([], Duration::from_millis(2));
        has("# HELP t_things_total Things");
        has("# TYPE t_things_total counter\nt_things_total{what=\"a\\\"b\"} 3\nt_things_total{what=\"z\"} 5\n");
        has("t_seconds_bucket{le=\"0.001\"} 0\nt_seconds_bucket{le=\"0.0025\"} 1\n");
        has("t_seconds_count 1\n");
    }

    #[test]
    fn a_bound_belongs_to_its_bucket_and_an_empty_label_stays() {
        static SIZES: Distribution<1> = Distribution::new("t_sizes", "Sizes", ["group"], &[1.0]);
        SIZES.observe([""], 1.0);
        SIZES.observe([""], 1.5);
        has("t_sizes_bucket{group=\"\",le=\"1\"} 1\nt_sizes_bucket{group=\"\",le=\"+Inf\"} 2\n");
        has("t_sizes_sum{group=\"\"} 2.5\n");
    }

    #[test]
    fn a_gauge_is_the_sum_of_the_shares_that_exist() {
        static LEVEL: Gauge<0> = Gauge::new("t_level", "A level", []);
        let (mut first, second) = (LEVEL.share([], 5), LEVEL.share([], 1));
        first.set(3);
        has("\nt_level 4\n");
        drop(second);
        has("\nt_level 3\n");
    }

    #[test]
    fn series_beyond_the_limit_are_counted_as_one() {
        static MANY: Counter<1> = Counter::new("t_many_total", "Many", ["name"]);
        for number in (0..MAX_SERIES + 10).chain([7]) {
            MANY.add([number.to_string().as_str()], 1);
        }
        has("t_many_total{name=\"other\"} 10\n");
        has("t_many_total{name=\"7\"} 2\n");
    }
}
