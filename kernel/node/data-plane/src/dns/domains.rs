//! A map whose keys are domains, in which a name finds the longest one that contains it.
use hickory_proto::rr::Name;
use std::collections::HashMap;

/// Parses a name with or without its last dot. None: it is invalid, or the root.
pub fn absolute(text: &str) -> Option<Name> {
    let name = Name::from_ascii(format!("{}.", text.trim_end_matches('.'))).ok()?;
    (!name.is_root()).then_some(name)
}

#[derive(Debug)]
pub struct Domains<T> {
    values: HashMap<Name, T>,
    /// The labels of the longest key, so that the cost of a lookup does not follow the name that a client sends.
    depth: usize,
}

impl<T> Default for Domains<T> {
    fn default() -> Self {
        Domains {
            values: HashMap::new(),
            depth: 0,
        }
    }
}

impl<T> Domains<T> {
    pub fn insert(&mut self, domain: Name, value: T) {
        self.depth = self.depth.max(domain.iter().len());
        self.values.insert(domain, value);
    }

    /// Returns the value of the name itself, or of the nearest domain above it.
    pub fn at_or_above(&self, name: &Name) -> Option<&T> {
        self.longest(name, name.iter().len())
    }

    /// Returns the value of the nearest domain above the name.
    pub fn above(&self, name: &Name) -> Option<&T> {
        self.longest(name, name.iter().len().saturating_sub(1))
    }

    fn longest(&self, name: &Name, labels: usize) -> Option<&T> {
        let mut lengths = (1..=labels.min(self.depth)).rev();
        lengths.find_map(|length| self.values.get(&name.trim_to(length)))
    }
}
