//! Completes objects with the constant defaults of the table, and with the defaults that the strategies compute.
use super::{Field, FieldType, Schema, Type};
use crate::{Document, strategy::Defaulter, table};
use sampan_api::{Object, quantity};
use serde_json::{Map, Value};
use std::sync::LazyLock;

static RULES: LazyLock<Rules> = LazyLock::new(|| Rules::new(Schema::get()));

/// How each type is completed. Both lists have the order of the schema's types.
struct Rules {
    schema: &'static Schema,
    defaulters: Vec<Option<Defaulter>>,
    /// True if the type has defaults or quantities, itself or in the type of a field.
    has_defaults: Vec<bool>,
}

impl Rules {
    fn new(schema: &'static Schema) -> Self {
        let defaulter_of = |of: &Type| {
            let found = table::defaulters().find(|(name, _)| *name == of.name);
            found.map(|(_, defaulter)| *defaulter)
        };
        let defaulters: Vec<Option<Defaulter>> = schema.types().iter().map(defaulter_of).collect();
        let has_defaults = defaulters.iter().map(Option::is_some).collect();
        let mut rules = Rules {
            schema,
            defaulters,
            has_defaults,
        };
        // A type may precede the types of its fields, so one pass is not enough.
        let mut has_found = true;
        while has_found {
            has_found = false;
            for (at, of) in schema.types().iter().enumerate() {
                let changes = |field: &Field| field.default.is_some() || rules.changes(&field.value);
                if !rules.has_defaults[at] && of.fields.iter().any(changes) {
                    rules.has_defaults[at] = true;
                    has_found = true;
                }
            }
        }
        rules
    }

    /// Returns true if completing a value of this type can change more than nulls and unknown fields.
    fn changes(&self, value: &FieldType) -> bool {
        match value {
            FieldType::Quantity => true,
            FieldType::Struct(at) => self.has_defaults[*at],
            FieldType::List(item) | FieldType::Map(item) => self.changes(item),
            _ => false,
        }
    }
}

/// As [`set_defaults`], for an object.
pub fn complete(object: &mut Object) {
    Document::edit(object, set_defaults);
}

/// Completes an object as Kubernetes' API server does: nulls, unknown fields, and empty lists and maps are removed, quantities
/// get their canonical form, and missing fields their defaults. The metadata is not changed. Values of a wrong type stay.
pub fn set_defaults(document: &mut Document) {
    let rules = &*RULES;
    let strategy = table::of(&document.kind);
    let Some(of) = document.kind_info().ok().and_then(|kind| rules.schema.of_kind(kind)) else {
        return;
    };
    document.retain(|name| of.field(name).is_some());

    // Servers of other versions may have written further fields into Sampan's own kinds.
    let is_of_kubernetes = !document.api_version.contains("sampan.dev/");
    for field in &of.fields {
        let name = field.name;
        let has_defaults = rules.schema.fields_of(&field.value).is_some() && rules.changes(&field.value);
        // Most data needs no change, and may be large. A null has only one spelling.
        if has_defaults
            || (name == "spec" && is_of_kubernetes)
            || document.raw(name).is_some_and(|raw| raw.get().contains("null"))
        {
            document.update(name, |value| {
                complete_value(rules, &field.value, value) | (name == "spec" && (strategy.spec_defaults)(value))
            });
            // A text that cannot be read has the value null, too, and stays as it is.
            if document[name].is_null() && document.raw(name).is_some_and(|raw| raw.get() == "null") {
                document.remove(name);
            }
        }

        let is_unset = |_: &&Value| !document.contains(name) || document[name] == "";
        if let Some(mut value) = field.default.as_ref().filter(is_unset).cloned() {
            complete_value(rules, &field.value, &mut value);
            document.set(name, value);
        }
    }
}

/// Completes a value. Returns whether it has changed.
fn complete_value(rules: &Rules, of: &FieldType, value: &mut Value) -> bool {
    match (of, value) {
        (FieldType::Quantity, value) => {
            let text = match &*value {
                Value::Number(number) => number.to_string(),
                Value::String(text) => text.clone(),
                _ => return false,
            };
            let canonical = quantity::canonical(&text).unwrap_or(text);
            let changed = value.as_str() != Some(canonical.as_str());
            *value = canonical.into();
            changed
        }
        (FieldType::Struct(at), Value::Object(fields)) => complete_fields(rules, *at, fields),
        (FieldType::List(item), Value::Array(items)) => {
            let changes = items.iter_mut().map(|one| complete_value(rules, item, one));
            changes.fold(false, |any, one| any | one)
        }
        (FieldType::Map(item), Value::Object(entries)) => {
            let mut changed = false;
            for value in entries.values_mut() {
                if value.is_null() {
                    *value = empty(item);
                    changed = true;
                }
                changed |= complete_value(rules, item, value);
            }
            changed
        }
        _ => false,
    }
}

/// Returns what a null in a map stands for.
fn empty(of: &FieldType) -> Value {
    match of {
        FieldType::String | FieldType::Bytes => "".into(),
        FieldType::Quantity => "0".into(),
        FieldType::List(_) => Value::Array(Vec::new()),
        _ => Value::Object(Map::new()),
    }
}

/// Completes the fields of a value whose type has the index `at`.
fn complete_fields(rules: &Rules, at: usize, fields: &mut Map<String, Value>) -> bool {
    let of = &rules.schema.types()[at];
    let before = fields.len();
    fields.retain(|name, value| of.field(name).is_some_and(|field| !is_nothing(&field.value, value)));
    let mut changed = fields.len() != before;

    if let Some(defaulter) = rules.defaulters[at] {
        let before = fields.len();
        let defaults = defaulter(fields);
        changed |= fields.len() != before;
        for (name, value) in defaults {
            if fields.get(name).is_none_or(|value| *value == "") {
                fields.insert(name.to_owned(), value);
                changed = true;
            }
        }
    }

    for field in &of.fields {
        let Some(default) = &field.default else { continue };
        let value = fields.get(field.name);
        if is_unset(of, value) && value != Some(default) {
            fields.insert(field.name.to_owned(), default.clone());
            changed = true;
        }
    }

    for (name, value) in fields.iter_mut() {
        if let Some(field) = of.field(name) {
            changed |= match (of.name, field.name) {
                ("JobTemplateSpec", "spec") => complete_given(rules, &field.value, value),
                _ => complete_value(rules, &field.value, value),
            };
        }
    }
    changed
}

/// Completes the fields that a value has, and adds none. The defaults of a Job depend on each other, so a default stored in a
/// template would go stale when the field that it depends on changes.
fn complete_given(rules: &Rules, of: &FieldType, value: &mut Value) -> bool {
    let given = value.clone();
    complete_value(rules, of, value);
    if let Some(fields) = value.as_object_mut() {
        fields.retain(|name, _| !given[name].is_null());
    }
    *value != given
}

/// Returns whether a value is equivalent to an absent field: null, an empty list or an empty map.
fn is_nothing(of: &FieldType, value: &Value) -> bool {
    match (of, value) {
        (_, Value::Null) => true,
        (FieldType::List(_), Value::Array(items)) => items.is_empty(),
        (FieldType::Map(_), Value::Object(entries)) => entries.is_empty(),
        _ => false,
    }
}

/// Returns whether a field gets its default. Kubernetes treats an empty string as unset, and in some types a 0, too.
fn is_unset(of: &Type, value: Option<&Value>) -> bool {
    match value {
        None => true,
        Some(Value::String(text)) => text.is_empty(),
        Some(value) => *value == 0 && matches!(of.name, "Probe" | "FlowSchemaSpec" | "QueuingConfiguration"),
    }
}
