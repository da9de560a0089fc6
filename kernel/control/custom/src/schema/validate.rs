//! Validates values by a schema. An update is ratcheted: a value that it leaves unchanged passes, so an object stays writable
//! after its schema has become stricter.
use super::{Constraint, ListType, SchemaNode, content, formats, report::Report, rules::Evaluation};
use sampan_api::{ApiError, Cause, Meta, Object};
use sampan_expressions::{Budget, has_format};
use sampan_kinds::{schema::Path, validate};
use serde::Deserialize;
use serde_json::{Map, Value, json};
use std::collections::{HashMap, HashSet};

impl SchemaNode {
    /// Validates a pruned and defaulted object.
    ///
    /// # Errors
    /// `BadRequest` if a field cannot be parsed.
    pub fn validate(&self, object: &Object, stored: Option<&Object>) -> Result<Report, ApiError> {
        let value = content(object)?;
        let old = stored.map(content).transpose()?;
        let mut report = Report::default();
        self.check(&value, old.as_ref(), Path::Root, &mut report);
        // Rules rely on the types, and their cost on the sizes.
        let is_unfit = |cause: &Cause| {
            let words = ["Required", "Too long", "Too many", "Unsupported"];
            words.iter().any(|word| cause.message.starts_with(word)) || cause.message.contains(" must be of type ")
        };
        if self.rules_cost > 0 && report.causes.iter().any(is_unfit) {
            let detail = "some validation rules were not checked because the object was invalid; correct the existing errors to \
                          complete validation";
            report.invalid(Path::Root, &Value::Null, detail);
        } else {
            let mut evaluation = Evaluation {
                report: &mut report,
                budget: &mut Budget::default(),
            };
            let mut run = || evaluation.run(self, &value, old.as_ref(), false, Path::Root);
            if self.rules_cost > 0 {
                sampan_plugin_host::computing(run);
            } else {
                run();
            }
        }
        Ok(report)
    }

    pub(super) fn check(&self, value: &Value, old: Option<&Value>, path: Path<'_>, report: &mut Report) {
        if old == Some(value) || report.is_full() || !report.spend(1) {
            return;
        }
        if value.is_null() && self.is_nullable {
            let enums = self.constraints.iter().filter(|one| matches!(one, Constraint::Enum(_)));
            return enums.for_each(|values| values.check(value, path, report));
        }

        let found = type_of(value);
        let wanted = self.wanted_type();
        let fits = |wanted: &str| wanted == found || (wanted, found) == ("number", "integer");
        if !wanted.is_empty() && !wanted.split(',').any(fits) {
            let detail = format_args!("{path} in body must be of type {wanted}: \"{found}\"");
            return report.invalid(path, &json!(found), detail);
        }

        for constraint in &self.constraints {
            constraint.check(value, path, report);
        }

        match value {
            Value::Object(fields) => {
                if self.is_resource && !matches!(path, Path::Root) {
                    check_embedded(fields, path, report);
                }
                for (name, value) in fields {
                    if let Some(field) = self.field(name) {
                        field.check(value, old.and_then(|old| old.get(name)), path.field(name), report);
                    }
                }
            }
            Value::Array(items) => self.check_items(items, old, path, report),
            _ => {}
        }
    }

    fn wanted_type(&self) -> &'static str {
        if self.is_int_or_string {
            "integer,string"
        } else {
            self.of
        }
    }

    fn check_items(&self, items: &[Value], old: Option<&Value>, path: Path<'_>, report: &mut Report) {
        let Some(schema) = &self.items else { return };
        if let ListType::Map(keys) = &self.list {
            let count = items.len() + old.and_then(Value::as_array).map_or(0, Vec::len);
            if !report.spend(count.saturating_mul(keys.len())) {
                return;
            }
        }
        let earlier = self.items_by_key(old);
        let mut seen = HashSet::new();
        for (at, item) in items.iter().enumerate() {
            let key = self.key_of(item);
            let old = key.as_ref().and_then(|key| earlier.get(key)).copied();
            schema.check(item, old, path.item(at), report);
            let identity = key.or_else(|| matches!(self.list, ListType::Set).then(|| item.clone()));
            if let Some(twice) = identity.and_then(|identity| seen.replace(identity)) {
                report.duplicate(path.item(at), &twice);
            }
        }
    }

    /// Returns the items of a list by their keys. Only the items of a map can be found again after an update.
    pub(super) fn items_by_key<'a>(&self, list: Option<&'a Value>) -> HashMap<Value, &'a Value> {
        let items = list.and_then(Value::as_array).into_iter().flatten();
        items.map_while(|item| Some((self.key_of(item)?, item))).collect()
    }
}

pub(super) fn type_of(value: &Value) -> &'static str {
    // Larger floats no longer tell whole numbers apart.
    const MAX_EXACT: f64 = (1_u64 << 53) as f64;
    let is_whole = |number: f64| number.fract() == 0.0 && number.abs() < MAX_EXACT;
    match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(number) if number.is_i64() || number.as_f64().is_some_and(is_whole) => "integer",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    }
}

fn check_embedded(fields: &Map<String, Value>, path: Path<'_>, report: &mut Report) {
    let is_version: fn(&str) -> bool = |text| !text.is_empty() && text.matches('/').count() <= 1;
    let is_kind: fn(&str) -> bool = |text| has_format("dns1035Label", &text.to_ascii_lowercase()) == Some(true);
    for (name, is_valid, rule) in [
        ("apiVersion", is_version, "must be VERSION or GROUP/VERSION"),
        (
            "kind",
            is_kind,
            "may have mixed case, but should otherwise be a DNS-1035 label",
        ),
    ] {
        match fields.get(name) {
            None => report.required(path.field(name), ""),
            Some(Value::String(text)) if is_valid(text) => {}
            Some(other) => report.invalid(path.field(name), other, rule),
        }
    }

    let Some(given) = fields.get("metadata").filter(|metadata| !metadata.is_null()) else {
        return;
    };
    match Meta::deserialize(given) {
        Err(error) => report.invalid(path.field("metadata"), given, error),
        Ok(mut metadata) => {
            // The garbage collector does not read the owners of an embedded object.
            metadata.owner_references.clear();
            let error = validate::whole_metadata(&Object {
                metadata,
                ..Object::default()
            })
            .err();
            // A template may lack a name, and the rules for names depend on the kind.
            let causes = error.into_iter().flat_map(|error| error.causes);
            for cause in causes.filter(|cause| !["metadata.name", "metadata.generateName"].contains(&&*cause.field)) {
                report.add(path.field(&cause.field), cause.message);
            }
        }
    }
}

impl Constraint {
    /// Returns the steps that the check of a value takes at most, without those of alternatives.
    fn steps(&self, value: &Value) -> usize {
        let bytes = value.as_str().map_or(0, str::len);
        1 + match self {
            Constraint::Pattern(pattern) => (bytes + 1).saturating_mul(pattern.states) / 8,
            Constraint::Required(names) => names.len(),
            Constraint::Enum(values) if value.is_object() || value.is_array() => {
                values.iter().map(|one| one.to_string().len()).sum()
            }
            Constraint::Enum(values) => values.len(),
            Constraint::Format(_) => bytes / 4,
            _ => bytes / 64,
        }
    }

    fn check(&self, value: &Value, path: Path<'_>, report: &mut Report) {
        if report.is_full() || !report.spend(self.steps(value)) {
            return;
        }

        let mut should = |what: String| report.invalid(path, value, format_args!("{path} in body {what}"));
        let or_equal = |is_exclusive: &bool| if *is_exclusive { "" } else { "or equal to " };
        match (self, value.as_f64(), value.as_str()) {
            (Constraint::Format(format), _, _) if !formats::accepts(format, value) => {
                should(format!("must be of type {format}: {}", super::report::shown(value)));
            }
            (Constraint::Pattern(pattern), _, Some(text)) if !pattern.matches(text) => {
                should(format!("should match '{}'", pattern.source));
            }
            (Constraint::Minimum(min, is_exclusive), Some(number), _)
                if number < *min || (*is_exclusive && number == *min) =>
            {
                should(format!("should be greater than {}{min}", or_equal(is_exclusive)));
            }
            (Constraint::Maximum(max, is_exclusive), Some(number), _)
                if number > *max || (*is_exclusive && number == *max) =>
            {
                should(format!("should be less than {}{max}", or_equal(is_exclusive)));
            }
            (Constraint::MultipleOf(factor), Some(_), _) if !is_multiple(value, *factor) => {
                should(format!("should be a multiple of {factor}"));
            }
            (Constraint::Required(names), _, _) if value.is_object() => {
                let missing = names.iter().filter(|name| value.get(name).is_none());
                missing.for_each(|name| report.required(path.field(name), ""));
            }
            (Constraint::Enum(values), number, _) => {
                if !values
                    .iter()
                    .any(|one| one == value || (number.is_some() && one.as_f64() == number))
                {
                    let text = |one: &Value| one.as_str().map_or_else(|| one.to_string(), str::to_owned);
                    report.unsupported(path, value, &values.iter().map(text).collect::<Vec<_>>());
                }
            }
            _ => {
                self.check_size(value, path, report);
                self.check_alternatives(value, path, report);
            }
        }
    }

    fn check_size(&self, value: &Value, path: Path<'_>, report: &mut Report) {
        let (Constraint::MinSize(of, bound) | Constraint::MaxSize(of, bound)) = *self else {
            return;
        };
        let (size, unit) = match (of, value) {
            ("string", Value::String(text)) => (text.chars().count() as u64, ""),
            ("array", Value::Array(items)) => (items.len() as u64, "items"),
            ("object", Value::Object(fields)) => (fields.len() as u64, "properties"),
            _ => return,
        };

        let plural = if bound == 1 { "" } else { "s" };
        match (self, of) {
            (Constraint::MinSize(..), "string") if size < bound => {
                report.invalid(
                    path,
                    value,
                    format_args!("{path} in body should be at least {bound} chars long"),
                );
            }
            (Constraint::MinSize(..), _) if size < bound => {
                report.invalid(
                    path,
                    &json!(size),
                    format_args!("{path} in body should have at least {bound} {unit}"),
                );
            }
            (Constraint::MaxSize(..), "string") if size > bound => {
                report.add(
                    path,
                    format_args!("Too long: may not be more than {bound} byte{plural}"),
                );
            }
            (Constraint::MaxSize(..), _) if size > bound => {
                report.add(
                    path,
                    format_args!("Too many: {size}: must have at most {bound} item{plural}"),
                );
            }
            _ => {}
        }
    }

    fn check_alternatives(&self, value: &Value, path: Path<'_>, report: &mut Report) {
        let nodes = match self {
            Constraint::AllOf(nodes) | Constraint::AnyOf(nodes) | Constraint::OneOf(nodes) => nodes.as_slice(),
            Constraint::Not(node) => std::slice::from_ref(&**node),
            _ => return,
        };

        let causes_of = |node: &SchemaNode| report.aside(|own| node.check(value, None, path, own));
        let mut failures: Vec<_> = nodes
            .iter()
            .map(causes_of)
            .filter(|causes| !causes.is_empty())
            .collect();

        let rule = match (self, nodes.len() - failures.len()) {
            (Constraint::AllOf(_), _) if !failures.is_empty() => "validate all the schemas (allOf)".to_owned(),
            (Constraint::AnyOf(_), 0) => "validate at least one schema (anyOf)".to_owned(),
            (Constraint::OneOf(_), 0) => "validate one and only one schema (oneOf). Found none valid".to_owned(),
            (Constraint::OneOf(_), valid @ 2..) => {
                failures.clear();
                format!("validate one and only one schema (oneOf). Found {valid} valid alternatives")
            }
            (Constraint::Not(_), 1) => "not validate the schema (not)".to_owned(),
            _ => return,
        };
        report.invalid(path, &json!(""), format_args!("\"{path}\" must {rule}"));

        if !matches!(self, Constraint::AllOf(_)) {
            // The alternative that comes closest.
            failures.sort_by_key(Vec::len);
            failures.truncate(1);
        }
        for cause in failures.into_iter().flatten() {
            report.add(cause.field, cause.message);
        }
    }
}

fn is_multiple(value: &Value, factor: f64) -> bool {
    if let (Some(number), true) = (value.as_i64(), factor >= 1.0 && factor.fract() == 0.0) {
        return number % (factor as i64) == 0;
    }
    // 0.3 / 0.1 is not exactly 3 in binary.
    let quotient = value.as_f64().unwrap_or_default() / factor;
    (quotient - quotient.round()).abs() <= 1e-9 * quotient.abs()
}
