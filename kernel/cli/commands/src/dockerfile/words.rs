//! Words of a Dockerfile: splits them, takes off their quotes, and puts in the values of variables.
use sampan_manifests::build_error::{At, Error, Result, refuse};
use std::{iter::Peekable, str::Chars};

/// Limit of variables within the alternatives of others, as in `${A:-${B:-c}}`.
const MAX_DEPTH: usize = 32;
/// Characters of a text in an error about it.
const MAX_SHOWN: usize = 80;

/// Splits a text at white space outside of quotes. Quotes and escape characters stay, for [`expand`].
pub fn split(text: &str, escape: char) -> Vec<String> {
    let mut words = Vec::new();
    let mut word = String::new();
    let mut quote: Option<char> = None;
    let mut rest = text.chars();
    while let Some(c) = rest.next() {
        if quote.is_none() && c.is_whitespace() {
            if !word.is_empty() {
                words.push(std::mem::take(&mut word));
            }
            continue;
        }
        word.push(c);
        if c == escape && quote != Some('\'') {
            word.extend(rest.next());
        } else if quote == Some(c) {
            quote = None;
        } else if quote.is_none() && matches!(c, '"' | '\'') {
            quote = Some(c);
        }
    }
    if !word.is_empty() {
        words.push(word);
    }
    words
}

/// Takes off quotes and escape characters, and replaces `$NAME`, `${NAME}`, `${NAME:-word}`, `${NAME:+word}` and
/// `${NAME:?word}`, with or without colon. A variable that `variables` does not know is empty.
///
/// # Errors
/// If a quote or brace is not closed, or for another form of `${…}`.
pub fn expand(text: &str, escape: char, variables: &dyn Fn(&str) -> Option<String>) -> Result<String> {
    let expansion = Expansion {
        rest: text.chars().peekable(),
        escape,
        variables,
        depth: 0,
    };
    expansion.run().at(|| {
        let start: String = text.chars().take(MAX_SHOWN).collect();
        format!("cannot read {start}")
    })
}

struct Expansion<'a> {
    rest: Peekable<Chars<'a>>,
    escape: char,
    variables: &'a dyn Fn(&str) -> Option<String>,
    depth: usize,
}

impl Expansion<'_> {
    fn run(mut self) -> Result<String> {
        self.text(false)
    }

    /// Reads up to the end, or up to the brace that closes an alternative.
    fn text(&mut self, is_alternative: bool) -> Result<String> {
        let mut text = String::new();
        while let Some(c) = self.rest.next() {
            match c {
                '}' if is_alternative => return Ok(text),
                '\'' => self.single_quoted(&mut text)?,
                '"' => self.double_quoted(&mut text)?,
                '$' => text.push_str(&self.variable()?),
                c if c == self.escape => text.extend(self.rest.next()),
                c => text.push(c),
            }
        }
        if is_alternative {
            refuse!(Invalid, "a closing brace is missing");
        }
        Ok(text)
    }

    fn single_quoted(&mut self, text: &mut String) -> Result<()> {
        loop {
            match self.rest.next() {
                Some('\'') => return Ok(()),
                Some(c) => text.push(c),
                None => refuse!(Invalid, "a closing ' is missing"),
            }
        }
    }

    fn double_quoted(&mut self, text: &mut String) -> Result<()> {
        let escape = self.escape;
        loop {
            match self.rest.next() {
                Some('"') => return Ok(()),
                Some('$') => text.push_str(&self.variable()?),
                // Before any character but `"`, `$` and itself, the escape character is a literal.
                Some(c) if c == escape => {
                    let escaped = self
                        .rest
                        .next_if(|next| *next == '"' || *next == '$' || *next == escape);
                    text.push(escaped.unwrap_or(c));
                }
                Some(c) => text.push(c),
                None => refuse!(Invalid, "a closing \" is missing"),
            }
        }
    }

    /// Returns the value of a variable, after its `$`.
    fn variable(&mut self) -> Result<String> {
        if self.rest.next_if_eq(&'{').is_none() {
            let name = self.name();
            if name.is_empty() {
                return Ok("$".to_owned());
            }
            return Ok((self.variables)(&name).unwrap_or_default());
        }

        let name = self.name();
        if name.is_empty() {
            refuse!(Invalid, "the name of a variable is missing");
        }

        // With a colon, an empty value counts as none.
        let has_colon = self.rest.next_if_eq(&':').is_some();
        let value = (self.variables)(&name).filter(|value| !has_colon || !value.is_empty());
        match self.rest.next() {
            Some('}') if !has_colon => Ok(value.unwrap_or_default()),
            Some('-') => {
                let alternative = self.alternative()?;
                Ok(value.unwrap_or(alternative))
            }
            Some('+') => {
                let alternative = self.alternative()?;
                Ok(value.map(|_| alternative).unwrap_or_default())
            }
            Some('?') => {
                let reason = self.alternative()?;
                value.ok_or_else(|| Error::Invalid(format!("{name} is not set: {reason}")))
            }
            _ => refuse!(
                Invalid,
                "after the name {name} only a closing brace, :-, :+ and :? are supported"
            ),
        }
    }

    fn alternative(&mut self) -> Result<String> {
        if self.depth == MAX_DEPTH {
            refuse!(Invalid, "more than {MAX_DEPTH} variables are within each other");
        }
        self.depth += 1;
        let text = self.text(true);
        self.depth -= 1;
        text
    }

    /// As in a shell, names that begin with a digit have digits only, and some signs are names.
    fn name(&mut self) -> String {
        if let Some(sign) = self.rest.next_if(|c| "@*#?-$!".contains(*c)) {
            return sign.to_string();
        }
        let is_number = self.rest.peek().is_some_and(char::is_ascii_digit);
        let is_part = |c: &char| c.is_ascii_digit() || (!is_number && (c.is_ascii_alphabetic() || *c == '_'));
        std::iter::from_fn(|| self.rest.next_if(is_part)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn variables(name: &str) -> Option<String> {
        let value = match name {
            "A" => "one",
            "SPACE" => "b c",
            "EMPTY" => "",
            _ => return None,
        };
        Some(value.to_owned())
    }

    #[test]
    fn words_keep_their_quotes() {
        for (text, expected) in [
            ("  a  b ", &["a", "b"][..]),
            (r#"A="x y" B=z\ z 'c "d'"#, &[r#"A="x y""#, r"B=z\ z", r#"'c "d'"#]),
            (r#""a\" b" c"#, &[r#""a\" b""#, "c"]),
            (r"'a\' b", &[r"'a\'", "b"]),
            ("\"\"", &["\"\""]),
            ("", &[]),
        ] {
            assert_eq!(split(text, '\\'), expected, "{text}");
        }
    }

    #[test]
    fn variables_and_quotes() {
        for (text, expected) in [
            ("a$A/b", "aone/b"),
            ("${A}b $MISSING.", "oneb ."),
            ("$SPACE", "b c"),
            (r"\$A \\", r"$A \"),
            ("'$A' \"$A\"", "$A one"),
            (r#""\$A \" \x""#, r#"$A " \x"#),
            ("a$ $", "a$ $"),
            ("a$1b $$c $?", "ab c "),
            ("${MISSING:-x} ${EMPTY:-x} ${EMPTY-x} ${A:-x}", "x x  one"),
            ("${MISSING:+x}${EMPTY:+x}${EMPTY+y}${A:+z}", "yz"),
            ("${MISSING:-${EMPTY:-'a}'$A}}", "a}one"),
            ("${A:?no}", "one"),
        ] {
            assert_eq!(expand(text, '\\', &variables).unwrap(), expected, "{text}");
        }
        assert_eq!(expand(r"C:\a`$A", '`', &variables).unwrap(), r"C:\a$A");
    }

    #[test]
    fn a_failed_expansion_says_why() {
        let nested = format!("{}x{}", "${X:-".repeat(100_000), "}".repeat(100_000));
        for (text, reason) in [
            ("'a", "a closing ' is missing"),
            ("\"a", "a closing \" is missing"),
            ("${A:-b", "a closing brace is missing"),
            ("${}", "the name of a variable is missing"),
            ("${A", "only a closing brace"),
            ("${A%x}", "only a closing brace"),
            ("${MISSING:?give one}", "MISSING is not set: give one"),
            (&nested, "within each other"),
        ] {
            let error = format!("{:#}", expand(text, '\\', &variables).unwrap_err());
            assert!(error.contains(reason), "{error}");
        }
    }
}
