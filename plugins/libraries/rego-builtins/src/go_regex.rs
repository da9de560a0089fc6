//! Translates a regular expression of Go for the crates `regex` and `regex-lite`. The syntax is that of Go's package `regexp/syntax`.
//!
//! The dialects differ in silence: in Go, `\w` and `\b` are ASCII, `\<` and most braces are literal, and classes do not nest.

/// Returns `None` if Go refuses the pattern.
pub fn translate(pattern: &str) -> Option<String> {
    let mut reader = Reader {
        rest: pattern,
        out: String::new(),
    };
    let mut depth = 0_usize;
    let mut can_repeat = false;
    while let Some(next) = reader.next() {
        let count = if next == '{' { count(reader.rest) } else { None };
        let is_repetition = count.is_some() || "*+?".contains(next);
        match next {
            _ if is_repetition => reader.repetition(next, count).filter(|()| can_repeat)?,
            '(' => depth += usize::from(reader.group()?),
            ')' => {
                depth = depth.checked_sub(1)?;
                reader.out.push(next);
            }
            '|' | '^' | '$' | '.' => reader.out.push(next),
            '[' => reader.class()?,
            '\\' => reader.escape()?,
            _ => reader.literal(next),
        }
        can_repeat = !is_repetition && !"(|".contains(next);
    }
    (depth == 0).then_some(reader.out)
}

/// Returns a pattern that matches only this text.
pub fn quote(text: &str) -> String {
    let escaped = |c: char| c.is_ascii_punctuation().then_some('\\').into_iter().chain([c]);
    text.chars().flat_map(escaped).collect()
}

/// Returns the count that follows a brace, as the `1,2` of `a{1,2}`.
fn count(rest: &str) -> Option<&str> {
    let (count, after) = rest.split_at(rest.find(|c: char| !c.is_ascii_digit() && c != ',')?);
    let has_no_zeros = count.split(',').all(|number| number == "0" || !number.starts_with('0'));
    let is_count = count.starts_with(|c: char| c.is_ascii_digit()) && count.matches(',').count() < 2;
    (is_count && has_no_zeros && after.starts_with('}')).then_some(count)
}

/// Returns the ranges of `\d`, `\s`, `\w` or their opposites.
fn ranges(letter: char) -> Option<&'static str> {
    Some(match letter {
        'd' => "0-9",
        's' => r"\t\n\f\r ",
        'w' => "0-9A-Z_a-z",
        'D' => r"\x00-/:-\x{10FFFF}",
        'S' => r"\x00-\x08\x0B\x0E-\x1F!-\x{10FFFF}",
        'W' => r"\x00-/:-@\x5B-\x5E`\x7B-\x{10FFFF}",
        _ => return None,
    })
}

struct Reader<'a> {
    rest: &'a str,
    out: String,
}

impl<'a> Reader<'a> {
    fn next(&mut self) -> Option<char> {
        let next = self.rest.chars().next()?;
        self.rest = &self.rest[next.len_utf8()..];
        Some(next)
    }

    fn skip(&mut self, prefix: &str) -> bool {
        self.rest.strip_prefix(prefix).map(|rest| self.rest = rest).is_some()
    }

    /// Returns the text before `end`, and skips both.
    fn until(&mut self, end: &str) -> Option<&'a str> {
        let text;
        (text, self.rest) = self.rest.split_once(end)?;
        Some(text)
    }

    fn literal(&mut self, c: char) {
        if c.is_ascii_punctuation() {
            self.out += &format!("\\x{:02X}", c as u32);
        } else {
            self.out.push(c);
        }
    }

    fn repetition(&mut self, operator: char, count: Option<&str>) -> Option<()> {
        self.out.push(operator);
        if let Some(count) = count {
            let numbers = count.split_terminator(',').map(|number| number.parse::<u32>().ok());
            let numbers = numbers.collect::<Option<Vec<_>>>()?;
            if !numbers.is_sorted() || numbers.last() > Some(&1000) {
                return None;
            }
            self.until("}")?;
            self.out.extend([count, "}"]);
        }
        if self.skip("?") {
            self.out.push('?');
        }
        Some(())
    }

    /// Returns whether the parenthesis opens a group, and does not only set flags.
    fn group(&mut self) -> Option<bool> {
        if self.skip("?P<") || self.skip("?<") {
            let name = self.until(">")?;
            let is_word = name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
            self.out.extend(["(?P<", name, ">"]);
            return (is_word && !name.is_empty()).then_some(true);
        }
        self.out.push('(');
        if !self.skip("?") {
            return Some(true);
        }
        self.out.push('?');
        loop {
            let next = self.next().filter(|next| "imsU-:)".contains(*next))?;
            self.out.push(next);
            if ":)".contains(next) {
                return Some(next == ':');
            }
        }
    }

    fn escape(&mut self) -> Option<()> {
        match self.next()? {
            'A' => self.out += r"\A",
            'z' => self.out += r"\z",
            'b' => self.out += r"(?-u:\b)",
            'B' => self.out += r"(?-u:\B)",
            'Q' => {
                let text = self.until(r"\E").unwrap_or_else(|| std::mem::take(&mut self.rest));
                text.chars().for_each(|c| self.literal(c));
            }
            letter @ ('p' | 'P') => self.unicode_class(letter == 'P')?,
            letter @ ('d' | 's' | 'w') => self.out.extend(["[", ranges(letter)?, "]"]),
            letter @ ('D' | 'S' | 'W') => self.out.extend(["[^", ranges(letter.to_ascii_lowercase())?, "]"]),
            other => {
                let c = self.escaped(other)?;
                self.literal(c);
            }
        }
        Some(())
    }

    fn unicode_class(&mut self, is_negated: bool) -> Option<()> {
        let name = match self.next()? {
            '{' => self.until("}")?.to_owned(),
            letter => letter.to_string(),
        };
        let start = if is_negated == name.starts_with('^') {
            r"\p{"
        } else {
            r"\P{"
        };
        self.out.extend([start, name.trim_start_matches('^'), "}"]);
        Some(())
    }

    /// Returns the character of an escape that starts with `first`.
    fn escaped(&mut self, first: char) -> Option<char> {
        let octal = self
            .rest
            .bytes()
            .take(2)
            .take_while(|digit| (b'0'..b'8').contains(digit))
            .count();
        let (digits, radix) = match first {
            '0'..='7' if first == '0' || octal > 0 => {
                let digits;
                (digits, self.rest) = self.rest.split_at(octal);
                (format!("{first}{digits}"), 8)
            }
            'x' if self.skip("{") => (self.until("}")?.to_owned(), 16),
            'x' => (String::from_iter([self.next()?, self.next()?]), 16),
            _ if first.is_ascii() && !first.is_ascii_alphanumeric() => return Some(first),
            _ => return "\x07\x0C\n\r\t\x0B".chars().nth("afnrtv".find(first)?),
        };
        char::from_u32(u32::from_str_radix(&digits, radix).ok()?)
    }

    fn class(&mut self) -> Option<()> {
        let start = if self.skip("^") { "[^" } else { "[" };
        self.out += start;
        // A bracket at the start is literal.
        self.class_item()?;
        while !self.skip("]") {
            self.class_item()?;
        }
        self.out.push(']');
        Some(())
    }

    fn class_item(&mut self) -> Option<()> {
        let letter = self.rest.strip_prefix('\\').and_then(|rest| rest.chars().next());
        if let Some(ranges) = letter.and_then(ranges) {
            self.rest = &self.rest[2..];
            self.out += ranges;
        } else if self.skip(r"\p") || self.skip(r"\P") {
            self.unicode_class(letter == Some('P'))?;
        } else if self.rest.starts_with("[:") && self.rest[2..].contains(":]") {
            self.skip("[:");
            let name = self.until(":]")?;
            let mut known =
                "alnum alpha ascii blank cntrl digit graph lower print punct space upper word xdigit".split(' ');
            known.find(|known| *known == name.strip_prefix('^').unwrap_or(name))?;
            self.out.extend(["[:", name, ":]"]);
        } else {
            let low = self.class_character()?;
            self.literal(low);
            if !self.rest.starts_with("-]") && self.skip("-") {
                let high = self.class_character().filter(|high| *high >= low)?;
                self.out.push('-');
                self.literal(high);
            }
        }
        Some(())
    }

    fn class_character(&mut self) -> Option<char> {
        match self.next()? {
            '\\' => self.next().and_then(|first| self.escaped(first)),
            other => Some(other),
        }
    }
}
