//! Reads and writes quantities such as `250m` and `64Mi`, in thousandths of their unit.
use sampan_sdk::Value;

/// Parses a quantity in the canonical form in which the servers store it.
pub fn parse(quantity: &Value) -> Option<f64> {
    let text = quantity.as_str()?;
    let number = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let suffix = &text[number.len()..];
    let power = |suffixes: &[&str]| suffixes.iter().position(|known| *known == suffix).map(|at| at as i32);
    let factor = match power(&["m", "", "k", "M", "G", "T", "P", "E"]) {
        Some(power) => 1000_f64.powi(power),
        None => 1000.0 * 1024_f64.powi(power(&["", "Ki", "Mi", "Gi", "Ti", "Pi", "Ei"])?),
    };
    Some((number.parse::<f64>().ok()? * factor).round())
}

pub fn format(thousandths: f64) -> String {
    match thousandths as i64 {
        whole if whole % 1000 == 0 => (whole / 1000).to_string(),
        part => format!("{part}m"),
    }
}

/// Formats an amount of memory, rounded down to kibibytes.
pub fn format_bytes(thousandths: f64) -> String {
    match (thousandths / 1_024_000.0) as i64 {
        0 => "0".to_owned(),
        whole if whole % 1024 == 0 => format!("{}Mi", whole / 1024),
        part => format!("{part}Ki"),
    }
}
