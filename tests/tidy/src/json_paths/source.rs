//! Finds the paths into JSON values in Rust code: chains such as `["a"][0].get("b")`, and pointers such as `"/a/0/b"`.
use std::fmt;

/// A variable or method with one of these names holds that field, so its name is the first of the path.
const NAMED_AS_FIELDS: [&str; 4] = ["annotations", "labels", "metadata", "spec"];

/// The functions that take a JSON pointer.
const TAKE_POINTERS: &str = "at entries list number pointer pointer_mut text text_map texts";

/// A text that begins with one of these fields is a pointer wherever it stands.
const TOP_FIELDS: [&str; 3] = ["metadata", "spec", "status"];

pub struct JsonPath<'a> {
    /// The position in the code, in bytes.
    pub offset: usize,
    pub steps: Vec<Step<'a>>,
}

pub enum Step<'a> {
    Name(&'a str),
    /// An index, a computed name, or a key such as `ca.crt`, which cannot be the name of a field.
    Any,
}

impl<'a> Step<'a> {
    fn new(text: &'a str) -> Self {
        if text.contains(char::is_alphabetic) && !text.contains(['.', '/', '~', '{']) {
            Step::Name(text)
        } else {
            Step::Any
        }
    }
}

impl fmt::Display for JsonPath<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.steps.iter().try_for_each(|step| match step {
            Step::Name(name) => write!(f, ".{name}"),
            Step::Any => f.write_str("[]"),
        })
    }
}

/// Returns the code of a file, with the same numbers of lines.
pub fn without_tests_and_comments(text: &str) -> String {
    let lines = crate::layers::without_tests(text).lines();
    Vec::from_iter(lines.map(|line| if line.trim_start().starts_with("//") { "" } else { line })).join("\n")
}

pub fn paths(code: &str) -> Vec<JsonPath<'_>> {
    let (mut paths, mut end) = (Vec::new(), 0);
    for (offset, _) in code.match_indices('"') {
        if offset < end {
            continue;
        }
        let before = &code[..offset];
        if let Some(receiver) = receiver(before) {
            let name = last_word(receiver.trim_end().trim_end_matches("()"));
            let mut steps = Vec::from_iter(NAMED_AS_FIELDS.contains(&name).then_some(Step::Name(name)));
            let mut rest = &code[receiver.len()..];
            while let Some((step, after)) = next_step(rest) {
                steps.push(step);
                rest = after;
            }
            end = code.len() - rest.len();
            if name != "headers" {
                paths.push(JsonPath { offset, steps });
            }
        } else if let Some(steps) = pointer(before, &code[offset..]) {
            paths.push(JsonPath { offset, steps });
        }
    }
    paths
}

/// If the text that follows `before` is an index or the argument of `get`, returns the code up to that step.
fn receiver(before: &str) -> Option<&str> {
    if let Some(receiver) = before.strip_suffix('[') {
        // An array follows an operator or a space, and an index follows its value, at most on the next line.
        let value = receiver.trim_end_matches(' ').strip_suffix('\n').unwrap_or(receiver);
        return value.ends_with(|c| is_in_word(c) || ")]?".contains(c)).then_some(value);
    }
    before
        .strip_suffix(".get(")
        .or_else(|| before.strip_suffix(".get_mut("))
}

/// Splits the step off with which the code begins.
fn next_step(code: &str) -> Option<(Step<'_>, &str)> {
    let code = code.trim_start_matches('?').trim_start();
    for (open, close) in [("[\"", ']'), (".get(\"", ')'), (".get_mut(\"", ')')] {
        if let Some(rest) = code.strip_prefix(open) {
            let (name, rest) = rest.split_once('"')?;
            return Some((Step::new(name), rest.strip_prefix(close)?));
        }
    }
    let (index, rest) = code.strip_prefix('[')?.split_once(']')?;
    (!index.contains(['[', '"'])).then_some((Step::Any, rest))
}

/// Returns the steps of the text with which `code` begins, if that is a JSON pointer.
fn pointer<'a>(before: &str, code: &'a str) -> Option<Vec<Step<'a>>> {
    let (text, _) = code.strip_prefix("\"/")?.split_once('"')?;
    let first = text.split('/').next()?;
    let (call, arguments) = before.rsplit_once('(').unwrap_or_default();
    let is_argument = !arguments.contains(')') && TAKE_POINTERS.split(' ').any(|name| name == last_word(call));
    // Clients of the REST API have methods with the same names.
    let is_pointer = TOP_FIELDS.contains(&first) || (is_argument && !["api", "apis"].contains(&first));
    (is_pointer && !text.contains([' ', '\\'])).then(|| text.split('/').map(Step::new).collect())
}

fn last_word(code: &str) -> &str {
    &code[code.trim_end_matches(is_in_word).len()..]
}

fn is_in_word(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}
