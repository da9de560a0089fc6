//! Go's `fmt.Sprintf` for the types that OPA passes to it. It lacks the width `*`, `%q` for integers and `%x` for floats.
use crate::term::{Term, quote};

enum Argument {
    Int(i128),
    /// The digits of an integer beyond 128 bits.
    Big(String),
    Float(f64),
    /// Also the text of each value that is no number.
    String(String),
}

impl Argument {
    fn of(term: &Term) -> Self {
        match term {
            Term::Number(text) => match text.parse() {
                Ok(number) => Argument::Int(number),
                Err(_) if !text.contains(['.', 'e', 'E']) => Argument::Big(text.clone()),
                Err(_) => match text.parse::<f64>() {
                    Ok(number) if number.is_finite() => Argument::Float(number),
                    _ => Argument::String(text.clone()),
                },
            },
            Term::String(text) => Argument::String(text.clone()),
            other => Argument::String(other.to_string()),
        }
    }

    fn type_name(&self) -> &'static str {
        match self {
            Argument::Int(number) if i64::try_from(*number).is_ok() => "int",
            Argument::Int(_) | Argument::Big(_) => "*big.Int",
            Argument::Float(_) => "float64",
            Argument::String(_) => "string",
        }
    }
}

/// What stands between `%` and the verb.
#[derive(Default)]
struct Directive<'a> {
    flags: &'a str,
    width: usize,
    precision: Option<usize>,
    /// The first argument is 1.
    index: Option<usize>,
}

/// Formats as Rego's `sprintf`. Mistakes show in the result, as `%!d(string=a)` or `%!v(MISSING)`.
pub fn sprintf(format: &str, arguments: &[Term]) -> String {
    let arguments = Vec::from_iter(arguments.iter().map(Argument::of));
    let mut out = String::new();
    let mut rest = format;
    let mut next = 0;
    let mut is_reordered = false;

    while let Some((text, after)) = rest.split_once('%') {
        out += text;
        rest = after;
        let directive = Directive::take(&mut rest);
        is_reordered |= directive.index.is_some();
        let position = directive.index.map_or(next, |index| index.wrapping_sub(1));

        let mut chars = rest.chars();
        match (chars.next(), arguments.get(position)) {
            (None, _) => out += "%!(NOVERB)",
            (Some('%'), _) => out.push('%'),
            (Some(verb), None) if directive.index.is_some() => out += &format!("%!{verb}(BADINDEX)"),
            (Some(verb), None) => out += &format!("%!{verb}(MISSING)"),
            (Some(verb), Some(argument)) => {
                let wrong_verb = || format!("%!{verb}({})", directive.with_type(argument));
                out += &directive.apply(verb, argument).unwrap_or_else(wrong_verb);
                next = position + 1;
            }
        }
        rest = chars.as_str();
    }
    out += rest;

    if !is_reordered && next < arguments.len() {
        let extra = arguments[next..].iter().map(|one| Directive::default().with_type(one));
        out += &format!("%!(EXTRA {})", Vec::from_iter(extra).join(", "));
    }
    out
}

/// Removes the leading characters that are in `set`, and returns them.
fn take<'a>(rest: &mut &'a str, set: &str) -> &'a str {
    let taken;
    (taken, *rest) = rest.split_at(rest.find(|c| !set.contains(c)).unwrap_or(rest.len()));
    taken
}

impl<'a> Directive<'a> {
    fn take(rest: &mut &'a str) -> Self {
        // Rust's formatting panics at larger widths.
        let number = |rest: &mut &str| take(rest, "0123456789").parse::<i16>().unwrap_or(0) as usize;
        let flags = take(rest, "+-# 0");
        let width = number(rest);
        let precision = (take(rest, ".") == ".").then(|| number(rest));
        let index = (take(rest, "[") == "[").then(|| number(rest));
        if index.is_some() {
            take(rest, "]");
        }
        Directive {
            flags,
            width,
            precision,
            index,
        }
    }

    fn with_type(&self, argument: &Argument) -> String {
        format!(
            "{}={}",
            argument.type_name(),
            self.apply('v', argument).unwrap_or_default()
        )
    }

    /// Returns `None` if the verb is not for the argument's type.
    fn apply(&self, verb: char, argument: &Argument) -> Option<String> {
        let sign = |is_negative| match () {
            () if is_negative => "-",
            () if self.flags.contains('+') && verb != 'v' => "+",
            () if self.flags.contains(' ') => " ",
            () => "",
        };
        let (sign, mut text) = match argument {
            _ if verb == 'T' => ("", argument.type_name().to_owned()),
            Argument::Int(number) if verb == 's' && i64::try_from(*number).is_err() => ("", number.to_string()),
            Argument::Big(digits) => ("", "vds".contains(verb).then(|| digits.clone())?),
            Argument::Int(number) => (sign(*number < 0), self.int(verb, number.unsigned_abs())?),
            Argument::Float(number) => (sign(*number < 0.0), self.float(verb, number.abs())?),
            Argument::String(text) => ("", self.string(verb, text)?),
        };
        if "XEG".contains(verb) {
            text.make_ascii_uppercase();
        }
        let missing = self.width.saturating_sub(sign.len() + text.chars().count());
        Some(if self.flags.contains('-') {
            [sign, &text, &" ".repeat(missing)].concat()
        } else if self.flags.contains('0') {
            [sign, &"0".repeat(missing), &text].concat()
        } else {
            [&" ".repeat(missing), sign, &text].concat()
        })
    }

    fn int(&self, verb: char, number: u128) -> Option<String> {
        let digits = self.precision.unwrap_or(0);
        let (prefix, text) = match verb {
            'v' | 'd' => ("", format!("{number:0digits$}")),
            'b' => ("0b", format!("{number:0digits$b}")),
            'o' => ("0", format!("{number:0digits$o}")),
            'x' | 'X' => ("0x", format!("{number:0digits$x}")),
            'c' => ("", char::from_u32(number.try_into().ok()?)?.to_string()),
            _ => return None,
        };
        Some(if self.flags.contains('#') {
            [prefix, &text].concat()
        } else {
            text
        })
    }

    fn float(&self, verb: char, number: f64) -> Option<String> {
        let decimals = self.precision.unwrap_or(6);
        let scientific = match verb {
            'f' | 'F' => return Some(format!("{number:.decimals$}")),
            'e' | 'E' => format!("{number:.decimals$e}"),
            'v' | 'g' | 'G' => {
                let round = |digits: usize| format!("{number:.*e}", digits.saturating_sub(1)).parse().ok();
                let number = self.precision.and_then(round).unwrap_or(number);
                if number == 0.0 || (1e-4..10_f64.powi(decimals.max(1) as i32)).contains(&number) {
                    return Some(number.to_string());
                }
                format!("{number:e}")
            }
            _ => return None,
        };
        let (digits, exponent) = scientific.split_once('e')?;
        Some(format!("{digits}e{:+03}", exponent.parse::<i32>().ok()?))
    }

    fn string(&self, verb: char, text: &str) -> Option<String> {
        let text: String = text.chars().take(self.precision.unwrap_or(usize::MAX)).collect();
        match verb {
            'v' if self.flags.contains('#') => Some(quote(&text)),
            'v' | 's' => Some(text),
            'q' => Some(quote(&text)),
            'x' | 'X' => Some(text.bytes().map(|byte| format!("{byte:02x}")).collect()),
            _ => None,
        }
    }
}
