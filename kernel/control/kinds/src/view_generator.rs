//! Generates the views in `plugins/model/object-views` from the table of types. They are committed, because plugins import
//! nothing from the kernel. The test fails if they are stale, and `UPDATE_GOLDEN=1` makes it write them.
use crate::{
    constraints::pointers,
    type_table::{Constraint, Field, FieldType, Schema, Type, files::FILES},
};
use serde_json::Value;
use std::{
    collections::{BTreeMap, BTreeSet, HashMap, HashSet},
    fs,
    path::Path,
};

const FOLDER: &str = "../../../plugins/model/object-views/src/generated";

const NOTICE: &str = "Generated from the schema by `UPDATE_GOLDEN=1 cargo test -p sampan-kinds views`: do not edit.";

/// The kinds whose statuses are written as JSON, and so get builders.
const WITH_BUILDERS: &str = "APIService CertificateSigningRequest Cluster CronJob CustomResourceDefinition DaemonSet \
    Deployment HorizontalPodAutoscaler Ingress Job Member Namespace Node PersistentVolume PersistentVolumeClaim Plugin Pod \
    PodDisruptionBudget PodGroup ReplicaSet ReplicationController ResourceQuota Service ServiceCIDR StatefulSet \
    VolumeAttachment VolumeSnapshot";

struct Generator {
    schema: &'static Schema,
    pointers: HashMap<(&'static str, &'static str), bool>,
    /// The names of the types that have a builder.
    built: HashSet<&'static str>,
}

impl Generator {
    fn new(schema: &'static Schema) -> Self {
        let kinds = WITH_BUILDERS.split_whitespace();
        let mut pending = Vec::from_iter(kinds.map(|kind| named(schema, kind).field("status").unwrap()));

        let mut built = HashSet::new();
        while let Some(field) = pending.pop() {
            if let Some(of) = schema.fields_of(&field.value)
                && built.insert(of.name)
            {
                pending.extend(&of.fields);
            }
        }

        Generator {
            schema,
            pointers: pointers(),
            built,
        }
    }

    /// Returns the text of each file by its name. A file of the table becomes a module with the name of its first type.
    fn files(&self) -> BTreeMap<String, String> {
        let mut files = BTreeMap::new();
        let mut index = format!("//! {NOTICE}\n");
        for file in FILES {
            let headers = file.lines().filter(|line| !line.is_empty() && !line.starts_with(' '));
            let types = Vec::from_iter(headers.map(|line| named(self.schema, line.split(':').next().unwrap())));
            let module = snake_case(types[0].name);

            let mut text = format!("//! {NOTICE}\nuse crate::{{macros::*, *}};\n");
            for of in types {
                text += &self.view(of);
                if self.built.contains(of.name) {
                    text += &self.builder(of);
                }
            }

            index += &format!("\n#[rustfmt::skip]\nmod {module};\npub use {module}::*;\n");
            files.insert(format!("{module}.rs"), text);
        }
        files.insert("mod.rs".to_owned(), index);
        files
    }

    fn view(&self, of: &Type) -> String {
        let mut text = format!("\nview! {{\n    /// {}\n    {} {{\n", doc(of.description), of.name);
        for field in &of.fields {
            let constant = snake_case(field.name).to_uppercase();
            let default = default(field);
            let read = self.read_type(&field.value);
            let read = if default.is_none() && self.is_optional(of, field) {
                format!("Option<{read}>")
            } else {
                read
            };
            let default = default.map_or_else(String::new, |default| format!(" or {default}"));

            text += &format!("        /// {}\n", doc(field.description));
            text += &format!(
                "        {constant} {}: {read} = {:?}{default};\n",
                method(field),
                field.name
            );
        }
        text += "    }\n";

        for field in &of.fields {
            for value in listed_values(field) {
                let constant = snake_case(&format!("{}_{value}", field.name)).to_uppercase();
                text += &format!("    {constant} = {value:?};\n");
            }
        }
        text + "}\n"
    }

    fn builder(&self, of: &Type) -> String {
        let mut text = format!("\nbuilder! {{\n    {0}Builder of {0} {{\n", of.name);
        for field in &of.fields {
            let input = self.input_type(&field.value);
            text += &format!("        {}: {input} = {:?};\n", method(field), field.name);
        }
        text + "    }\n}\n"
    }

    /// Returns whether an absent scalar differs from its zero.
    fn is_optional(&self, of: &Type, field: &Field) -> bool {
        let is_pointer = self.pointers.get(&(of.name, field.name)).copied();
        match field.value {
            FieldType::Time => true,
            FieldType::String | FieldType::Bytes => is_pointer.unwrap_or(false),
            FieldType::Bool | FieldType::Int32 | FieldType::Int64 => is_pointer.unwrap_or(!field.required),
            FieldType::IntOrString => !field.required,
            _ => false,
        }
    }

    fn read_type(&self, value: &FieldType) -> String {
        match value {
            FieldType::Bool => "bool".to_owned(),
            FieldType::Int32 | FieldType::Int64 => "i64".to_owned(),
            FieldType::String | FieldType::Bytes | FieldType::Time => "&'a str".to_owned(),
            FieldType::IntOrString => "IntOrString<'a>".to_owned(),
            FieldType::Quantity | FieldType::Any => "&'a Value".to_owned(),
            FieldType::Struct(_) => format!("{}<'a>", self.schema.name_of(value)),
            FieldType::List(item) => format!("List<'a, {}>", self.read_type(item)),
            FieldType::Map(item) => format!("Map<'a, {}>", self.read_type(item)),
        }
    }

    fn input_type(&self, value: &FieldType) -> String {
        match value {
            FieldType::Bool => "bool".to_owned(),
            FieldType::Int32 | FieldType::Int64 => "i64".to_owned(),
            FieldType::String | FieldType::Bytes | FieldType::Time | FieldType::Quantity => "String".to_owned(),
            FieldType::IntOrString | FieldType::Any | FieldType::Map(_) => "Value".to_owned(),
            FieldType::Struct(_) => format!("{}Builder", self.schema.name_of(value)),
            FieldType::List(item) => format!("[{}]", self.input_type(item)),
        }
    }
}

fn named<'a>(schema: &'a Schema, name: &str) -> &'a Type {
    &schema.types()[schema.by_name[name]]
}

/// Returns the default of a scalar as Rust. The fields of any other default have their own.
fn default(field: &Field) -> Option<String> {
    match (&field.value, field.default.as_ref()?) {
        (FieldType::IntOrString, text @ Value::String(_)) => Some(format!("IntOrString::String({text})")),
        (FieldType::IntOrString, number) => Some(format!("IntOrString::Int({number})")),
        (FieldType::Bool | FieldType::Int32 | FieldType::Int64 | FieldType::String, scalar) => Some(scalar.to_string()),
        _ => None,
    }
}

/// Returns the values that the table lists for a field, as far as they can be part of a name.
fn listed_values(field: &Field) -> BTreeSet<&'static str> {
    let listed = field.constraints.iter().flat_map(|(_, constraint)| match constraint {
        Constraint::OneOf(values) | Constraint::EmptyOrOneOf(values) => &values[..],
        _ => &[],
    });
    listed
        .copied()
        .filter(|value| value.contains(char::is_alphanumeric))
        .collect()
}

/// As in `k8s-openapi`, a keyword gets an underscore.
fn method(field: &Field) -> String {
    let name = snake_case(field.name);
    if name == "type" { name + "_" } else { name }
}

/// Returns `host_ipc` for `hostIPC`, `pod_ips` for `podIPs` and `csi_driver` for `CSIDriver`.
fn snake_case(name: &str) -> String {
    let name = name
        .replace("IPs", "Ips")
        .replace("CIDRs", "Cidrs")
        .replace("URLs", "Urls");
    let name = name.replace("IPv", "Ipv").replace("APIV", "ApiV");
    let letters = Vec::from_iter(name.chars());

    let mut snake = String::new();
    for (at, letter) in letters.iter().enumerate() {
        let previous = letters[at.saturating_sub(1)];
        let ends_acronym = letters.get(at + 1).is_some_and(char::is_ascii_lowercase);
        let begins_word = letter.is_ascii_uppercase() && (!previous.is_ascii_uppercase() || ends_acronym);
        if at > 0 && begins_word && previous.is_ascii_alphanumeric() {
            snake.push('_');
        }
        snake.push(if letter.is_ascii_alphanumeric() {
            letter.to_ascii_lowercase()
        } else {
            '_'
        });
    }
    snake
}

/// Keeps rustdoc from reading a sentence as links or HTML.
fn doc(sentence: &str) -> String {
    sentence.replace('[', "\\[").replace('<', "\\<")
}

#[test]
fn the_views_are_those_of_the_schema() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join(FOLDER);
    let expected = Generator::new(Schema::get()).files();

    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        fs::remove_dir_all(&folder).unwrap();
        fs::create_dir(&folder).unwrap();
        for (name, text) in &expected {
            fs::write(folder.join(name), text).unwrap();
        }
    }

    for (name, text) in &expected {
        let committed = fs::read_to_string(folder.join(name)).unwrap_or_default();
        assert!(committed == *text, "{name} is stale. {NOTICE}");
    }
    assert_eq!(fs::read_dir(&folder).unwrap().count(), expected.len(), "{NOTICE}");
}
