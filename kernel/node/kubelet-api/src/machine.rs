//! Reads the figures of the machine from `/proc`.
use std::{collections::HashMap, fs};

/// The name of a pod's own interface.
pub const POD_INTERFACE: &str = "eth0";

/// Length of the kernel's unit of time in `/proc/stat` (`USER_HZ`), in microseconds.
const TICK_MICROS: u64 = 10_000;

/// Returns the text of a file, which is empty if it cannot be read.
pub fn read(path: &str) -> String {
    fs::read_to_string(path).unwrap_or_default()
}

/// Returns the interface of the default route, from the text of `/proc/net/route`.
pub fn default_interface(routes: &str) -> Option<&str> {
    routes
        .lines()
        .find_map(|line| match Vec::from_iter(line.split_whitespace())[..] {
            [name, "00000000", _, _, _, _, _, "00000000", ..] => Some(name),
            _ => None,
        })
}

/// Bytes, packets, errors and dropped packets of one direction of an interface.
pub type Direction = [u64; 4];

/// Returns what each interface has received and sent, from the text of `/proc/net/dev`.
pub fn interfaces(devices: &str) -> impl Iterator<Item = (&str, [Direction; 2])> {
    let lines = devices.lines().filter_map(|line| line.split_once(':'));
    lines.map(|(name, counters)| {
        let mut counters = counters.split_ascii_whitespace();
        let all: [u64; 12] = std::array::from_fn(|_| counters.next().and_then(|one| one.parse().ok()).unwrap_or(0));
        let direction = |at: usize| [all[at], all[at + 1], all[at + 2], all[at + 3]];
        (name.trim(), [direction(0), direction(8)])
    })
}

/// Reads a number from a file with lines such as `MemTotal: 123 kB`.
pub fn proc_value(path: &str, name: &str) -> Option<u64> {
    let text = fs::read_to_string(path).ok()?;
    let line = text.lines().find_map(|line| line.strip_prefix(name))?;
    line.split_whitespace().next()?.parse().ok()
}

/// Returns the machine's processor time in microseconds, and its memory in use in bytes.
pub fn usage() -> (Option<u64>, Option<u64>) {
    (busy_micros(&read("/proc/stat")), memory_in_use(&read("/proc/meminfo")))
}

/// Returns the swap that is in use, and the free one, in bytes.
pub(crate) fn swap() -> Option<(u64, u64)> {
    let [total, free] = ["SwapTotal:", "SwapFree:"].map(|name| proc_value("/proc/meminfo", name));
    Some((total?.saturating_sub(free?) << 10, free? << 10))
}

/// Returns the number of all threads, and its limit.
pub fn threads() -> Option<(u64, u64)> {
    let limits = ["/proc/sys/kernel/pid_max", "/proc/sys/kernel/threads-max"];
    let limit = limits.iter().filter_map(|path| proc_value(path, "")).min()?;
    // The number after the slash counts all threads: `0.20 0.18 0.12 1/80 11206`.
    let load = fs::read_to_string("/proc/loadavg").ok()?;
    let threads = load.split_once('/')?.1.split(' ').next()?.parse().ok()?;
    Some((threads, limit))
}

/// The counters of the machine's interfaces: received and sent.
pub(crate) struct Interfaces(HashMap<String, [Direction; 2]>);

impl Interfaces {
    /// One file has the node's ends of the veth pairs of all pods.
    pub fn read() -> Self {
        let devices = read("/proc/thread-self/net/dev");
        let all = interfaces(&devices).map(|(name, counters)| (name.to_owned(), counters));
        Interfaces(all.collect())
    }

    /// Returns the interface of the default route.
    pub fn of_machine(&self) -> Option<(String, [Direction; 2])> {
        let routes = read("/proc/thread-self/net/route");
        let name = default_interface(&routes)?;
        Some((name.to_owned(), *self.0.get(name)?))
    }

    /// Returns the counters of a pod, given the node's end of its veth pair.
    pub fn of_pod(&self, veth: Option<&str>) -> Option<[Direction; 2]> {
        let [from_pod, to_pod] = *self.0.get(veth?)?;
        Some([to_pod, from_pod])
    }
}

/// Returns the time that all processors were busy since the boot, from the text of `/proc/stat`.
fn busy_micros(stat: &str) -> Option<u64> {
    let line = stat.lines().find_map(|line| line.strip_prefix("cpu "))?;
    let ticks = line.split_whitespace().map_while(|field| field.parse::<u64>().ok());
    match ticks.collect::<Vec<_>>().as_slice() {
        [user, nice, system, _idle, _waiting, interrupts, soft_interrupts, ..] => {
            Some((user + nice + system + interrupts + soft_interrupts) * TICK_MICROS)
        }
        _ => None,
    }
}

/// Returns the memory in use in bytes, from the text of `/proc/meminfo`.
fn memory_in_use(meminfo: &str) -> Option<u64> {
    let kibibytes = |name: &str| -> Option<u64> {
        let line = meminfo.lines().find_map(|line| line.strip_prefix(name))?;
        line.split_whitespace().next()?.parse().ok()
    };
    let used = kibibytes("MemTotal:")?.saturating_sub(kibibytes("MemAvailable:")?);
    Some(used.saturating_mul(1024))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_machine_is_read_from_proc() {
        let stat = "cpu  100 20 30 9000 500 4 6 7 8 0\ncpu0 50 10 15 4500 250 2 3 3 4 0\n";
        assert_eq!(busy_micros(stat), Some(1_600_000));
        assert_eq!(busy_micros("cpu  1 2\n"), None);
        let meminfo = "MemTotal:        8000 kB\nMemFree:          100 kB\nMemAvailable:    5000 kB\n";
        assert_eq!(memory_in_use(meminfo), Some(3000 * 1024));
        assert_eq!(memory_in_use(""), None);
    }
}
