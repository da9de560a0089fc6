//! Reads and writes quantities such as `250m` and `64Mi`, in thousandths of their unit.
use sampan_sdk::{
    Value,
    pod_model::quantity::{format_millis, wide_millis},
};

pub fn parse(quantity: &Value) -> Option<f64> {
    Some(wide_millis(quantity.as_str()?).ok()? as f64)
}

pub fn format(thousandths: f64) -> String {
    format_millis(thousandths as i64)
}

/// Formats an amount of memory, rounded down to kibibytes.
pub fn format_bytes(thousandths: f64) -> String {
    match (thousandths / 1_024_000.0) as i64 {
        0 => "0".to_owned(),
        whole if whole % 1024 == 0 => format!("{}Mi", whole / 1024),
        part => format!("{part}Ki"),
    }
}
