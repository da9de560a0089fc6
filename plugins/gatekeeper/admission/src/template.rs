//! A ConstraintTemplate: its Rego, which is compiled at its first use, and the checks when it is written.
use crate::{
    cache::parse,
    config::Config,
    inventory::{self, Inventory, Version},
};
use gatekeeper_rego::{Program, Spec, budget};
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
    let (template, whole): (Template, Value) = (parse(json)?, parse(json)?);
    let definition = &whole["spec"]["crd"]["spec"];
    let kind = definition["names"]["kind"].as_str().unwrap_or_default();
    if !template.defines(kind) {
        return Err(format!("metadata.name must be the kind {kind:?} in lower case"));
    }

    let validation = &definition["validation"];
    if validation["legacySchema"] != true {
        check_types(
            &validation["openAPIV3Schema"],
            "spec.crd.spec.validation.openAPIV3Schema",
        )?;
    }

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

/// Refuses the usual mistake in a schema. The server finds the others when the controller writes the definition.
fn check_types(schema: &Value, path: &str) -> Result<(), String> {
    if !schema.is_object() {
        return Ok(());
    }
    let is_untyped =
        schema["x-kubernetes-preserve-unknown-fields"] == true || schema["x-kubernetes-int-or-string"] == true;
    if schema["type"].is_null() && !is_untyped {
        return Err(format!("{path}.type is missing: add it, or set legacySchema to true"));
    }
    if schema["type"] == "array" && !schema["items"].is_object() {
        return Err(format!("{path}.items must be a schema, such as {{type: string}}"));
    }
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        check_types(field, &format!("{path}.properties.{name}"))?;
    }
    let mut nested = ["items", "additionalProperties"].into_iter();
    nested.try_for_each(|key| check_types(&schema[key], &format!("{path}.{key}")))
}
