//! The flags that say when the node evicts pods and removes images.
use clap::Args;
use sampan_agent::pressure::{PressureConfig, Thresholds};
use sampan_printers::age;
use std::time::Duration;

#[derive(Debug, Args)]
pub struct EvictionArgs {
    /// Evict pods below these thresholds, as in 'memory.available<500Mi,nodefs.available<10%'; further signals are
    /// nodefs.inodesFree and pid.available. An empty list turns eviction off [default: the smaller of 10% and 100Mi
    /// for memory, 10% and 1Gi for the disk, 5% and 50000 for inodes, 5% and 1000 for PIDs]
    #[arg(long, value_name = "THRESHOLDS")]
    eviction_hard: Option<Thresholds>,
    /// Time that a pressure condition of the node stays true after the shortage
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = age::parse_duration)]
    eviction_pressure_transition_period: Duration,
    /// Disk usage above which unused pulled images are removed [default: 85, and only while less than 5Gi are free]
    #[arg(long, value_name = "PERCENT", value_parser = clap::value_parser!(u8).range(..=100))]
    image_gc_high_threshold: Option<u8>,
    /// Time without use after which a pulled image is removed, however empty the disk is [default: never]
    #[arg(long, value_name = "TIME", value_parser = age::parse_duration)]
    image_maximum_gc_age: Option<Duration>,
}

impl From<EvictionArgs> for PressureConfig {
    fn from(args: EvictionArgs) -> Self {
        PressureConfig {
            thresholds: args.eviction_hard.unwrap_or_default(),
            transition_period: args.eviction_pressure_transition_period,
            image_gc_threshold: args.image_gc_high_threshold,
            max_image_age: args.image_maximum_gc_age.filter(|age| !age.is_zero()),
        }
    }
}
