//! Parses the table's text files.
use super::{Constraint, Field, FieldType, ListMerge, Schema, Scope, Support, Type};
use crate::formats::Format;
use serde_json::Value;
use std::collections::HashMap;

/// Returns the table, and the lines that do not have its format. A test checks that there are none.
pub fn parse(files: &[&'static str]) -> (Schema, Vec<String>) {
    let lines = || {
        files
            .iter()
            .flat_map(|file| file.lines())
            .filter(|line| !line.is_empty())
    };
    let headers = lines().filter(|line| !line.starts_with(' '));
    let by_name: HashMap<&str, usize> = headers
        .map(|line| line.split(':').next().unwrap_or_default())
        .enumerate()
        .map(|(at, name)| (name, at))
        .collect();

    let mut types = Vec::<Type>::new();
    let mut wrong = Vec::new();
    for line in lines() {
        let parsed = if line.starts_with(' ') {
            let field = parse_field(line.trim(), &by_name);
            field.zip(types.last_mut()).map(|(field, of)| of.fields.push(field))
        } else {
            line.split_once(": ").map(|(name, description)| {
                types.push(Type {
                    name,
                    description,
                    fields: Vec::new(),
                });
            })
        };
        if parsed.is_none() {
            wrong.push(line.to_owned());
        }
    }

    for of in &mut types {
        of.fields.sort_by_key(|field| field.name);
    }
    (Schema { types, by_name }, wrong)
}

/// Parses `name! TYPE key=name | description | always: required; one of A, B | default: JSON | refused: reason`.
fn parse_field(line: &'static str, types: &HashMap<&str, usize>) -> Option<Field> {
    let mut parts = line.split(" | ");
    let mut words = parts.next()?.split_whitespace();
    let name = words.next()?;
    let value = parse_type(words.next()?, types)?;
    let merge = match words.next().map(|word| word.strip_prefix("key=")) {
        None => ListMerge::Atomic,
        Some(Some("")) => ListMerge::Set,
        Some(Some(key)) => ListMerge::Key(key),
        Some(None) => return None,
    };

    let mut field = Field {
        name: name.trim_end_matches('!'),
        required: name.ends_with('!'),
        value,
        merge,
        description: parts.next()?,
        default: None,
        support: Support::Honoured,
        constraints: Vec::new(),
    };

    for part in parts {
        if let Some(json) = part.strip_prefix("default: ") {
            field.default = Some(serde_json::from_str(json).ok()?);
        } else if let Some((scope, constraints)) = parse_scope(part) {
            for text in constraints.split("; ") {
                field.constraints.push((scope, parse_constraint(text)?));
            }
        } else if let Some(reason) = part.strip_prefix("no effect: ") {
            field.support = Support::NoEffect { reason };
        } else if let Some(rest) = part.strip_prefix("ignored") {
            let (honoured, reason) = parse_reason(rest)?;
            field.support = Support::Ignored { honoured, reason };
        } else {
            let (accepted, reason) = parse_reason(part.strip_prefix("refused")?)?;
            field.support = Support::Refused { accepted, reason };
        }
    }
    Some(field)
}

fn parse_scope(part: &'static str) -> Option<(Scope, &'static str)> {
    let (name, constraints) = part.split_once(": ")?;
    let scope = match name {
        "always" => Scope::Always,
        "manifest" => Scope::Manifest,
        "client" => Scope::Client,
        _ => return None,
    };
    Some((scope, constraints))
}

fn parse_constraint(text: &'static str) -> Option<Constraint> {
    let list = |prefix| Some(text.strip_prefix(prefix)?.split(", ").collect());
    Some(match text.split_once(' ').unwrap_or((text, "")) {
        ("required", "") => Constraint::Required,
        ("not", "empty") => Constraint::NotEmpty,
        ("union", "") => Constraint::Union { is_optional: false },
        ("optional", "union") => Constraint::Union { is_optional: true },
        ("immutable", "") => Constraint::Immutable,
        ("unchecked", "") => Constraint::Unchecked,
        ("one", _) => Constraint::OneOf(list("one of ")?),
        ("empty", _) => Constraint::EmptyOrOneOf(list("empty or one of ")?),
        ("unique", _) => Constraint::Unique(list("unique ").unwrap_or_default()),
        ("at", _) => Constraint::AtMost(text.strip_prefix("at most ")?.parse().ok()?),
        ("keys", format) => Constraint::Keys(Format::named(format)?),
        ("range", range) => {
            let (min, max) = range.split_once("..")?;
            let max = if max.is_empty() { i64::MAX } else { max.parse().ok()? };
            Constraint::Range(min.parse().ok()?, max)
        }
        _ => Constraint::Format(Format::named(text)?),
    })
}

/// Parses `: reason`, or ` except JSON, JSON: reason`.
fn parse_reason(text: &'static str) -> Option<(Vec<Value>, &'static str)> {
    Some(match text.strip_prefix(" except ") {
        None => (Vec::new(), text.strip_prefix(": ")?),
        Some(rest) => {
            let (values, reason) = rest.split_once(": ")?;
            (serde_json::from_str(&format!("[{values}]")).ok()?, reason)
        }
    })
}

fn parse_type(text: &str, types: &HashMap<&str, usize>) -> Option<FieldType> {
    let inner = |open, close| text.strip_prefix(open)?.strip_suffix(close);
    if let Some(item) = inner('[', ']') {
        return Some(FieldType::List(Box::new(parse_type(item, types)?)));
    }
    if let Some(item) = inner('{', '}') {
        return Some(FieldType::Map(Box::new(parse_type(item, types)?)));
    }
    Some(match text {
        "bool" => FieldType::Bool,
        "int32" => FieldType::Int32,
        "int64" => FieldType::Int64,
        "string" => FieldType::String,
        "bytes" => FieldType::Bytes,
        "Quantity" => FieldType::Quantity,
        "IntOrString" => FieldType::IntOrString,
        "Time" | "MicroTime" => FieldType::Time,
        "any" => FieldType::Any,
        name => FieldType::Struct(*types.get(name)?),
    })
}

#[cfg(test)]
mod tests {
    use super::{ListMerge, Support, parse};
    use crate::type_table::files::FILES;
    use serde_json::json;

    const ONE_OF_EACH: &str = "Thing: A thing.
  a!  [Thing] key=a | Things. | refused: there are none
  b  {int32} key= | Numbers. | default: {\"x\": 1}
  c  string | A text. | refused except \"x\", \"y\": only x and y exist
  d  any | Anything. | no effect: nothing to do";

    /// Its name makes it run with the generator of the views, which leaves such a line out.
    #[test]
    fn the_views_and_the_table_get_every_line() {
        let (schema, wrong) = parse(FILES);
        assert!(
            wrong.is_empty(),
            "these lines of a schema.txt lack the format of type_table/README.md, or name a type other than bool, int32, int64, \
             string, bytes, Quantity, IntOrString, Time, any and those of the schemas: {wrong:#?}"
        );

        for of in schema.types() {
            let doubled = of.fields.windows(2).find(|pair| pair[0].name == pair[1].name);
            assert!(doubled.is_none(), "{}: {doubled:?}", of.name);
        }
    }

    #[test]
    fn a_line_has_everything_about_a_field() {
        let (schema, wrong) = parse(&[ONE_OF_EACH]);
        assert_eq!(wrong, Vec::<String>::new());
        let of = &schema.types()[0];
        let field = |name: &str| of.field(name).unwrap();
        assert!(field("a").required && field("a").merge == ListMerge::Key("a"));
        assert_eq!(schema.name_of(&field("a").value), "[Thing]");
        assert_eq!(field("b").default, Some(json!({"x": 1})));
        let accepted = vec![json!("x"), json!("y")];
        let reason = "only x and y exist";
        assert_eq!(field("c").support, Support::Refused { accepted, reason });
        assert_eq!(
            field("d").support,
            Support::NoEffect {
                reason: "nothing to do"
            }
        );
        let (_, wrong) = parse(&["Thing: A thing.\n  a  Other | Of no type.\n  b  string | A text. | refuse: no"]);
        assert_eq!(wrong.len(), 2);
    }
}
