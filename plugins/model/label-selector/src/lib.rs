//! Parses and matches label selectors. The kernel and the plugins both use this library, so they select the same objects.
//!
//! Callers hold labels as maps, as JSON or as symbols, so [`Operator::holds`] takes the value of one label and allocates
//! nothing.
mod selector;

pub use selector::{ExpressionError, Selector};

use std::fmt;

/// How a requirement tests a label.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Deserialize)]
pub enum Operator {
    In,
    /// Also holds if the label is absent.
    NotIn,
    Exists,
    DoesNotExist,
}

impl Operator {
    /// Returns the operator with this name in `matchExpressions`.
    #[inline]
    pub fn from_name(name: &str) -> Option<Self> {
        match name {
            "In" => Some(Operator::In),
            "NotIn" => Some(Operator::NotIn),
            "Exists" => Some(Operator::Exists),
            "DoesNotExist" => Some(Operator::DoesNotExist),
            _ => None,
        }
    }

    /// Returns whether a label meets a requirement. `value` is `None` if the label is absent, and `is_listed` says whether a
    /// value is among those of the requirement.
    #[inline]
    pub fn holds<V>(self, value: Option<V>, is_listed: impl FnOnce(V) -> bool) -> bool {
        match self {
            Operator::In => value.is_some_and(is_listed),
            Operator::NotIn => !value.is_some_and(is_listed),
            Operator::Exists => value.is_some(),
            Operator::DoesNotExist => value.is_none(),
        }
    }
}

/// A condition on a label. `Values` is the caller's collection of strings; it is empty for `Exists` and `DoesNotExist`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Requirement<Values> {
    pub key: String,
    pub operator: Operator,
    pub values: Values,
}

/// A malformed part of a selector.
#[derive(Debug)]
pub struct ParseError(String);

impl fmt::Display for ParseError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let forms = "expected key=value, key!=value, key in (a,b), key notin (a,b), key or !key";
        write!(f, "cannot read \"{}\" as a part of a label selector: {forms}", self.0)
    }
}

impl std::error::Error for ParseError {}

/// Parses a selector such as `app=web,tier in (a,b),env!=prod,key,!key`. An empty one has no requirements.
///
/// # Errors
/// The first part that is malformed.
pub fn parse<Values: FromIterator<String>>(text: &str) -> Result<Vec<Requirement<Values>>, ParseError> {
    let mut depth = 0_i32;
    let parts = text.split(move |c| {
        depth += i32::from(c == '(') - i32::from(c == ')');
        c == ',' && depth == 0
    });
    let parts = parts.map(str::trim).filter(|part| !part.is_empty());
    parts
        .map(|part| requirement(part).ok_or_else(|| ParseError(part.to_owned())))
        .collect()
}

fn requirement<Values: FromIterator<String>>(part: &str) -> Option<Requirement<Values>> {
    let (key, operator, values) = if let Some((key, value)) = part.split_once("!=") {
        (key, Operator::NotIn, trimmed([value]))
    } else if let Some((key, value)) = part.split_once("==").or_else(|| part.split_once('=')) {
        (key, Operator::In, trimmed([value]))
    } else if let Some(list) = part.strip_suffix(')') {
        let (head, values) = list.split_once('(')?;
        let head = head.trim();
        let values = trimmed(values.split(','));
        match head.strip_suffix(" notin") {
            Some(key) => (key, Operator::NotIn, values),
            None => (head.strip_suffix(" in")?, Operator::In, values),
        }
    } else if let Some(key) = part.strip_prefix('!') {
        (key, Operator::DoesNotExist, trimmed([]))
    } else {
        (part, Operator::Exists, trimmed([]))
    };
    let key = key.trim().to_owned();
    let is_plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.' | '/');
    (!key.is_empty() && key.chars().all(is_plain)).then_some(Requirement { key, operator, values })
}

fn trimmed<'a, Values: FromIterator<String>>(values: impl IntoIterator<Item = &'a str>) -> Values {
    values.into_iter().map(|value| value.trim().to_owned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_operator_tests_an_absent_a_listed_and_another_value() {
        for (name, expected) in [
            ("In", [false, true, false]),
            ("NotIn", [true, false, true]),
            ("Exists", [false, true, true]),
            ("DoesNotExist", [true, false, false]),
        ] {
            let operator = Operator::from_name(name).unwrap();
            let held = [None, Some(1), Some(2)].map(|value| operator.holds(value, |value| value == 1));
            assert_eq!(held, expected, "{name}");
        }
        assert_eq!(Operator::from_name("Gt"), None);
    }

    #[test]
    fn only_commas_outside_of_parentheses_separate_requirements() {
        let parsed = parse::<Vec<String>>(" a in (2, 1),b notin (3),, c==4,d != 5,e,! f").unwrap();
        let text = |one: &Requirement<Vec<String>>| format!("{} {:?} {}", one.key, one.operator, one.values.join("|"));
        assert_eq!(
            Vec::from_iter(parsed.iter().map(text)),
            [
                "a In 2|1",
                "b NotIn 3",
                "c In 4",
                "d NotIn 5",
                "e Exists ",
                "f DoesNotExist "
            ]
        );
        let error = parse::<Vec<String>>("a,b like (c,d)").unwrap_err().to_string();
        assert!(error.starts_with("cannot read \"b like (c,d)\" as"), "{error}");
    }
}
