//! Metrics in Prometheus' text format 0.0.4.
//!
//! Servers and nodes read most values from their state at each scrape, so they build an [`Exposition`] each time.
mod global;
pub mod page;
#[cfg(unix)]
pub mod process;

pub use global::{Counter, Distribution, Gauge, OTHER, SECONDS, Share, muted, text};

use page::{COUNTER, GAUGE, HISTOGRAM, Page};
use std::collections::BTreeMap;

pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Counts of values by the upper bounds of buckets.
#[derive(Clone, Debug)]
pub struct Histogram {
    bounds: &'static [f64],
    /// Not cumulative; the last is for what is above all bounds.
    counts: Vec<u64>,
    sum: f64,
}

impl Histogram {
    /// `counts` are not cumulative, and end with that of the values above all bounds.
    pub fn of(bounds: &'static [f64], counts: Vec<u64>, sum: f64) -> Self {
        Histogram { bounds, counts, sum }
    }

    fn new(bounds: &'static [f64]) -> Self {
        Histogram::of(bounds, vec![0; bounds.len() + 1], 0.0)
    }

    fn observe(&mut self, value: f64) {
        self.counts[self.bounds.partition_point(|bound| *bound < value)] += 1;
        self.sum += value;
    }
}

/// The value of a series. The name of a counter ends with `_total`.
#[derive(Clone, Debug)]
pub enum Value {
    Counter(u64),
    FloatCounter(f64),
    Gauge(u64),
    FloatGauge(f64),
    Histogram(Histogram),
}

/// The labels of a series: names and values.
pub type Labels = Vec<(&'static str, String)>;

/// Copies labels.
pub fn labels(pairs: &[(&'static str, &str)]) -> Labels {
    pairs.iter().map(|&(name, value)| (name, value.to_owned())).collect()
}

/// The series of one scrape, by the name of their metric. All series of a metric have the type of the first.
#[derive(Debug, Default)]
pub struct Exposition(BTreeMap<&'static str, Family>);

#[derive(Debug, Default)]
struct Family {
    help: &'static str,
    series: Vec<(Labels, Value)>,
}

impl Exposition {
    /// Adds a series.
    pub fn add(&mut self, name: &'static str, help: &'static str, labels: Labels, value: Value) {
        let family = self.0.entry(name).or_default();
        family.help = help;
        family.series.push((labels, value));
    }

    /// Returns the text. It has no end marker, so texts of different metrics can be joined.
    pub fn text(self) -> String {
        let mut page = Page::default();
        for (name, Family { help, series }) in self.0 {
            let kind = match series.first() {
                Some((_, Value::Counter(_) | Value::FloatCounter(_))) => COUNTER,
                Some((_, Value::Histogram(_))) => HISTOGRAM,
                _ => GAUGE,
            };
            page.metric(kind, name, help);
            for (labels, value) in series {
                let labels = page::encode(labels.iter().map(|(name, value)| (*name, value.as_str())));
                match value {
                    Value::Counter(value) | Value::Gauge(value) => page.add(&labels, value as f64),
                    Value::FloatCounter(value) | Value::FloatGauge(value) => page.add(&labels, value),
                    Value::Histogram(Histogram { bounds, counts, sum }) => {
                        page.histogram(&labels, bounds, &counts, sum)
                    }
                }
            }
        }
        page.text
    }
}
