//! Collects the wrong fields of an object, with the checks that many kinds share. A path is any `Display`, so it becomes text
//! only for an error.
use crate::{
    Document, FieldValue,
    document::invalid,
    formats::Format,
    names::{
        MAX_LABEL_BYTES, bad_data_key, bad_dns_label, bad_label_key, bad_label_value, bad_name, is_data_key,
        is_dns_label, is_label_key, is_label_text,
    },
};
use sampan_api::{
    ApiError, Cause, LabelSelector, Meta, is_name, kinds, quantity,
    service_account::LIFETIMES,
    views::{self, PodTemplateSpec, TokenRequestSpec},
};
use serde_json::Value;
use std::{fmt::Display, net::IpAddr};

/// Limit of each list in a report: a small object can have millions of wrong values.
pub const MAX_REPORTED: usize = 100;

#[derive(Debug, Default)]
pub struct Causes(pub Vec<Cause>);

impl Causes {
    pub fn add(&mut self, field: impl Display, message: impl Display) {
        let field = field.to_string();
        let message = message.to_string();
        self.0.push(Cause { field, message });
    }

    pub fn add_if(&mut self, is_wrong: bool, field: impl Display, message: impl Display) {
        if is_wrong {
            self.add(field, message);
        }
    }

    /// Reports each of the texts that does not have a format, so that a stored mistake hides no new one.
    pub fn formats<'a>(&mut self, field: impl Display, format: &Format, texts: impl IntoIterator<Item = &'a str>) {
        let messages = texts.into_iter().filter_map(|text| format.violation(text));
        for message in messages.take(MAX_REPORTED) {
            self.add(&field, message);
        }
    }

    /// Ends a validation: `Invalid`, if there are causes.
    pub fn conclude(self, object: &Document) -> Result<(), ApiError> {
        if self.0.is_empty() {
            return Ok(());
        }
        Err(invalid(&object.kind, &object.metadata, self.0))
    }

    /// Reports the change of an immutable field. `why` continues the sentence.
    pub fn immutable(&mut self, field: impl Display, why: &str) {
        self.add(field, format_args!("field is immutable{why}"));
    }

    pub fn port_number(&mut self, field: impl Display, number: i64) {
        if !(1..=65_535).contains(&number) {
            self.add(field, format!("{number} is not a valid port: expected 1 to 65535"));
        }
    }

    pub fn own_labels(&mut self, metadata: &Meta) {
        for (key, value) in &metadata.labels {
            self.label("metadata.labels", key, value);
        }
    }

    /// Checks a map of labels.
    pub fn labels(&mut self, field: impl Display, labels: &Value) {
        for (key, value) in labels.entries() {
            self.label(&field, key, value.text());
        }
    }

    /// Checks the labels of a template; `at` is its position in the object.
    pub fn template_labels(&mut self, at: impl Display, template: &Value) {
        let labels = PodTemplateSpec::new(template).metadata().labels();
        self.labels(format_args!("{at}.metadata.labels"), labels.json());
    }

    fn label(&mut self, field: impl Display, key: &str, value: &str) {
        if !is_label_key(key) {
            self.add(&field, bad_label_key(key));
        }
        if !is_label_text(value) {
            self.add(&field, bad_label_value(key, value));
        }
    }

    /// Checks the keys of a ConfigMap or Secret.
    pub fn data_keys(&mut self, object: &Document, fields: [&str; 2]) {
        for field in fields {
            for (key, _) in object[field].entries().filter(|(key, _)| !is_data_key(key)) {
                self.add(format!("{field}.{key}"), bad_data_key(key));
            }
        }
    }

    /// Checks that a value is a quantity of 0 or more, if it is not null.
    pub fn amount(&mut self, field: impl Display, value: &Value) {
        let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        match quantity::units(&text) {
            _ if value.is_null() => {}
            Err(error) => self.add(field, error),
            Ok(_) if text.starts_with('-') => self.add(field, format!("{text} is negative: expected 0 or more")),
            Ok(_) => {}
        }
    }

    /// Checks that a value has at most one of these fields.
    pub fn at_most_one(&mut self, field: impl Display, value: &Value, fields: &[&str]) {
        let found: Vec<&str> = fields.iter().copied().filter(|name| !value[*name].is_null()).collect();
        if found.len() > 1 {
            self.add(field, format!("has {}: expected one of them", found.join(" and ")));
        }
    }

    /// Checks that a value has one of these fields, if it is not null.
    pub fn exactly_one(&mut self, field: impl Display, value: &Value, fields: &[&str]) {
        if !value.is_null() && fields.iter().all(|name| value[*name].is_null()) {
            self.add(field, format!("required: one of {}", fields.join(", ")));
        } else {
            self.at_most_one(field, value, fields);
        }
    }

    pub fn one_of(&mut self, field: impl Display, value: &Value, known: &[&str]) {
        let Some(text) = value.as_str() else { return };
        if !known.contains(&text) {
            let mut message = format!("\"{text}\" is not one of {}", known.join(", "));
            if let Some(near) = kinds::nearest(text, known.iter().copied()) {
                message.push_str(&format!(": did you mean \"{near}\"?"));
            }
            self.add(field, message);
        }
    }

    pub fn required_one_of(&mut self, field: impl Display, value: &Value, known: &[&str]) {
        if value.text().is_empty() {
            self.add(field, format!("required: one of {}", known.join(", ")));
        } else {
            self.one_of(field, value, known);
        }
    }

    /// Checks that these fields of `parent` are neither absent nor empty; `at` is its position in the object.
    pub fn required(&mut self, at: impl Display, parent: &Value, names: &[&str]) {
        for name in names {
            if parent[name].is_null() || parent[name] == "" {
                self.add(format_args!("{at}.{name}"), "required");
            }
        }
    }

    /// Checks that a text is a DNS subdomain.
    pub fn name(&mut self, field: impl Display, name: &str) {
        if !is_name(name) {
            self.add(field, bad_name(name));
        }
    }

    /// As [`Causes::name`], if the field is not empty.
    pub fn optional_name(&mut self, field: impl Display, value: &Value) {
        if !value.text().is_empty() {
            self.name(field, value.text());
        }
    }

    /// As [`Causes::name`], with another message for an empty field.
    pub fn required_name(&mut self, field: impl Display, value: &Value) {
        match value.text() {
            "" => self.add(field, "required"),
            name => self.name(field, name),
        }
    }

    /// Checks and returns an IP address.
    pub fn address(&mut self, field: impl Display, text: &str) -> Option<IpAddr> {
        let message = || format!("\"{text}\" is not an address: expected one such as 192.0.2.1");
        text.parse::<IpAddr>().map_err(|_| self.add(field, message())).ok()
    }

    /// Checks the `expirationSeconds` of the request for a token; `at` is its position in the object.
    pub fn token_lifetime(&mut self, at: impl Display, request: &Value) {
        let seconds = TokenRequestSpec::new(request).expiration_seconds();
        if let Some(seconds) = seconds.filter(|seconds| !LIFETIMES.contains(seconds)) {
            let message = format!("{seconds} is out of range: expected 600 (ten minutes) to 2^32");
            self.add(format_args!("{at}.expirationSeconds"), message);
        }
    }

    /// Checks that a field has a DNS label.
    pub fn required_dns_label(&mut self, field: impl Display, value: &Value) {
        match value.text() {
            "" => self.add(field, "required"),
            name if !is_dns_label(name) => self.add(field, bad_dns_label(name, "name")),
            _ => {}
        }
    }

    /// Checks the name of a driver: a short DNS subdomain, which may have capitals.
    pub fn driver_name(&mut self, field: impl Display, value: &Value) {
        let name = value.text();
        if name.is_empty() {
            self.add(field, "required");
        } else if name.len() > MAX_LABEL_BYTES || !is_name(&name.to_ascii_lowercase()) {
            let rule = format!("letters, digits, '-' and '.', {MAX_LABEL_BYTES} at most");
            self.add(field, format!("\"{name}\" is not a valid name of a driver: {rule}"));
        }
    }

    /// Checks a label selector.
    pub fn selector(&mut self, field: impl Display, value: &Value) {
        let expressions = views::LabelSelector::new(value).match_expressions();
        for (at, expression) in expressions.iter().enumerate() {
            let has_values = !expression.values().is_empty();
            let message = match expression.operator() {
                operator @ ("In" | "NotIn") if !has_values => format!("{operator} needs values"),
                operator @ ("Exists" | "DoesNotExist") if has_values => format!("{operator} has no values"),
                _ => continue,
            };
            self.add(format!("{field}.matchExpressions[{at}].values"), message);
        }

        // A null among the labels, which stands for an empty text, must not hide the expressions.
        let without_labels = serde_json::json!({"matchExpressions": expressions.json()});
        let selector = serde_json::from_value(without_labels).unwrap_or_default();
        if let Err(error) = LabelSelector::from_json(&selector) {
            self.add(field, error.message);
        }
    }
}

/// Returns whether a label selector has no requirement, in any spelling.
pub fn is_empty_selector(selector: &Value) -> bool {
    let selector = views::LabelSelector::new(selector);
    selector.match_labels().is_empty() && selector.match_expressions().is_empty()
}
