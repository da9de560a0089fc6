//! Helper functions for spreading scores.
use super::BEST;

const LN_2: f64 = std::f64::consts::LN_2;

/// Returns the natural logarithm of a number; 0 is treated as 1.
///
/// It uses only the four basic operations, which are exact everywhere. The mathematical libraries of native code and of
/// WebAssembly differ in the last bit, but both must place pods identically. With x = m·2^e, ln m =
/// 2·artanh((m-1)/(m+1)).
pub fn ln(number: usize) -> f64 {
    let number = number.max(1);
    let exponent = usize::BITS - 1 - number.leading_zeros();
    let mantissa = number as f64 / (1_u64 << exponent) as f64;
    let t = (mantissa - 1.0) / (mantissa + 1.0);
    let square = t * t;
    let mut power = t;
    let mut sum = t;
    let mut odd = 1.0;
    // |t| is at most 1/3, so twenty terms exceed the precision of the mantissa.
    for _ in 0..20 {
        power *= square;
        odd += 2.0;
        sum += power / odd;
    }
    f64::from(exponent) * LN_2 + 2.0 * sum
}

/// Normalizes a spreading score by the lowest and the highest one. The lowest is the best.
pub fn spread_norm(raw: i64, lowest: i64, highest: i64) -> i64 {
    if highest == 0 {
        BEST
    } else {
        BEST * (highest + lowest - raw) / highest
    }
}
