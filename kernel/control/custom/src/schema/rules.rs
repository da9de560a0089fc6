//! Validation rules in CEL: `x-kubernetes-validations`.
use super::{
    SchemaNode,
    report::{Report, shown},
};
use sampan_api::{
    json::FieldValue,
    json_schema::{JsonSchema, RULES, ValidationRule},
};
use sampan_expressions::{Bindings, Budget, Environment, EvalError, Expression, Type};
use sampan_kinds::schema::Path;
use serde_json::{Value, json};

/// Kubernetes' limits of the estimated cost: of one rule on all values of its field, and of all rules of a schema.
const MAX_RULE_COST: u64 = 10_000_000;
pub const MAX_SCHEMA_COST: u64 = 100_000_000;

/// Limit of the result of a `messageExpression`.
const MAX_MESSAGE_BYTES: usize = 5 << 10;

const REASONS: [&str; 4] = [
    "FieldValueDuplicate",
    "FieldValueForbidden",
    "FieldValueInvalid",
    "FieldValueRequired",
];

const FIELDS: [&str; 6] = [
    "fieldPath",
    "message",
    "messageExpression",
    "optionalOldSelf",
    "reason",
    "rule",
];

/// The rules of one schema.
pub struct Rules {
    of: Type,
    rules: Vec<Rule>,
    /// Their estimated cost on all values of the schema; at least 1.
    pub cost: u64,
}

struct Rule {
    condition: Expression,
    /// The message, or the rule itself.
    message: String,
    has_message: bool,
    message_expression: Option<Expression>,
    reason: &'static str,
    /// The path of the reported field below the rule's own, such as `.limits[cpu]`.
    field_path: String,
    has_optional_old: bool,
}

/// The place of a schema within its definition.
#[derive(Clone, Copy)]
pub struct Place {
    pub is_root: bool,
    /// The largest number of its values in an object; `None` if only the size of a request limits it.
    values: Option<u64>,
    /// False within a list whose items cannot be found again after an update.
    pub has_old: bool,
}

impl Place {
    pub const ROOT: Place = Place {
        is_root: true,
        values: Some(1),
        has_old: true,
    };

    /// Returns the place of a field or an alternative of this schema.
    pub fn of_field(self) -> Self {
        Place { is_root: false, ..self }
    }

    /// Returns the place of the values of the map that is here.
    pub fn of_values(self, map: JsonSchema<'_>) -> Self {
        self.repeated(map.max_properties().as_u64())
    }

    /// Returns the place of the items of the list that is here.
    pub fn of_items(self, list: JsonSchema<'_>) -> Self {
        Place {
            has_old: self.has_old && list.list_type() == "map",
            ..self.repeated(list.max_items().as_u64())
        }
    }

    fn repeated(self, limit: Option<u64>) -> Self {
        Place {
            is_root: false,
            values: self
                .values
                .zip(limit)
                .map(|(values, limit)| values.saturating_mul(limit)),
            has_old: self.has_old,
        }
    }
}

impl Rules {
    /// Compiles the rules of a schema, and reports what is wrong with them. `None` if there are none.
    pub fn compile(schema: JsonSchema<'_>, place: Place, path: Path<'_>, report: &mut Report) -> Option<Self> {
        let sources = schema.rules();
        if sources.is_empty() {
            return None;
        }

        let of = if place.is_root {
            Type::of_resource(schema.json())
        } else {
            Type::from_schema(schema)
        };
        let values = place.values.unwrap_or_else(|| Type::most_values(schema));
        let path = path.field(RULES);

        let mut rules = Vec::new();
        let mut total = 0_u64;
        for (at, source) in sources.iter().enumerate() {
            let path = path.item(at);
            check_fields(source.json(), path, report);
            let Some(rule) = Rule::compile(source, schema, &of, path, report) else {
                continue;
            };

            if rule.is_transition() && !place.has_old {
                let detail = "oldSelf cannot be used on the uncorrelatable portion of the schema: make the list above it a map, with \
                              x-kubernetes-list-type";
                report.invalid(path.field("rule"), &json!(source.rule()), detail);
            }
            if rule.has_optional_old && !rule.is_transition() {
                report.invalid(
                    path.field("optionalOldSelf"),
                    &json!(true),
                    "may not be set if oldSelf is not used in rule",
                );
            }

            for (name, expression) in [
                ("rule", Some(&rule.condition)),
                ("messageExpression", rule.message_expression.as_ref()),
            ] {
                let cost = expression.map_or(0, Expression::estimated_cost).saturating_mul(values);
                total = total.saturating_add(cost);
                if cost > MAX_RULE_COST {
                    report.forbidden(
                        path.field(name),
                        too_costly(&format!("estimated {name} cost"), cost, MAX_RULE_COST),
                    );
                }
            }
            rules.push(rule);
        }

        Some(Rules {
            of,
            rules,
            cost: total.max(1),
        })
    }
}

pub fn too_costly(what: &str, cost: u64, limit: u64) -> String {
    let factor = match cost as f64 / limit as f64 {
        factor if factor > 100.0 => "more than 100x".to_owned(),
        factor => format!("{factor:.1}x"),
    };
    format!(
        "{what} exceeds budget by factor of {factor} (try simplifying the rule, or adding maxItems, maxProperties, and maxLength \
         where arrays, maps, and strings are declared)"
    )
}

fn check_fields(source: &Value, path: Path<'_>, report: &mut Report) {
    for (name, value) in source.entries().filter(|(_, value)| !value.is_null()) {
        let path = path.field(name);
        match (name.as_str(), value) {
            (name, _) if !FIELDS.contains(&name) => report.unsupported(path, &json!(name), &FIELDS),
            ("reason", _) => report.one_of(path, value, &REASONS),
            ("optionalOldSelf", Value::Bool(_)) => {}
            ("optionalOldSelf", _) => report.invalid(path, value, "must be of type boolean"),
            ("message", Value::String(text)) if text.trim().contains('\n') => {
                report.invalid(path, value, "must not contain line breaks");
            }
            (_, Value::String(_)) => {}
            _ => report.invalid(path, value, "must be of type string"),
        }
    }
}

/// Converts a `fieldPath` such as `.limits['cpu']` to the form in errors. `None` if the schema lacks that field.
fn resolve(mut rest: &str, mut schema: JsonSchema<'_>) -> Option<String> {
    let mut path = String::new();
    while !rest.is_empty() {
        let (name, after) = match rest.strip_prefix('.') {
            Some(after) => after.split_at(after.find(['.', '[']).unwrap_or(after.len())),
            None => rest.strip_prefix("['")?.split_once("']")?,
        };
        let property = schema.property(name);
        let values = schema.additional_properties();
        path += &if property.is_schema() {
            format!(".{name}")
        } else {
            format!("[{name}]")
        };
        schema = [property, values].into_iter().find(|schema| schema.is_schema())?;
        rest = after;
    }
    Some(path)
}

/// Returns a text without the white space around it, unless nothing is left.
fn trimmed(text: &str) -> Option<&str> {
    Some(text.trim()).filter(|text| !text.is_empty())
}

impl Rule {
    fn compile(
        source: ValidationRule<'_>,
        schema: JsonSchema<'_>,
        of: &Type,
        path: Path<'_>,
        report: &mut Report,
    ) -> Option<Self> {
        let Some(rule) = trimmed(source.rule()) else {
            report.required(path.field("rule"), "rule is not specified");
            return None;
        };

        let has_optional_old = source.optional_old_self();
        let old = if has_optional_old {
            of.clone().optional()
        } else {
            of.clone()
        };
        let environment = Environment::default()
            .variable("self", of.clone())
            .variable("oldSelf", old);

        let field_path = resolve(source.field_path().trim(), schema);
        if field_path.is_none() {
            report.invalid(
                path.field("fieldPath"),
                &json!(source.field_path()),
                "must be a valid path",
            );
        }

        let message_expression = trimmed(source.message_expression()).and_then(|expression| {
            let refuse = |error| {
                report.invalid(
                    path.field("messageExpression"),
                    &json!(expression),
                    format_args!("messageExpression {error}"),
                )
            };
            environment.compile_string(expression).map_err(refuse).ok()
        });

        let message = trimmed(source.message());
        let refuse = |error| report.invalid(path.field("rule"), &json!(rule), error);
        Some(Rule {
            condition: environment.compile_bool(rule).map_err(refuse).ok()?,
            message: message.unwrap_or(rule).to_owned(),
            has_message: message.is_some(),
            message_expression,
            reason: REASONS
                .into_iter()
                .find(|reason| source.reason() == *reason)
                .unwrap_or_default(),
            field_path: field_path?,
            has_optional_old,
        })
    }

    fn is_transition(&self) -> bool {
        self.condition.uses("oldSelf")
    }

    /// Returns the message about a value that breaks the rule; `None` if it keeps it.
    fn violation(&self, bindings: &Bindings<'_>, budget: &mut Budget) -> Result<Option<String>, EvalError> {
        if self.condition.is_true(bindings, budget)? {
            return Ok(None);
        }
        match self
            .message_expression
            .as_ref()
            .map(|message| message.evaluate(bindings, budget))
        {
            Some(Err(error)) if error.is_cost() => Err(error),
            Some(Ok(Value::String(text)))
                if !text.trim().is_empty() && !text.contains('\n') && text.len() <= MAX_MESSAGE_BYTES =>
            {
                Ok(Some(text.trim().to_owned()))
            }
            _ if self.has_message => Ok(Some(self.message.clone())),
            _ => Ok(Some(format!("failed rule: {}", self.message))),
        }
    }

    /// Returns Kubernetes' message about a rule that has no result.
    fn failure(&self, error: &EvalError) -> String {
        let rule = &self.message;
        match error {
            EvalError::OutOfBudget => error.to_string(),
            EvalError::CostLimit => format!(
                "'{error}': no further validation rules will be run due to call cost exceeds limit for rule: {rule}"
            ),
            _ => format!("{error} evaluating rule: {rule}"),
        }
    }

    fn report(&self, message: &str, value: &Value, path: Path<'_>, report: &mut Report) {
        let field = format!("{path}{}", self.field_path);
        let field = field.trim_start_matches('.');
        let value = if value.is_object() || value.is_array() {
            String::new()
        } else {
            format!(": {}", shown(value))
        };
        match self.reason {
            "FieldValueDuplicate" => report.add(field, format_args!("Duplicate value{value}")),
            "FieldValueForbidden" => report.forbidden(field, message),
            "FieldValueRequired" => report.required(field, message),
            _ => report.add(field, format_args!("Invalid value{value}: {message}")),
        }
    }
}

/// Evaluates the rules on one object.
pub struct Evaluation<'a> {
    pub report: &'a mut Report,
    pub budget: &'a mut Budget,
}

impl Evaluation<'_> {
    /// Evaluates the rules of a schema and of all below it. Within an unchanged value, only rules with `oldSelf` count.
    /// Returns `None` once the budget is used up.
    pub fn run(
        &mut self,
        node: &SchemaNode,
        value: &Value,
        old: Option<&Value>,
        is_unchanged: bool,
        path: Path<'_>,
    ) -> Option<()> {
        if node.rules_cost == 0 || value.is_null() || self.report.is_full() {
            return Some(());
        }

        let old = old.filter(|old| !old.is_null());
        let is_unchanged = is_unchanged || old == Some(value);

        if let Some(Rules { of, rules, .. }) = node.rules.as_deref() {
            for rule in rules.iter().filter(|rule| rule.is_transition() || !is_unchanged) {
                let bindings = Bindings::default().typed("self", value, of);
                let bindings = match old {
                    _ if rule.has_optional_old => bindings.optional("oldSelf", old, of),
                    Some(old) => bindings.typed("oldSelf", old, of),
                    None if rule.is_transition() => continue,
                    None => bindings,
                };
                match rule.violation(&bindings, self.budget) {
                    Ok(None) => {}
                    Ok(Some(message)) => rule.report(&message, value, path, self.report),
                    Err(error) => {
                        self.report.invalid(path, &json!(node.of), rule.failure(&error));
                        if error.is_cost() {
                            return None;
                        }
                    }
                }
            }
        }

        for (name, value) in value.entries() {
            let path = if node.values.is_some() {
                Path::Key(&path, name)
            } else {
                path.field(name)
            };
            if let Some(field) = node.field(name) {
                self.run(field, value, old.and_then(|old| old.get(name)), is_unchanged, path)?;
            }
        }

        if let (Value::Array(items), Some(schema)) = (value, &node.items) {
            let earlier = node.items_by_key(old);
            for (at, item) in items.iter().enumerate() {
                let old = node.key_of(item).and_then(|key| earlier.get(&key).copied());
                self.run(schema, item, old, is_unchanged, path.item(at))?;
            }
        }
        Some(())
    }
}
