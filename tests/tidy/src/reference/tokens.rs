//! Splits Rust into words, string literals and signs, and drops its comments. It knows no raw strings.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Token<'a> {
    Word(&'a str),
    /// A string literal without its quotes, with its escapes as they are written.
    Text(&'a str),
    Sign(char),
}

impl<'a> Token<'a> {
    pub fn text(&self) -> Option<&'a str> {
        match self {
            Token::Text(text) => Some(text),
            _ => None,
        }
    }
}

pub fn tokens(mut code: &str) -> Vec<Token<'_>> {
    let is_of_word = |c: char| c.is_alphanumeric() || c == '_';
    let mut all = Vec::new();
    while let Some(first) = code.chars().next() {
        let end = |found: Option<usize>| found.unwrap_or(code.len());
        let (token, length) = match first {
            '/' if code.starts_with("//") => (None, end(code.find('\n'))),
            '\'' if code.starts_with("'\"'") => (None, 3),
            '"' => {
                let close = end(closing_quote(code));
                (Some(Token::Text(&code[1..close])), close + 1)
            }
            _ if is_of_word(first) => {
                let length = end(code.find(|c| !is_of_word(c)));
                (Some(Token::Word(&code[..length])), length)
            }
            _ if first.is_whitespace() => (None, first.len_utf8()),
            _ => (Some(Token::Sign(first)), first.len_utf8()),
        };
        all.extend(token);
        code = code.get(length..).unwrap_or_default();
    }
    all
}

fn closing_quote(literal: &str) -> Option<usize> {
    let mut is_escaped = true;
    literal.bytes().position(|byte| {
        let closes = byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        closes
    })
}
