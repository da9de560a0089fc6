//! The table of types and fields: what a manifest may contain, what each field means, and its default. The folder of each kind has
//! its part of the table, `meta.txt` has the types that all share, and README.md describes their format.
pub(crate) mod files;
mod ownership;
mod parse;

use crate::formats::Format;
use sampan_api::KindInfo;
use serde_json::Value;
use std::{collections::HashMap, sync::LazyLock};

/// A type with fields.
#[derive(Debug)]
pub struct Type {
    pub name: &'static str,
    pub description: &'static str,
    /// Sorted by name.
    pub fields: Vec<Field>,
}

impl Type {
    pub fn field(&self, name: &str) -> Option<&Field> {
        // Most names differ in their first bytes, for which a call of memcmp takes longer.
        let at = self
            .fields
            .binary_search_by(|field| field.name.bytes().cmp(name.bytes()))
            .ok()?;
        Some(&self.fields[at])
    }
}

#[derive(Debug)]
pub struct Field {
    pub name: &'static str,
    pub required: bool,
    pub value: FieldType,
    pub merge: ListMerge,
    pub description: &'static str,
    pub default: Option<Value>,
    pub support: Support,
    pub constraints: Vec<(Scope, Constraint)>,
}

impl Field {
    /// Returns the texts that the field or its items may have; none if the table does not list them.
    pub(crate) fn values(&self) -> &[&'static str] {
        let listed = self.constraints.iter().find_map(|(_, constraint)| match constraint {
            Constraint::OneOf(values) => Some(&values[..]),
            _ => None,
        });
        listed.unwrap_or_default()
    }

    /// Returns the field's default, and why Sampan refuses it or gives it no effect.
    pub fn notes(&self) -> Vec<String> {
        let default = self.default.as_ref().map(|default| format!("Default: {default}"));
        let support = match &self.support {
            Support::Honoured => None,
            Support::NoEffect { reason } => Some(format!("No effect: {reason}")),
            Support::Ignored { honoured, reason } => Some(format!("Ignored{}: {reason}", except(honoured))),
            Support::Refused { accepted, reason } => Some(format!("Refused{}: {reason}", except(accepted))),
        };
        default.into_iter().chain(support).collect()
    }
}

/// Lists the values to which a mark does not apply, for a note.
fn except(values: &[Value]) -> String {
    if values.is_empty() {
        return String::new();
    }
    let values: Vec<String> = values.iter().map(ToString::to_string).collect();
    format!(" except {}", values.join(", "))
}

/// The type of a field's value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FieldType {
    Bool,
    Int32,
    Int64,
    String,
    Bytes,
    Quantity,
    IntOrString,
    Time,
    Any,
    /// A type of the table, by its index.
    Struct(usize),
    List(Box<FieldType>),
    Map(Box<FieldType>),
}

/// How the items of a list are merged when a manifest is applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListMerge {
    /// The list is replaced as a whole.
    Atomic,
    /// Items are unique.
    Set,
    /// Items with the same value of this field are merged.
    Key(&'static str),
}

/// The writes that must keep a constraint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// Those of calls and of plans.
    Always,
    /// Only those of calls, since controllers create objects from templates that may be older than the constraint.
    Manifest,
    /// Only those of calls, and only in the object as the client has sent it: the built-in controllers write such values.
    Client,
}

/// A rule about the value of a field. README.md describes each.
#[derive(Debug)]
pub enum Constraint {
    Required,
    NotEmpty,
    OneOf(Vec<&'static str>),
    EmptyOrOneOf(Vec<&'static str>),
    /// The least and the greatest number.
    Range(i64, i64),
    Format(&'static Format),
    Keys(&'static Format),
    /// The fields in which the items of a list differ.
    Unique(Vec<&'static str>),
    AtMost(usize),
    /// Of the fields of a type with this mark, a value has one. With `is_optional` it may have none.
    Union {
        is_optional: bool,
    },
    Immutable,
    Unchecked,
}

/// Sampan's support of a field.
#[derive(Debug, PartialEq)]
pub enum Support {
    /// The field has the effect that Kubernetes gives it.
    Honoured,
    /// Manifests with this field are refused, except for some values.
    Refused { accepted: Vec<Value>, reason: &'static str },
    /// Manifests with this field get a warning, except for some values.
    Ignored { honoured: Vec<Value>, reason: &'static str },
    /// There is nothing to do for this field.
    NoEffect { reason: &'static str },
}

/// All types.
pub struct Schema {
    types: Vec<Type>,
    pub(crate) by_name: HashMap<&'static str, usize>,
}

static SCHEMA: LazyLock<Schema> = LazyLock::new(|| parse::parse(files::FILES).0);

impl Schema {
    pub fn get() -> &'static Schema {
        &SCHEMA
    }

    pub fn types(&self) -> &[Type] {
        &self.types
    }

    /// Returns the type of a kind's objects.
    pub fn of_kind(&self, kind: &KindInfo) -> Option<&Type> {
        self.by_name.get(kind.kind).map(|at| &self.types[*at])
    }

    /// Returns the type with fields that a value consists of, its items if it is a list or map.
    pub fn fields_of(&self, value: &FieldType) -> Option<&Type> {
        match value {
            FieldType::Struct(at) => self.types.get(*at),
            FieldType::List(item) | FieldType::Map(item) => self.fields_of(item),
            _ => None,
        }
    }

    /// As [`Field::values`], for the field of a type.
    pub(crate) fn values(&self, of: &str, name: &str) -> &[&'static str] {
        let field = self.by_name.get(of).and_then(|at| self.types[*at].field(name));
        field.map_or(&[], Field::values)
    }

    /// Returns a type's name as in the table, such as `[Container]`.
    pub fn name_of(&self, value: &FieldType) -> String {
        match value {
            FieldType::Bool => "bool".to_owned(),
            FieldType::Int32 => "int32".to_owned(),
            FieldType::Int64 => "int64".to_owned(),
            FieldType::String => "string".to_owned(),
            FieldType::Bytes => "bytes".to_owned(),
            FieldType::Quantity => "Quantity".to_owned(),
            FieldType::IntOrString => "IntOrString".to_owned(),
            FieldType::Time => "Time".to_owned(),
            FieldType::Any => "any".to_owned(),
            FieldType::Struct(at) => self.types.get(*at).map_or("any", |of| of.name).to_owned(),
            FieldType::List(item) => format!("[{}]", self.name_of(item)),
            FieldType::Map(item) => format!("{{{}}}", self.name_of(item)),
        }
    }
}
