//! Finds values that typed readers cannot read. One such value makes a client fail on each list that has the object. The
//! schema misses those below its fields of the type `any`.
use super::{
    fields_of, status_of,
    table::{Field, Shape, Type},
};
use crate::{
    Causes, Document,
    causes::MAX_REPORTED,
    schema::{FieldType, Path, shown, wrong_scalar},
};
use sampan_api::{KindInfo, quantity};
use serde_json::Value;

pub fn check(document: &Document, causes: &mut Causes) {
    for (name, field) in fields_of(document) {
        check_value(field, Path::Root.field(name), &document[name], causes);
    }
}

/// Checks a status, or a merge patch of one.
pub fn check_status(kind: &KindInfo, status: &Value, causes: &mut Causes) {
    if let Some(field) = status_of(kind.api_version, kind.kind) {
        check_value(field, Path::Root.field("status"), status, causes);
    }
}

fn check_value(field: Field, path: Path<'_>, value: &Value, causes: &mut Causes) {
    if value.is_null() || causes.0.len() >= MAX_REPORTED {
        return;
    }

    let field = field.alternative(value);
    match (field.shape, value) {
        (Shape::List, Value::Array(items)) => {
            for (at, item) in items.iter().enumerate() {
                if item.is_null() && field.value != Type::Json {
                    return causes.add(path.item(at), "null is not an item: leave it out");
                }
                check_value(field.item(), path.item(at), item, causes);
            }
        }
        (_, Value::Object(members)) if field.has_members() => {
            // The admission of a definition checks the scalars of its schemas, with Kubernetes' messages.
            let is_schema = field.message().is_some_and(|of| of.name == "JSONSchemaProps");
            for (name, value) in members
                .iter()
                .filter(|(_, value)| !is_schema || value.is_object() || value.is_array())
            {
                if let Some(member) = field.member(name) {
                    check_value(member, path.field(name), value, causes);
                }
            }
        }
        _ => {
            if let Some(expected) = expected(field, value) {
                causes.add(path, format_args!("{} is not {expected}", shown(value)));
            }
        }
    }
}

/// Returns the description of the field's type, unless the value is a scalar of that type.
fn expected(field: Field, value: &Value) -> Option<&'static str> {
    let of = match (field.shape, field.value) {
        (Shape::List, _) => return Some("a list"),
        (Shape::Map, _) | (_, Type::Message(_)) => return Some("an object with fields"),
        (_, Type::Double) => return (!value.is_number()).then_some("a number"),
        (_, Type::Quantity) if value.as_str().is_some_and(|text| quantity::wide_millis(text).is_err()) => {
            return wrong_scalar(&FieldType::Quantity, &Value::Null);
        }
        (_, Type::Time | Type::MicroTime) if value.as_str().is_some_and(|text| text.starts_with('-')) => {
            return Some("a time after the year 0");
        }
        (_, Type::Quantity) => FieldType::Quantity,
        (_, Type::Time | Type::MicroTime) => FieldType::Time,
        (_, Type::IntOrString) if !value.is_number() => FieldType::IntOrString,
        (_, Type::IntOrString | Type::Int32) => FieldType::Int32,
        (_, Type::Int64) => FieldType::Int64,
        (_, Type::Bool) => FieldType::Bool,
        // The schema has decoded the data of Secrets and ConfigMaps, which may be large.
        (_, Type::String | Type::Bytes) => FieldType::String,
        (_, Type::Json) => FieldType::Any,
    };
    wrong_scalar(&of, value)
}
