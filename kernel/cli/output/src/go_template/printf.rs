//! The formats of `printf`: `%s`, `%v`, `%q`, `%d`, `%f` and `%t`, with width, precision and the flags `-` and `0`.
use super::{
    Failed,
    value::{Found, text},
};
use serde_json::Value;

/// Maximum width and precision.
const MAX_WIDTH: usize = 1_000;

/// A verb with its options, such as `%-10s`.
#[derive(Default)]
struct Verb {
    left: bool,
    zeros: bool,
    width: usize,
    precision: Option<usize>,
    letter: char,
}

pub(super) fn format(format: &str, values: &[Found<'_>]) -> Result<String, Failed> {
    let mut out = String::new();
    let mut values = values.iter();
    let mut parts = format.split('%');
    out.push_str(parts.next().unwrap_or_default());
    while let Some(part) = parts.next() {
        if part.is_empty() {
            // `%%`: the text after it is the next part.
            out.push('%');
            out.push_str(parts.next().unwrap_or_default());
            continue;
        }
        let (verb, rest) = read(part)?;
        let value = values.next();
        let value = value.ok_or_else(|| Failed(format!("printf: there is no value for %{}", verb.letter)))?;
        out.push_str(&verb.format(value)?);
        out.push_str(rest);
    }
    match values.next() {
        Some(_) => Err(Failed("printf: there are more values than verbs".to_owned())),
        None => Ok(out),
    }
}

/// Reads a verb after its `%`, and returns it with the text after it.
fn read(part: &str) -> Result<(Verb, &str), Failed> {
    let options = part.trim_start_matches(['-', '0']);
    let flags = &part[..part.len() - options.len()];
    let (width, rest) = number(options)?;
    let (precision, rest) = match rest.strip_prefix('.') {
        Some(rest) => {
            let (precision, rest) = number(rest)?;
            (Some(precision), rest)
        }
        None => (None, rest),
    };
    let letter = rest.chars().next();
    let letter = letter.filter(|letter| "svqdft".contains(*letter)).ok_or_else(|| {
        let verb = &part[..part.len() - rest.len() + letter.map_or(0, char::len_utf8)];
        Failed(format!(
            "printf: %{verb} is not supported: use one of %s %v %q %d %f %t"
        ))
    })?;
    let verb = Verb {
        left: flags.contains('-'),
        zeros: flags.contains('0'),
        width,
        precision,
        letter,
    };
    Ok((verb, &rest[1..]))
}

/// Reads a number at the beginning of a text; 0 if there is none.
fn number(text: &str) -> Result<(usize, &str), Failed> {
    let rest = text.trim_start_matches(|c: char| c.is_ascii_digit());
    let digits = &text[..text.len() - rest.len()];
    let number = if digits.is_empty() {
        Ok(0)
    } else {
        digits.parse::<usize>()
    };
    match number {
        Ok(number) if number <= MAX_WIDTH => Ok((number, rest)),
        _ => Err(Failed(format!("printf: {digits} is more than {MAX_WIDTH}"))),
    }
}

impl Verb {
    fn format(&self, value: &Found<'_>) -> Result<String, Failed> {
        let wrong = |expected: &str| {
            Failed(format!(
                "printf: %{} needs {expected}, found {}",
                self.letter,
                text(value)
            ))
        };

        let plain = match (self.letter, value.as_deref()) {
            ('s' | 'v', _) => match self.precision {
                Some(precision) => text(value).chars().take(precision).collect(),
                None => text(value),
            },
            ('q', _) => Value::String(text(value)).to_string(),
            ('t', Some(Value::Bool(value))) => value.to_string(),
            ('t', _) => return Err(wrong("a boolean")),
            (letter, Some(Value::Number(number))) => {
                let float = number.as_f64().unwrap_or_default();
                match (letter, number.is_f64() && float.fract() != 0.0) {
                    ('d', true) => return Err(wrong("an integer")),
                    ('d', false) if number.is_f64() => format!("{float:.0}"),
                    ('d', false) => number.to_string(),
                    _ => {
                        let precision = self.precision.unwrap_or(6);
                        format!("{float:.precision$}")
                    }
                }
            }
            _ => return Err(wrong("a number")),
        };

        let room = self.width.saturating_sub(plain.chars().count());
        if self.left {
            return Ok(plain + &" ".repeat(room));
        }
        if !self.zeros {
            return Ok(" ".repeat(room) + &plain);
        }

        // Zeros stand between the sign and the digits.
        let (sign, digits) = plain
            .strip_prefix('-')
            .map_or(("", plain.as_str()), |digits| ("-", digits));
        Ok(format!("{sign}{}{digits}", "0".repeat(room)))
    }
}
