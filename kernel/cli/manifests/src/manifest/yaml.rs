//! Parses YAML and JSON into trees with source positions. Size, depth and expanded aliases are limited.
use super::{
    MAX_BYTES, MAX_NODES,
    document::{Document, Malformed, Marks, PathHash, SourcePositions},
    spelling,
};
use serde::{
    Deserialize, Deserializer,
    de::{MapAccess, SeqAccess, Visitor},
};
use serde_json::{Map, Number, Value};
use serde_saphyr::{Location, Spanned};
use std::fmt;

/// Parses all documents of a text, without empty ones.
///
/// # Errors
/// The first syntax error.
pub fn parse(text: &str) -> Result<Vec<Document>, Malformed> {
    if let Some(documents) = parse_json(text) {
        return Ok(documents);
    }
    if let Some(comment) = spelling::json_comment(text) {
        return Err(comment);
    }
    let options = sampan_yaml::options(text, MAX_BYTES, MAX_NODES);
    let trees: Vec<Spanned<YamlNode>> = serde_saphyr::from_multiple_with_options(text, options)
        .map_err(|error| json_error(text).unwrap_or_else(|| spelling::explain(text, &error)))?;
    let documents: Vec<Document> = trees
        .into_iter()
        .map(document)
        .filter(|document| !document.value.is_null())
        .collect();
    spelling::check_spaces(text, &documents)?;
    Ok(documents)
}

/// Returns the first error of a text that looks like JSON.
fn json_error(text: &str) -> Option<Malformed> {
    let inner = text.trim_start().strip_prefix('{')?.trim_start();
    if !inner.starts_with('"') {
        return None;
    }
    let mut reader = serde_json::Deserializer::from_str(text).into_iter::<serde::de::IgnoredAny>();
    let error = reader.find_map(Result::err)?;
    let message = error.to_string();
    Some(Malformed {
        line: error.line().max(1) as u64,
        column: error.column().max(1) as u64,
        message: message.split(" at line ").next().unwrap_or(&message).to_owned(),
    })
}

/// Parses JSON that is not valid YAML because of its tabs. Returns `None` if the text is not JSON throughout. The only
/// positions are the first lines of the documents.
fn parse_json(text: &str) -> Option<Vec<Document>> {
    if !text.trim_start().starts_with('{') || !text.contains('\t') {
        return None;
    }
    let mut reader = serde_json::Deserializer::from_str(text).into_iter::<Value>();
    let mut documents = Vec::new();
    // The lines up to this byte are counted.
    let mut line = 1;
    let mut counted = 0;
    loop {
        let start = reader.byte_offset();
        let Some(next) = reader.next() else { break };
        let mut value = next.ok()?;
        make_integers(&mut value);
        let skipped = text[start..].len() - text[start..].trim_start().len();
        line += text[counted..start + skipped].matches('\n').count() as u64;
        counted = start + skipped;
        documents.push(Document {
            value,
            positions: SourcePositions::new(Marks::from([(PathHash::default(), (line, 1))])),
        });
    }
    Some(documents)
}

/// Turns numbers without a fraction, such as `2.0`, into integers, as kubectl does.
fn make_integers(value: &mut Value) {
    /// Up to here, a float holds every integer.
    const EXACT: f64 = (1u64 << f64::MANTISSA_DIGITS) as f64;
    match value {
        Value::Array(items) => items.iter_mut().for_each(make_integers),
        Value::Object(map) => map.values_mut().for_each(make_integers),
        _ => {
            if let Some(float) = value
                .as_f64()
                .filter(|float| float.fract() == 0.0 && float.abs() < EXACT)
            {
                *value = (float as i64).into();
            }
        }
    }
}

/// A parsed value with the positions of its parts.
enum YamlNode {
    Scalar(Value),
    List(Vec<Spanned<YamlNode>>),
    Map(Vec<(String, Spanned<YamlNode>)>),
}

fn document(tree: Spanned<YamlNode>) -> Document {
    let mut marks = Marks::new();
    let value = into_value(tree, PathHash::default(), &mut marks);
    let positions = SourcePositions::new(marks);
    Document { value, positions }
}

fn into_value(tree: Spanned<YamlNode>, path: PathHash, marks: &mut Marks) -> Value {
    let mark = if tree.referenced == Location::UNKNOWN {
        tree.defined
    } else {
        tree.referenced
    };

    let value = match tree.value {
        YamlNode::Scalar(value) => value,
        YamlNode::List(items) => {
            let items = items.into_iter().enumerate();
            Value::Array(
                items
                    .map(|(index, item)| into_value(item, path.item(index), marks))
                    .collect(),
            )
        }
        YamlNode::Map(entries) => {
            let mut map = Map::with_capacity(entries.len());
            for (name, entry) in entries {
                let inner = path.field(&name);
                map.insert(name, into_value(entry, inner, marks));
            }
            Value::Object(map)
        }
    };

    marks.insert(path, (mark.line().max(1), mark.column().max(1)));
    value
}

impl<'de> Deserialize<'de> for YamlNode {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(NodeVisitor)
    }
}

struct NodeVisitor;

impl<'de> Visitor<'de> for NodeVisitor {
    type Value = YamlNode;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any YAML value")
    }

    fn visit_unit<E>(self) -> Result<YamlNode, E> {
        Ok(YamlNode::Scalar(Value::Null))
    }

    fn visit_none<E>(self) -> Result<YamlNode, E> {
        Ok(YamlNode::Scalar(Value::Null))
    }

    fn visit_some<D: Deserializer<'de>>(self, deserializer: D) -> Result<YamlNode, D::Error> {
        deserializer.deserialize_any(self)
    }

    fn visit_bool<E>(self, value: bool) -> Result<YamlNode, E> {
        Ok(YamlNode::Scalar(value.into()))
    }

    fn visit_i64<E>(self, value: i64) -> Result<YamlNode, E> {
        Ok(YamlNode::Scalar(value.into()))
    }

    fn visit_u64<E>(self, value: u64) -> Result<YamlNode, E> {
        Ok(YamlNode::Scalar(value.into()))
    }

    /// As in Kubernetes, an integer beyond 64 bits is a float.
    fn visit_i128<E: serde::de::Error>(self, value: i128) -> Result<YamlNode, E> {
        self.visit_f64(value as f64)
    }

    fn visit_u128<E: serde::de::Error>(self, value: u128) -> Result<YamlNode, E> {
        self.visit_f64(value as f64)
    }

    fn visit_f64<E: serde::de::Error>(self, value: f64) -> Result<YamlNode, E> {
        let number = Number::from_f64(value).ok_or_else(|| E::custom(".nan and .inf are not valid in JSON"))?;
        let mut number = Value::Number(number);
        make_integers(&mut number);
        Ok(YamlNode::Scalar(number))
    }

    fn visit_str<E>(self, value: &str) -> Result<YamlNode, E> {
        Ok(YamlNode::Scalar(value.into()))
    }

    fn visit_string<E>(self, value: String) -> Result<YamlNode, E> {
        Ok(YamlNode::Scalar(value.into()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut access: A) -> Result<YamlNode, A::Error> {
        let mut items = Vec::new();
        while let Some(item) = access.next_element()? {
            items.push(item);
        }
        Ok(YamlNode::List(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut access: A) -> Result<YamlNode, A::Error> {
        let mut entries = Vec::new();
        while let Some(name) = access.next_key()? {
            entries.push((name, access.next_value()?));
        }
        Ok(YamlNode::Map(entries))
    }
}
