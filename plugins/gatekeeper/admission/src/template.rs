//! A ConstraintTemplate: its Rego, which is compiled at its first use, and the checks when it is written.
use crate::{
    cache::parse,
    config::Config,
    inventory::{self, Inventory, Version},
};
use gatekeeper_rego::{Program, Spec, budget};
use sampan_sdk::views::{self, Map};
use serde::Deserialize;
use serde_json::Value;

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Template {
    metadata: Metadata,
    spec: Spec,
    #[serde(skip)]
    program: Option<Result<Program, String>>,
    #[serde(skip)]
    data_version: Version,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Metadata {
    name: String,
    annotations: Annotations,
}

#[derive(Default, Deserialize)]
struct Annotations {
    #[serde(rename = "metadata.gatekeeper.sh/requires-sync-data")]
    sync_data: Option<String>,
}

// The definition of the template's constraints, which is read only when the template is written.
views::declare! {
    ConstraintDefinition {
        names: Names<'a>;
        validation: Validation<'a>;
    }

    Names {
        kind: &'a str;
    }

    Validation {
        is_legacy: bool = "legacySchema";
        schema: SchemaNode<'a> = "openAPIV3Schema";
    }

    SchemaNode {
        r#type: &'a Value = "type";
        properties: Map<'a, &'a Value>;
        items: &'a Value;
        additional_properties: &'a Value = "additionalProperties";
        preserves_unknown_fields: bool = "x-kubernetes-preserve-unknown-fields";
        is_int_or_string: bool = "x-kubernetes-int-or-string";
    }
}

impl Template {
    pub fn defines(&self, kind: &str) -> bool {
        self.metadata.name.eq_ignore_ascii_case(kind)
    }

    pub fn reviews(&self, operation: &str) -> bool {
        self.spec.reviews(operation)
    }

    /// Returns the messages of the violations.
    pub fn evaluate(
        &mut self,
        input: regorus::Value,
        inventory: &mut Inventory,
        config: &Config,
    ) -> Result<Vec<String>, String> {
        let program = self
            .program
            .get_or_insert_with(|| Program::compile(self.spec.source()?));
        let program = program.as_mut().map_err(|why| why.clone())?;
        let kinds = inventory::kinds(program.reads(), self.metadata.annotations.sync_data.as_deref(), config)?;
        let version = inventory.refresh(&kinds, config)?;
        if version != self.data_version {
            program.set_data(inventory.data(&kinds, config)?);
            self.data_version = version;
        }
        program.violations(input)
    }
}

/// Checks a template that is written, and returns warnings.
pub fn check(json: &str) -> Result<Vec<String>, String> {
    let template: Template = parse(json)?;
    let whole: Value = parse(json)?;
    check_definition(&template, ConstraintDefinition::new(&whole["spec"]["crd"]["spec"]))?;

    let source = template.spec.source()?;
    let mut warnings = Vec::new();
    for operation in ["DELETE", "CONNECT"] {
        if source.rego.contains(&format!("{operation:?}")) && !template.reviews(operation) {
            warnings.push(format!(
                "the Rego names {operation}, which is reviewed only if spec.targets[0].operations lists it"
            ));
        }
    }

    let program = Program::compile(source)?;
    program.problem().map_or(Ok(()), Err)?;
    budget::check().map_err(|_| "the Rego is too large to be compiled within a request: split the template")?;

    // A Config, a grant or a definition may be applied after the template, so these are no errors.
    let mut config = Config::default();
    config.refresh()?;
    let kinds = inventory::kinds(
        program.reads(),
        template.metadata.annotations.sync_data.as_deref(),
        &config,
    );
    warnings.extend(kinds.map_or_else(|why| vec![why], |kinds| inventory::problems(&kinds)));
    Ok(warnings)
}

fn check_definition(template: &Template, definition: ConstraintDefinition<'_>) -> Result<(), String> {
    let kind = definition.names().kind();
    if !template.defines(kind) {
        return Err(format!("metadata.name must be the kind {kind:?} in lower case"));
    }

    let validation = definition.validation();
    if validation.is_legacy() {
        return Ok(());
    }
    check_types(validation.schema(), "spec.crd.spec.validation.openAPIV3Schema")
}

/// Refuses the usual mistake in a schema. The server finds the others when the controller writes the definition.
fn check_types(schema: SchemaNode<'_>, path: &str) -> Result<(), String> {
    if !schema.json().is_object() {
        return Ok(());
    }

    let is_untyped = schema.preserves_unknown_fields() || schema.is_int_or_string();
    if schema.r#type().is_null() && !is_untyped {
        return Err(format!("{path}.type is missing: add it, or set legacySchema to true"));
    }
    if schema.r#type() == "array" && !schema.items().is_object() {
        return Err(format!("{path}.items must be a schema, such as {{type: string}}"));
    }

    let check_nested = |nested, key: &str| check_types(SchemaNode::new(nested), &format!("{path}.{key}"));
    for (name, field) in schema.properties().iter() {
        check_nested(field, &format!("properties.{name}"))?;
    }
    check_nested(schema.items(), "items")?;
    check_nested(schema.additional_properties(), "additionalProperties")
}
