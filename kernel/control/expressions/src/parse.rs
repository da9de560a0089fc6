//! Parses an expression within limits of size and depth.
use crate::CompileError;
use cel::{
    IdedExpr,
    parser::{
        PrattParser,
        pratt_parser::{Lexer, TokenKind},
    },
};

const MAX_BYTES: usize = 100_000;
const MAX_TOKENS: usize = 10_000;
const MAX_BRACKETS: u16 = 32;
const MAX_DEPTH: usize = 100;

pub(crate) fn parse(source: &str) -> Result<IdedExpr, CompileError> {
    if source.len() > MAX_BYTES {
        return Err(CompileError::TooLarge("longer than 100,000 bytes"));
    }
    check_depth(source)?;
    let parser = PrattParser::new()
        .max_recursion_depth(MAX_BRACKETS)
        .enable_optional_syntax(true)
        .enable_ident_escape_syntax(true);
    parser.parse(source).map_err(|errors| {
        let first = errors.errors.first().map(|error| {
            let message = error.msg.trim_start_matches("Syntax error: ");
            format!(
                "ERROR: <input>:{}:{}: Syntax error: {message}",
                error.pos.0, error.pos.1
            )
        });
        CompileError::Syntax(first.unwrap_or_default())
    })
}

/// The tokens between two brackets.
#[derive(Default)]
struct Bracketed {
    /// The operators of the current term.
    operators: usize,
    /// The conditionals so far: each holds the rest of the tokens.
    conditionals: usize,
    /// The depth of the deepest brackets in the current term.
    inner: usize,
    /// The depth of the deepest term so far.
    deepest: usize,
}

/// Bounds the depth of the tree from the tokens. The parser bounds only brackets, and a long chain such as `a + a + …` would
/// overflow the stack wherever the tree is walked.
fn check_depth(source: &str) -> Result<(), CompileError> {
    use TokenKind as T;
    let mut lexer = Lexer::new(source);
    let mut current = Bracketed::default();
    let mut outer = Vec::new();
    let mut tokens = 0;

    while tokens < MAX_TOKENS {
        let token = lexer.lex();
        match token.kind {
            T::TokEnd => return Ok(()),
            T::TokWhitespace | T::TokComment => continue,
            T::TokLeftBracket | T::TokLeftBrace | T::TokLeftParen => {
                current.operators += usize::from(token.kind == T::TokLeftBracket);
                outer.push(std::mem::take(&mut current));
            }
            T::TokRightBracket | T::TokRightBrace | T::TokRightParen => {
                let closed = std::mem::replace(&mut current, outer.pop().unwrap_or_default());
                current.inner = current.inner.max(closed.deepest + 1);
            }
            T::TokComma => (current.operators, current.inner, current.conditionals) = (0, 0, 0),
            T::TokLogicalAnd | T::TokLogicalOr => (current.operators, current.inner) = (0, 0),
            T::TokColon => (current.operators, current.inner, current.conditionals) = (0, 0, current.conditionals + 1),
            T::TokIdent | T::TokString | T::TokInt | T::TokTrue | T::TokFalse | T::TokNull => {}
            _ => current.operators += 1,
        }
        tokens += 1;

        current.deepest = current
            .deepest
            .max(current.operators + current.conditionals + current.inner);
        let around: usize = outer.iter().map(|one| one.conditionals + 1).sum();
        if current.deepest + around > MAX_DEPTH {
            return Err(CompileError::TooLarge("nested more than 100 deep"));
        }
    }
    Err(CompileError::TooLarge("longer than 10,000 tokens"))
}
