//! A value of Rego, and the way in which OPA prints it.
use std::{cmp::Ordering, fmt};

/// A value. Sets and objects may be in any order.
#[derive(Clone, Debug, PartialEq)]
pub enum Term {
    Null,
    Bool(bool),
    /// As in JSON.
    Number(String),
    String(String),
    Array(Vec<Term>),
    Set(Vec<Term>),
    Object(Vec<(Term, Term)>),
}

impl Term {
    /// Returns the position of the type in OPA's order, and the members in theirs. Keys and values alternate.
    fn ranked(&self) -> (u8, Vec<&Term>) {
        match self {
            Term::Null => (0, Vec::new()),
            Term::Bool(value) => (1 + u8::from(*value), Vec::new()),
            Term::Number(_) => (3, Vec::new()),
            Term::String(_) => (4, Vec::new()),
            Term::Array(items) => (5, items.iter().collect()),
            Term::Object(pairs) => {
                let mut pairs = Vec::from_iter(pairs);
                pairs.sort_by(|one, other| one.0.compare(&other.0));
                (6, pairs.into_iter().flat_map(|(key, value)| [key, value]).collect())
            }
            Term::Set(items) => {
                let mut items = Vec::from_iter(items);
                items.sort_by(|one, other| one.compare(other));
                (7, items)
            }
        }
    }

    fn compare(&self, other: &Term) -> Ordering {
        let number = |text: &str| text.parse::<f64>().unwrap_or_default();
        match (self, other) {
            (Term::Number(one), Term::Number(other)) => number(one).total_cmp(&number(other)),
            (Term::String(one), Term::String(other)) => one.cmp(other),
            _ => {
                let ((rank, members), (its_rank, others)) = (self.ranked(), other.ranked());
                let mut orders = members.iter().zip(&others).map(|(one, other)| one.compare(other));
                let first = orders.find(|order| order.is_ne());
                rank.cmp(&its_rank)
                    .then(first.unwrap_or(members.len().cmp(&others.len())))
            }
        }
    }
}

impl fmt::Display for Term {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let members = Vec::from_iter(self.ranked().1.into_iter().map(Term::to_string));
        match self {
            Term::Null => f.write_str("null"),
            Term::Bool(value) => write!(f, "{value}"),
            Term::Number(text) => f.write_str(text),
            Term::String(text) => f.write_str(&quote(text)),
            Term::Array(_) => write!(f, "[{}]", members.join(", ")),
            Term::Set(_) if members.is_empty() => f.write_str("set()"),
            Term::Set(_) => write!(f, "{{{}}}", members.join(", ")),
            Term::Object(_) => {
                let pairs = Vec::from_iter(members.chunks(2).map(|pair| pair.join(": ")));
                write!(f, "{{{}}}", pairs.join(", "))
            }
        }
    }
}

/// As Go's `strconv.Quote`.
pub(crate) fn quote(text: &str) -> String {
    let mut quoted = String::from('"');
    for c in text.chars() {
        match c {
            '"' | '\\' => quoted.extend(['\\', c]),
            '\x07'..='\r' => quoted.extend(['\\', char::from(b"abtnvfr"[c as usize - 7])]),
            _ if c.is_ascii_control() => quoted += &format!("\\x{:02x}", c as u32),
            _ if c.is_control() || (c.is_whitespace() && c != ' ') => quoted += &format!("\\u{:04x}", c as u32),
            _ => quoted.push(c),
        }
    }
    quoted + "\""
}
