//! Parses `messages.txt` on first use. README.md describes its format.
use serde_json::Value;
use std::{collections::HashMap, sync::LazyLock};

pub struct Message {
    pub api_version: &'static str,
    /// The beginning of its name in OpenAPI, such as `io.k8s.api.core.v1`.
    pub prefix: &'static str,
    pub name: &'static str,
    /// In JSON it is the value of its one field that is set.
    pub is_union: bool,
    /// Sorted by number.
    pub fields: Vec<Field>,
}

#[derive(Clone, Copy)]
pub struct Field {
    pub number: u32,
    /// `None` if the fields of its message belong to the outer object.
    pub name: Option<&'static str>,
    pub shape: Shape,
    pub value: Type,
    /// False if Go sends a zero for a value that is not set.
    pub keeps_zero: bool,
    /// True if a zero value differs from an absent one.
    pub is_pointer: bool,
    pub retains_keys: bool,
}

impl Field {
    /// Describes the items of a list, or the values of a map.
    #[must_use]
    pub fn item(self) -> Field {
        Field {
            name: None,
            shape: Shape::One,
            keeps_zero: true,
            ..self
        }
    }

    pub(super) fn message(self) -> Option<&'static Message> {
        Table::get().message(self.value).filter(|_| self.shape == Shape::One)
    }

    /// Returns true for a map or a message, which are objects in JSON.
    pub(super) fn has_members(self) -> bool {
        self.shape == Shape::Map || self.message().is_some_and(|of| !of.is_union)
    }

    /// Describes a value of a map, or a field of a message.
    pub(super) fn member(self, name: &str) -> Option<Field> {
        if self.shape == Shape::Map {
            return Some(self.item());
        }
        Table::get().field(self.message()?, name).copied()
    }

    /// Returns the field of a union that takes this value. Any other field stands for itself.
    #[must_use]
    pub fn alternative(self, value: &Value) -> Field {
        let takes = |field: &&Field| {
            (field.shape == Shape::List, field.value == Type::Bool) == (value.is_array(), value.is_boolean())
        };
        let union = self.message().filter(|of| of.is_union);
        union
            .and_then(|of| of.fields.iter().find(takes))
            .copied()
            .unwrap_or(self)
    }

    pub(super) fn is_zero(self, value: &Value) -> bool {
        match self.value {
            Type::Bool => *value == false,
            Type::Int32 | Type::Int64 => *value == 0,
            Type::String | Type::Bytes => *value == "",
            Type::IntOrString => *value == 0 || *value == "",
            _ => false,
        }
    }

    /// Returns whether the value is a zero that Kubernetes does not store.
    pub(super) fn omits(self, value: &Value) -> bool {
        !self.keeps_zero && self.shape == Shape::One && self.is_zero(value)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    One,
    List,
    Map,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Type {
    Bool,
    Int32,
    Int64,
    Double,
    String,
    Bytes,
    Json,
    Quantity,
    IntOrString,
    Time,
    MicroTime,
    /// A message of the table, by its index.
    Message(u16),
}

#[derive(Default)]
pub struct Table {
    pub messages: Vec<Message>,
    /// The position of each message, by API version and name.
    indexes: HashMap<(&'static str, &'static str), u16>,
}

const TEXT: &str = include_str!("messages.txt");

static TABLE: LazyLock<Table> = LazyLock::new(|| parse(TEXT).unwrap_or_default());

impl Table {
    pub fn get() -> &'static Table {
        &TABLE
    }

    pub fn find(&self, api_version: &str, name: &str) -> Option<&Message> {
        self.messages.get(usize::from(*self.indexes.get(&(api_version, name))?))
    }

    pub fn message(&self, value: Type) -> Option<&Message> {
        match value {
            Type::Message(at) => self.messages.get(usize::from(at)),
            _ => None,
        }
    }

    /// Returns the field with this name in the JSON of a message.
    pub fn field<'a>(&'a self, of: &'a Message, name: &str) -> Option<&'a Field> {
        of.fields.iter().find_map(|field| match field.name {
            Some(own) => (own == name).then_some(field),
            None => self.field(self.message(field.value)?, name),
        })
    }
}

/// Returns the table, or the first line that does not have its format. A test checks that there is none.
fn parse(text: &'static str) -> Result<Table, &'static str> {
    let mut messages = Vec::new();
    let mut fields = Vec::new();
    let mut package = ("", "");

    for line in text.lines() {
        if let Some(rest) = line.strip_prefix("package ") {
            package = rest.split_once(' ').ok_or(line)?;
        } else if line.starts_with(' ') {
            fields.push((messages.len().checked_sub(1).ok_or(line)?, line));
        } else {
            messages.push(Message {
                api_version: package.0,
                prefix: package.1,
                name: line.trim_end_matches(" union"),
                is_union: line.ends_with(" union"),
                fields: Vec::new(),
            });
        }
    }

    let indexes: HashMap<_, u16> = messages.iter().map(|it| (it.api_version, it.name)).zip(0..).collect();
    for (at, line) in fields {
        let message = &mut messages[at];
        let find = |name: &'static str| {
            let key = name.rsplit_once('.').unwrap_or((message.api_version, name));
            indexes.get(&key).copied()
        };
        let field = parse_field(line, find).ok_or(line)?;
        message.fields.push(field);
    }
    Ok(Table { messages, indexes })
}

fn parse_field(line: &'static str, find: impl Fn(&'static str) -> Option<u16>) -> Option<Field> {
    let mut words = line.split_whitespace();
    let number = words.next()?.parse().ok()?;
    let name = words.next()?;
    let value = words.next()?;

    let shape = match value.as_bytes().first()? {
        b'[' => Shape::List,
        b'{' => Shape::Map,
        _ => Shape::One,
    };

    let value = match value.trim_matches(['[', ']', '{', '}']) {
        "bool" => Type::Bool,
        "int32" => Type::Int32,
        "int64" => Type::Int64,
        "double" => Type::Double,
        "string" => Type::String,
        "bytes" => Type::Bytes,
        "json" => Type::Json,
        "Quantity" => Type::Quantity,
        "IntOrString" => Type::IntOrString,
        "Time" => Type::Time,
        "MicroTime" => Type::MicroTime,
        message => Type::Message(find(message)?),
    };

    Some(Field {
        number,
        name: (name != "-").then_some(name),
        shape,
        value,
        keeps_zero: words.clone().any(|word| matches!(word, "zero" | "pointer")),
        is_pointer: words.clone().any(|word| word == "pointer"),
        retains_keys: words.any(|word| word == "retainKeys"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_has_its_format() {
        let table = parse(TEXT).unwrap();
        assert!(
            table
                .messages
                .iter()
                .all(|it| it.fields.is_sorted_by_key(|field| field.number))
        );
        let embedded = |of: &Message| of.fields.iter().filter(|field| field.name.is_none()).count();
        assert!(table.messages.iter().all(|of| embedded(of) <= 1));
        assert!(parse("package v1 p\nPod\n 1 spec Missing").is_err());
    }
}
