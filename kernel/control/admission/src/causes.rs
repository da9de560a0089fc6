//! Collects the errors of a webhook configuration, a policy or a binding while it is compiled.
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector as SelectorJson;
use sampan_api::{Cause, LabelSelector, Object};
use serde::de::DeserializeOwned;
use std::collections::HashSet;

/// The wrong fields of an object that is being compiled.
#[derive(Default)]
pub struct Causes(pub Vec<Cause>);

impl Causes {
    pub fn add(&mut self, field: &str, message: impl ToString) {
        let field = field.to_owned();
        let message = message.to_string();
        self.0.push(Cause { field, message });
    }

    pub fn require(&mut self, holds: bool, field: &str, message: &str) {
        if !holds {
            self.add(field, message);
        }
    }

    pub fn one_of(&mut self, field: &str, value: &str, allowed: &[&str]) {
        if !allowed.contains(&value) {
            self.add(
                field,
                format!(
                    "Unsupported value: {value:?}: supported values: \"{}\"",
                    allowed.join("\", \"")
                ),
            );
        }
    }

    pub fn optional_one_of(&mut self, field: &str, value: &str, allowed: &[&str]) {
        if !value.is_empty() {
            self.one_of(field, value, allowed);
        }
    }

    pub fn distinct<'a>(&mut self, field: &str, mut names: impl Iterator<Item = &'a String>) {
        let mut seen = HashSet::new();
        if let Some(name) = names.find(|name| !seen.insert(*name)) {
            self.add(field, format!("Duplicate value: {name:?}"));
        }
    }

    pub fn selector(&mut self, field: &str, selector: &SelectorJson) -> LabelSelector {
        let compiled = LabelSelector::from_json(selector);
        compiled.map_err(|error| self.add(field, error)).unwrap_or_default()
    }

    pub fn field<T: DeserializeOwned + Default>(&mut self, object: &Object, name: &str) -> T {
        object
            .field(name)
            .map_err(|error| self.add(name, error))
            .unwrap_or_default()
    }
}
