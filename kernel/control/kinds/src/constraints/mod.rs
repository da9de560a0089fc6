//! Checks an object in one pass against the constraints in the table of types, and against the rules between the fields of a type.
mod changes;
#[cfg(test)]
mod tests;

pub use changes::check_change;

use crate::{
    Causes, Document, FieldValue,
    causes::MAX_REPORTED,
    go_types::table::{Message, Table},
    schema::Path,
    strategy::TypeRule,
    table,
    type_table::{Constraint, Field, FieldType, Schema, Scope, Support, Type},
};
use sampan_api::{KindInfo, kinds};
use serde_json::Value;
use std::{
    collections::{HashMap, HashSet},
    sync::OnceLock,
};

/// Adds the violations of an object whose fields have their types. A field that has an error already gets no other. The check for
/// [`Scope::Manifest`] includes [`Scope::Always`].
pub fn check(document: &Document, scope: Scope, causes: &mut Causes) {
    let Some(&of) = Schema::get().by_name.get(document.kind.as_str()) else {
        return;
    };
    static PASSES: [OnceLock<Pass>; 3] = [const { OnceLock::new() }; 3];
    let pass = PASSES[scope as usize].get_or_init(|| Pass::new(scope));
    let mut found = Causes::default();
    for checked in &pass.types[of].fields {
        pass.field(checked, Path::Root, &document[checked.field.name], &mut found);
    }
    found.0.truncate(MAX_REPORTED);
    found.0.dedup();
    found
        .0
        .retain(|cause| causes.0.iter().all(|known| known.field != cause.field));
    causes.0.append(&mut found.0);
}

/// What one scope checks, for each type in the order of the schema.
struct Pass {
    scope: Scope,
    types: Vec<CheckedType>,
}

#[derive(Default)]
struct CheckedType {
    /// Only the fields that have a constraint, or something to check below them.
    fields: Vec<CheckedField>,
    union: Option<Union>,
    rules: Vec<TypeRule>,
}

/// The fields of a type that exclude each other.
struct Union {
    members: Vec<&'static str>,
    is_optional: bool,
}

impl Union {
    fn of(of: &Type, applies: &dyn Fn(Scope) -> bool) -> Option<Self> {
        let mut union = None;
        for field in &of.fields {
            for (_, constraint) in field.constraints.iter().filter(|(scope, _)| applies(*scope)) {
                if let Constraint::Union { is_optional } = *constraint {
                    let members = Vec::new();
                    union
                        .get_or_insert(Union { members, is_optional })
                        .members
                        .push(field.name);
                }
            }
        }
        union
    }
}

struct CheckedField {
    field: &'static Field,
    constraints: Vec<&'static Constraint>,
    /// True if Kubernetes tells a zero of this field from no value.
    is_pointer: bool,
    /// True if its own fields are checked.
    is_entered: bool,
}

impl Pass {
    fn new(scope: Scope) -> Self {
        let schema = Schema::get();
        let applies = |of: Scope| of == scope || (of, scope) == (Scope::Always, Scope::Manifest);
        let pointers = pointers();
        let mut types = Vec::from_iter(schema.types().iter().map(|of| {
            CheckedType {
                fields: Vec::new(),
                union: Union::of(of, &applies),
                rules: Vec::from_iter(
                    table::type_rules()
                        .filter(|(name, of_rule, _)| *name == of.name && applies(*of_rule))
                        .map(|(.., rule)| *rule),
                ),
            }
        }));

        // A type may precede the types of its fields, so one round is not enough.
        let mut has_changed = true;
        while has_changed {
            has_changed = false;
            for (at, of) in schema.types().iter().enumerate() {
                let checked = |field: &'static Field| {
                    let is_own = |one: &Constraint| !matches!(one, Constraint::Union { .. } | Constraint::Immutable);
                    let own = field.constraints.iter().filter(|(of, one)| applies(*of) && is_own(one));
                    let mut constraints = Vec::from_iter(own.map(|(_, constraint)| constraint));
                    let is_pointer = pointers.get(&(of.name, field.name)) == Some(&true);
                    // An empty text gets the default here, but Kubernetes compares it with the values.
                    let has_values = |(of, one): &(_, _)| *of != Scope::Client && matches!(one, Constraint::OneOf(_));
                    if scope == Scope::Client && is_pointer && field.constraints.iter().any(has_values) {
                        constraints.push(&Constraint::NotEmpty);
                    }

                    let is_entered = struct_in(&field.value).is_some_and(|at| types[at].has_checks())
                        && !constraints.iter().any(|one| matches!(one, Constraint::Unchecked));
                    let is_refused = scope == Scope::Client && matches!(field.support, Support::Refused { .. });
                    // Kubernetes drops the status of a manifest.
                    let is_status = field.name == "status" && field.value != FieldType::String;
                    (!is_status && (is_entered || is_refused || !constraints.is_empty())).then_some(CheckedField {
                        field,
                        constraints,
                        is_pointer,
                        is_entered,
                    })
                };
                let fields = Vec::from_iter(of.fields.iter().filter_map(checked));
                has_changed |= fields.len() != types[at].fields.len();
                types[at].fields = fields;
            }
        }
        Pass { scope, types }
    }

    fn field(&self, checked: &CheckedField, parent: Path<'_>, value: &Value, causes: &mut Causes) {
        let field = checked.field;
        let path = parent.field(checked.field.name);
        // Go reads an absent struct as one with zeros, unless its field is a pointer.
        let is_zero_struct = !checked.is_pointer && matches!(field.value, FieldType::Struct(_));
        let is_absent = value.is_null() || (!checked.is_pointer && is_zero(value));
        let before = causes.0.len();
        for constraint in &checked.constraints {
            match constraint {
                _ if causes.0.len() > before && !value.is_object() && !value.is_array() => {}
                Constraint::Required if is_absent || value == "" => match field.values() {
                    [] => causes.add(path, "required"),
                    values => causes.add(path, format_args!("required: one of {}", values.join(", "))),
                },
                // A range is also about a 0 that the manifest spells out.
                Constraint::Range(..) if value.is_number() => check_value(constraint, path, value, causes),
                _ if is_absent => {}
                _ => check_field(constraint, path, value, causes),
            }
        }
        if self.scope == Scope::Client && checked.is_pointer && matches!(field.support, Support::Refused { .. }) {
            let is_empty = value.as_object().is_some_and(|fields| fields.is_empty());
            causes.add_if(is_empty, path, "is empty: leave it out");
        }
        if checked.is_entered && (!value.is_null() || is_zero_struct) {
            self.value(&field.value, path, value, causes);
        }
    }

    fn value(&self, of: &FieldType, path: Path<'_>, value: &Value, causes: &mut Causes) {
        match of {
            _ if causes.0.len() >= MAX_REPORTED => {}
            FieldType::List(item) => {
                for (at, one) in value.indexed() {
                    self.value(item, path.item(at), one, causes);
                }
            }
            FieldType::Struct(at) => {
                let CheckedType { fields, union, rules } = &self.types[*at];
                match union {
                    Some(union) if union.is_optional => causes.at_most_one(path, value, &union.members),
                    Some(union) => causes.exactly_one(path, value, &union.members),
                    None => {}
                }
                for checked in fields {
                    self.field(checked, path, &value[checked.field.name], causes);
                }
                let first = causes.0.len();
                rules.iter().for_each(|rule| rule(value, causes));
                for cause in &mut causes.0[first..] {
                    let dot = if cause.field.is_empty() { "" } else { "." };
                    cause.field = format!("{path}{dot}{}", cause.field);
                }
            }
            _ => {}
        }
    }
}

impl CheckedType {
    fn has_checks(&self) -> bool {
        !self.fields.is_empty() || self.union.is_some() || !self.rules.is_empty()
    }
}

/// Returns the index of the type of a struct, or of the structs in a list.
fn struct_in(value: &FieldType) -> Option<usize> {
    match value {
        FieldType::Struct(at) => Some(*at),
        FieldType::List(item) => struct_in(item),
        _ => None,
    }
}

fn is_zero(value: &Value) -> bool {
    *value == "" || *value == 0 || value.as_array().is_some_and(Vec::is_empty)
}

/// Checks a field that has a value. Most constraints of a list or map are about its items.
fn check_field(constraint: &Constraint, path: Path<'_>, value: &Value, causes: &mut Causes) {
    match (constraint, value) {
        (Constraint::Keys(format), _) => {
            let keys = value.entries().map(|(key, _)| key.as_str());
            causes.formats(path, format, keys);
        }
        (Constraint::Format(format), Value::Object(entries)) => {
            causes.formats(path, format, entries.values().map(FieldValue::text));
        }
        (Constraint::AtMost(most), Value::Array(items)) if items.len() > *most => {
            let count = items.len();
            causes.add(path, format_args!("Too many: {count}: must have at most {most} items"));
        }
        (Constraint::Unique(names), Value::Array(items)) => check_unique(names, path, items, causes),
        (_, Value::Array(items)) => {
            for (at, item) in items.iter().enumerate() {
                if causes.0.len() < MAX_REPORTED {
                    check_value(constraint, path.item(at), item, causes);
                }
            }
        }
        _ => check_value(constraint, path, value, causes),
    }
}

/// Checks a scalar. A null in a list stands for an empty text.
fn check_value(constraint: &Constraint, path: Path<'_>, value: &Value, causes: &mut Causes) {
    match (constraint, value.as_i64()) {
        (Constraint::Range(0, _), Some(n @ ..0)) => {
            causes.add(path, format_args!("{n} is negative: expected 0 or more"))
        }
        (Constraint::Range(min, _), Some(n)) if n < *min => causes.add(path, format_args!("{n} is less than {min}")),
        (Constraint::Range(_, max), Some(n)) if n > *max => causes.add(path, format_args!("{n} is more than {max}")),
        (Constraint::OneOf(values), None) if value.is_null() => causes.required_one_of(path, value, values),
        (Constraint::OneOf(values), None) => causes.one_of(path, value, values),
        (Constraint::EmptyOrOneOf(values), None) if value != "" => causes.one_of(path, value, values),
        (Constraint::NotEmpty, None) if value.text().is_empty() => causes.add(path, "is empty: leave it out"),
        (Constraint::Format(format), None) => causes.formats(path, format, [value.text()]),
        _ => {}
    }
}

/// Checks that the items of a list differ in one of the named fields, or as a whole if none is named.
fn check_unique(names: &[&str], path: Path<'_>, items: &[Value], causes: &mut Causes) {
    if items.len() < 2 {
        return;
    }
    let shown = |value: &Value| {
        if value.is_null() {
            "\"\"".to_owned()
        } else {
            value.to_string()
        }
    };
    let mut seen = HashSet::new();
    let repeated = items.iter().enumerate().filter_map(|(at, item)| {
        let key = match names {
            [] => shown(item),
            _ => Vec::from_iter(names.iter().map(|name| shown(&item[name]))).join(" with "),
        };
        seen.replace(key).map(|key| (at, key))
    });
    for (at, key) in repeated.take(MAX_REPORTED) {
        let item = path.item(at);
        let message = format!("{key:.128} is a duplicate");
        causes.add(names.first().map_or(item, |name| item.field(name)), message);
    }
}

/// Returns whether a field is a pointer in Go, by the names of type and field. The fields that only Sampan has are missing.
pub(crate) fn pointers() -> HashMap<(&'static str, &'static str), bool> {
    let schema = Schema::get();
    let table = Table::get();
    let of_kind = |kind: &KindInfo| Some((schema.of_kind(kind)?, table.find(kind.api_version, kind.kind)?));
    let mut pending: Vec<(_, &Message)> = kinds::all().iter().filter_map(of_kind).collect();
    let mut seen = HashSet::new();
    let mut pointers = HashMap::new();
    while let Some((of, message)) = pending.pop() {
        if !seen.insert(of.name) {
            continue;
        }
        for field in &of.fields {
            let Some(in_go) = table.field(message, field.name) else {
                continue;
            };
            pointers.insert((of.name, field.name), in_go.is_pointer);
            pending.extend(schema.fields_of(&field.value).zip(table.message(in_go.value)));
        }
    }
    pointers
}
