//! The fields of a line that is a JSON object. The line itself is sent as it is, so a field that is left out is not lost.
use serde_json::{Map, Value};

/// Bytes above which a line is not parsed.
const MAX_PARSED: usize = 64 << 10;

/// Limits of a line's fields. Loki takes 128 entries of metadata with 64 kB, among them the pod's labels.
const MAX_FIELDS: usize = 64;
const MAX_BYTES: usize = 16 << 10;
const MAX_NAME: usize = 128;

/// The names of the level in common libraries, and the most bytes of one.
const LEVELS: [&str; 5] = ["level", "severity", "log_level", "levelname", "lvl"];
const MAX_LEVEL: usize = 16;

#[derive(Default)]
pub struct Fields {
    /// Strings, numbers and booleans. Names have only letters, digits and `_`, which also joins those of nested objects:
    /// Elasticsearch cannot map a field that is an object in one line and a text in another.
    pub values: Map<String, Value>,
    bytes: usize,
}

impl Fields {
    /// Returns no fields for any other line.
    pub fn of(text: &[u8]) -> Fields {
        let mut fields = Fields::default();
        if text.starts_with(b"{")
            && text.len() <= MAX_PARSED
            && let Ok(object) = serde_json::from_slice(text)
        {
            fields.add("", object);
        }
        fields
    }

    fn add(&mut self, prefix: &str, object: Map<String, Value>) {
        // Level and message must not lose their room to a large object.
        let (nested, plain): (Vec<_>, Vec<_>) = object.into_iter().partition(|(_, value)| value.is_object());
        for (name, value) in plain.into_iter().chain(nested) {
            let name = prefix.to_owned() + &name.replace(|letter: char| !letter.is_ascii_alphanumeric(), "_");
            match value {
                _ if name.is_empty() || name.len() > MAX_NAME => {}
                Value::Null => {}
                Value::Object(inner) => self.add(&(name + "_"), inner),
                Value::Array(_) => self.insert(name, value.to_string().into()),
                _ => self.insert(name, value),
            }
        }
    }

    fn insert(&mut self, name: String, value: Value) {
        let bytes = self.bytes + name.len() + value.as_str().map_or(0, str::len);
        if self.values.len() < MAX_FIELDS && bytes <= MAX_BYTES {
            self.bytes = bytes;
            self.values.entry(name).or_insert(value);
        }
    }

    /// Returns the level, which is a string.
    pub fn level(&self) -> Option<&Value> {
        let mut named = LEVELS.into_iter().filter_map(|name| self.values.get(name));
        named.find(|level| level.as_str().is_some_and(|text| text.len() <= MAX_LEVEL))
    }
}
