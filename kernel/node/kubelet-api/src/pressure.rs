//! Pressure stall information (PSI): the time for which processes have waited for a processor, memory or I/O.
use crate::machine;
use sampan_shim::CgroupMeter;
use serde::Serialize;

const RESOURCES: [&str; 3] = ["cpu", "memory", "io"];

/// In the order of [`RESOURCES`].
pub type Pressures = [Option<Pressure>; 3];

#[derive(Clone, Copy, Serialize)]
pub struct Pressure {
    /// All processes have waited.
    pub full: Stalls,
    /// At least one has.
    pub some: Stalls,
}

#[derive(Clone, Copy, Default, Serialize)]
pub struct Stalls {
    /// In microseconds.
    pub total: u64,
    /// Percentages of the last seconds.
    avg10: f64,
    avg60: f64,
    avg300: f64,
}

pub fn of_machine() -> Pressures {
    RESOURCES.map(|resource| parse(&machine::read(&format!("/proc/pressure/{resource}"))))
}

pub fn of_cgroup(meter: &CgroupMeter, name: &str) -> Pressures {
    meter.pressure(name).map(|text| parse(&text))
}

fn parse(text: &str) -> Option<Pressure> {
    let stalls = |kind: &str| {
        let line = text.lines().find_map(|line| line.strip_prefix(kind))?;
        let field = |name: &str| line.split(' ').find_map(|pair| pair.strip_prefix(name));
        Some(Stalls {
            total: field("total=")?.parse().ok()?,
            avg10: field("avg10=")?.parse().ok()?,
            avg60: field("avg60=")?.parse().ok()?,
            avg300: field("avg300=")?.parse().ok()?,
        })
    };
    Some(Pressure {
        // Before Linux 5.13 processors have no such line.
        full: stalls("full").unwrap_or_default(),
        some: stalls("some")?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_lines_are_read() {
        let text = "some avg10=1.50 avg60=0.25 avg300=0.00 total=9\nfull avg10=0.10 avg60=0.00 avg300=0.00 total=4\n";
        let Pressure { full, some } = parse(text).unwrap();
        assert_eq!((some.avg10, some.avg60, some.total, full.total), (1.5, 0.25, 9, 4));
        assert!(parse("").is_none());
    }
}
