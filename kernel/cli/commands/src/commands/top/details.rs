//! The further columns of `top -o wide`: network, disk and pressure.
use super::UNKNOWN;
use sampan_api::rpc;

pub const HEADERS: [&str; 6] = [
    "NET-IN(bytes/s)",
    "NET-OUT(bytes/s)",
    "DISK(bytes)",
    "CPU-PRESSURE",
    "MEMORY-PRESSURE",
    "IO-PRESSURE",
];

/// Two samples of a node or a pod.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Details {
    before: rpc::UsageDetails,
    now: rpc::UsageDetails,
    /// Milliseconds between them; 0 is unknown.
    elapsed: u64,
}

impl Details {
    pub fn new(before: Option<rpc::UsageDetails>, now: Option<rpc::UsageDetails>, elapsed: u64) -> Self {
        Details {
            before: before.unwrap_or_default(),
            now: now.unwrap_or_default(),
            elapsed,
        }
    }

    /// Returns the cells below [`HEADERS`].
    pub fn cells(&self) -> [String; 6] {
        let Details { before, now, elapsed } = self;
        let rate = |before: Option<u64>, now: Option<u64>| {
            let bytes = now?
                .saturating_sub(before?)
                .saturating_mul(1000)
                .checked_div(*elapsed)?;
            Some(format!("{}Ki", bytes.div_ceil(1 << 10)))
        };
        let percent = |share: Option<f32>| share.map(|share| format!("{share:.1}%"));
        [
            rate(before.received_bytes, now.received_bytes),
            rate(before.sent_bytes, now.sent_bytes),
            now.disk_bytes.map(|bytes| format!("{}Mi", bytes >> 20)),
            percent(now.cpu_pressure),
            percent(now.memory_pressure),
            percent(now.io_pressure),
        ]
        .map(|cell| cell.unwrap_or_else(|| UNKNOWN.to_owned()))
    }
}
