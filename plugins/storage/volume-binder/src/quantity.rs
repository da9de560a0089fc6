//! Sizes as the servers store them: in canonical form, which is a whole number and a suffix.
use serde_json::Value;

const BINARY: [&str; 7] = ["", "Ki", "Mi", "Gi", "Ti", "Pi", "Ei"];
const DECIMAL: [&str; 10] = ["n", "u", "m", "", "k", "M", "G", "T", "P", "E"];

/// Returns the bytes of a quantity, rounded up; 0 if it is none.
pub fn parse(quantity: &Value) -> u64 {
    quantity.as_str().and_then(bytes).unwrap_or_default()
}

fn bytes(text: &str) -> Option<u64> {
    let suffix = text.trim_start_matches(|c: char| c.is_ascii_digit());
    let number: u128 = text.strip_suffix(suffix)?.parse().ok()?;
    let position = |suffixes: &[&str]| {
        (0_i32..)
            .zip(suffixes)
            .find(|(_, one)| **one == suffix)
            .map(|(at, _)| at)
    };
    let (base, exponent): (u128, i32) = match (position(&BINARY), position(&DECIMAL)) {
        (Some(at), _) => (1024, at),
        (_, Some(at)) => (1000, at - 3),
        _ => (10, suffix.strip_prefix(['e', 'E'])?.parse().ok()?),
    };
    let factor = base.checked_pow(exponent.unsigned_abs())?;
    let bytes = if exponent < 0 {
        number.div_ceil(factor)
    } else {
        number.checked_mul(factor)?
    };
    bytes.try_into().ok()
}

pub fn format(bytes: u64) -> String {
    let power = bytes.trailing_zeros() as usize / 10;
    format!("{}{}", bytes >> (10 * power), BINARY[power])
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_canonical_form_is_read() {
        let read = ["1536Mi", "2G", "1e3", "1500m", "7", "20Ei", "x"].map(super::bytes);
        assert_eq!(read[..5], [1536 << 20, 2_000_000_000, 1000, 2, 7].map(Some));
        assert_eq!(read[5..], [None, None]);
        assert_eq!([1536 << 20, 1000].map(super::format), ["1536Mi", "1000"]);
    }
}
