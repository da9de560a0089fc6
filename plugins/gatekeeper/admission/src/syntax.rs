//! Rewrites the forms of Rego that the interpreter reads otherwise than OPA:
//!
//! | form | becomes |
//! |---|---|
//! | a statement that starts with `(`, which it takes as a call of the line before | `;(` |
//! | several bodies, `head { a } { b }` | `head { a } head { b }` |
//! | a set or a function without a body, `names[list[_]]` or `is_ours("a")` | the same with the body `{ true }` |
//! | `walk(x)`, which yields nothing without a second argument | `[w \| walk(x, w)][_]` |
use regorus::{
    Source,
    unstable::{Lexer, Token, TokenKind},
};
use std::num::NonZeroU32;

/// A position in the source, and the text to insert there.
pub type Insertion<'a> = (u32, &'a str);

pub fn normalize(rego: &str, is_v0: bool) -> Result<String, String> {
    // The parser reports what the lexer refuses.
    let tokens = tokens(rego).unwrap_or_default();
    let (mut insertions, mut rules, mut depth) = (Vec::new(), vec![Vec::new()], 0_usize);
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
        depth += usize::from(is_any(token, &["(", "[", "{"]));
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
    insertions.extend(of_walks(&tokens));
    insert(rego, insertions)
}

/// Returns the end of a rule that is only the head of a set or a function. `rule` is as for [`of_rule`].
fn end_without_body(rule: &[&Token], is_v0: bool) -> Option<u32> {
    let [_, _, close] = rule else { return None };
    (is_any(close, &[")"]) || (is_v0 && is_any(close, &["]"]))).then_some(close.1.end)
}

fn of_walks(tokens: &[Token]) -> Vec<Insertion<'static>> {
    // Each open bracket has the start of its call of `walk`, as long as that has one argument.
    let (mut insertions, mut open) = (Vec::new(), Vec::<Option<u32>>::new());
    for (at, token) in tokens.iter().enumerate() {
        if is_any(token, &["(", "[", "{"]) {
            // The head of a function follows the end of another rule.
            let is_head = |before: &Token| open.is_empty() && ends_term(before);
            let is_call = |before: &Token| !is_any(before, &["."]) && !is_head(before);
            open.push(match &tokens[..at] {
                [.., before, name] if is_any(token, &["("]) && is_any(name, &["walk"]) && is_call(before) => {
                    Some(name.1.start)
                }
                _ => None,
            });
        } else if is_any(token, &[","])
            && let Some(call) = open.last_mut()
        {
            *call = None;
        } else if is_any(token, &[")", "]", "}"])
            && let Some(Some(start)) = open.pop()
        {
            insertions.extend([
                (start, "[walked__ | "),
                (token.1.start, ", walked__"),
                (token.1.end, "][_]"),
            ]);
        }
    }
    insertions
}

/// Insertions at one position keep their order.
pub fn insert(rego: &str, mut insertions: Vec<Insertion<'_>>) -> Result<String, String> {
    insertions.sort_by_key(|(at, _)| *at);
    let (mut text, mut copied) = (String::new(), 0);
    for (at, inserted) in insertions {
        text.extend([&rego[copied..at as usize], inserted]);
        copied = at as usize;
        if text.len() > 4 * rego.len() {
            return Err("the Rego has too many bodies in a rule, or too deeply nested negations".to_owned());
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
