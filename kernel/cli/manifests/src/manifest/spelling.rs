//! Explains errors of the YAML parser in terms of the text, and finds no-break spaces, which text copied from web pages
//! has in place of spaces.
use super::{Document, MAX_BYTES, MAX_NODES, Malformed};
use serde_saphyr::{Error, ExternalMessageSource, MessageFormatter, UserMessageFormatter, granit_parser::ErrorKind};
use std::collections::HashSet;

const NO_BREAK_SPACE: char = '\u{a0}';

/// The number of lines before an error in which its cause is searched: the parser notices some mistakes late.
const LINES_BEFORE: usize = 5;

/// Converts an error of the parser.
pub(super) fn explain(text: &str, error: &Error) -> Malformed {
    let error = error.without_snippet();
    let place = error.location().map_or((1, 1), |at| (at.line(), at.column()));
    let line = place.0.max(1);
    let column = place.1.max(1);
    let kind = kind_of(error);
    let tab = || tab_after(text, line).filter(|_| kind.is_some_and(is_tab));
    let cause = no_break_space_before(text, line).or_else(tab);
    cause.unwrap_or_else(|| Malformed {
        line,
        column,
        message: words(error, kind),
    })
}

/// Returns an error if a text is JSON up to a comment. YAML would take the comment for a part of a key or a value.
pub(super) fn json_comment(text: &str) -> Option<Malformed> {
    if !text.trim_start().starts_with(['{', '/']) {
        return None;
    }
    let mut reader = serde_json::Deserializer::from_str(text).into_iter::<serde::de::IgnoredAny>();
    let error = reader.find_map(Result::err)?;
    let line = text.lines().nth(error.line().checked_sub(1)?)?;
    let (before, rest) = line.split_at_checked(error.column().checked_sub(1)?)?;
    (rest.starts_with("//") || rest.starts_with("/*")).then(|| Malformed {
        line: error.line() as u64,
        column: before.chars().count() as u64 + 1,
        message: "JSON has no comments: remove this one, or write YAML, whose comments begin with #".to_owned(),
    })
}

/// Returns the parser's classification of a syntax error.
fn kind_of(error: &Error) -> Option<&ErrorKind> {
    let Error::ExternalMessage { source, .. } = error else {
        return None;
    };
    match source.as_ref() {
        ExternalMessageSource::Parser(error) => Some(error.kind()),
        _ => None,
    }
}

fn is_tab(kind: &ErrorKind) -> bool {
    matches!(
        kind,
        ErrorKind::TabNotAllowed
            | ErrorKind::TabInBlockIndentation
            | ErrorKind::TabInIndentation
            | ErrorKind::TabInPlainScalar
    )
}

fn words(error: &Error, kind: Option<&ErrorKind>) -> String {
    let message = match (error, kind) {
        _ if let Some(limit) = sampan_yaml::exceeded_limit(error, MAX_BYTES, MAX_NODES) => limit,
        (Error::DuplicateMappingKey { key: Some(key), .. }, _) => {
            format!("\"{key}\" is set twice: remove one of the two")
        }
        (_, Some(ErrorKind::SimpleKeyExpected)) => "expected `key: value`, with a colon and a space".to_owned(),
        (_, Some(ErrorKind::MappingValueNotAllowed)) => {
            "a colon and a space are only allowed after a key: put the value in quotes, or check the indentation"
                .to_owned()
        }
        (_, Some(ErrorKind::ExpectedBlockMappingKey | ErrorKind::InvalidIndentation)) => {
            "the indentation does not match the lines above".to_owned()
        }
        (_, Some(ErrorKind::UnclosedFlowCollection { open })) => format!("the {open} is not closed"),
        (_, Some(ErrorKind::UnclosedQuotedScalar)) => "the quote is not closed".to_owned(),
        (_, Some(ErrorKind::UnexpectedCharacter { character })) => {
            format!("a value cannot begin with {character}: put it in quotes")
        }
        _ => UserMessageFormatter.format_message(error).into_owned(),
    };
    // A key may contain escape sequences, which could move the terminal's cursor.
    message.replace(|c: char| c.is_control(), " ")
}

/// Returns a no-break space that caused an error, at most [`LINES_BEFORE`] lines before it.
fn no_break_space_before(text: &str, line: u64) -> Option<Malformed> {
    let line = usize::try_from(line).unwrap_or(usize::MAX);
    let first = line.saturating_sub(1 + LINES_BEFORE);
    let lines = text.lines().enumerate().take(line).skip(first);
    lines.filter_map(|(index, line)| misplaced_space(index, line)).last()
}

/// Checks the lines on which values begin. A no-break space can turn a field into a part of a value, which is no syntax
/// error.
///
/// # Errors
/// The first no-break space that stands where a space should.
pub(super) fn check_spaces(text: &str, documents: &[Document]) -> Result<(), Malformed> {
    if !text.contains(NO_BREAK_SPACE) {
        return Ok(());
    }
    let with_values: HashSet<u64> = documents
        .iter()
        .flat_map(|document| document.positions.lines())
        .collect();
    let mut in_block = false;
    let mut lines = text.lines().enumerate();
    let found = lines.find_map(|(index, line)| {
        let is_text = std::mem::replace(&mut in_block, begins_block(line));
        let found = misplaced_space(index, line)?;
        (with_values.contains(&found.line) && !is_text).then_some(found)
    });
    found.map_or(Ok(()), Err)
}

/// Returns whether the value of a line is the text below it, as after `key: |`.
fn begins_block(line: &str) -> bool {
    let style = line
        .trim_end()
        .trim_end_matches(|c: char| c.is_ascii_digit() || "+-".contains(c));
    style.strip_suffix(['|', '>']).is_some_and(|key| key.ends_with(' '))
}

/// Returns an error if the first no-break space of a line stands in its indentation or between a key and its value. In
/// texts it is as good as any character.
fn misplaced_space(index: usize, line: &str) -> Option<Malformed> {
    let (before, _) = line.split_once(NO_BREAK_SPACE)?;
    if before.contains(['"', '\'', '#']) {
        return None;
    }
    let is_structure = |c: char| c == '-' || c.is_whitespace();
    let is_misplaced = match before.trim_end().strip_suffix(':') {
        None => before.chars().all(is_structure),
        Some(key) => {
            let key = match key.rsplit_once(['{', ',']) {
                Some((_, key)) if before.contains('{') => key,
                _ => key,
            };
            let key = key.trim_start_matches(is_structure);
            !key.is_empty() && key.chars().all(|c| c.is_ascii_alphanumeric() || "-_./".contains(c))
        }
    };
    is_misplaced.then(|| Malformed {
        line: index as u64 + 1,
        column: before.chars().count() as u64 + 1,
        message: "a no-break space stands where a space should: replace it, or put the text in quotes".to_owned(),
    })
}

/// Returns the first tab in the indentation of a line or of those after it.
fn tab_after(text: &str, line: u64) -> Option<Malformed> {
    let first = usize::try_from(line).unwrap_or(usize::MAX).saturating_sub(1);
    let mut lines = text.lines().enumerate().skip(first);
    lines.find_map(|(index, line)| {
        if line.trim().is_empty() {
            return None;
        }
        let indentation = line.len() - line.trim_start_matches([' ', '\t']).len();
        let column = line[..indentation].find('\t')? as u64 + 1;
        Some(Malformed {
            line: index as u64 + 1,
            column,
            message: "a tab stands in the indentation: use spaces".to_owned(),
        })
    })
}
