//! Builtins of Rego that OPA leaves to the host.
use crate::host::{Level, fail, log};
use regex_lite::Regex;
use rego_format::{Term, sprintf};
use semver::{Prerelease, Version};
use serde_json::Value;

/// With wrong arguments the result is undefined, as in OPA.
pub type Builtin = fn(&[Term]) -> Option<Value>;

pub fn named(name: &str) -> Option<Builtin> {
    Some(match name {
        "sprintf" => |args| match args {
            [Term::String(format), Term::Array(values)] => Some(sprintf(format, values).into()),
            _ => None,
        },
        "strings.any_prefix_match" => |args| any_match(args, |text, prefix| text.starts_with(prefix)),
        "strings.any_suffix_match" => |args| any_match(args, |text, suffix| text.ends_with(suffix)),
        "strings.count" => |args| Some(text(args, 0)?.matches(text(args, 1)?).count().into()),
        "regex.find_n" => find_n,
        "regex.replace" => |args| Some(regex(text(args, 1)?).replace_all(text(args, 0)?, text(args, 2)?).into()),
        "regex.split" => |args| Some(split(text(args, 0)?, text(args, 1)?).into()),
        "semver.compare" => |args| Some((version(text(args, 0)?)?.cmp(&version(text(args, 1)?)?) as i8).into()),
        "semver.is_valid" => |args| Some(text(args, 0).and_then(version).is_some().into()),
        "units.parse" => |args| quantity(text(args, 0)?, false),
        "units.parse_bytes" => |args| quantity(text(args, 0)?, true),
        "trace" => |args| {
            log(Level::Debug, text(args, 0)?);
            Some(true.into())
        },
        _ => return None,
    })
}

fn text(terms: &[Term], index: usize) -> Option<&str> {
    match terms.get(index)? {
        Term::String(text) => Some(text),
        _ => None,
    }
}

fn any_match(args: &[Term], matches: fn(&str, &str) -> bool) -> Option<Value> {
    let strings = |index: usize| match args.get(index)? {
        Term::Array(items) | Term::Set(items) => (0..items.len()).map(|index| text(items, index)).collect(),
        _ => Some(vec![text(args, index)?]),
    };
    let (texts, parts) = (strings(0)?, strings(1)?);
    Some(
        texts
            .iter()
            .any(|text| parts.iter().any(|part| matches(text, part)))
            .into(),
    )
}

/// Go has classes such as `\pL` that this library lacks, and an undefined result would skip the rule.
fn regex(pattern: &str) -> Regex {
    Regex::new(pattern).unwrap_or_else(|error| fail(&format!("cannot use the regular expression {pattern}: {error}")))
}

fn find_n(args: &[Term]) -> Option<Value> {
    let [Term::String(pattern), Term::String(text), Term::Number(limit)] = args else {
        return None;
    };
    let limit = usize::try_from(limit.parse::<i64>().ok()?).unwrap_or(usize::MAX);
    Some(
        regex(pattern)
            .find_iter(text)
            .take(limit)
            .map(|found| found.as_str())
            .collect(),
    )
}

/// In Go, an empty match at either end splits nothing off.
fn split<'a>(pattern: &str, text: &'a str) -> Vec<&'a str> {
    let (mut parts, mut start) = (Vec::new(), 0);
    for found in regex(pattern).find_iter(text) {
        if found.end() > 0 && found.start() < text.len() {
            parts.push(&text[start..found.start()]);
            start = found.end();
        }
    }
    if !text.is_empty() || !pattern.is_empty() {
        parts.push(&text[start..]);
    }
    parts
}

/// Returns what orders a version. OPA also takes a leading `v`, and numbers with leading zeros.
fn version(text: &str) -> Option<([u64; 3], Prerelease)> {
    let text = text.strip_prefix('v').unwrap_or(text);
    let (numbers, suffix) = text.split_at(text.find(['-', '+']).unwrap_or(text.len()));
    let numbers: Option<Vec<u64>> = numbers.split('.').map(|number| number.parse().ok()).collect();
    Some((
        numbers?.try_into().ok()?,
        Version::parse(&format!("0.0.0{suffix}")).ok()?.pre,
    ))
}

/// Reads `1.5Gi` or `10K`. Bytes are whole, may end with `B`, and have no thousandths: their `m` is `M`.
fn quantity(text: &str, is_bytes: bool) -> Option<Value> {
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
    let scaled = format!("{digits}e{}", exponent.parse::<i32>().ok()?.saturating_add(3 * decimal));
    let value = (scaled.parse::<f64>().ok()? * 1024_f64.powi(binary)).clamp(f64::MIN, f64::MAX);
    let is_whole = (is_bytes || value.fract() == 0.0) && value.abs() < i64::MAX as f64;
    Some(if is_whole { (value as i64).into() } else { value.into() })
}
