//! The regular expression of a string's schema.
use regex::Regex;
use std::sync::OnceLock;

/// A pattern. It is compiled on its first use, since most fields of a large schema are never set.
pub struct Pattern {
    pub source: String,
    /// An estimate of the states of its automaton. At worst, each byte of a text visits all of them.
    pub states: usize,
    compiled: OnceLock<Option<Regex>>,
}

impl Pattern {
    pub fn new(source: &str) -> Self {
        Pattern {
            source: source.to_owned(),
            states: states(source),
            compiled: OnceLock::new(),
        }
    }

    pub fn matches(&self, text: &str) -> bool {
        let regex = self
            .compiled
            .get_or_init(|| sampan_expressions::regex(&self.source).ok());
        regex.as_ref().is_some_and(|regex| regex.is_match(text))
    }
}

/// Counts the characters and classes of a pattern, each as often as the counted repetitions around it allow.
fn states(source: &str) -> usize {
    // The sums of the open groups around the current one.
    let mut outer = Vec::new();
    // The sum of the current group, and the part of it which a repetition applies to.
    let mut sum = 0_usize;
    let mut last = 0_usize;

    let mut chars = source.chars();
    while let Some(next) = chars.next() {
        last = match next {
            '(' => {
                outer.push(std::mem::take(&mut sum));
                0
            }
            ')' => std::mem::replace(&mut sum, outer.pop().unwrap_or(0)),
            '{' => {
                let rest = chars.as_str();
                let end = rest
                    .find(|c: char| !matches!(c, '0'..='9' | ',' | ' '))
                    .unwrap_or(rest.len());
                let counts = rest[..end]
                    .split(',')
                    .filter_map(|count| count.trim().parse::<usize>().ok());
                let repeated = last.saturating_mul(counts.max().unwrap_or(1).max(1));
                chars = rest[end..].strip_prefix('}').unwrap_or(rest).chars();
                sum -= last;
                repeated
            }
            '[' => {
                skip_class(&mut chars);
                1
            }
            '\\' => {
                chars.next();
                1
            }
            '?' | '*' | '+' => continue,
            _ => 1,
        };
        sum = sum.saturating_add(last);
    }

    outer.into_iter().fold(sum, usize::saturating_add)
}

/// Skips the rest of a class. Its first character may be `]`.
fn skip_class(chars: &mut std::str::Chars<'_>) {
    let rest = chars.as_str();
    let rest = rest.strip_prefix('^').unwrap_or(rest);
    *chars = rest.strip_prefix(']').unwrap_or(rest).chars();
    while let Some(next) = chars.next().filter(|next| *next != ']') {
        if next == '\\' {
            chars.next();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repetitions_multiply_the_states() {
        for (source, expected) in [("ab+", 2), ("[a-z)]{1,63}", 63), (r"x(a\){10}){5}", 56), ("((a{", 1)] {
            assert_eq!(states(source), expected, "{source}");
        }
    }
}
