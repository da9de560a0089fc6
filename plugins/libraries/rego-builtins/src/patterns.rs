//! The functions for regular expressions and globs.
use crate::{
    failure::{MAX_BYTES, fail, within},
    go_regex::{quote, translate},
    term::Term,
};
#[cfg(feature = "tables")]
use regex::{Captures, Regex, RegexBuilder};
#[cfg(not(feature = "tables"))]
use regex_lite::{Captures, Regex, RegexBuilder};
use std::{cell::RefCell, collections::BTreeMap};

const MAX_PATTERNS: usize = 64;
/// The size of a compiled pattern.
const MAX_PATTERN_BYTES: usize = 2 << 20;

thread_local! {
    static PATTERNS: RefCell<BTreeMap<String, Regex>> = RefCell::default();
}

/// The result is undefined if Go refuses the pattern. It is a failure if only the crate does.
fn search<T>(pattern: &str, find: impl FnOnce(&Regex) -> Option<T>) -> Option<T> {
    PATTERNS.with_borrow_mut(|patterns| {
        if let Some(regex) = patterns.get(pattern) {
            return find(regex);
        }
        let Ok(regex) = RegexBuilder::new(&translate(pattern)?)
            .size_limit(MAX_PATTERN_BYTES)
            .build()
        else {
            return fail(format!(
                "the regular expression `{pattern}` is too large, or not supported"
            ));
        };
        if patterns.len() == MAX_PATTERNS {
            patterns.pop_first();
        }
        find(patterns.entry(pattern.to_owned()).or_insert(regex))
    })
}

fn matches(pattern: &str, text: &Term) -> Option<Term> {
    let text = text.text()?;
    search(pattern, |regex| Some(regex.is_match(text).into()))
}

pub fn is_valid(args: &[Term]) -> Option<Term> {
    Some(args[0].text().and_then(translate).is_some().into())
}

/// The arguments are the pattern and the text.
pub fn is_match(args: &[Term]) -> Option<Term> {
    matches(args[0].text()?, &args[1])
}

/// The arguments are the pattern, the text, and the most matches.
pub fn find(args: &[Term]) -> Option<Term> {
    let text = args[1].text()?;
    search(args[0].text()?, |regex| {
        first(&args[2], regex.find_iter(text).map(|found| found.as_str().into()))
    })
}

/// Like [`find`], with the groups of each match.
pub fn find_groups(args: &[Term]) -> Option<Term> {
    let groups = |found: Captures<'_>| {
        let texts = found
            .iter()
            .map(|group| group.map_or("", |group| group.as_str()).into());
        Term::Array(texts.collect())
    };
    let text = args[1].text()?;
    search(args[0].text()?, |regex| {
        first(&args[2], regex.captures_iter(text).map(groups))
    })
}

/// A negative `most` stands for all.
fn first(most: &Term, matches: impl Iterator<Item = Term>) -> Option<Term> {
    let most = usize::try_from(most.integer()?).unwrap_or(usize::MAX);
    let mut bytes = 0;
    let bounded = matches.take(most).map(|found| {
        bytes += found.measure().0;
        within(bytes, MAX_BYTES).map(|()| found)
    });
    bounded.collect::<Option<_>>().map(Term::Array)
}

/// The arguments are the text, the pattern, and the replacement, in which `$1` stands for a group.
pub fn replace(args: &[Term]) -> Option<Term> {
    let text = args[0].text()?;
    let replacement = args[2].text()?;
    let references = replacement.matches('$').count();
    search(args[1].text()?, |regex| {
        let mut result = String::new();
        let mut copied = 0;
        for found in regex.captures_iter(text) {
            let whole = found.get(0)?;
            within(whole.len().saturating_mul(references).max(result.len()), MAX_BYTES)?;
            result += &text[copied..whole.start()];
            found.expand(replacement, &mut result);
            copied = whole.end();
        }
        Some((result + &text[copied..]).into())
    })
}

/// In Go, an empty match at either end splits nothing off.
pub fn split(args: &[Term]) -> Option<Term> {
    let pattern = args[0].text()?;
    let text = args[1].text()?;
    search(pattern, |regex| {
        let mut parts = Vec::new();
        let mut start = 0;
        for found in regex.find_iter(text) {
            if found.end() > 0 && found.start() < text.len() {
                parts.push(text[start..found.start()].into());
                start = found.end();
            }
        }
        if !text.is_empty() || !pattern.is_empty() {
            parts.push(text[start..].into());
        }
        Some(Term::Array(parts))
    })
}

/// The arguments are a text with patterns in it, the text to match, and the characters before and after each pattern.
pub fn template_match(args: &[Term]) -> Option<Term> {
    let delimiter = |index: usize| args[index].text().filter(|text| text.len() == 1)?.chars().next();
    let open = delimiter(2)?;
    let close = delimiter(3)?;
    let mut pattern = String::new();
    let mut depth = 0_usize;
    for next in args[0].text()?.chars() {
        let before = depth;
        if next == open {
            depth += 1;
        } else if next == close {
            depth = depth.checked_sub(1)?;
        }
        match (before, depth) {
            (0, 0) => pattern += &quote(&next.to_string()),
            (0, _) => pattern.push('('),
            (_, 0) => pattern.push(')'),
            _ => pattern.push(next),
        }
    }
    matches(&format!("^{pattern}$"), &args[1]).filter(|_| depth == 0)
}

/// The arguments are the pattern, the delimiters that `*` and `?` do not match, and the text.
pub fn glob_match(args: &[Term]) -> Option<Term> {
    let one = match &args[1] {
        Term::Null => ".".to_owned(),
        Term::Set(_) => return None,
        Term::Array(delimiters) if delimiters.is_empty() => "[^.]".to_owned(),
        delimiters => {
            let escaped = delimiters.items()?.iter().map(|item| item.text().map(quote));
            format!("[^{}]", escaped.collect::<Option<String>>()?)
        }
    };

    let mut regex = String::new();
    let mut braces = 0;
    let mut in_class = false;
    let mut chars = args[0].text()?.chars().peekable();
    while let Some(next) = chars.next() {
        regex += &match (next, in_class) {
            ('\\', _) => quote(&chars.next()?.to_string()),
            ('*', false) if chars.next_if_eq(&'*').is_some() => ".*".to_owned(),
            ('*', false) => format!("{one}*"),
            ('?', false) => one.clone(),
            ('[', false) if chars.next_if_eq(&'!').is_some() => "[^".to_owned(),
            ('[', false) | (']' | '-', true) => next.to_string(),
            ('{', false) => "(".to_owned(),
            (',', false) if braces > 0 => "|".to_owned(),
            ('}', false) if braces > 0 => ")".to_owned(),
            _ => quote(&next.to_string()),
        };
        within(regex.len(), MAX_PATTERN_BYTES)?;

        match (next, in_class) {
            ('[' | ']', _) => in_class = next == '[',
            ('{', false) => braces += 1,
            ('}', false) if braces > 0 => braces -= 1,
            _ => {}
        }
    }

    matches(&format!("(?s)^{regex}$"), &args[2])
}

pub fn quote_glob(args: &[Term]) -> Option<Term> {
    let escaped = |c: char| r"*?\[]{}".contains(c).then_some('\\').into_iter().chain([c]);
    Some(Term::String(args[0].text()?.chars().flat_map(escaped).collect()))
}
