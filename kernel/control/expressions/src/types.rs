//! The types of variables. A type says how JSON is read, as a duration or a double for example, and which fields exist.
use sampan_api::json_schema::JsonSchema;
use serde_json::Value as Json;
use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// Limit of a request's size in Kubernetes, which bounds lists without `maxItems`.
const MAX_REQUEST_BYTES: u64 = 3 << 20;

/// A type. Clones share their parts.
#[derive(Clone, Debug, Default, PartialEq)]
pub enum Type {
    /// Any JSON, read by its own form.
    #[default]
    Dyn,
    Bool,
    Int,
    Double,
    String,
    /// A string in base64.
    Bytes,
    /// A string such as `1h30m`.
    Duration,
    /// A string with a date, or a date and a time of RFC 3339.
    Timestamp,
    List(Arc<Collection>),
    Map(Arc<Collection>),
    Object(Arc<BTreeMap<String, Type>>),
    Optional(Arc<Type>),
}

/// The items of a list, or the values of a map.
#[derive(Debug, PartialEq)]
pub struct Collection {
    pub(crate) items: Type,
    /// The largest number of items; 1 if nothing is known.
    pub(crate) max: u64,
    /// True for the list types `set` and `map`, which are equal in any order.
    pub(crate) unordered: bool,
}

pub(crate) static DYN: Type = Type::Dyn;

impl Type {
    /// Returns the type of a structural OpenAPI schema. The caller bounds the schema's depth.
    pub fn from_schema(schema: JsonSchema<'_>) -> Type {
        if schema.is_embedded_resource() {
            return Type::of_resource(schema.json());
        }

        let collection = |items: JsonSchema<'_>, limit: &Json, overhead: u64| {
            let fitting = MAX_REQUEST_BYTES / (min_bytes(items) + overhead);
            Arc::new(Collection {
                items: Type::from_schema(items),
                max: limit.as_u64().unwrap_or(fitting),
                unordered: matches!(schema.list_type(), "set" | "map"),
            })
        };
        match (schema.type_(), schema.format()) {
            ("boolean", _) => Type::Bool,
            ("integer", _) => Type::Int,
            ("number", _) => Type::Double,
            ("string", "byte") => Type::Bytes,
            ("string", "duration") => Type::Duration,
            ("string", "date" | "date-time") => Type::Timestamp,
            ("string", _) => Type::String,
            ("array", _) => Type::List(collection(schema.items(), schema.max_items(), 1)),
            ("object", _) if schema.additional_properties().is_schema() => {
                Type::Map(collection(schema.additional_properties(), schema.max_properties(), 6))
            }
            ("object", _) if schema.properties().json().is_object() => Type::Object(Arc::new(properties(schema))),
            _ => Type::Dyn,
        }
    }

    /// Returns the type of the schema of a whole object, which also has `apiVersion`, `kind` and the names in `metadata`.
    pub fn of_resource(schema: &Json) -> Type {
        let schema = JsonSchema::new(schema);
        let mut fields = properties(schema);
        let mut metadata = properties(schema.property("metadata"));
        metadata.extend(["name", "generateName"].map(|name| (name.to_owned(), Type::String)));
        fields.extend(["apiVersion", "kind"].map(|name| (name.to_owned(), Type::String)));
        fields.insert("metadata".to_owned(), Type::Object(Arc::new(metadata)));
        Type::Object(Arc::new(fields))
    }

    /// Returns how many values of a schema fit into a request.
    pub fn most_values(schema: JsonSchema<'_>) -> u64 {
        MAX_REQUEST_BYTES / (min_bytes(schema) + 1)
    }

    /// Returns the type of a property by its name in JSON, or of the values of a map.
    pub fn property(&self, name: &str) -> &Type {
        match self {
            Type::Object(fields) => fields.get(name).unwrap_or(&DYN),
            _ => self.items(),
        }
    }

    /// Returns the type of the items of a list, or of the values of a map.
    pub fn items(&self) -> &Type {
        match self {
            Type::List(collection) | Type::Map(collection) => &collection.items,
            _ => &DYN,
        }
    }

    /// Returns the type of a value that may be missing, as `oldSelf` is with `optionalOldSelf`.
    pub fn optional(self) -> Type {
        Type::Optional(Arc::new(self))
    }

    pub(crate) fn list_of(items: Type, max: u64) -> Type {
        let unordered = false;
        Type::List(Arc::new(Collection { items, max, unordered }))
    }

    pub(crate) fn max_items(&self) -> u64 {
        match self {
            Type::List(collection) | Type::Map(collection) => collection.max,
            _ => 1,
        }
    }

    pub(crate) fn is_unordered(&self) -> bool {
        matches!(self, Type::List(list) if list.unordered)
    }

    /// Returns the name in JSON of a field in an expression, where `__dash__` stands for `-` and `__if__` for `if`.
    pub(crate) fn unescaped<'a>(&self, field: &'a str) -> Cow<'a, str> {
        if !matches!(self, Type::Object(_)) || !field.contains("__") {
            return Cow::Borrowed(field);
        }
        let mut name = String::new();
        let mut rest = field;
        while let Some((before, after)) = rest.split_once("__")
            && let Some((word, after)) = after.split_once("__")
        {
            name.push_str(before);
            name.push_str(match word {
                "underscores" => "__",
                "dot" => ".",
                "dash" => "-",
                "slash" => "/",
                keyword => keyword,
            });
            rest = after;
        }
        Cow::Owned(name + rest)
    }
}

fn properties(schema: JsonSchema<'_>) -> BTreeMap<String, Type> {
    let properties = schema.properties().iter();
    properties
        .map(|(name, schema)| (name.to_owned(), Type::from_schema(schema)))
        .collect()
}

/// Returns the length of the shortest JSON that a schema allows.
fn min_bytes(schema: JsonSchema<'_>) -> u64 {
    match (schema.type_(), schema.format()) {
        ("boolean", _) => 4,
        ("string", "date-time") => 21,
        ("string", "date") => 12,
        ("string", "duration") => 3,
        ("string" | "array", _) => 2,
        ("object", _) => {
            let bytes = |name: &str| name.len() as u64 + 4 + min_bytes(schema.property(name));
            let names: BTreeSet<_> = schema.required().iter().collect();
            2 + names.into_iter().map(bytes).sum::<u64>()
        }
        _ => 1,
    }
}
