//! Regular expressions in the syntax of RE2, which the crate `regex` nearly has.
use super::strings::limit_of;
use crate::{
    Budget, Value as V,
    error::{EvalError, Evaluated},
};
use regex::{Regex, RegexBuilder};
use std::borrow::Cow;

const MAX_PATTERN_BYTES: usize = 16 << 10;
const MAX_PROGRAM_BYTES: usize = 2 << 20;
const MAX_CACHE_BYTES: usize = 256 << 10;

/// The cost of a pattern that is known only at evaluation: compiling it may take a millisecond.
const COMPILATION_COST: usize = 2_000;

/// Why a regular expression cannot be compiled.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PatternError {
    #[error("the regular expression is longer than {MAX_PATTERN_BYTES} bytes")]
    TooLong,
    #[error("invalid regular expression: {0}")]
    Invalid(String),
}

/// Compiles a pattern as Go reads it, within limits of size.
///
/// # Errors
/// The reason why the pattern is invalid or too large.
pub fn regex(pattern: &str) -> Result<Regex, PatternError> {
    if pattern.len() > MAX_PATTERN_BYTES {
        return Err(PatternError::TooLong);
    }
    let mut builder = RegexBuilder::new(&translated(pattern));
    builder
        .size_limit(MAX_PROGRAM_BYTES)
        .dfa_size_limit(MAX_CACHE_BYTES)
        .octal(true);
    builder.build().map_err(|error| {
        let text = error.to_string();
        let reason = text.lines().last().unwrap_or_default().trim_start_matches("error: ");
        PatternError::Invalid(reason.to_owned())
    })
}

/// Rewrites what differs: in RE2, `\d`, `\w`, `\s` and `\b` are ASCII, classes have no nesting and no set operations, a brace
/// that begins no count is a literal, and `\Q…\E` quotes.
fn translated(pattern: &str) -> String {
    let mut out = String::new();
    let mut rest = pattern;
    // The length of `out` after the opening of the current class.
    let mut class = None;

    while let Some(next) = rest.chars().next() {
        let mut taken = next.len_utf8();
        let after = &rest[taken..];
        match (next, class) {
            ('\\', _) => taken += escape(after, &mut out),
            ('[', None) => {
                taken += usize::from(after.starts_with('^'));
                out.push_str(&rest[..taken]);
                class = Some(out.len());
            }
            ('[', Some(_)) if after.starts_with(':') && after.contains(":]") => {
                taken += after.find(":]").unwrap_or_default() + 2;
                out.push_str(&rest[..taken]);
            }
            (']', Some(start)) if start < out.len() => {
                out.push(']');
                class = None;
            }
            ('-', Some(_)) if out.ends_with(['-', ']']) => out.push_str("\\-"),
            ('[' | ']' | '&' | '~', Some(_)) => out.extend(['\\', next]),
            ('{', None) if !is_count(after) => out.push_str("\\{"),
            _ => out.push(next),
        }
        rest = &rest[taken..];
    }
    out
}

/// Writes the escape sequence that `text` has after a backslash, and returns its length.
fn escape(text: &str, out: &mut String) -> usize {
    let Some(letter) = text.chars().next() else {
        out.push('\\');
        return 0;
    };

    let mut length = letter.len_utf8();
    match letter {
        'd' => out.push_str("[0-9]"),
        'D' => out.push_str("[^0-9]"),
        'w' => out.push_str("[0-9A-Za-z_]"),
        'W' => out.push_str("[^0-9A-Za-z_]"),
        's' => out.push_str(r"[\t\n\f\r ]"),
        'S' => out.push_str(r"[^\t\n\f\r ]"),
        'b' | 'B' => out.push_str(&format!(r"(?-u:\{letter})")),
        '<' | '>' => out.push(letter),
        'Q' => {
            let quoted = text[1..].split("\\E").next().unwrap_or_default();
            out.push_str(&regex::escape(quoted));
            length = text.len().min(quoted.len() + 3);
        }
        _ => {
            if matches!(letter, 'p' | 'P' | 'x') && text[1..].starts_with('{') {
                length = text.find('}').map_or(length, |end| end + 1);
            }
            out.push('\\');
            out.push_str(&text[..length]);
        }
    }
    length
}

fn is_count(text: &str) -> bool {
    let digits = |part: &str| part.bytes().all(|byte| byte.is_ascii_digit());
    text.split_once('}').is_some_and(|(count, _)| {
        let (least, most) = count.split_once(',').unwrap_or((count, ""));
        !least.is_empty() && digits(least) && digits(most)
    })
}

pub(super) fn call<'a>(name: &str, arguments: &[V<'a>], budget: &mut Budget) -> Evaluated<V<'a>> {
    let ("matches" | "find" | "findAll", [V::String(text), pattern, limit @ ..]) = (name, arguments) else {
        return Err(EvalError::NoOverload);
    };
    let pattern = match pattern {
        V::Pattern(pattern) => Cow::Borrowed(*pattern),
        V::String(pattern) => {
            budget.charge(COMPILATION_COST + pattern.len())?;
            Cow::Owned(regex(pattern).map_err(|error| EvalError::failed(error.to_string()))?)
        }
        _ => return Err(EvalError::NoOverload),
    };
    // The cost of a search is proportional to the length of the text times that of the pattern.
    let search = (text.len() / 10 + 1).saturating_mul(pattern.as_str().len() / 4 + 1);
    budget.charge(search)?;
    Ok(match name {
        "matches" => V::Bool(pattern.is_match(text)),
        "find" => V::string(pattern.find(text).map_or("", |found| found.as_str())),
        _ => {
            // The search for each match may read the rest of the text.
            let found = pattern.find_iter(text).take(limit_of(limit)?);
            let found = found.map(|found| budget.charge(1 + text.len() / 100).map(|()| V::string(found.as_str())));
            V::list(found.collect::<Evaluated<_>>()?)
        }
    })
}
