//! Statistics of a plugin and of each of its instances.
use parking_lot::Mutex;
use std::{sync::Arc, time::Duration};

/// Buckets of the latency histogram, four for each doubling of microseconds: a percentile is exact to a quarter.
const BUCKETS: usize = 128;

/// Statistics of an instance since it was created, or of all instances of a plugin since it was loaded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Figures {
    pub calls: u64,
    pub traps: u64,
    /// Current size of the linear memory; for a plugin, the sum over the instances that exist.
    pub memory_bytes: u64,
    pub p50_micros: u64,
    pub p99_micros: u64,
}

/// The counters behind [`Figures`].
#[derive(Debug, Default)]
pub struct Counters {
    latencies: Latencies,
    traps: u64,
    memory_bytes: u64,
}

impl Counters {
    pub fn figures(&self) -> Figures {
        Figures {
            calls: self.latencies.total(),
            traps: self.traps,
            memory_bytes: self.memory_bytes,
            p50_micros: self.latencies.percentile(500),
            p99_micros: self.latencies.percentile(990),
        }
    }
}

/// Counts the calls of an instance, for the instance and for its plugin.
///
/// The memory of `plugin` includes that of `own` until this is dropped.
pub struct InstanceCounters {
    own: Counters,
    plugin: Arc<Mutex<Counters>>,
}

impl InstanceCounters {
    pub fn new(plugin: Arc<Mutex<Counters>>) -> Self {
        InstanceCounters {
            own: Counters::default(),
            plugin,
        }
    }

    /// Counts a call, after which the instance has this much linear memory.
    pub fn count_call(&mut self, took: Duration, memory_bytes: u64) {
        self.own.latencies.record(took);
        let before = std::mem::replace(&mut self.own.memory_bytes, memory_bytes);
        let mut plugin = self.plugin.lock();
        plugin.latencies.record(took);
        plugin.memory_bytes = plugin.memory_bytes - before + memory_bytes;
    }

    pub fn count_trap(&mut self) {
        self.own.traps += 1;
        self.plugin.lock().traps += 1;
    }

    pub fn figures(&self) -> Figures {
        self.own.figures()
    }
}

impl Drop for InstanceCounters {
    fn drop(&mut self) {
        self.plugin.lock().memory_bytes -= self.own.memory_bytes;
    }
}

/// A histogram of call durations.
///
/// `total` is the sum of `counts`.
#[derive(Clone, Debug)]
pub struct Latencies {
    counts: [u64; BUCKETS],
    total: u64,
}

impl Default for Latencies {
    fn default() -> Self {
        Latencies {
            counts: [0; BUCKETS],
            total: 0,
        }
    }
}

impl Latencies {
    pub fn record(&mut self, took: Duration) {
        let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        self.counts[bucket(micros)] += 1;
        self.total += 1;
    }

    pub fn total(&self) -> u64 {
        self.total
    }

    /// Returns the microseconds that this share of the calls, in thousandths, did not exceed.
    pub fn percentile(&self, thousandths: u64) -> u64 {
        let wanted = (self.total * thousandths).div_ceil(1000);
        let mut seen = 0;
        for (bucket, count) in self.counts.iter().enumerate() {
            seen += count;
            if seen >= wanted && seen > 0 {
                return upper(bucket);
            }
        }
        0
    }
}

fn bucket(micros: u64) -> usize {
    if micros < 4 {
        return usize::try_from(micros).unwrap_or(0);
    }
    let doubling = 63 - micros.leading_zeros() as usize;
    let quarter = usize::try_from(micros >> (doubling - 2)).unwrap_or(0) & 3;
    (4 * (doubling - 1) + quarter).min(BUCKETS - 1)
}

/// Returns the largest value of a bucket.
fn upper(bucket: usize) -> u64 {
    if bucket < 4 {
        return bucket as u64;
    }
    let doubling = bucket / 4 + 1;
    let quarter = bucket as u64 % 4;
    ((4 + quarter + 1) << (doubling - 2)) - 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_right_to_a_quarter() {
        let mut latencies = Latencies::default();
        (1..=1000).for_each(|micros| latencies.record(Duration::from_micros(micros)));
        for (thousandths, exact) in [(500, 500), (990, 990), (1000, 1000)] {
            let found = latencies.percentile(thousandths);
            assert!(found >= exact && found <= exact * 5 / 4, "{thousandths}: {found}");
        }
        assert_eq!(Latencies::default().percentile(990), 0);
        for micros in 0..100_000 {
            assert!(upper(bucket(micros)) >= micros);
        }
    }
}
