//! Reads quantities such as `1.5Gi` or `10K`.
use crate::term::Term;

/// OPA keeps ten decimals of a result that is not whole.
pub fn parse(args: &[Term]) -> Option<Term> {
    quantity(args[0].text()?, false)
}

/// Bytes are whole, may end with `B`, and have no thousandths: their `m` is `M`.
pub fn parse_bytes(args: &[Term]) -> Option<Term> {
    quantity(args[0].text()?, true)
}

fn quantity(text: &str, is_bytes: bool) -> Option<Term> {
    let text = text.replace('"', "");
    let (number, unit) = text.split_at(text.trim_end_matches(|c: char| c.is_ascii_alphabetic()).len());
    let lower = unit.to_ascii_lowercase();
    let prefix = lower.strip_suffix('b').filter(|prefix| is_bytes && !prefix.is_empty());
    let power = |letter: &u8| Some(1 + b"kmgtpe".iter().position(|known| known == letter)? as i32);
    let (decimal, binary) = match prefix.unwrap_or(&lower).as_bytes() {
        [] => (0, 0),
        _ if unit == "m" && !is_bytes => (-1, 0),
        [letter] => (power(letter)?, 0),
        [letter, b'i'] => (0, power(letter)?),
        _ => return None,
    };
    // A larger exponent is exact where a product is not.
    let (digits, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
    let exponent = exponent.parse::<i32>().ok()?.saturating_add(3 * decimal);
    let scaled = format!("{digits}e{exponent}").parse::<f64>().ok()?;
    let float = (scaled * 1024_f64.powi(binary)).clamp(f64::MIN, f64::MAX);
    Some(match fraction(digits, exponent, binary) {
        Some((above, below)) if is_bytes || above % below == 0 => Term::number(above / below),
        _ if is_bytes => Term::number(float.trunc()),
        _ => Term::Number(format!("{float:.10}")),
    })
}

/// Returns `digits` × 10^`exponent` × 1024^`binary` as a numerator and a denominator, if they fit.
fn fraction(digits: &str, exponent: i32, binary: i32) -> Option<(i128, i128)> {
    let (whole, decimals) = digits.split_once('.').unwrap_or((digits, ""));
    let exponent = exponent.checked_sub(decimals.len().try_into().ok()?)?;
    let above = [whole, decimals]
        .concat()
        .parse::<i128>()
        .ok()?
        .checked_mul(1 << (10 * binary))?;
    let scale = 10_i128.checked_pow(exponent.unsigned_abs())?;
    Some(if exponent < 0 {
        (above, scale)
    } else {
        (above.checked_mul(scale)?, 1)
    })
}
