//! Writes `status.typeChecking` of ValidatingAdmissionPolicies: their expressions are compiled with the schemas of the kinds that
//! they match. The warnings have no effect on admission.
use super::{configuration::VALIDATING_POLICIES, expressions, kinds::resource_of};
use sampan_api::{
    ApiError, Object, Operation, Plan, Write, kinds,
    views::{
        CustomResourceDefinitionSpec, ExpressionWarning, TypeChecking, ValidatingAdmissionPolicySpec as PolicySpec,
        ValidatingAdmissionPolicyStatus as PolicyStatus,
    },
};
use sampan_expressions::{CompileError, Environment, Type};
use sampan_kinds::schema::{self, FieldType, Schema};
use sampan_replica::leader_loop::{Changed, LeaderLoop};
use sampan_state::Snapshot;
use serde_json::{Map, Value, json};
use std::{collections::BTreeMap, time::Duration};

/// Number of kinds that a policy is checked against, as in Kubernetes.
const MAX_KINDS: usize = 10;

/// Number of combinations of group, version and resource that are looked up for a policy.
const MAX_LOOKUPS: usize = 1000;

pub const LOOP: LeaderLoop = LeaderLoop {
    name: "type checking of policies",
    resources: &[VALIDATING_POLICIES],
    is_relevant: |event| is_unchecked(&event.object),
    debounce: Duration::from_millis(100),
    plans,
};

fn is_unchecked(policy: &Object) -> bool {
    let status = policy.field_value("status");
    let status = PolicyStatus::new(&status);
    !status.has(PolicyStatus::OBSERVED_GENERATION) || status.observed_generation() != policy.metadata.generation
}

fn plans(state: &Snapshot, changed: &Changed) -> Result<Vec<Plan>, ApiError> {
    let policies = changed.objects(VALIDATING_POLICIES, state);
    let mut plans = Vec::new();
    for (key, policy) in policies.into_iter().filter(|(_, policy)| is_unchecked(policy)) {
        let found = warnings(PolicySpec::new(&policy.field_value("spec")), state);
        let status = json!({
            PolicyStatus::OBSERVED_GENERATION: policy.metadata.generation,
            PolicyStatus::TYPE_CHECKING: {TypeChecking::EXPRESSION_WARNINGS: (!found.is_empty()).then_some(&found)},
        });

        let mut write = Write::new(key, Operation::MergeStatus(json!({"status": status})));
        write.expect = policy.metadata.resource_version;
        plans.push(Plan::from(write));
    }
    Ok(plans)
}

/// Returns a warning for each expression that does not compile with some kind, with a line for each such kind.
fn warnings(spec: PolicySpec<'_>, state: &Snapshot) -> Vec<Value> {
    let api_version = spec.param_kind().api_version();
    let kind = spec.param_kind().kind();
    let params =
        resource_of(state, api_version, kind).and_then(|(resource, _)| described(state, api_version, &resource));
    let common = expressions::environment()
        .variable("namespaceObject", Type::Dyn)
        .variable("params", params.map_or(Type::Dyn, |(_, of)| of));

    let mut lines: BTreeMap<Place, Vec<String>> = BTreeMap::new();
    for (kind, of) in matched_kinds(spec, state) {
        let environment = common.clone().variable("object", of.clone()).variable("oldObject", of);
        for (place, error) in errors(spec, environment) {
            lines.entry(place).or_default().push(format!("{kind}: {error}"));
        }
    }

    let warnings = lines.into_iter().map(|((list, at, field), lines)| {
        let field = format!("spec.{list}[{at}].{field}");
        json!({ExpressionWarning::FIELD_REF: field, ExpressionWarning::WARNING: lines.join("\n")})
    });
    warnings.collect()
}

/// The list of an expression in a policy's spec, its position, and its field.
type Place = (&'static str, usize, &'static str);

fn errors(spec: PolicySpec<'_>, environment: Environment) -> Vec<(Place, CompileError)> {
    let mut errors = Vec::new();
    let mut variables = Vec::new();
    for (at, variable) in spec.variables().iter().enumerate() {
        let environment = environment.clone().expressions("variables", &variables);
        let compiled = environment.compile(variable.expression()).or_else(|error| {
            errors.push((("variables", at, "expression"), error));
            // This has any type, so the readers of the variable get no warning of their own.
            environment.compile("null")
        });
        variables.extend(compiled.ok().map(|compiled| (variable.name().to_owned(), compiled)));
    }

    let environment = environment.expressions("variables", &variables);
    for (at, validation) in spec.validations().iter().enumerate() {
        let rule = environment.compile_bool(validation.expression());
        errors.extend(rule.err().map(|error| (("validations", at, "expression"), error)));
        let message = validation.message_expression();
        if !message.is_empty()
            && let Err(error) = environment.compile_string(message)
        {
            errors.push((("validations", at, "messageExpression"), error));
        }
    }
    errors
}

/// Returns the types of the kinds that the rules of a policy name. Wildcards and subresources name none.
fn matched_kinds(spec: PolicySpec<'_>, state: &Snapshot) -> BTreeMap<String, Type> {
    let rules = spec.match_constraints().resource_rules().iter();
    let named = rules.flat_map(|rule| {
        rule.api_groups().iter().flat_map(move |group| {
            rule.api_versions().iter().flat_map(move |version| {
                rule.resources().iter().map(move |plural| match group {
                    "" => (version.to_owned(), plural.to_owned()),
                    _ => (format!("{group}/{version}"), format!("{plural}.{group}")),
                })
            })
        })
    });

    let known = named
        .take(MAX_LOOKUPS)
        .filter_map(|(api_version, resource)| described(state, &api_version, &resource));
    known.take(MAX_KINDS).collect()
}

/// Returns the name and the type of a resource's objects in a version; `None` if they have no schema.
fn described(state: &Snapshot, api_version: &str, resource: &str) -> Option<(String, Type)> {
    let table = Schema::get();
    let (kind, schema) = match kinds::of_resource(resource) {
        Some(kind) if kind.api_version == api_version => (
            kind.kind.to_owned(),
            object_schema(table.of_kind(kind)?, &mut Vec::new()),
        ),
        Some(_) => return None,
        None => {
            let custom = state.custom_kind(resource)?;
            let name = custom.definition.version(api_version)?.name.as_str();
            let spec = state.get(&custom.key())?.field_value("spec");
            let versions = CustomResourceDefinitionSpec::new(&spec).versions();
            let version = versions.iter().find(|version| version.name() == name)?;

            let mut schema = version.schema().open_api_v3_schema().clone();
            let metadata = table.types().iter().find(|known| known.name == "ObjectMeta")?;
            let properties = schema.get_mut("properties")?.as_object_mut()?;
            properties.insert("metadata".to_owned(), object_schema(metadata, &mut Vec::new()));
            (custom.definition.names.kind.clone(), schema)
        }
    };
    Some((format!("{api_version}, Kind={kind}"), Type::of_resource(&schema)))
}

/// Returns a built-in type as an OpenAPI schema. `outer` has the enclosing types: within itself a type may be anything.
fn object_schema(of: &schema::Type, outer: &mut Vec<&'static str>) -> Value {
    if outer.contains(&of.name) || of.fields.is_empty() {
        return json!({});
    }
    outer.push(of.name);
    let fields = of.fields.iter();
    let properties: Map<String, Value> = fields
        .map(|field| (field.name.to_owned(), value_schema(&field.value, outer)))
        .collect();
    outer.pop();
    json!({"type": "object", "properties": properties})
}

fn value_schema(of: &FieldType, outer: &mut Vec<&'static str>) -> Value {
    match of {
        FieldType::Bool => json!({"type": "boolean"}),
        FieldType::Int32 | FieldType::Int64 => json!({"type": "integer"}),
        FieldType::String => json!({"type": "string"}),
        FieldType::List(item) => json!({"type": "array", "items": value_schema(item, outer)}),
        FieldType::Map(item) => json!({"type": "object", "additionalProperties": value_schema(item, outer)}),
        _ => Schema::get()
            .fields_of(of)
            .map_or_else(|| json!({}), |of| object_schema(of, outer)),
    }
}
