//! Parses a module, after it has rewritten the forms of Rego that the parser reads otherwise than OPA:
//!
//! | form | becomes |
//! |---|---|
//! | a statement that starts with `(`, which it takes as a call of the line before | `;(` |
//! | several bodies, `head { a } { b }` | `head { a } head { b }` |
//! | a set or a function without a body, `names[list[_]]` or `is_ours("a")` | the same with the body `{ true }` |
//! | a keyword at the start of a reference, `default.a` | the keyword with [`KEYWORD_MARK`] |
use crate::interpolation;
use regorus::{
    Source,
    unstable::{Lexer, Module, Parser, Ref, Token, TokenKind},
};
use std::{fmt::Display, num::NonZeroU32};

/// The end of a name that is a keyword without it.
pub const KEYWORD_MARK: &str = "__keyword";

const KEYWORDS: &str = "as contains default else every false if import in not null package some true with";

/// A position in the source, and the text to insert there.
type Insertion<'a> = (u32, &'a str);

/// `name` stands for the module in messages.
pub fn parse(name: &str, rego: &str, is_v0: bool) -> Result<Ref<Module>, String> {
    // The parser reports a string that does not end.
    let expanded = rego.contains('$').then(|| interpolation::expand(rego)).flatten();
    let rego = expanded.as_deref().unwrap_or(rego);
    let rego = insert(rego, of_keywords(&tokens(rego).unwrap_or_default()).collect())?;
    let placed = |error| one_line(name, error);
    let source = Source::from_contents(name.to_owned(), normalize(&rego, is_v0)?).map_err(placed)?;
    let mut parser = Parser::new(&source).map_err(placed)?;
    // As in OPA, lines have any length.
    parser.set_max_col(NonZeroU32::MAX);
    if !is_v0 {
        parser.enable_rego_v1().map_err(placed)?;
    }
    parser.parse().map(Ref::new).map_err(placed)
}

/// Keeps the place and the cause of an error, without the excerpt of the source: a warning has one line.
fn one_line(name: &str, error: impl Display) -> String {
    let text = format!("{error:#}");
    let part = |prefix| text.lines().rev().find_map(|line| line.trim().strip_prefix(prefix));
    match part("--> ").zip(part("error: ")) {
        Some((place, cause)) => format!("{place}: {cause}"),
        None => format!("{name}: {}", text.trim().replace('\n', " ")),
    }
}

fn normalize(rego: &str, is_v0: bool) -> Result<String, String> {
    // The parser reports what the lexer refuses.
    let tokens = tokens(rego).unwrap_or_default();
    let mut insertions = Vec::new();
    let mut rules = vec![Vec::new()];
    let mut depth = 0_usize;
    for (before, token) in tokens.iter().zip(tokens.iter().skip(1)) {
        let starts_anew = token.1.line > before.1.line && ends_term(before);
        depth = depth.saturating_sub(is_any(token, &[")", "]", "}"]).into());
        if starts_anew && is_any(token, &["("]) {
            insertions.push((token.1.start, ";"));
        } else if starts_anew && depth == 0 && token.0 == TokenKind::Ident && !is_any(token, &["else", "if"]) {
            rules.push(Vec::new());
        }
        if depth == 0
            && let Some(rule) = rules.last_mut()
        {
            rule.push(token);
        }
        // The lexer makes one token of `set(`.
        depth += usize::from(is_any(token, &["(", "[", "{", "set("]));
    }

    insertions.extend(rules.iter().flat_map(|rule| of_rule(rego, rule)));
    let body = if is_v0 { " { true }" } else { " if { true }" };
    // The first tokens are the package's.
    insertions.extend(
        rules
            .iter()
            .skip(1)
            .filter_map(|rule| Some((end_without_body(rule, is_v0)?, body))),
    );
    insert(rego, insertions)
}

/// Returns the end of a rule that is only the head of a set or a function. `rule` is as for [`of_rule`].
fn end_without_body(rule: &[&Token], is_v0: bool) -> Option<u32> {
    let [_, _, close] = rule else { return None };
    (is_any(close, &[")"]) || (is_v0 && is_any(close, &["]"]))).then_some(close.1.end)
}

fn of_keywords<'a>(tokens: &[Token]) -> impl Iterator<Item = Insertion<'a>> {
    tokens.windows(3).filter_map(|window| {
        let [before, word, after] = window else { return None };
        let is_root = !is_any(before, &["."]) && is_any(after, &["."]) && after.1.start == word.1.end;
        (is_root && KEYWORDS.split(' ').any(|keyword| is_any(word, &[keyword]))).then_some((word.1.end, KEYWORD_MARK))
    })
}

/// Insertions at one position keep their order.
fn insert(rego: &str, mut insertions: Vec<Insertion<'_>>) -> Result<String, String> {
    insertions.sort_by_key(|(at, _)| *at);
    let mut text = String::new();
    let mut copied = 0;
    for (at, inserted) in insertions {
        text.extend([&rego[copied..at as usize], inserted]);
        copied = at as usize;
        if text.len() > 4 * rego.len() {
            return Err("the Rego has too many bodies in a rule".to_owned());
        }
    }
    Ok(text + &rego[copied..])
}

/// `rule` has the tokens of a rule without those within brackets.
fn of_rule<'a>(rego: &'a str, rule: &[&Token]) -> Vec<Insertion<'a>> {
    let pairs = rule.windows(2).take_while(|pair| !is_any(pair[1], &["else"]));
    let bodies = pairs.filter(|pair| is_any(pair[1], &["{"]) && (ends_term(pair[0]) || is_any(pair[0], &["if"])));
    let mut starts = bodies.map(|pair| pair[1].1.start);
    let Some(first) = starts.next() else { return Vec::new() };
    let head = &rego[rule[0].1.start as usize..first as usize];
    starts.map(|start| (start, head)).collect()
}

fn tokens(rego: &str) -> Option<Vec<Token>> {
    let source = Source::from_contents(String::new(), rego.to_owned()).ok()?;
    let mut lexer = Lexer::new(&source);
    lexer.set_max_col(NonZeroU32::MAX);
    let mut tokens = Vec::new();
    loop {
        match lexer.next_token().ok()? {
            Token(TokenKind::Eof, _) => return Some(tokens),
            // After a dot, a keyword is the name of a field.
            Token(TokenKind::Ident, span) if tokens.last().is_some_and(|before| is_any(before, &["."])) => {
                tokens.push(Token(TokenKind::String, span));
            }
            token => tokens.push(token),
        }
    }
}

fn is_any(token: &Token, texts: &[&str]) -> bool {
    matches!(token.0, TokenKind::Symbol | TokenKind::Ident) && texts.contains(&token.1.text())
}

fn ends_term(token: &Token) -> bool {
    match token.0 {
        TokenKind::Symbol => is_any(token, &[")", "]", "}"]),
        _ => !is_any(token, &["as", "contains", "else", "if", "in", "not"]),
    }
}
