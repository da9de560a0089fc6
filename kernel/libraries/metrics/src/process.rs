//! The `process_*` series that Prometheus' client libraries have, read from `/proc/self` (proc(5)).
use crate::{Exposition, Labels, Value};
use rustix::process::{Resource, getrlimit};
use std::fs;

/// The clock ticks of `/proc` in a second: `USER_HZ`, which is the same on amd64 and arm64.
const TICKS_PER_SECOND: f64 = 100.0;

/// Adds the series of this process. It leaves out those that it cannot read.
pub fn add(exposition: &mut Exposition) {
    let read = |path| fs::read_to_string(path).unwrap_or_default();
    let stat = read("/proc/self/stat");
    let status = read("/proc/self/status");
    let seconds = |field| stat_field(&stat, field).map(|ticks| ticks as f64 / TICKS_PER_SECOND);
    let bytes = |key| number_after(&status, key).map(|kibibytes| Value::Gauge(kibibytes * 1024));
    let boot = number_after(&read("/proc/stat"), "btime ");

    // Since Linux 6.2 the size of the directory is the number of its entries, which are slow to list.
    let files = fs::metadata("/proc/self/fd")
        .ok()
        .map(|dir| dir.len())
        .filter(|count| *count > 0);
    let files = files.or_else(|| Some(fs::read_dir("/proc/self/fd").ok()?.count() as u64));

    let series = [
        (
            "process_cpu_seconds_total",
            "Processor time of the process, in user and kernel mode",
            (seconds(14).zip(seconds(15))).map(|(user, kernel)| Value::FloatCounter(user + kernel)),
        ),
        (
            "process_start_time_seconds",
            "When the process started, in Unix time",
            (boot.zip(seconds(22))).map(|(boot, start)| Value::FloatGauge(boot as f64 + start)),
        ),
        (
            "process_resident_memory_bytes",
            "Resident memory of the process",
            bytes("VmRSS:"),
        ),
        (
            "process_virtual_memory_bytes",
            "Address space of the process, most of which is only reserved for Wasm instances",
            bytes("VmSize:"),
        ),
        (
            "process_threads",
            "Threads of the process",
            number_after(&status, "Threads:").map(Value::Gauge),
        ),
        (
            "process_open_fds",
            "Open file descriptors of the process",
            files.map(Value::Gauge),
        ),
        (
            "process_max_fds",
            "The limit on open file descriptors",
            getrlimit(Resource::Nofile).current.map(Value::Gauge),
        ),
    ];

    for (name, help, value) in series {
        if let Some(value) = value {
            exposition.add(name, help, Labels::new(), value);
        }
    }
}

/// Returns a field of `/proc/PID/stat` by its number in proc(5). The second is the name, which may hold spaces and parentheses.
fn stat_field(stat: &str, number: usize) -> Option<u64> {
    let (_, rest) = stat.rsplit_once(')')?;
    rest.split_whitespace().nth(number - 3)?.parse().ok()
}

/// Returns the first number of the line that starts with `key`.
fn number_after(text: &str, key: &str) -> Option<u64> {
    let rest = text.lines().find_map(|line| line.strip_prefix(key))?;
    rest.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_name_with_parentheses_does_not_shift_the_fields() {
        assert_eq!(super::stat_field("7 (a) b (c) S 1 22 333", 5), Some(22));
    }

    #[test]
    fn this_process_has_all_series() {
        let mut exposition = crate::Exposition::default();
        super::add(&mut exposition);
        let text = exposition.text();
        assert_eq!(text.matches("\nprocess_").count(), 7, "{text}");
        assert!(text.contains("# TYPE process_cpu_seconds_total counter\n"), "{text}");
    }
}
