//! Finds keys that occur twice in an object of a JSON body. Parsers keep the last one, and so hide the mistake.
use serde::{
    Deserialize,
    de::{DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor},
};
use std::{
    borrow::Cow,
    collections::BTreeSet,
    fmt::{self, Write},
};

/// Most keys that are reported.
const MAX_FOUND: usize = 16;

/// Returns a message for each repeated key, as in `duplicate field "spec.replicas"`. Malformed JSON has none.
pub fn find(json: &[u8]) -> Vec<String> {
    let mut search = Search::default();
    let _ = (&mut search).deserialize(&mut serde_json::Deserializer::from_slice(json));
    search.found
}

/// A key, which is copied only if it has escapes.
#[derive(Deserialize)]
#[serde(transparent)]
struct Name<'a>(#[serde(borrow)] Cow<'a, str>);

#[derive(Default)]
struct Search {
    path: String,
    found: Vec<String>,
}

impl<'de> DeserializeSeed<'de> for &mut Search {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

macro_rules! scalars {
    ($($visit:ident($value:ty)),*) => {
        $(fn $visit<E>(self, _: $value) -> Result<(), E> { Ok(()) })*
    };
}

impl<'de> Visitor<'de> for &mut Search {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    scalars!(
        visit_bool(bool),
        visit_i64(i64),
        visit_u64(u64),
        visit_f64(f64),
        visit_str(&str)
    );

    fn visit_unit<E>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        let length = self.path.len();
        for index in 0_usize.. {
            let _ = write!(self.path, "[{index}]");
            let item = items.next_element_seed(&mut *self)?;
            self.path.truncate(length);
            if item.is_none() {
                break;
            }
        }
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<(), A::Error> {
        let (length, mut seen) = (self.path.len(), BTreeSet::new());
        while let Some(Name(name)) = fields.next_key()? {
            if length > 0 {
                self.path.push('.');
            }
            self.path += &name;
            if !seen.insert(name) && self.found.len() < MAX_FOUND {
                self.found.push(format!("duplicate field \"{}\"", self.path));
            }
            fields.next_value_seed(&mut *self)?;
            self.path.truncate(length);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn repeated_keys_are_named_by_their_paths() {
        let json = br#"{"a": [null, {"b": 1.5, "c": {"b": true}, "\u0062": "x"}], "b": -1, "a": 2}"#;
        assert_eq!(
            super::find(json),
            [r#"duplicate field "a[1].b""#, r#"duplicate field "a""#]
        );
    }
}
