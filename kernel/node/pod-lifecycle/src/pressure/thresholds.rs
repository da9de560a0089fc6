//! The signals of scarce resources, and their thresholds in the notation of the kubelet's `--eviction-hard`.
use sampan_kubelet_api::machine::{self, proc_value};
use std::{collections::BTreeMap, path::Path, str::FromStr, time::Duration};

/// A resource of the node that can run out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Signal {
    Memory,
    Space,
    Inodes,
    Pids,
}

/// How much there is of a resource, in bytes or as a count.
#[derive(Clone, Copy, Debug)]
pub struct Supply {
    pub available: u64,
    pub capacity: u64,
}

impl Signal {
    const ALL: [Signal; 4] = [Signal::Memory, Signal::Space, Signal::Inodes, Signal::Pids];

    pub fn name(self) -> &'static str {
        match self {
            Signal::Memory => "memory.available",
            Signal::Space => "nodefs.available",
            Signal::Inodes => "nodefs.inodesFree",
            Signal::Pids => "pid.available",
        }
    }

    /// Returns the name of the resource in requests and in the kubelet's messages.
    pub fn resource(self) -> &'static str {
        match self {
            Signal::Memory => "memory",
            Signal::Space => "ephemeral-storage",
            Signal::Inodes => "inodes",
            Signal::Pids => "pids",
        }
    }

    pub fn is_of_disk(self) -> bool {
        matches!(self, Signal::Space | Signal::Inodes)
    }

    /// Formats an amount of the resource.
    pub fn quantity(self, amount: u64) -> String {
        match self {
            Signal::Memory | Signal::Space if amount >= 10 << 20 => format!("{}Mi", amount >> 20),
            Signal::Memory | Signal::Space => format!("{}Ki", amount >> 10),
            Signal::Inodes | Signal::Pids => amount.to_string(),
        }
    }

    /// Measures the resource; `None` if the host does not count it. `data` is the node's directory.
    pub fn measure(self, data: &Path) -> Option<Supply> {
        let disk = || rustix::fs::statvfs(data).ok();
        let (available, capacity) = match self {
            Signal::Memory => {
                let bytes = |name| Some(proc_value("/proc/meminfo", name)? << 10);
                (bytes("MemAvailable:")?, bytes("MemTotal:")?)
            }
            Signal::Space => disk().map(|disk| (disk.f_bavail * disk.f_frsize, disk.f_blocks * disk.f_frsize))?,
            Signal::Inodes => disk().map(|disk| (disk.f_favail, disk.f_files))?,
            Signal::Pids => {
                let (threads, limit) = machine::threads()?;
                (limit.saturating_sub(threads), limit)
            }
        };
        (capacity > 0).then_some(Supply { available, capacity })
    }
}

/// The amount of a resource that must stay available: a share of its capacity, but no more than `most`.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Threshold {
    percent: f64,
    most: u64,
}

impl Threshold {
    fn new(percent: f64, most: u64) -> Self {
        Threshold { percent, most }
    }

    fn parse(text: &str) -> Option<Self> {
        let Some(percent) = text.strip_suffix('%') else {
            let amount = sampan_api::quantity::units(text).ok()?;
            return Some(Threshold::new(100.0, amount.try_into().ok()?));
        };
        let percent = percent.parse().ok().filter(|percent| (0.0..100.0).contains(percent))?;
        Some(Threshold::new(percent, u64::MAX))
    }

    fn of(self, capacity: u64) -> u64 {
        self.most.min((capacity as f64 * self.percent / 100.0) as u64)
    }
}

/// A signal below its threshold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shortage {
    pub signal: Signal,
    pub available: u64,
    pub threshold: u64,
}

/// The thresholds below which pods are evicted.
#[derive(Clone, Debug, PartialEq)]
pub struct Thresholds(BTreeMap<Signal, Threshold>);

/// The kubelet's shares of the disk, but bounded: a tenth of a large disk is plenty of room.
impl Default for Thresholds {
    fn default() -> Self {
        Thresholds(BTreeMap::from([
            (Signal::Memory, Threshold::new(10.0, 100 << 20)),
            (Signal::Space, Threshold::new(10.0, 1 << 30)),
            (Signal::Inodes, Threshold::new(5.0, 50_000)),
            (Signal::Pids, Threshold::new(5.0, 1000)),
        ]))
    }
}

/// Why a list of thresholds is invalid.
#[derive(Debug, thiserror::Error)]
pub enum ThresholdError {
    #[error(
        "cannot read \"{0}\": expected a quantity or a share below 100%, as in memory.available<200Mi or nodefs.available<5%"
    )]
    Malformed(String),
    #[error("unknown signal \"{0}\": expected one of {known}; images are on nodefs", known = Signal::ALL.map(Signal::name).join(", "))]
    UnknownSignal(String),
}

/// Signals that are not named keep their defaults. An empty text has no thresholds.
impl FromStr for Thresholds {
    type Err = ThresholdError;

    fn from_str(text: &str) -> Result<Self, ThresholdError> {
        if text.is_empty() {
            return Ok(Thresholds(BTreeMap::new()));
        }
        let mut thresholds = Thresholds::default();
        for part in text.split(',').map(str::trim) {
            let malformed = || ThresholdError::Malformed(part.to_owned());
            let (name, amount) = part.split_once('<').ok_or_else(malformed)?;
            let signal = Signal::ALL.into_iter().find(|signal| signal.name() == name);
            let signal = signal.ok_or_else(|| ThresholdError::UnknownSignal(name.to_owned()))?;
            thresholds
                .0
                .insert(signal, Threshold::parse(amount).ok_or_else(malformed)?);
        }
        Ok(thresholds)
    }
}

impl Thresholds {
    /// Describes the resources of the disk with this directory that are below their thresholds now.
    pub fn disk_shortages(&self, dir: &Path) -> Vec<String> {
        let shortages = self.shortages(|signal| signal.measure(dir).filter(|_| signal.is_of_disk()));
        let describe = |short: Shortage| format!("{}<{}", short.signal.name(), short.signal.quantity(short.threshold));
        shortages.into_iter().map(describe).collect()
    }

    /// Returns the thresholds on this machine, by the names of their signals. `data` is the node's directory.
    pub fn amounts(&self, data: &Path) -> BTreeMap<&'static str, String> {
        let amounts = self.0.iter().filter_map(|(signal, threshold)| {
            Some((
                signal.name(),
                signal.quantity(threshold.of(signal.measure(data)?.capacity)),
            ))
        });
        amounts.collect()
    }

    /// Returns the free bytes or inodes that the disk with this directory must keep.
    pub fn min_free(&self, signal: Signal, dir: &Path) -> u64 {
        let known = self.0.get(&signal).zip(signal.measure(dir));
        known.map_or(0, |(threshold, disk)| threshold.of(disk.capacity))
    }

    /// Returns the signals below their thresholds, memory first.
    pub fn shortages(&self, measure: impl Fn(Signal) -> Option<Supply>) -> Vec<Shortage> {
        let shortage = |(&signal, threshold): (&Signal, &Threshold)| {
            let Supply { available, capacity } = measure(signal)?;
            let threshold = threshold.of(capacity);
            (available < threshold).then_some(Shortage {
                signal,
                available,
                threshold,
            })
        };
        self.0.iter().filter_map(shortage).collect()
    }
}

/// When a node evicts pods and collects images.
#[derive(Clone, Debug)]
pub struct PressureConfig {
    pub thresholds: Thresholds,
    /// Time that a condition stays true after its shortage.
    pub transition_period: Duration,
    /// Usage of the disk in percent above which images are collected. `None`: 85, once less than 5 GiB are free.
    pub image_gc_threshold: Option<u8>,
    /// Time without use after which a pulled image is collected, however empty the disk is.
    pub max_image_age: Option<Duration>,
}

impl Default for PressureConfig {
    fn default() -> Self {
        PressureConfig {
            thresholds: Thresholds::default(),
            transition_period: Duration::from_secs(30),
            image_gc_threshold: None,
            max_image_age: None,
        }
    }
}

impl PressureConfig {
    /// Returns whether the disk is so full that images are collected.
    pub fn collects_images(&self, space: Supply) -> bool {
        let threshold = match self.image_gc_threshold {
            Some(used) => Threshold::new(100.0 - f64::from(used), u64::MAX),
            None => Threshold::new(15.0, 5 << 30),
        };
        space.available < threshold.of(space.capacity)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_spare_large_disks_and_flags_mean_what_they_say() {
        let is_short = |text: &str, available: u64, capacity: u64| {
            let supply = Supply {
                available: available << 20,
                capacity: capacity << 20,
            };
            let thresholds: Thresholds = text.parse().unwrap();
            !thresholds
                .shortages(|signal| (signal == Signal::Space).then_some(supply))
                .is_empty()
        };
        let default = "pid.available<1";
        assert!(is_short(default, 9, 100) && !is_short(default, 10, 100));
        assert!(is_short(default, 1000, 250_000) && !is_short(default, 5000, 250_000));
        assert!(is_short("nodefs.available<2.5%", 5000, 250_000));
        assert!(is_short("nodefs.available<5Gi", 5000, 250_000));
        assert!(!is_short("nodefs.available<0", 0, 100) && !is_short("", 0, 100));
        for wrong in [
            "memory.available",
            "memory<1",
            "pid.available<-1",
            "pid.available<100%",
            "pid.available<NaN%",
        ] {
            assert!(wrong.parse::<Thresholds>().is_err(), "{wrong}");
        }
    }
}
