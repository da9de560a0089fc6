//! The built-in functions for regular expressions, which have the syntax of Go.
use crate::budget;
use regex::{Regex, RegexBuilder};
use regorus::Value;
use std::{cell::RefCell, collections::BTreeMap};

const MAX_PATTERNS: usize = 64;
const MAX_PATTERN_BYTES: usize = 512 << 10;

thread_local! {
    static PATTERNS: RefCell<BTreeMap<String, Regex>> = RefCell::default();
    /// Kept here, because the interpreter can drop an error that occurs within a function of the template.
    static FAILURE: RefCell<Option<String>> = RefCell::default();
}

/// Returns an error if a function has failed since the last call.
pub fn take_failure() -> Result<(), String> {
    FAILURE.take().map_or(Ok(()), Err)
}

/// The arguments are the pattern and the text.
pub fn is_match(args: &[Value]) -> Option<Value> {
    search(&args[0], &args[1], |regex, text| Some(regex.is_match(text).into()))
}

/// The arguments are the pattern, the text, and the most matches.
pub fn find(args: &[Value]) -> Option<Value> {
    search(&args[0], &args[1], |regex, text| {
        first(&args[2], regex.find_iter(text).map(|found| found.as_str().into()))
    })
}

/// Like [`find`], with the groups of each match.
pub fn find_groups(args: &[Value]) -> Option<Value> {
    search(&args[0], &args[1], |regex, text| {
        let groups = |found: regex::Captures<'_>| {
            let texts = found
                .iter()
                .map(|group| Value::from(group.map_or("", |group| group.as_str())));
            Vec::from_iter(texts).into()
        };
        first(&args[2], regex.captures_iter(text).map(groups))
    })
}

/// A negative `most` stands for all.
fn first(most: &Value, matches: impl Iterator<Item = Value>) -> Option<Value> {
    let most = usize::try_from(most.as_i64().ok()?).unwrap_or(usize::MAX);
    Some(Vec::from_iter(matches.take(most).take_while(|_| !budget::is_spent())).into())
}

/// The arguments are the text, the pattern, and the replacement, in which `$1` stands for a group.
pub fn replace(args: &[Value]) -> Option<Value> {
    let replacement: &str = args[2].as_string().ok()?;
    search(&args[1], &args[0], |regex, text| {
        let (mut result, mut copied) = (String::new(), 0);
        for found in regex.captures_iter(text).take_while(|_| !budget::is_spent()) {
            let whole = found.get(0)?;
            result += &text[copied..whole.start()];
            found.expand(replacement, &mut result);
            copied = whole.end();
        }
        Some((result + &text[copied..]).into())
    })
}

/// A pattern that does not compile is a failure and not undefined, since Go might have accepted it.
fn search(pattern: &Value, text: &Value, find: impl FnOnce(&Regex, &str) -> Option<Value>) -> Option<Value> {
    let (pattern, text): (&str, &str) = (pattern.as_string().ok()?, text.as_string().ok()?);
    // Matching allocates nothing.
    budget::charge(100 * text.len() as u64);
    budget::check().ok()?;
    PATTERNS.with_borrow_mut(|patterns| {
        if !patterns.contains_key(pattern) {
            let Ok(regex) = RegexBuilder::new(&with_ascii_classes(&with_literal_braces(pattern)))
                .size_limit(MAX_PATTERN_BYTES)
                .build()
            else {
                FAILURE.set(Some(format!(
                    "the regular expression `{pattern}` is invalid or too large"
                )));
                return None;
            };
            if patterns.len() == MAX_PATTERNS {
                patterns.pop_first();
            }
            patterns.insert(pattern.to_owned(), regex);
        }
        find(patterns.get(pattern)?, text)
    })
}

/// In Go, `\w`, `\d` and `\s` are ASCII. With all of Unicode, `\w{1,63}` would compile to megabytes.
fn with_ascii_classes(pattern: &str) -> String {
    let classes = [
        (r"\w", "[[:word:]]"),
        (r"\W", "[[:^word:]]"),
        (r"\d", "[0-9]"),
        (r"\D", "[^0-9]"),
        (r"\s", r"[\t\n\f\r ]"),
        (r"\S", r"[^\t\n\f\r ]"),
    ];
    let replace = |part: &str| {
        classes
            .iter()
            .fold(part.to_owned(), |part, (from, to)| part.replace(from, to))
    };
    pattern.split(r"\\").map(replace).collect::<Vec<_>>().join(r"\\")
}

/// In Go, a brace is literal unless it begins a count, as in `a{1,2}`, or the argument of `\p`, `\P` or `\x`.
fn with_literal_braces(pattern: &str) -> String {
    let is_number = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    let is_count = |rest: &str| {
        let count = rest.split_once('}').map_or("", |(count, _)| count);
        let (least, most) = count.split_once(',').unwrap_or((count, ""));
        !least.is_empty() && is_number(least) && is_number(most)
    };
    let (mut result, mut chars) = (String::new(), pattern.chars());
    while let Some(next) = chars.next() {
        if next == '{' && !is_count(chars.as_str()) {
            result.push('\\');
        }
        result.push(next);
        if next == '\\' {
            let has_argument = ["p{", "P{", "x{"].iter().any(|start| chars.as_str().starts_with(start));
            result.extend(chars.by_ref().take(if has_argument { 2 } else { 1 }));
        }
    }
    result
}
