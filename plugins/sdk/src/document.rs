//! A JSON document that is parsed only when a policy reads it.
use serde::{
    Deserialize, Deserializer,
    de::{DeserializeSeed, IgnoredAny, MapAccess, Visitor},
};
use serde_json::Value;
use std::{
    borrow::Cow,
    cell::OnceCell,
    fmt,
    ops::{Deref, DerefMut},
};

/// An object of a request. [`Document::at`] and [`Document::read`] parse only what they return. It also works as a [`Value`],
/// which parses all of it and is slower.
#[derive(Clone, Debug)]
pub struct Document {
    json: String,
    /// Takes the place of `json` once it is set.
    value: OnceCell<Value>,
}

impl Document {
    /// Returns the document of a JSON text, or null without one.
    pub(crate) fn new(json: Option<String>) -> Self {
        match json {
            Some(json) => Document {
                json,
                value: OnceCell::new(),
            },
            None => Value::Null.into(),
        }
    }

    /// Returns the field at a path of keys, or null if there is none.
    ///
    /// ```
    /// use sampan_sdk::{admission::Document, serde_json::json};
    ///
    /// let object = Document::from(json!({"spec": {"replicas": 3}}));
    /// assert_eq!(object.at(&["spec", "replicas"]), 3);
    /// assert!(object.at(&["status", "replicas"]).is_null());
    /// ```
    pub fn at(&self, path: &[&str]) -> Value {
        match self.value.get() {
            Some(value) => path.iter().fold(value, |value, key| &value[key]).clone(),
            None => {
                let mut found = Value::Null;
                // The search ends at the field or at something other than an object. The parser calls both an error.
                let _ = FieldAt(path, &mut found).deserialize(&mut serde_json::Deserializer::from_str(&self.json));
                found
            }
        }
    }

    /// Reads the fields that `T` has, and skips the others without allocating.
    ///
    /// ```
    /// use sampan_sdk::{admission::Document, serde_json::json};
    ///
    /// #[derive(serde::Deserialize)]
    /// struct Deployment {
    ///     spec: Spec,
    /// }
    ///
    /// #[derive(serde::Deserialize)]
    /// struct Spec {
    ///     replicas: u32,
    /// }
    ///
    /// let object = Document::from(json!({"spec": {"replicas": 3, "paused": true}}));
    /// assert_eq!(object.read::<Deployment>().unwrap().spec.replicas, 3);
    /// ```
    ///
    /// # Errors
    /// If the document does not fit `T`. A missing object is null, which fits an `Option`.
    pub fn read<'a, T: Deserialize<'a>>(&'a self) -> serde_json::Result<T> {
        match self.value.get() {
            Some(value) => T::deserialize(value),
            None => serde_json::from_str(&self.json),
        }
    }
}

impl From<Value> for Document {
    fn from(value: Value) -> Self {
        Document {
            json: String::new(),
            value: value.into(),
        }
    }
}

impl Deref for Document {
    type Target = Value;

    fn deref(&self) -> &Value {
        self.value
            .get_or_init(|| serde_json::from_str(&self.json).unwrap_or_default())
    }
}

impl DerefMut for Document {
    fn deref_mut(&mut self) -> &mut Value {
        // `OnceCell::get_mut_or_init` is not stable.
        let _: &Value = self;
        self.value.get_mut().expect("`deref` has set the value")
    }
}

impl PartialEq for Document {
    fn eq(&self, other: &Self) -> bool {
        let are_unparsed = self.value.get().is_none() && other.value.get().is_none();
        (are_unparsed && self.json == other.json) || **self == **other
    }
}

/// Deserializes the field at a path into a value. It skips the fields before it, and does not read those after it.
struct FieldAt<'a>(&'a [&'a str], &'a mut Value);

impl<'de> DeserializeSeed<'de> for FieldAt<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        if self.0.is_empty() {
            Value::deserialize(deserializer).map(|value| *self.1 = value)
        } else {
            deserializer.deserialize_map(self)
        }
    }
}

impl<'de> Visitor<'de> for FieldAt<'_> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        while let Some(Key(key)) = map.next_key()? {
            match self.0 {
                [first, rest @ ..] if key == *first => return map.next_value_seed(FieldAt(rest, self.1)),
                _ => drop(map.next_value::<IgnoredAny>()?),
            }
        }
        Ok(())
    }
}

/// A key, which is copied only if it has escapes.
#[derive(Deserialize)]
struct Key<'a>(#[serde(borrow)] Cow<'a, str>);

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[derive(Debug, Deserialize, PartialEq)]
    struct Named {
        name: String,
    }

    fn document() -> Document {
        Document::new(Some(r#"{"other": [1, {"a": null}], "name": "w\u0065b"}"#.to_owned()))
    }

    #[test]
    fn read_builds_no_value() {
        let document = document();
        assert_eq!(document.read::<Named>().unwrap().name, "web");
        assert!(document.read::<Vec<u8>>().is_err());
        assert!(document == document.clone());
        assert!(document.value.get().is_none());
    }

    #[test]
    fn at_finds_the_same_in_the_text_and_in_the_value() {
        let json = r#"{"a": {"n\u0061me": {"x": [1]}, "none": null, "text": "t"}, "name": 2}"#;
        let (text, value) = (Document::new(Some(json.to_owned())), json.parse::<Value>().unwrap());
        for (path, expected) in [
            (&[][..], value.clone()),
            (&["name"], json!(2)),
            (&["a", "name"], json!({"x": [1]})),
            (&["a", "name", "x", "0"], Value::Null),
            (&["a", "none", "x"], Value::Null),
            (&["a", "text", "x"], Value::Null),
            (&["b", "name"], Value::Null),
        ] {
            assert_eq!(text.at(path), expected, "{path:?}");
            assert_eq!(Document::from(value.clone()).at(path), expected, "{path:?}");
        }
        assert!(text.value.get().is_none());
    }

    #[test]
    fn read_sees_a_change() {
        let mut changed = document();
        changed["name"] = json!("web");
        assert!(changed == document());
        changed["name"] = json!("shop");
        assert!(changed != document());
        assert_eq!(changed.read::<Named>().unwrap().name, "shop");
    }

    #[test]
    fn a_missing_object_is_null() {
        assert!(Document::new(None).is_null());
        assert_eq!(Document::new(None).read::<Option<Named>>().unwrap(), None);
    }
}
