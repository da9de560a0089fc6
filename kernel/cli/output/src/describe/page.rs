//! Builder for descriptions: indented lines of fields, aligned at the end.
use crate::tabwriter;
use sampan_api::{
    json::FieldValue,
    pod_model::conditions,
    views::{Condition, Map, TypedObjectReference},
};
use sampan_manifests::doc::{Doc, LAST_APPLIED, plain};
use sampan_printers::{age, columns::or_none};
use serde_json::Value;
use std::fmt::Display;

/// Maximum length of an annotation's value on the line of its key.
const LONG: usize = 140;

/// Formats an optional field, as `<unset>` if it is absent or empty.
pub fn or_unset(value: Option<impl Display>) -> String {
    let text = value.map(|value| value.to_string()).filter(|text| !text.is_empty());
    text.unwrap_or_else(|| "<unset>".to_owned())
}

/// A description in progress. Cells end in tabs, which [`tabwriter::align`] turns into columns.
#[derive(Default)]
pub struct Page {
    text: String,
}

impl Page {
    /// Adds a field: `Name:  value`.
    pub fn field(&mut self, level: usize, name: &str, value: impl Display) {
        self.line(level, format_args!("{name}:\t{value}"));
    }

    /// Adds a field unless the value is empty.
    pub fn field_if(&mut self, level: usize, name: &str, value: &str) {
        if !value.is_empty() {
            self.field(level, name, value);
        }
    }

    /// Adds a field if there is a value.
    pub fn field_if_some(&mut self, level: usize, name: &str, value: Option<impl Display>) {
        if let Some(value) = value {
            self.field(level, name, value);
        }
    }

    /// Adds the head of a block, `Name:`; the block's lines follow.
    pub fn head(&mut self, level: usize, name: &str) {
        self.line(level, format_args!("{name}:"));
    }

    /// Adds the head of a block of `items`, or `Name:  <none>` if there are none.
    pub fn head_of(&mut self, level: usize, name: &str, items: &[Value]) {
        if items.is_empty() {
            self.field(level, name, "<none>");
        } else {
            self.head(level, name);
        }
    }

    pub fn line(&mut self, level: usize, text: impl Display) {
        self.text.extend(std::iter::repeat_n(' ', level * 2));
        // Replaces control characters, which could move the terminal's cursor.
        self.text.extend(text.to_string().chars().map(|c| {
            if c.is_control() && c != '\t' && c != '\n' {
                '\u{fffd}'
            } else {
                c
            }
        }));
        self.text.push('\n');
    }

    /// Adds a map, with one entry per line.
    pub fn map<'a>(&mut self, level: usize, name: &str, map: Map<'a, &'a str>) {
        let pairs = map.iter().map(|(key, value)| format!("{key}={value}"));
        self.list(level, name, pairs);
    }

    /// Adds a block with the quantity of each resource.
    pub fn quantities<'a>(&mut self, level: usize, name: &str, map: Map<'a, &'a Value>) {
        self.head(level, name);
        for (resource, amount) in map.iter() {
            self.field(level + 1, resource, plain(amount));
        }
    }

    /// Adds annotations. Long values are on the lines below their keys.
    pub fn annotations<'a>(&mut self, level: usize, name: &str, map: Map<'a, &'a str>) {
        let pairs = map.iter().filter(|(key, _)| *key != LAST_APPLIED);
        let pairs = pairs
            .filter(|(key, _)| !key.ends_with("/last-applied"))
            .map(|(key, value)| {
                let short = value.len() <= LONG && !value.contains('\n');
                if short {
                    format!("{key}: {value}")
                } else {
                    format!("{key}:\n\t  {}", value.replace('\n', "\n\t  "))
                }
            });
        self.list(level, name, pairs);
    }

    /// Adds the name, and the namespace if the kind has one.
    pub fn name(&mut self, doc: &Doc) {
        self.field(0, "Name", doc.name());
        if doc.kind.namespaced {
            self.field(0, "Namespace", doc.namespace());
        }
    }

    pub fn labels_and_annotations(&mut self, doc: &Doc) {
        self.map(0, "Labels", doc.metadata().labels());
        self.annotations(0, "Annotations", doc.metadata().annotations());
    }

    /// Adds the labels, the annotations and the time of creation.
    pub fn metadata(&mut self, doc: &Doc) {
        self.labels_and_annotations(doc);
        self.created(doc);
    }

    pub fn created(&mut self, doc: &Doc) {
        let created = age::long(doc.object().created());
        self.field(0, "CreationTimestamp", created);
    }

    /// Adds a reference to an object by its group, kind and name, if there is one.
    pub fn reference(&mut self, level: usize, name: &str, reference: TypedObjectReference<'_>) {
        if reference.is_set() {
            self.head(level, name);
            self.field_if(level + 1, "APIGroup", reference.api_group().unwrap_or_default());
            self.field(level + 1, "Kind", reference.kind());
            self.field(level + 1, "Name", reference.name());
            self.field_if(level + 1, "Namespace", reference.namespace().unwrap_or_default());
        }
    }

    /// Adds a list, with one value per line.
    pub fn list(&mut self, level: usize, name: &str, values: impl IntoIterator<Item = String>) {
        let values: Vec<String> = values.into_iter().collect();
        let indent = " ".repeat(level * 2);
        self.field(level, name, or_none(&values.join(&format!("\n{indent}\t"))));
    }

    /// Adds a table with underlined headers.
    pub fn table(&mut self, level: usize, headers: &[&str], rows: impl IntoIterator<Item = Vec<String>>) {
        self.line(level, headers.join("\t"));
        let lines = Vec::from_iter(headers.iter().map(|header| "-".repeat(header.len())));
        self.line(level, lines.join("\t"));
        for row in rows {
            let row: Vec<String> = row.into_iter().map(|cell| cell.replace('\t', " ")).collect();
            self.line(level, row.join("\t"));
        }
    }

    /// Adds a table of conditions, if there are any. `times` are the names of the fields with the times to show.
    pub fn conditions(&mut self, doc: &Doc, times: &[&str]) {
        let state = [Condition::TYPE.name, Condition::STATUS.name];
        let cause = [Condition::REASON.name, Condition::MESSAGE.name];
        self.condition_table(doc, &[&state[..], times, &cause].concat());
    }

    /// As [`Self::conditions`], without times and messages.
    pub fn short_conditions(&mut self, doc: &Doc) {
        self.condition_table(
            doc,
            &[Condition::TYPE.name, Condition::STATUS.name, Condition::REASON.name],
        );
    }

    /// The headers are the fields' names with a capital letter.
    fn condition_table(&mut self, doc: &Doc, fields: &[&str]) {
        let conditions = conditions::all(doc.object().status());
        if conditions.is_empty() {
            return;
        }

        let headers = Vec::from_iter(fields.iter().map(|field| field[..1].to_uppercase() + &field[1..]));
        let headers = Vec::from_iter(headers.iter().map(String::as_str));
        let cell = |condition: &Value, field: &str| match condition[field].text() {
            time if field.ends_with("Time") => age::long(time),
            text => text.to_owned(),
        };
        let row = |condition: &Value| Vec::from_iter(fields.iter().map(|field| cell(condition, field)));

        self.head(0, "Conditions");
        self.table(1, &headers, conditions.iter().map(row));
    }

    pub fn to_text(&self) -> String {
        tabwriter::align(&self.text, 2)
    }
}
