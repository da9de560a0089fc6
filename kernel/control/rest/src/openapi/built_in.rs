//! The definitions of built-in kinds: the content comes from Sampan's table of types, the names from the table of protobuf
//! messages, which is walked beside it.
use super::Version;
use crate::{autoscalers, events};
use sampan_api::{
    json_schema::{LIST_KEYS, LIST_TYPE, MAP_TYPE, PRESERVE},
    kinds, rpc,
};
use sampan_kinds::{
    go_types::table::{self, Message, Table},
    schema::{Constraint, Field, FieldType, ListMerge, Schema, Scope, Type},
};
use serde_json::{Map, Value, json};
use std::collections::HashSet;

const META: &str = "io.k8s.apimachinery.pkg.apis.meta.v1";

/// The fields that every custom object has. Tests of `kubectl explain` match on the first words of their descriptions.
const HEADER: [(&str, &str); 3] = [
    ("apiVersion", "APIVersion defines the group and version of the kind."),
    ("kind", "The kind of the object."),
    ("metadata", "Standard object's metadata: its name, labels and so on."),
];
pub const KIND_EXTENSION: &str = "x-kubernetes-group-version-kind";

/// Collects the definitions of a document, each of them once.
pub struct Definitions {
    pub version: Version,
    names: HashSet<String>,
    new: Vec<(String, Value)>,
}

/// Returns the value of `x-kubernetes-group-version-kind`.
pub fn group_version_kind(api_version: &str, kind: &str) -> Value {
    let (group, version) = api_version.rsplit_once('/').unwrap_or(("", api_version));
    json!({"group": group, "version": version, "kind": kind})
}

/// Returns the name of a kind that is not Kubernetes' own: `com.example.v1.Widget` for the group `example.com`.
pub fn reversed_name(kind: &rpc::Kind) -> String {
    let (group, version) = kind.group_version();
    group
        .rsplit('.')
        .chain([version, &kind.kind])
        .collect::<Vec<_>>()
        .join(".")
}

fn full_name(message: &Message) -> String {
    format!("{}.{}", message.prefix, message.name)
}

impl Definitions {
    pub fn new(version: Version) -> Self {
        Definitions {
            version,
            names: HashSet::new(),
            new: Vec::new(),
        }
    }

    /// Returns the definitions that were added since the last call.
    pub fn take(&mut self) -> Vec<(String, Value)> {
        std::mem::take(&mut self.new)
    }

    /// Adds a definition unless the name has one, and returns a reference to it.
    pub fn add(&mut self, name: &str, build: impl FnOnce(&mut Self) -> Value) -> Value {
        if self.names.insert(name.to_owned()) {
            let schema = build(self);
            self.new.push((name.to_owned(), schema));
        }
        self.reference(name)
    }

    pub fn reference(&self, name: &str) -> Value {
        match self.version {
            Version::V2 => json!({"$ref": format!("#/definitions/{name}")}),
            Version::V3 => json!({"$ref": format!("#/components/schemas/{name}")}),
        }
    }

    /// Adds a description. In version 3, a reference must stand alone.
    pub fn described(&self, mut schema: Value, description: &str) -> Value {
        if self.version == Version::V3 && schema.get("$ref").is_some() {
            schema = json!({"allOf": [schema]});
        }
        schema["description"] = json!(description);
        schema
    }

    /// Adds the definition of a kind and those below it, and returns its name.
    pub fn kind(&mut self, kind: &rpc::Kind) -> String {
        let message = Table::get().find(&kind.api_version, &kind.kind);
        let name = message.map_or_else(|| reversed_name(kind), full_name);
        let info = kinds::of_resource(&kind.resource);
        let mut stored = info.and_then(|info| Table::get().find(info.api_version, info.kind));
        let mut of = info.and_then(|info| Schema::get().of_kind(info));
        if autoscalers::is_translated(kind) {
            stored = message;
            of = Schema::get()
                .types()
                .iter()
                .find(|of| of.name == autoscalers::SCHEMA_TYPE);
        }
        self.add(&name, |this| {
            let mut schema = of.map_or_else(|| json!({"type": "object"}), |of| this.object(of, stored, &name));
            if events::is_translated(kind) {
                let api_version = schema["properties"]["apiVersion"].take();
                events::from_stored(&mut schema["properties"]);
                schema["properties"]["apiVersion"] = api_version;
                schema["required"] = json!(["metadata"]);
            }
            schema[KIND_EXTENSION] = json!([group_version_kind(&kind.api_version, &kind.kind)]);
            schema
        });
        name
    }

    /// Returns the properties `apiVersion`, `kind` and `metadata` that every object has.
    pub fn header(&mut self) -> Map<String, Value> {
        let pod = Schema::get().types().iter().find(|of| of.name == "Pod");
        let message = Table::get().find("v1", "Pod");
        let mut header = Map::new();
        for (name, description) in HEADER {
            if let Some(field) = pod.and_then(|pod| pod.field(name)) {
                let mut schema = self.field(field, message, META);
                schema["description"] = description.into();
                header.insert(name.to_owned(), schema);
            }
        }
        header
    }

    /// Adds the definition of a list of the kind `item`, and returns a reference to it.
    pub fn list(&mut self, kind: &rpc::Kind, item: &str) -> Value {
        let prefix = item.rsplit_once('.').map_or(item, |(prefix, _)| prefix);
        self.add(&format!("{prefix}.{}", kind.list_kind), |this| {
            let text = |description| json!({"type": "string", "description": description});
            let metadata = this.add(&format!("{META}.ListMeta"), |_| {
                json!({"type": "object", "description": "The metadata of a list.", "properties": {
                    "continue": text("The token that gets the next page."),
                    "remainingItemCount": {"type": "integer", "format": "int64", "description": "The items after this page."},
                    "resourceVersion": text("The revision of the list; a watch from it misses no change."),
                }})
            });
            let mut properties = this.header();
            properties.insert("metadata".to_owned(), metadata);
            properties.insert("items".to_owned(), json!({"type": "array", "items": this.reference(item)}));
            json!({
                "type": "object",
                "description": format!("A list of objects of the kind {}.", kind.kind),
                "required": ["items"],
                "properties": properties,
                KIND_EXTENSION: [group_version_kind(&kind.api_version, &kind.list_kind)],
            })
        })
    }

    /// `name` is that of the definition. Types that Kubernetes does not have get its prefix.
    fn object(&mut self, of: &Type, message: Option<&Message>, name: &str) -> Value {
        let prefix = name.rsplit_once('.').map_or(name, |(prefix, _)| prefix);
        let property = |field: &Field| (field.name.to_owned(), self.field(field, message, prefix));
        let properties: Map<_, _> = of.fields.iter().map(property).collect();
        let mut schema = json!({"type": "object", "description": of.description});
        // Go's clients drop an empty map when they write the document again.
        if !properties.is_empty() {
            schema["properties"] = Value::Object(properties);
        }
        let required: Vec<_> = of
            .fields
            .iter()
            .filter(|field| field.required)
            .map(|field| field.name)
            .collect();
        if !required.is_empty() {
            schema["required"] = json!(required);
        }
        if of.is_atomic() {
            schema[MAP_TYPE] = json!("atomic");
        }
        schema
    }

    fn field(&mut self, field: &Field, parent: Option<&Message>, prefix: &str) -> Value {
        let upstream = parent.and_then(|parent| Table::get().field(parent, field.name));
        let value = self.value(&field.value, upstream.map(|it| it.value), prefix);
        let paragraphs: Vec<String> = [field.description.to_owned()]
            .into_iter()
            .chain(field.notes())
            .collect();
        let mut schema = self.described(value, &paragraphs.join("\n\n"));
        if let Some(default) = &field.default {
            schema["default"] = default.clone();
        }

        if self.version == Version::V3 && matches!(field.value, FieldType::String) {
            // A client that checks the values itself must not refuse more than the server does.
            for (_, constraint) in field.constraints.iter().filter(|(scope, _)| *scope != Scope::Client) {
                match constraint {
                    Constraint::OneOf(values) => schema["enum"] = json!(values),
                    Constraint::EmptyOrOneOf(values) => schema["enum"] = values.iter().copied().chain([""]).collect(),
                    _ => {}
                }
            }
        }

        match (&field.value, field.merge) {
            (FieldType::List(_), ListMerge::Atomic) => schema[LIST_TYPE] = json!("atomic"),
            (FieldType::List(_), ListMerge::Set) => schema[LIST_TYPE] = json!("set"),
            (FieldType::List(item), ListMerge::Key(key)) => {
                let second = Schema::get().fields_of(item).and_then(Type::second_key);
                schema[LIST_TYPE] = json!("map");
                schema[LIST_KEYS] = [key].into_iter().chain(second).collect();
                schema["x-kubernetes-patch-merge-key"] = json!(key);
            }
            (FieldType::Map(_), _) if field.is_atomic_map() => schema[MAP_TYPE] = json!("atomic"),
            _ => {}
        }

        let merge = (field.merge != ListMerge::Atomic).then_some("merge");
        let retain = upstream.is_some_and(|it| it.retains_keys).then_some("retainKeys");
        let strategies: Vec<_> = merge.into_iter().chain(retain).collect();
        if !strategies.is_empty() {
            schema["x-kubernetes-patch-strategy"] = json!(strategies.join(","));
        }
        schema
    }

    fn value(&mut self, value: &FieldType, upstream: Option<table::Type>, prefix: &str) -> Value {
        match value {
            FieldType::Bool => json!({"type": "boolean"}),
            FieldType::Int32 => json!({"type": "integer", "format": "int32"}),
            FieldType::Int64 => json!({"type": "integer", "format": "int64"}),
            FieldType::String => json!({"type": "string"}),
            FieldType::Bytes => json!({"type": "string", "format": "byte"}),
            FieldType::Quantity => self.add("io.k8s.apimachinery.pkg.api.resource.Quantity", |this| {
                this.string_or(
                    "number",
                    json!({"description": "An amount with a unit, such as 500m or 2Gi."}),
                )
            }),
            FieldType::IntOrString => self.add("io.k8s.apimachinery.pkg.util.intstr.IntOrString", |this| {
                this.string_or(
                    "integer",
                    json!({"description": "A number or a text.", "format": "int-or-string"}),
                )
            }),
            FieldType::Time => {
                let name = if upstream == Some(table::Type::MicroTime) {
                    "MicroTime"
                } else {
                    "Time"
                };
                let schema = json!({"type": "string", "format": "date-time", "description": "A time in RFC 3339."});
                self.add(&format!("{META}.{name}"), |_| schema)
            }
            FieldType::List(item) => json!({"type": "array", "items": self.value(item, upstream, prefix)}),
            FieldType::Map(item) => {
                json!({"type": "object", "additionalProperties": self.value(item, upstream, prefix)})
            }
            FieldType::Struct(_) | FieldType::Any => {
                let Some(of) = Schema::get().fields_of(value) else {
                    return json!({PRESERVE: true});
                };
                let message = upstream.and_then(|it| Table::get().message(it));
                let message = message.or_else(|| Table::get().find("meta.k8s.io/v1", of.name));
                let name = message.map_or_else(|| format!("{prefix}.{}", of.name), full_name);

                // A kind within another one, such as a StatefulSet's claims, must get its group, version and kind.
                let is_it = |it: &&sampan_api::KindInfo| {
                    message.is_some_and(|m| (m.api_version, m.name) == (it.api_version, it.kind))
                };
                if let Some(info) = kinds::all().iter().find(is_it) {
                    self.kind(&info.into());
                }
                self.add(&name, |this| this.object(of, message, &name))
            }
        }
    }

    /// Version 2 has no alternatives. Its clients accept numbers where it says string.
    fn string_or(&self, other: &str, mut schema: Value) -> Value {
        match self.version {
            Version::V2 => schema["type"] = json!("string"),
            Version::V3 => schema["oneOf"] = json!([{"type": "string"}, {"type": other}]),
        }
        schema
    }
}
