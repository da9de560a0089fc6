//! Description of the kinds without a format of their own: every field, with its name in words.
use super::{configuration::heading, page::Page};
use sampan_api::{json::FieldValue, views::ObjectMeta};
use sampan_manifests::doc::{AnyObject, Doc, plain};
use serde_json::Value;

/// The fields of the metadata that are in the heading, or longer than the object.
const LEFT_OUT: [&str; 5] = [
    ObjectMeta::NAME.name,
    ObjectMeta::NAMESPACE.name,
    ObjectMeta::LABELS.name,
    ObjectMeta::ANNOTATIONS.name,
    ObjectMeta::MANAGED_FIELDS.name,
];

pub fn describe(doc: &Doc, page: &mut Page) {
    heading(doc, page);
    fields(doc, page);
}

/// Adds all fields except those of the heading.
pub fn fields(doc: &Doc, page: &mut Page) {
    for (name, value) in doc.value.entries() {
        if name == AnyObject::METADATA {
            page.head(0, "Metadata");
            for (name, value) in value.entries().filter(|(name, _)| !LEFT_OUT.contains(&name.as_str())) {
                field(1, name, value, page);
            }
        } else {
            field(0, name, value, page);
        }
    }
}

fn field(level: usize, name: &str, value: &Value, page: &mut Page) {
    if value.is_object() || value.is_array() {
        page.head(level, &label(name));
        content(level + 1, value, page);
    } else {
        page.field(level, &label(name), plain(value));
    }
}

fn content(level: usize, value: &Value, page: &mut Page) {
    match value {
        Value::Object(map) => map.iter().for_each(|(name, value)| field(level, name, value, page)),
        Value::Array(items) => items.iter().for_each(|item| content(level, item, page)),
        _ => page.line(level, plain(value)),
    }
}

/// Turns `apiVersion` into `API Version`. A name with other characters than letters is a key of the user, and stays.
fn label(name: &str) -> String {
    if !name.chars().all(|c| c.is_ascii_alphabetic()) {
        return name.to_owned();
    }
    let mut words: Vec<String> = Vec::new();
    for letter in name.chars() {
        match words.last_mut() {
            Some(word) if letter.is_lowercase() || !word.ends_with(char::is_lowercase) => word.push(letter),
            _ => words.push(letter.to_ascii_uppercase().to_string()),
        }
    }
    for word in &mut words {
        if ["Api", "Url", "Uid", "Guid"].contains(&word.as_str()) {
            word.make_ascii_uppercase();
        }
    }
    words.join(" ")
}
