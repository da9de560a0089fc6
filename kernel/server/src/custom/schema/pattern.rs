//! The regular expression of a string's schema.
use regex::Regex;
use std::sync::OnceLock;

/// A pattern. It is compiled on its first use, since most fields of a large schema are never set.
pub struct Pattern {
    pub source: String,
    compiled: OnceLock<Option<Regex>>,
}

impl Pattern {
    pub fn new(source: &str) -> Self {
        Pattern {
            source: source.to_owned(),
            compiled: OnceLock::new(),
        }
    }

    pub fn matches(&self, text: &str) -> bool {
        let regex = self
            .compiled
            .get_or_init(|| sampan_expressions::regex(&self.source).ok());
        regex.as_ref().is_some_and(|regex| regex.is_match(text))
    }
}
