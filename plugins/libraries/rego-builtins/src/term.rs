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
    pub(crate) fn number(number: impl ToString) -> Self {
        Term::Number(number.to_string())
    }

    /// Makes a set of items that may repeat.
    pub(crate) fn set(mut items: Vec<Term>) -> Self {
        items.sort_by(Term::compare);
        items.dedup_by(|one, other| one.equals(other));
        Term::Set(items)
    }

    pub fn text(&self) -> Option<&str> {
        match self {
            Term::String(text) => Some(text),
            _ => None,
        }
    }

    pub(crate) fn integer(&self) -> Option<i64> {
        let Term::Number(text) = self else { return None };
        let is_whole = |number: &f64| number.fract() == 0.0 && number.abs() < i64::MAX as f64;
        let written_as_float = || Some(text.parse().ok().filter(is_whole)? as i64);
        text.parse().ok().or_else(written_as_float)
    }

    /// Returns the items of an array or a set.
    pub(crate) fn items(&self) -> Option<&[Term]> {
        match self {
            Term::Array(items) | Term::Set(items) => Some(items),
            _ => None,
        }
    }

    pub(crate) fn pairs(&self) -> Option<&[(Term, Term)]> {
        match self {
            Term::Object(pairs) => Some(pairs),
            _ => None,
        }
    }

    pub(crate) fn field(&self, name: &str) -> Option<&Term> {
        Some(&self.pairs()?.iter().find(|pair| pair.0.text() == Some(name))?.1)
    }

    /// Returns about how many bytes the value holds, and its depth.
    pub(crate) fn measure(&self) -> (usize, usize) {
        let pairs = self.pairs().into_iter().flatten().flat_map(|(key, value)| [key, value]);
        let members = self.items().into_iter().flatten().chain(pairs).map(Term::measure);
        let own = size_of::<Term>() + self.text().map_or(0, str::len);
        members.fold((own, 0), |all, one| (all.0 + one.0, all.1.max(one.1 + 1)))
    }

    /// Unlike `==`, this ignores the order within sets and objects, and the spelling of numbers.
    pub(crate) fn equals(&self, other: &Term) -> bool {
        self.compare(other).is_eq()
    }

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

    pub(crate) fn compare(&self, other: &Term) -> Ordering {
        // Large integers that are equal as floats differ in the second part.
        let number = |text: &str| {
            let float = text.parse::<f64>().unwrap_or_default() + 0.0;
            (float, text.parse().unwrap_or(float as i128))
        };
        match (self, other) {
            (Term::Number(one), Term::Number(other)) => {
                let one = number(one);
                let other = number(other);
                one.0.total_cmp(&other.0).then(one.1.cmp(&other.1))
            }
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

impl From<bool> for Term {
    fn from(value: bool) -> Self {
        Term::Bool(value)
    }
}

impl From<&str> for Term {
    fn from(text: &str) -> Self {
        Term::String(text.to_owned())
    }
}

impl From<String> for Term {
    fn from(text: String) -> Self {
        Term::String(text)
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
