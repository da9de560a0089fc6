//! Patterns of paths, as `COPY` and `.dockerignore` have them. Those of `.gitignore` are translated into these.
//!
//! As in Docker, they become regular expressions. Rust's libraries for globs read `{a,b}`, `[!a]` and `[\]]` differently.
use regex::Regex;
use sampan_manifests::build_error::{Error, Result};
use std::{iter::Peekable, path::Path, str::Chars};

/// The expression for `**`: any number of directories.
const DIRECTORIES: &str = "(?:[^/]+/)*";

/// A pattern, which matches whole paths.
#[derive(Debug)]
pub struct Pattern {
    paths: Regex,
    /// Matches the directories that may have such a path below them.
    parents: Regex,
}

impl Pattern {
    /// Parses names that a slash separates. `*`, `?`, `[…]` and `\` mean the same as in Go's `filepath.Match`. `**`
    /// stands for any number of directories, but only `.dockerignore` has it.
    ///
    /// # Errors
    /// If a `[` is not closed, or has an empty range.
    pub fn parse(text: &str, is_ignore_file: bool) -> Result<Self> {
        let invalid = || {
            Error::Invalid(format!(
                "the pattern {text} has a [ without ], or a range that is empty"
            ))
        };
        let mut parts = Vec::new();
        // As in Docker, `**.key` matches all names that end in `.key`, but `**a*` only those that begin with `a`.
        let is_end = |rest: &str| !rest.contains(['*', '?', '[', ']', '\\']);
        let is_end = text.strip_prefix("**").is_some_and(is_end);
        for name in text.split('/').filter(|name| !name.is_empty()) {
            let after = name.strip_prefix("**").filter(|_| is_ignore_file);
            let name = match after {
                Some(rest) if is_end && parts.is_empty() && !rest.is_empty() => format!("*{rest}"),
                _ => after.unwrap_or(name).to_owned(),
            };
            if after.is_some() {
                parts.push(DIRECTORIES.to_owned());
            }
            if !name.is_empty() {
                parts.push(expression(&name).ok_or_else(invalid)? + "/");
            }
        }
        // A trailing `**` matches the contents of a directory, not the directory itself.
        if parts.last().is_some_and(|last| last == DIRECTORIES) {
            parts.push("[^/]+/".to_owned());
        }

        let parents = parts
            .iter()
            .rev()
            .skip(1)
            .fold(String::new(), |below, part| match &**part {
                DIRECTORIES => ".*".to_owned(),
                name => format!("(?:{name}{below})?"),
            });
        let compile = |expression: &str| Regex::new(&format!("(?s)^{expression}$")).map_err(|_| invalid());
        Ok(Pattern {
            paths: compile(&parts.concat())?,
            parents: compile(&parents)?,
        })
    }

    pub fn matches(&self, path: &Path) -> bool {
        self.paths.is_match(&names(path))
    }

    /// Reports whether the pattern can match a path below a directory.
    pub fn matches_below(&self, directory: &Path) -> bool {
        self.parents.is_match(&names(directory))
    }
}

/// Reports whether a text has characters with a meaning in patterns.
pub fn is_pattern(text: &str) -> bool {
    text.contains(['*', '?', '['])
}

/// Returns the names in a path, each followed by a slash.
fn names(path: &Path) -> String {
    path.iter().map(|name| name.to_string_lossy() + "/").collect()
}

/// Translates the pattern of one name.
fn expression(name: &str) -> Option<String> {
    let mut rest = name.chars().peekable();
    let mut expression = String::new();
    while let Some(c) = rest.next() {
        expression += &match c {
            '*' => "[^/]*".to_owned(),
            '?' => "[^/]".to_owned(),
            '[' => set(&mut rest)?,
            '\\' => literal(rest.next().unwrap_or('\\')),
            c => literal(c),
        };
    }
    Some(expression)
}

/// Translates a set after its `[`.
fn set(rest: &mut Peekable<Chars<'_>>) -> Option<String> {
    let negation = rest.next_if_eq(&'^').map_or("", |_| "^");
    let mut ranges = String::new();
    loop {
        ranges += &match rest.next()? {
            ']' if !ranges.is_empty() => return Some(format!("[[{negation}{ranges}]&&[^/]]")),
            '\\' => literal(rest.next()?),
            c => literal(c),
        };
        if rest.next_if_eq(&'-').is_some() {
            ranges += &format!("-{}", literal(rest.next()?));
        }
    }
}

fn literal(c: char) -> String {
    regex::escape(&c.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn matches(pattern: &str, path: &str) -> bool {
        Pattern::parse(pattern, true).unwrap().matches(Path::new(path))
    }

    #[test]
    fn patterns_of_paths() {
        for (pattern, matching, others) in [
            ("*.txt", &["a.txt", ".txt"][..], &["a.txt.b", "d/a.txt", ""][..]),
            ("a?c", &["abc"], &["ac", "abbc"]),
            ("a*/b", &["a/b", "ax/b"], &["a/x/b", "a"]),
            ("[a-cx]1", &["b1", "x1"], &["d1", "-1"]),
            ("{a,b}?", &["{a,b}ü"], &["ac"]),
            ("[!a]", &["!", "a"], &["b"]),
            ("[^a]", &["b"], &["a", "bb"]),
            ("a[[]0].t", &["a[0].t"], &["a0.t"]),
            (r"\*[\]]", &["*]"], &["a]"]),
            ("**/a", &["a", "x/a", "x/y/a"], &["xa", "a/x"]),
            ("x/**/a", &["x/a", "x/y/z/a"], &["a", "x/y"]),
            ("x/**", &["x/a", "x/a/b"], &["x", "y"]),
            ("**", &["x", "x/a"], &[""]),
            ("**.key", &["a.key", ".key", "x/y/a.key"], &["a.keys", "a.key/x"]),
            ("**a*", &["ab", "x/ab"], &["ba", "x/ba"]),
            ("x/**a", &["x/a", "x/y/a"], &["x/ba"]),
        ] {
            for path in matching {
                assert!(matches(pattern, path), "{pattern} {path}");
            }
            for path in others {
                assert!(!matches(pattern, path), "{pattern} {path}");
            }
        }
        assert!(Pattern::parse("a[b", true).is_err());
        // In COPY, `**` matches within one name, like `*`.
        let copied = Pattern::parse("**/a", false).unwrap();
        assert!(copied.matches(Path::new("x/a")) && !copied.matches(Path::new("a")));
    }

    #[test]
    fn patterns_below_a_directory() {
        for (pattern, matching, others) in [
            ("a/*/c", &["a", "a/b"][..], &["b", "b/a", "a/b/c", "a/b/c/d"][..]),
            ("a/**/c", &["a", "a/b", "a/b/c/d"], &["b"]),
            ("**/c", &["a", "a/b"], &[]),
            ("a", &[], &["a", "b"]),
        ] {
            let below = |path: &&str| {
                let pattern = Pattern::parse(pattern, true).unwrap();
                pattern.matches_below(Path::new(path))
            };
            assert!(matching.iter().all(below), "{pattern}");
            assert!(!others.iter().any(below), "{pattern}");
        }
    }
}
