//! Rewrites a string with expressions, which the parser does not know, as OPA's compiler does: `$"a{b}"` becomes
//! `internal.template_string(["a", {v | v := b}, ""])`. The lines keep their numbers.

/// The most strings within each other.
const MAX_DEPTH: usize = 8;

/// Returns `None` if a string does not end, or is nested too deeply.
pub fn expand(rego: &str) -> Option<String> {
    let mut scanner = Scanner {
        rest: rego.chars(),
        out: String::new(),
    };
    scanner.code(0)?;
    Some(scanner.out)
}

struct Scanner<'a> {
    rest: std::str::Chars<'a>,
    out: String,
}

impl Scanner<'_> {
    /// Copies code up to the end, or within `depth` strings up to the brace that ends the expression.
    fn code(&mut self, depth: usize) -> Option<()> {
        let mut braces = 0_usize;
        while let Some(next) = self.rest.next() {
            match next {
                '$' if self.rest.as_str().starts_with(['"', '`']) && depth < MAX_DEPTH => {
                    self.template(depth)?;
                    continue;
                }
                '}' if braces == 0 && depth > 0 => return Some(()),
                '}' => braces = braces.saturating_sub(1),
                '{' => braces += 1,
                _ => {}
            }
            self.out.push(next);
            match next {
                '#' => self.copy_through('\n').unwrap_or_default(),
                '"' | '`' => self.copy_through(next)?,
                _ => {}
            }
        }
        (depth == 0).then_some(())
    }

    fn copy_through(&mut self, end: char) -> Option<()> {
        loop {
            let next = self.rest.next()?;
            self.out.push(next);
            if next == end {
                return Some(());
            } else if next == '\\' && end == '"' {
                self.out.push(self.rest.next()?);
            }
        }
    }

    fn template(&mut self, depth: usize) -> Option<()> {
        let quote = self.rest.next()?;
        self.out += &format!("internal.template_string([{quote}");
        loop {
            match self.rest.next()? {
                '\\' if self.rest.as_str().starts_with('{') => self.out.push(self.rest.next()?),
                '\\' if quote == '"' => self.out.extend(['\\', self.rest.next()?]),
                '{' => {
                    self.out += &format!("{quote}, {{value__ | value__ := ");
                    self.code(depth + 1)?;
                    self.out += &format!("}}, {quote}");
                }
                next if next == quote => break,
                next => self.out.push(next),
            }
        }
        self.out += &format!("{quote}])");
        Some(())
    }
}
