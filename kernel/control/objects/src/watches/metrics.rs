//! The metrics of watches.
use sampan_metrics::Counter;

pub static STARTS: Counter<2> = Counter::new(
    "sampan_watch_starts_total",
    "Watches that began with a list, resumed, or were refused as expired",
    ["resource", "start"],
);
pub static EVENTS: Counter<1> = Counter::new("sampan_watch_events_total", "Objects sent by watches", ["resource"]);
pub static BYTES: Counter<1> = Counter::new(
    "sampan_watch_bytes_total",
    "Bytes of the objects that watches have sent, after any compression",
    ["resource"],
);
pub static ENCODINGS: Counter<1> = Counter::new(
    "sampan_watch_encodings_total",
    "Objects encoded for watches",
    ["resource"],
);
