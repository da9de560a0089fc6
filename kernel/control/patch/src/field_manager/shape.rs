//! Divides values into the parts that managers own one by one: fields, entries of maps, and items of lists with keys.
use super::custom::{CustomSchema, CustomVersion, ListType};
use sampan_kinds::schema::{Field, FieldType, ListMerge, Schema, Type};
use serde_json::{Map, Value};

/// The fields of an object's own metadata that have owners. The others identify the object, or the server sets them.
const OWNED_METADATA: [&str; 4] = ["annotations", "finalizers", "labels", "ownerReferences"];

/// The way in which a value is divided.
#[derive(Clone, Copy)]
pub enum Shape<'a> {
    /// A whole object of this type.
    Object(&'static Type),
    /// The metadata of a whole object.
    Metadata(&'static Type),
    Struct(&'static Type),
    Map(&'static FieldType),
    /// A list whose items are identified by a field.
    KeyedList(&'static Type, &'static str),
    /// A list of unique values.
    Set,
    Atomic,
    /// A whole custom object.
    CustomObject(&'a dyn CustomVersion),
    /// A struct or map of a custom object; without a schema, it is part of a preserved unknown field.
    CustomStruct(Option<&'a dyn CustomSchema>),
    /// A list of the type `map` in a custom object.
    CustomList(&'a dyn CustomSchema),
}

/// A part of a value.
pub struct Part<'a> {
    /// Its name in `fieldsV1`: `f:NAME`, `k:KEYS` or `v:VALUE`.
    pub element: String,
    pub shape: Shape<'a>,
    pub value: &'a Value,
}

impl<'a> Shape<'a> {
    fn of_custom(node: Option<&'a dyn CustomSchema>, value: &Value) -> Self {
        match (value, node.map(|node| (node, node.list_type()))) {
            (Value::Object(_), _) if node.is_none_or(|node| !node.is_atomic()) => Shape::CustomStruct(node),
            (Value::Array(_), Some((_, ListType::Set))) => Shape::Set,
            (Value::Array(_), Some((node, ListType::Map(_)))) => Shape::CustomList(node),
            _ => Shape::Atomic,
        }
    }

    /// Returns the shape of a field of a custom object. `None` for a null that stands for no value.
    fn of_custom_field(parent: Option<&'a dyn CustomSchema>, name: &str, value: &Value) -> Option<Self> {
        let node = parent.and_then(|parent| parent.field(name));
        (!value.is_null() || node.is_none_or(|node| node.is_nullable())).then(|| Shape::of_custom(node, value))
    }

    fn of_type(of: &'static Type) -> Self {
        if of.is_atomic() {
            Shape::Atomic
        } else {
            Shape::Struct(of)
        }
    }

    fn of_value(value: &'static FieldType) -> Self {
        match value {
            FieldType::Struct(_) => Schema::get().fields_of(value).map_or(Shape::Atomic, Shape::of_type),
            FieldType::Map(entry) => Shape::Map(entry),
            _ => Shape::Atomic,
        }
    }

    fn of_field(field: &'static Field) -> Self {
        match (field.merge, Schema::get().fields_of(&field.value)) {
            (ListMerge::Key(key), Some(item)) => Shape::KeyedList(item, key),
            (ListMerge::Set, _) => Shape::Set,
            (_, None) if field.is_atomic_map() => Shape::Atomic,
            _ => Shape::of_value(&field.value),
        }
    }

    /// Returns the element and the shape of a field or map entry. `None` if it is absent, or nobody can own it.
    pub fn field(self, name: &str, value: &Value) -> Option<(String, Self)> {
        let shape = match self {
            Shape::Map(entry) => Shape::of_value(entry),
            Shape::CustomStruct(node) => Shape::of_custom_field(node, name, value)?,
            Shape::CustomObject(custom) => match name {
                "apiVersion" | "kind" => return None,
                "status" if custom.has_status() => return None,
                "metadata" => Shape::Metadata(Schema::get().types().iter().find(|of| of.name == "ObjectMeta")?),
                _ => Shape::of_custom_field(Some(custom.schema()), name, value)?,
            },
            _ if value.is_null() => return None,
            Shape::Object(_) if matches!(name, "apiVersion" | "kind" | "status") => return None,
            Shape::Object(of) if name == "metadata" => {
                Shape::Metadata(Schema::get().fields_of(&of.field(name)?.value)?)
            }
            Shape::Metadata(_) if !OWNED_METADATA.contains(&name) => return None,
            Shape::Object(of) | Shape::Metadata(of) | Shape::Struct(of) => Shape::of_field(of.field(name)?),
            Shape::KeyedList(..) | Shape::CustomList(_) | Shape::Set | Shape::Atomic => return None,
        };
        Some((["f:", name].concat(), shape))
    }

    /// Returns the shape of the status of a whole object.
    pub fn of_status(self, status: &Value) -> Self {
        let shape = match self {
            Shape::Object(of) => of.field("status").map(Shape::of_field),
            Shape::CustomObject(custom) => Shape::of_custom_field(Some(custom.schema()), "status", status),
            _ => None,
        };
        shape.unwrap_or(Shape::Atomic)
    }

    /// Returns the element and the shape of a list item. `None` if the list is not divided.
    pub fn item(self, item: &Value) -> Option<(String, Self)> {
        match self {
            Shape::Set => Some((format!("v:{item}"), Shape::Atomic)),
            Shape::CustomList(list) => Some((
                format!("k:{}", list.key_of(item)?),
                Shape::of_custom(list.items(), item),
            )),
            Shape::KeyedList(of, key) => {
                let names = [key].into_iter().chain(of.second_key());
                let with_value = |name: &str| {
                    let given = item.get(name).filter(|value| !value.is_null() && **value != "");
                    let value = given.or_else(|| of.field(name)?.default.as_ref())?;
                    Some((name.to_owned(), value.clone()))
                };
                let keys: Map<String, Value> = names.filter_map(with_value).collect();
                Some((format!("k:{}", Value::Object(keys)), Shape::of_type(of)))
            }
            _ => None,
        }
    }

    /// Returns the parts of a value, in their order.
    pub fn parts(self, value: &'a Value) -> Vec<Part<'a>> {
        let part = |found: Option<(String, Self)>, value| found.map(|(element, shape)| Part { element, shape, value });
        match value {
            Value::Object(fields) => fields
                .iter()
                .filter_map(|(name, value)| part(self.field(name, value), value))
                .collect(),
            Value::Array(items) => items.iter().filter_map(|item| part(self.item(item), item)).collect(),
            _ => Vec::new(),
        }
    }
}
