//! Compares a request with the path and the conditions of a route.
use crate::ingress::{
    expressions::{compile, parse},
    headers,
};
use http::request::Parts;
use regex::bytes::{Captures, Regex};
use regex_syntax::hir::{Class, Hir, HirKind};
use sampan_node_plugins::ingress::{Condition, Path, Route, TextMatch};

pub struct Matcher {
    path: Pattern,
    start: Vec<u8>,
    conditions: Vec<(Field, Pattern)>,
}

enum Field {
    Method,
    Header(String),
    Query(String),
    Cookie(String),
}

enum Pattern {
    Exact(String),
    /// Elements of a path, without trailing slashes.
    Prefix(String),
    /// None: it is invalid.
    Regex(Option<Regex>),
}

impl Matcher {
    pub fn new(route: &Route) -> Self {
        let regex = |text: &str| {
            let regex = compile(text);
            if regex.is_none() {
                tracing::warn!(
                    route = route.name,
                    text,
                    "an invalid or too large regular expression matches nothing"
                );
            }
            Pattern::Regex(regex)
        };

        let pattern = |value: &TextMatch| match value {
            TextMatch::Exact(text) => Pattern::Exact(text.clone()),
            TextMatch::Regex(text) => regex(text),
        };
        let condition = |condition: &Condition| match condition {
            Condition::Method(method) => (Field::Method, Pattern::Exact(method.clone())),
            Condition::Header(one) => (Field::Header(one.name.clone()), pattern(&one.value)),
            Condition::Query(one) => (Field::Query(one.name.clone()), pattern(&one.value)),
            Condition::Cookie(one) => (Field::Cookie(one.name.clone()), pattern(&one.value)),
        };

        let mut start = Vec::new();
        let path = match &route.path {
            Path::Exact(path) => Pattern::Exact(path.clone()),
            Path::Prefix(path) => Pattern::Prefix(path.trim_end_matches('/').to_owned()),
            Path::Regex(text) => {
                if let Some(expression) = parse(text) {
                    append_literal_start(&expression, &mut start);
                }
                regex(text)
            }
        };
        if let Pattern::Exact(text) | Pattern::Prefix(text) = &path {
            start.extend(text.bytes());
        }

        Matcher {
            path,
            start: start.to_ascii_lowercase(),
            conditions: route.conditions.iter().map(condition).collect(),
        }
    }

    /// Returns the text with which all paths that match begin, in lower case.
    pub fn start(&self) -> &[u8] {
        &self.start
    }

    pub fn matches(&self, path: &str, head: &Parts) -> bool {
        let holds = |(field, pattern): &(Field, Pattern)| match field {
            Field::Method => pattern.matches(head.method.as_str().as_bytes()),
            Field::Header(name) => {
                let mut values = head.headers.get_all(name).iter();
                values.any(|value| pattern.matches(value.as_bytes()))
            }
            Field::Query(name) => form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes())
                .find(|(key, _)| key == name)
                .is_some_and(|(_, value)| pattern.matches(value.as_bytes())),
            Field::Cookie(name) => headers::cookie(&head.headers, name).is_some_and(|value| pattern.matches(value)),
        };
        self.path.matches(path.as_bytes()) && self.conditions.iter().all(holds)
    }

    /// Returns the part of a path after that which has matched.
    pub fn rest<'a>(&self, path: &'a str) -> &'a str {
        match &self.path {
            Pattern::Prefix(prefix) => path.strip_prefix(prefix.as_str()).unwrap_or_default(),
            _ => "",
        }
    }

    pub fn captures<'a>(&self, path: &'a str) -> Option<Captures<'a>> {
        match &self.path {
            Pattern::Regex(Some(regex)) => regex.captures(path.as_bytes()),
            _ => None,
        }
    }
}

impl Pattern {
    fn matches(&self, text: &[u8]) -> bool {
        match self {
            Pattern::Exact(exact) => exact.as_bytes() == text,
            Pattern::Prefix(prefix) => matches!(text.strip_prefix(prefix.as_bytes()), Some([] | [b'/', ..])),
            Pattern::Regex(regex) => regex.as_ref().is_some_and(|regex| regex.is_match(text)),
        }
    }
}

/// Appends the text with which all matches begin, in any case. Returns whether they have no more than that.
fn append_literal_start(expression: &Hir, start: &mut Vec<u8>) -> bool {
    match expression.kind() {
        HirKind::Empty | HirKind::Look(_) => {}
        HirKind::Literal(literal) => start.extend_from_slice(&literal.0),
        HirKind::Class(Class::Bytes(class)) => {
            let mut bytes = class.iter().flat_map(|range| range.start()..=range.end());
            match bytes.next() {
                Some(first) if bytes.all(|byte| byte.eq_ignore_ascii_case(&first)) => start.push(first),
                _ => return false,
            }
        }
        HirKind::Capture(group) => return append_literal_start(&group.sub, start),
        HirKind::Concat(parts) => return parts.iter().all(|part| append_literal_start(part, start)),
        _ => return false,
    }
    true
}
