//! Structural schemas: the part of OpenAPI 3.0 by which Kubernetes prunes, defaults and validates custom objects.
//!
//! Source: <https://kubernetes.io/docs/tasks/extend-kubernetes/custom-resources/custom-resource-definitions/>
mod complete;
mod formats;
mod pattern;
pub mod report;
mod rules;
pub mod structural;
mod validate;

use pattern::Pattern;
use report::Report;
use rules::{Place, Rules};
use sampan_api::{ApiError, Object, json::FieldValue, json_schema::JsonSchema, views::ObjectMeta};
use sampan_kinds::schema::Path;
use sampan_patch::field_manager::{CustomSchema, ListType};
use serde_json::{Map, Value, json};

/// The fields that the root and each embedded resource have, whatever their schema says.
const RESOURCE_FIELDS: [&str; 3] = ["apiVersion", "kind", "metadata"];

const TYPES: [&str; 6] = ["array", "boolean", "integer", "number", "object", "string"];

/// The schema of a value, without its descriptions.
#[derive(Default)]
pub struct SchemaNode {
    /// One of [`TYPES`]; empty for any.
    of: &'static str,
    is_nullable: bool,
    is_int_or_string: bool,
    /// True if fields without a schema are kept.
    preserves: bool,
    /// True for the root, and for an embedded resource.
    is_resource: bool,
    /// True for a map or struct that has one owner as a whole.
    is_atomic: bool,
    list: ListType,
    /// Sorted by name.
    properties: Vec<(String, SchemaNode)>,
    /// The positions of the properties that have a default.
    defaulted: Box<[usize]>,
    /// The schema of a map's values.
    values: Option<Box<SchemaNode>>,
    pub items: Option<Box<SchemaNode>>,
    /// With the length of its JSON.
    default: Option<(Value, usize)>,
    constraints: Vec<Constraint>,
    rules: Option<Box<Rules>>,
    /// The estimated cost of the rules here and below; 0 if there are none.
    rules_cost: u64,
}

/// A validation of OpenAPI.
enum Constraint {
    Required(Vec<String>),
    Enum(Vec<Value>),
    Format(String),
    Pattern(Pattern),
    /// The flag is true if the bound is exclusive.
    Minimum(f64, bool),
    Maximum(f64, bool),
    MultipleOf(f64),
    /// A bound on the number of characters, items or properties, for values of the named type.
    MinSize(&'static str, u64),
    MaxSize(&'static str, u64),
    AllOf(Vec<SchemaNode>),
    AnyOf(Vec<SchemaNode>),
    OneOf(Vec<SchemaNode>),
    Not(Box<SchemaNode>),
}

impl SchemaNode {
    /// Compiles the schema of a version. Malformed keys are ignored: [`structural::check`] has refused them.
    pub fn root(schema: &Value) -> Self {
        SchemaNode::compile(JsonSchema::new(schema), Place::ROOT, Path::Root, &mut Report::default())
    }

    /// Compiles an alternative, which has no rules.
    fn of(schema: &Value) -> Self {
        let place = Place::ROOT.of_field();
        SchemaNode::compile(JsonSchema::new(schema), place, Path::Root, &mut Report::default())
    }

    /// Compiles a schema, and reports what is wrong with its rules.
    fn compile(schema: JsonSchema<'_>, place: Place, path: Path<'_>, report: &mut Report) -> Self {
        let rules = Rules::compile(schema, place, path, report).map(Box::new);

        let mut compile_child = |child: JsonSchema<'_>, place: Place, key: &str| {
            let is_given = child.is_schema() || child.json().is_boolean();
            is_given.then(|| Box::new(SchemaNode::compile(child, place, path.field(key), report)))
        };
        let values = compile_child(
            schema.additional_properties(),
            place.of_values(schema),
            "additionalProperties",
        );
        let items = compile_child(schema.items(), place.of_items(schema), "items");

        let path = path.field("properties");
        let properties = schema.properties().iter().map(|(name, property)| {
            let node = SchemaNode::compile(property, place.of_field(), Path::Key(&path, name), report);
            (name.to_owned(), node)
        });
        let mut properties: Vec<_> = properties.collect();
        properties.sort_by(|(one, _), (other, _)| one.cmp(other));

        let children = properties
            .iter()
            .map(|(_, node)| node)
            .chain(values.as_deref())
            .chain(items.as_deref());
        let own_cost = rules.as_ref().map_or(0, |rules| rules.cost);
        let rules_cost = children
            .map(|child| child.rules_cost)
            .fold(own_cost, u64::saturating_add);

        let default = Some(schema.default_value()).filter(|default| !default.is_null());
        SchemaNode {
            of: TYPES
                .into_iter()
                .find(|name| schema.type_() == *name)
                .unwrap_or_default(),
            is_nullable: schema.is_nullable() || schema.json().is_boolean(),
            is_int_or_string: schema.is_int_or_string(),
            preserves: schema.preserves_unknown_fields(),
            is_resource: place.is_root || schema.is_embedded_resource(),
            is_atomic: schema.map_type() == "atomic",
            list: match schema.list_type() {
                "set" => ListType::Set,
                "map" => ListType::Map(texts(schema.list_keys().json())),
                _ => ListType::Atomic,
            },
            defaulted: (0..properties.len())
                .filter(|at| properties[*at].1.default.is_some())
                .collect(),
            properties,
            values,
            items,
            rules,
            rules_cost,
            default: default.map(|default| (default.clone(), default.to_string().len())),
            constraints: constraints(schema),
        }
    }

    fn property(&self, name: &str) -> Option<&SchemaNode> {
        let at = self
            .properties
            .binary_search_by(|(known, _)| (**known).cmp(name))
            .ok()?;
        Some(&self.properties[at].1)
    }

    /// Returns the schema of a field, or of a map's entry.
    pub fn field(&self, name: &str) -> Option<&SchemaNode> {
        self.property(name).or(self.values.as_deref())
    }

    /// Returns the type of the value at a path such as `.spec.color`; `None` if the schema does not declare it.
    pub fn type_at(&self, path: &str) -> Option<&'static str> {
        let mut names = path.strip_prefix('.')?.split('.');
        names.try_fold(self, SchemaNode::field).map(|node| node.of)
    }

    /// Returns the fields that identify an item of this list, with their defaults; `None` if it is no map.
    pub fn key_of(&self, item: &Value) -> Option<Value> {
        let ListType::Map(keys) = &self.list else { return None };
        let with_value = |name: &String| {
            let default = || Some(&self.items.as_ref()?.property(name)?.default.as_ref()?.0);
            Some((name.clone(), item.get(name).or_else(default)?.clone()))
        };
        Some(Value::Object(keys.iter().filter_map(with_value).collect()))
    }
}

impl CustomSchema for SchemaNode {
    fn field(&self, name: &str) -> Option<&dyn CustomSchema> {
        Some(self.field(name)?)
    }

    fn items(&self) -> Option<&dyn CustomSchema> {
        Some(self.items.as_deref()?)
    }

    fn list_type(&self) -> &ListType {
        &self.list
    }

    fn key_of(&self, item: &Value) -> Option<Value> {
        self.key_of(item)
    }

    fn is_nullable(&self) -> bool {
        self.is_nullable
    }

    fn is_atomic(&self) -> bool {
        self.is_atomic
    }
}

fn texts(list: &Value) -> Vec<String> {
    list.strings().map(str::to_owned).collect()
}

fn constraints(schema: JsonSchema<'_>) -> Vec<Constraint> {
    let nodes = |list: &Value| -> Option<Vec<SchemaNode>> {
        let alternatives = list.as_array().filter(|list| !list.is_empty())?;
        Some(alternatives.iter().map(SchemaNode::of).collect())
    };
    let constraint = |(key, value): (&String, &Value)| {
        Some(match key.as_str() {
            "required" => Constraint::Required(texts(value)),
            "enum" => Constraint::Enum(value.as_array().filter(|values| !values.is_empty())?.clone()),
            "format" => Constraint::Format(value.as_str()?.to_owned()),
            "pattern" => Constraint::Pattern(Pattern::new(value.as_str()?)),
            "minimum" => Constraint::Minimum(value.as_f64()?, schema.excludes_minimum()),
            "maximum" => Constraint::Maximum(value.as_f64()?, schema.excludes_maximum()),
            "multipleOf" => Constraint::MultipleOf(value.as_f64()?),
            "minLength" => Constraint::MinSize("string", value.as_u64()?),
            "maxLength" => Constraint::MaxSize("string", value.as_u64()?),
            "minItems" => Constraint::MinSize("array", value.as_u64()?),
            "maxItems" => Constraint::MaxSize("array", value.as_u64()?),
            "minProperties" => Constraint::MinSize("object", value.as_u64()?),
            "maxProperties" => Constraint::MaxSize("object", value.as_u64()?),
            "additionalProperties" if *value == false => Constraint::MaxSize("object", 0),
            "allOf" => Constraint::AllOf(nodes(value)?),
            "anyOf" => Constraint::AnyOf(nodes(value)?),
            "oneOf" => Constraint::OneOf(nodes(value)?),
            "not" if value.is_object() => Constraint::Not(Box::new(SchemaNode::of(value))),
            _ => return None,
        })
    };

    let mut found: Vec<_> = schema.json().entries().filter_map(constraint).collect();
    found.shrink_to_fit();
    found
}

/// Returns the part of an object that a schema describes: all but the metadata, of which it has the name.
fn content(object: &Object) -> Result<Value, ApiError> {
    let mut fields = Map::new();
    for (name, raw) in object.fields.iter() {
        let value = serde_json::from_str(raw.get());
        let value = value.map_err(|error| ApiError::bad_request(format!("{name} is not valid JSON: {error}")))?;
        fields.insert(name.to_owned(), value);
    }
    let meta = &object.metadata;
    // The state appends five characters to a generateName.
    let mut metadata = match meta.name.as_str() {
        "" => json!({"name": format!("{}xxxxx", sampan_state::names::cut(&meta.generate_name))}),
        name => json!({ "name": name }),
    };
    if !meta.generate_name.is_empty() {
        metadata[ObjectMeta::GENERATE_NAME] = json!(meta.generate_name);
    }
    let own = [json!(object.api_version), json!(object.kind), metadata];
    fields.extend(RESOURCE_FIELDS.map(str::to_owned).into_iter().zip(own));
    Ok(Value::Object(fields))
}
