//! Parser for Go templates.
use super::{Branches, Function, Malformed, Operand, Pipeline, Template, TemplateNode};
use serde_json::Value;

/// Maximum nesting of blocks and parentheses.
const MAX_DEPTH: usize = 50;

const FUNCTIONS: [(&str, Function); 16] = [
    ("and", Function::And),
    ("or", Function::Or),
    ("not", Function::Not),
    ("eq", Function::Eq),
    ("ne", Function::Ne),
    ("lt", Function::Lt),
    ("le", Function::Le),
    ("gt", Function::Gt),
    ("ge", Function::Ge),
    ("len", Function::Len),
    ("index", Function::Index),
    ("print", Function::Print),
    ("printf", Function::Printf),
    ("println", Function::Println),
    ("exists", Function::Exists),
    ("base64decode", Function::Base64Decode),
];

/// Words that Go's templates have and this module lacks.
const UNSUPPORTED: [&str; 10] = [
    "define", "template", "block", "break", "continue", "html", "js", "urlquery", "call", "slice",
];

pub(super) fn template(text: &str) -> Result<Template, Malformed> {
    let mut reader = Reader {
        text,
        at: 0,
        depth: 0,
        trims: false,
    };
    let (nodes, end) = reader.nodes()?;
    match end {
        BlockEnd::Text => Ok(Template { nodes }),
        BlockEnd::Else | BlockEnd::End => Err(reader.wrong("end or else without if, with or range")),
    }
}

/// What ends a list of nodes.
#[derive(PartialEq)]
enum BlockEnd {
    Text,
    Else,
    End,
}

struct Reader<'a> {
    text: &'a str,
    /// Bytes that were read.
    at: usize,
    depth: usize,
    /// True if the last action ended with ` -}}`, which removes the white space after it.
    trims: bool,
}

impl Reader<'_> {
    fn wrong(&self, message: &str) -> Malformed {
        let before = &self.text[..self.at];
        let line = before.rsplit('\n').next().unwrap_or_default();
        Malformed {
            message: message.to_owned(),
            line: 1 + before.matches('\n').count(),
            column: 1 + line.chars().count(),
        }
    }

    fn rest(&self) -> &str {
        &self.text[self.at..]
    }

    fn peek(&self) -> Option<char> {
        self.rest().chars().next()
    }

    fn eat(&mut self, expected: &str) -> bool {
        let found = self.rest().starts_with(expected);
        if found {
            self.at += expected.len();
        }
        found
    }

    /// Skips white space, and returns whether there was any.
    fn spaces(&mut self) -> bool {
        let rest = self.rest();
        let skipped = rest.len() - rest.trim_start().len();
        self.at += skipped;
        skipped > 0
    }

    fn word(&mut self) -> String {
        let rest = self.rest();
        let end = rest.find(|c: char| !c.is_alphanumeric() && c != '_');
        let word = rest[..end.unwrap_or(rest.len())].to_owned();
        self.at += word.len();
        word
    }

    fn deeper(&mut self) -> Result<(), Malformed> {
        self.depth += 1;
        if self.depth > MAX_DEPTH {
            return Err(self.wrong("nested too deeply"));
        }
        Ok(())
    }

    /// Parses text and actions up to an `else` or `end`, of which the word is read.
    fn nodes(&mut self) -> Result<(Vec<TemplateNode>, BlockEnd), Malformed> {
        let mut nodes = Vec::new();
        loop {
            let trims_before = self.trims;
            let rest = self.rest();
            let (text, is_last) = match rest.find("{{") {
                Some(end) => (&rest[..end], false),
                None => (rest, true),
            };
            let length = text.len();
            let mut text = if trims_before { text.trim_start() } else { text }.to_owned();
            self.at += length;
            self.trims = false;

            if !is_last {
                self.at += 2;
                // A minus needs a space after it: `{{-3}}` is a number.
                let is_trimmed = self.rest().starts_with('-') && self.rest()[1..].starts_with(char::is_whitespace);
                if is_trimmed {
                    self.at += 1;
                    text.truncate(text.trim_end().len());
                }
            }

            if !text.is_empty() {
                nodes.push(TemplateNode::Text(text));
            }
            if is_last {
                return Ok((nodes, BlockEnd::Text));
            }

            self.spaces();
            if self.eat("/*") {
                self.comment()?;
                continue;
            }

            let start = self.at;
            match self.word().as_str() {
                "end" => {
                    self.close()?;
                    return Ok((nodes, BlockEnd::End));
                }
                "else" => return Ok((nodes, BlockEnd::Else)),
                "if" => nodes.push(TemplateNode::If(self.branches(true)?)),
                "with" => nodes.push(TemplateNode::With(self.branches(false)?)),
                "range" => nodes.push(TemplateNode::Range(self.branches(false)?)),
                _ => {
                    self.at = start;
                    let pipeline = self.pipeline()?;
                    self.close()?;
                    nodes.push(TemplateNode::Action(pipeline));
                }
            }
        }
    }

    fn comment(&mut self) -> Result<(), Malformed> {
        match self.rest().find("*/") {
            Some(end) => self.at += end + 2,
            None => return Err(self.wrong("unclosed comment")),
        }
        self.close()
    }

    /// Reads the end of an action.
    fn close(&mut self) -> Result<(), Malformed> {
        self.spaces();
        let is_spaced = self.text[..self.at].ends_with(char::is_whitespace);
        if is_spaced && self.eat("-}}") {
            self.trims = true;
            return Ok(());
        }
        if self.eat("}}") {
            return Ok(());
        }
        Err(match self.peek() {
            None => self.wrong("unclosed action"),
            Some('-' | '/') => {
                self.wrong("a field with such a name needs `index`, as in index .metadata.labels \"a-b\"")
            }
            Some(other) => self.wrong(&format!("unexpected {other:?}")),
        })
    }

    /// Parses an `if`, `with` or `range` after its word. `chains` allows `else if`.
    fn branches(&mut self, chains: bool) -> Result<Branches, Malformed> {
        self.deeper()?;
        let pipeline = self.pipeline()?;
        self.close()?;
        let (body, mut end) = self.nodes()?;
        let mut otherwise = Vec::new();
        if end == BlockEnd::Else {
            self.spaces();
            if chains && self.eat("if") {
                // The inner `if` consumes the `end` that both share.
                otherwise.push(TemplateNode::If(self.branches(true)?));
                end = BlockEnd::End;
            } else {
                self.close()?;
                (otherwise, end) = self.nodes()?;
            }
        }
        if end != BlockEnd::End {
            return Err(self.wrong("if, with or range without end"));
        }
        self.depth -= 1;
        Ok(Branches {
            pipeline,
            body,
            otherwise,
        })
    }

    fn pipeline(&mut self) -> Result<Pipeline, Malformed> {
        let (variables, declares) = self.variables();
        let mut commands = Vec::new();
        loop {
            commands.push(self.command()?);
            self.spaces();
            if !self.eat("|") {
                break;
            }
        }
        Ok(Pipeline {
            variables,
            declares,
            commands,
        })
    }

    /// Reads `$x :=`, `$x =` or `$i, $x :=`, if there is one.
    fn variables(&mut self) -> (Vec<String>, bool) {
        let start = self.at;
        let mut names = Vec::new();
        loop {
            self.spaces();
            if !self.eat("$") {
                break;
            }
            names.push(self.word());
            self.spaces();
            if self.eat(":=") {
                return (names, true);
            }
            if self.eat("=") {
                return (names, false);
            }
            if !self.eat(",") {
                break;
            }
        }
        self.at = start;
        (Vec::new(), false)
    }

    fn command(&mut self) -> Result<Vec<Operand>, Malformed> {
        let mut operands = Vec::new();
        loop {
            let spaced = self.spaces();
            let rest = self.rest();
            let ends =
                rest.is_empty() || rest.starts_with(['|', ')']) || rest.starts_with("}}") || rest.starts_with("-}}");
            if ends || !(spaced || operands.is_empty()) {
                break;
            }
            operands.push(self.operand()?);
        }
        if operands.is_empty() {
            return Err(self.wrong("missing value"));
        }
        Ok(operands)
    }

    fn operand(&mut self) -> Result<Operand, Malformed> {
        match self.peek() {
            Some('.') => Ok(Operand::Dot(self.fields())),
            Some('$') => {
                self.at += 1;
                Ok(Operand::Variable(self.word(), self.fields()))
            }
            Some('(') => {
                self.at += 1;
                self.deeper()?;
                let inner = self.pipeline()?;
                self.depth -= 1;
                if !self.eat(")") {
                    return Err(self.wrong("unclosed parenthesis"));
                }
                Ok(Operand::Group(Box::new(inner), self.fields()))
            }
            Some('"') => self.quoted(),
            Some('`') => {
                let inner = &self.rest()[1..];
                let Some(end) = inner.find('`') else {
                    return Err(self.wrong("unclosed quote"));
                };
                let text = inner[..end].to_owned();
                self.at += end + 2;
                Ok(Operand::Literal(Value::String(text)))
            }
            Some(c) if c.is_ascii_digit() || c == '-' || c == '+' => self.number(),
            Some(c) if c.is_alphabetic() => self.named(),
            Some(other) => Err(self.wrong(&format!("unexpected {other:?}"))),
            None => Err(self.wrong("unclosed action")),
        }
    }

    /// Reads `.a.b`; a single dot has no fields.
    fn fields(&mut self) -> Vec<String> {
        let mut fields = Vec::new();
        while self.eat(".") {
            let name = self.word();
            if name.is_empty() {
                break;
            }
            fields.push(name);
        }
        fields
    }

    /// Reads a text in double quotes, whose escapes are nearly those of JSON.
    fn quoted(&mut self) -> Result<Operand, Malformed> {
        let mut is_escaped = true;
        let end = self.rest().char_indices().find_map(|(at, c)| {
            let is_end = c == '"' && !is_escaped;
            is_escaped = c == '\\' && !is_escaped;
            is_end.then_some(at + 1)
        });
        let Some(end) = end else {
            return Err(self.wrong("unclosed quote"));
        };
        let text = serde_json::from_str(&self.rest()[..end]);
        let text = text.map_err(|_| self.wrong("the escape sequences of this text are not supported"))?;
        self.at += end;
        Ok(Operand::Literal(Value::String(text)))
    }

    fn number(&mut self) -> Result<Operand, Malformed> {
        let rest = self.rest();
        let end = rest.find(|c: char| !c.is_ascii_alphanumeric() && !"+-._".contains(c));
        let word = &rest[..end.unwrap_or(rest.len())];
        let length = word.len();
        match serde_json::from_str(word.trim_start_matches('+')) {
            Ok(number @ Value::Number(_)) => {
                self.at += length;
                Ok(Operand::Literal(number))
            }
            _ => Err(self.wrong("expected a decimal number")),
        }
    }

    fn named(&mut self) -> Result<Operand, Malformed> {
        let start = self.at;
        let name = self.word();
        match name.as_str() {
            "true" => return Ok(Operand::Literal(true.into())),
            "false" => return Ok(Operand::Literal(false.into())),
            "nil" => return Ok(Operand::Literal(Value::Null)),
            _ => {}
        }
        if let Some((_, function)) = FUNCTIONS.iter().find(|(known, _)| *known == name) {
            return Ok(Operand::Function(*function));
        }
        self.at = start;
        if UNSUPPORTED.contains(&name.as_str()) {
            return Err(self.wrong(&format!("`{name}` is not supported")));
        }
        Err(self.wrong(&format!("the function `{name}` does not exist")))
    }
}
