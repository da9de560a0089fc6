//! Computes with fractions as OPA does, which rounds each operand and result to 64 binary digits. With the 53 of an `f64`,
//! `2.01 * 1000` would be below 2010, and a limit would compare otherwise than in OPA. It also reads numbers from text.
use num_bigint::BigInt;
use regorus::Value;
use std::cmp::Ordering;

const DIGITS: u64 = 64;

/// A decimal number with at most this many digits is the shortest form of its `f64`.
const DECIMAL_DIGITS: usize = 15;

/// Joins the operands from the left with `+`, `-`, `*` or `/`. The result is undefined unless all are numbers.
pub fn fold<'a>(operator: char, first: &Value, rest: impl Iterator<Item = &'a Value> + Clone) -> Option<Value> {
    let mut result = first.as_number().ok()?.clone();
    let mut is_whole = true;
    for operand in rest.clone() {
        let number = operand.as_number().ok()?;
        is_whole &= result.is_integer() && number.is_integer();
        let next = match operator {
            '+' => result.add(number),
            '-' => result.sub(number),
            '*' => result.mul(number),
            _ => result.divide(number),
        };
        result = next.ok()?;
    }
    if is_whole && result.is_integer() {
        return Some(result.into());
    }
    let precise = || {
        let mut rest = rest.map(Fraction::of);
        rest.try_fold(Fraction::of(first)?, |left, right| left.join(operator, &right?))?
            .value()
    };
    Some(precise().unwrap_or_else(|| result.into()))
}

pub fn to_number(args: &[Value]) -> Option<Value> {
    match &args[0] {
        Value::Null => Some(0_i64.into()),
        Value::Bool(value) => Some(i64::from(*value).into()),
        Value::Number(_) => Some(args[0].clone()),
        Value::String(text) => read(&text.to_ascii_lowercase()),
        _ => None,
    }
}

/// Go also reads numbers that JSON does not have, such as `.5`, `010`, `1_000` and `0x1p4`.
fn read(text: &str) -> Option<Value> {
    let is_hex = text.contains('x');
    let is_digit = |byte: u8| byte.is_ascii_digit() || (is_hex && (byte.is_ascii_hexdigit() || byte == b'x'));
    let parts = Vec::from_iter(text.split('_'));
    let joins_digits = |pair: &[&str]| {
        pair[0].bytes().next_back().is_some_and(is_digit) && pair[1].bytes().next().is_some_and(is_digit)
    };
    let text = parts.windows(2).all(joins_digits).then(|| parts.concat())?;
    let number = if is_hex { from_hex(&text) } else { text.parse().ok() };
    let number = number.filter(|number| number.is_finite())?;
    let exact = text.parse::<BigInt>().map(|whole| whole.to_string());
    Value::from_numeric_string(&exact.unwrap_or_else(|_| number.to_string())).ok()
}

fn from_hex(text: &str) -> Option<f64> {
    let (sign, rest) = text
        .split_once("0x")
        .filter(|(sign, _)| ["", "+", "-"].contains(sign))?;
    let (digits, exponent) = rest.split_once('p').filter(|(digits, _)| !["", "."].contains(digits))?;
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let mut digits = whole.chars().chain(fraction.chars());
    let mantissa = digits.try_fold(0.0, |high, digit| Some(16.0 * high + f64::from(digit.to_digit(16)?)))?;
    let exponent = f64::from(exponent.parse::<i32>().ok()?) - 4.0 * fraction.len() as f64;
    Some(if sign == "-" { -mantissa } else { mantissa } * exponent.exp2())
}

/// The number `mantissa` × 2^`exponent`.
struct Fraction {
    mantissa: BigInt,
    exponent: i64,
}

impl Fraction {
    /// Rounds `above` / `below` × 2^`exponent` to the nearest number with [`DIGITS`] digits, and a tie to the even one.
    fn rounded(above: BigInt, below: &BigInt, exponent: i64) -> Option<Self> {
        let sign = above.sign() * below.sign();
        let above = above.magnitude() << (DIGITS + 1 + below.bits());
        let below = below.magnitude();
        let quotient = (below.bits() > 0).then(|| &above / below)?;
        let dropped = quotient.bits().saturating_sub(DIGITS).max(1);
        let is_tie = quotient.trailing_zeros() == Some(dropped - 1) && (&above % below).bits() == 0;
        let goes_up = quotient.bit(dropped - 1) && (!is_tie || quotient.bit(dropped));
        Some(Fraction {
            mantissa: BigInt::from_biguint(sign, (quotient >> dropped) + u8::from(goes_up)),
            exponent: exponent + dropped as i64 - (DIGITS + 1 + below.bits()) as i64,
        })
    }

    fn of(value: &Value) -> Option<Self> {
        Self::parse(&value.as_number().ok()?.format_decimal())
    }

    fn parse(text: &str) -> Option<Self> {
        let (whole, decimals) = text.split_once('.').unwrap_or((text, ""));
        let below = BigInt::from(10).pow(decimals.len().try_into().ok()?);
        Self::rounded([whole, decimals].concat().parse().ok()?, &below, 0)
    }

    fn join(&self, operator: char, other: &Self) -> Option<Self> {
        let one = BigInt::from(1);
        let low = self.exponent.min(other.exponent);
        let aligned = |number: &Self| &number.mantissa << (number.exponent - low);
        match operator {
            '+' => Self::rounded(aligned(self) + aligned(other), &one, low),
            '-' => Self::rounded(aligned(self) - aligned(other), &one, low),
            '*' => Self::rounded(&self.mantissa * &other.mantissa, &one, self.exponent + other.exponent),
            _ => Self::rounded(self.mantissa.clone(), &other.mantissa, self.exponent - other.exponent),
        }
    }

    /// Returns an `f64` beside the number that compares with any short decimal number as the number itself does.
    fn value(&self) -> Option<Value> {
        let scale = 2_f64.powi(self.exponent.try_into().ok()?);
        let near = i128::try_from(&self.mantissa).ok()? as f64 * scale;
        let short: f64 = format!("{near:.*e}", DECIMAL_DIGITS - 1).parse().ok()?;
        let difference = self.join('-', &Self::parse(&short.to_string())?)?;
        let float = match difference.mantissa.cmp(&BigInt::ZERO) {
            Ordering::Less => near.min(short.next_down()),
            Ordering::Equal => short,
            Ordering::Greater => near.max(short.next_up()),
        };
        Value::from_numeric_string(&float.to_string()).ok()
    }
}
