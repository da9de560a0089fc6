//! Reads the head of a JSON body and finds the keys that occur twice in an object, in one pass. Parsers keep the last of such
//! keys, and so hide the mistake.
use sampan_kinds::schema::Path;
use serde::{
    Deserialize,
    de::{DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor},
};
use std::{borrow::Cow, collections::BTreeSet, fmt};

/// Most keys that are reported.
const MAX_DUPLICATES: usize = 16;

/// The fields of a body that must agree with the path.
#[derive(Debug, Default, Deserialize, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct Head {
    pub api_version: Option<String>,
    pub kind: Option<String>,
    pub metadata: Option<Names>,
}

#[derive(Debug, Default, Deserialize, PartialEq)]
#[serde(default)]
pub struct Names {
    pub name: Option<String>,
    pub namespace: Option<String>,
}

#[derive(Default)]
pub struct Scan {
    /// `None` if the body may be invalid. `sampan_api::json::read` then gives the head or the error.
    pub head: Option<Head>,
    /// A message for each repeated key before the first malformed value, as in `duplicate field "spec.replicas"`.
    pub duplicates: Vec<String>,
}

impl Scan {
    pub fn of(json: &[u8]) -> Self {
        let mut scan = Scan::default();
        let mut parser = serde_json::Deserializer::from_slice(json);
        scan.head = Some(Head::default());
        let read = ValueScan(&mut scan, &Path::Root).deserialize(&mut parser);
        if read.and_then(|()| parser.end()).is_err() || !scan.duplicates.is_empty() {
            scan.head = None;
        }
        scan
    }
}

/// A key, which is copied only if it has escapes.
#[derive(Deserialize)]
#[serde(transparent)]
pub struct Name<'a>(#[serde(borrow)] pub Cow<'a, str>);

/// Scans the value at a path.
struct ValueScan<'a>(&'a mut Scan, &'a Path<'a>);

impl ValueScan<'_> {
    /// Returns the field of the head that this value is.
    fn field(&mut self) -> Option<&mut Option<String>> {
        let head = self.0.head.as_mut()?;
        Some(match self.1 {
            Path::Field(Path::Root, "apiVersion") => &mut head.api_version,
            Path::Field(Path::Root, "kind") => &mut head.kind,
            Path::Field(Path::Field(Path::Root, "metadata"), "name") => &mut head.metadata.as_mut()?.name,
            Path::Field(Path::Field(Path::Root, "metadata"), "namespace") => &mut head.metadata.as_mut()?.namespace,
            _ => return None,
        })
    }

    /// Gives up the head if it needs another type than that of this value.
    fn check_type(&mut self) {
        if matches!(self.1, Path::Root | Path::Field(Path::Root, "metadata")) || self.field().is_some() {
            self.0.head = None;
        }
    }
}

impl<'de> DeserializeSeed<'de> for ValueScan<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

macro_rules! scalars {
    ($($visit:ident($($value:ty)?)),*) => {
        $(fn $visit<E>(mut self $(, _: $value)?) -> Result<(), E> {
            self.check_type();
            Ok(())
        })*
    };
}

impl<'de> Visitor<'de> for ValueScan<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    scalars!(
        visit_unit(),
        visit_bool(bool),
        visit_i64(i64),
        visit_u64(u64),
        visit_f64(f64)
    );

    fn visit_str<E>(mut self, text: &str) -> Result<(), E> {
        match self.field() {
            Some(field) => *field = Some(text.to_owned()),
            None => self.check_type(),
        }
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut items: A) -> Result<(), A::Error> {
        self.check_type();
        let mut index = 0;
        while let Some(()) = items.next_element_seed(ValueScan(self.0, &Path::Item(self.1, index)))? {
            index += 1;
        }
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut fields: A) -> Result<(), A::Error> {
        match (self.1, &mut self.0.head) {
            (Path::Root, _) => {}
            (Path::Field(Path::Root, "metadata"), Some(head)) => head.metadata = Some(Names::default()),
            _ => self.check_type(),
        }
        let mut seen = BTreeSet::new();
        while let Some(Name(name)) = fields.next_key()? {
            let path = Path::Field(self.1, &name);
            if !seen.insert(name.clone()) && self.0.duplicates.len() < MAX_DUPLICATES {
                self.0.duplicates.push(format!("duplicate field \"{path}\""));
            }
            // `json::read` refuses a key that `serde_json` reserves.
            if name.starts_with("$serde_json") {
                self.0.head = None;
            }
            fields.next_value_seed(ValueScan(self.0, &path))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_keys_are_named_by_their_paths() {
        let json = br#"{"a": [null, {"b": 1.5, "c": {"b": true}, "\u0062": "x"}], "b": -1, "a": 2}"#;
        assert_eq!(
            Scan::of(json).duplicates,
            [r#"duplicate field "a[1].b""#, r#"duplicate field "a""#]
        );
    }

    #[test]
    fn the_head_is_that_of_the_typed_parser() {
        for json in [
            r#"{"apiVersion": "v1", "k\u0069nd": "Pod", "metadata": {"name": "a", "namespace": "\u0062", "uid": null}}"#,
            r#"{"metadata.name": "a", "": {"kind": "b"}, "spec": [{"kind": 1, "metadata": {"name": "c"}}], "name": 2}"#,
            r#"{"metadata": {"labels": {"name": "a"}}}"#,
        ] {
            let typed = sampan_api::json::read(json.as_bytes()).unwrap();
            assert_eq!(Scan::of(json.as_bytes()).head, Some(typed), "{json}");
        }
    }

    #[test]
    fn a_doubtful_body_is_left_to_the_typed_parser() {
        for json in [
            "[]",
            "null",
            "{",
            "{} {}",
            r#"{"kind": 1}"#,
            r#"{"apiVersion": {}}"#,
            r#"{"metadata": "a"}"#,
            r#"{"metadata": ["a"]}"#,
            r#"{"metadata": {"name": true}}"#,
            r#"{"metadata": {"name": "a"}, "metadata": {}}"#,
            r#"{"spec": {"\u0024serde_json::private::RawValue": "1"}}"#,
        ] {
            assert_eq!(Scan::of(json.as_bytes()).head, None, "{json}");
        }
    }
}
