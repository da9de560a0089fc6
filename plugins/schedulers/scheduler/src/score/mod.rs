//! Kubernetes' scores.
mod images;
mod resources;
mod spread;

pub use images::images;
pub use resources::Scores;
pub use spread::{ln, spread_norm};

/// The highest normalized score.
pub const BEST: i64 = 100;

/// Normalizes a score by the highest one: `100 * raw / highest`.
pub fn upwards(raw: i64, highest: i64) -> i64 {
    if highest == 0 { 0 } else { BEST * raw / highest }
}

/// Does the same for scores of which the lowest is the best.
pub fn downwards(raw: i64, highest: i64) -> i64 {
    if highest == 0 {
        BEST
    } else {
        BEST - BEST * raw / highest
    }
}

/// Normalizes a score by the lowest and the highest one, rounding down like floating-point arithmetic.
pub fn between(raw: i64, lowest: i64, highest: i64) -> i64 {
    match highest - lowest {
        0 => 0,
        range => (BEST as f64 * ((raw - lowest) as f64 / range as f64)) as i64,
    }
}
