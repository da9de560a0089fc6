//! MutatingAdmissionPolicies: changes in CEL, as JSON patches or as parts of an object.
use super::{
    causes::Causes,
    error::StepError,
    expressions::Program,
    kinds,
    matching::Matched,
    policies::{Body, BoundPolicy, Policy},
    review::Review,
    webhooks::patched,
};
use sampan_api::{
    ApiError, Object, Reason,
    views::{self, MutatingAdmissionPolicySpec},
};
use sampan_expressions::{Budget, Environment};
use sampan_plugin_host::computing;
use serde_json::Value;

struct Mutation {
    program: Program,
    is_json_patch: bool,
}

impl Mutation {
    fn compile(given: views::Mutation<'_>, path: &str, environment: &Environment, causes: &mut Causes) -> Self {
        causes.one_of(
            &format!("{path}.patchType"),
            given.patch_type(),
            &["ApplyConfiguration", "JSONPatch"],
        );

        let patch = given.json_patch();
        let part = given.apply_configuration();
        let is_json_patch = given.patch_type() == "JSONPatch";
        let (field, source, unwanted) = if is_json_patch {
            (
                "jsonPatch",
                patch.expression(),
                part.is_set().then_some("applyConfiguration"),
            )
        } else {
            (
                "applyConfiguration",
                part.expression(),
                patch.is_set().then_some("jsonPatch"),
            )
        };
        if let Some(other) = unwanted {
            causes.add(&format!("{path}.{other}"), "must not be set with this patchType");
        }

        let compiled = environment.compile(source);
        let program = Program::new(source, compiled, &format!("{path}.{field}.expression"), causes);
        Mutation { program, is_json_patch }
    }
}

pub struct Mutations(Vec<Mutation>);

impl Body for Mutations {
    const KIND: &str = "MutatingAdmissionPolicy";

    fn compile(policy: &Object, environment: &Environment, causes: &mut Causes) -> Self {
        let spec = policy.field_value("spec");
        let spec = MutatingAdmissionPolicySpec::new(&spec);
        causes.one_of(
            "spec.reinvocationPolicy",
            spec.reinvocation_policy(),
            &["IfNeeded", "Never"],
        );

        let mut mutations = Vec::new();
        for (at, mutation) in spec.mutations().iter().enumerate() {
            mutations.push(Mutation::compile(
                mutation,
                &format!("spec.mutations[{at}]"),
                environment,
                causes,
            ));
        }
        causes.require(
            !mutations.is_empty(),
            "spec.mutations",
            "must contain at least one item",
        );
        Mutations(mutations)
    }

    fn programs(&self) -> impl Iterator<Item = &Program> {
        self.0.iter().map(|mutation| &mutation.program)
    }
}

/// Returns whether the policy has matched.
pub async fn apply(bound: &BoundPolicy<Mutations>, review: &mut Review<'_>) -> Result<bool, ApiError> {
    let Some(Matched(version)) = bound.matches(review).filter(|_| review.object.is_some()) else {
        return Ok(false);
    };
    let mut has_matched = false;
    for params in bound.params(review).await? {
        match mutate(&bound.policy, &params, version.as_deref(), review).await {
            Ok(matched) => has_matched |= matched,
            Err(_) if bound.policy.ignores_failure => {}
            Err(why) => return Err(bound.denial(review, Reason::Invalid, &why.to_string())),
        }
    }
    Ok(has_matched)
}

async fn mutate(
    policy: &Policy<Mutations>,
    params: &Value,
    version: Option<&str>,
    review: &mut Review<'_>,
) -> Result<bool, StepError> {
    let mut budget = Budget::default();
    for (at, mutation) in policy.body.0.iter().enumerate() {
        let versioned = review.in_version(version).await?;
        let change = computing(|| {
            policy.with_bindings(review, &versioned, params, |bindings| {
                if at == 0 && !policy.conditions.hold(bindings)? {
                    return Ok(None);
                }
                mutation
                    .program
                    .run(|change| change.evaluate(bindings, &mut budget))
                    .map(Some)
            })
        });

        let next = match change? {
            None => return Ok(false),
            Some(patch) if mutation.is_json_patch => with_patch(&versioned.object, &patch)?,
            Some(part) => Some(kinds::merged(
                review.state,
                review.request.key,
                &versioned.object,
                part,
            )?),
        };
        drop(versioned);

        if let Some(next) = next {
            review.change(&next, version.is_some()).await?;
        }
    }
    Ok(true)
}

/// Applies a JSON patch. One whose operation `test` fails changes nothing.
fn with_patch(object: &Value, patch: &Value) -> Result<Option<Value>, StepError> {
    let operations = patch
        .as_array()
        .ok_or_else(|| StepError::invalid("the expression must evaluate to a list of JSONPatch"))?;
    let applied = |count: usize| patched(object, Value::from(&operations[..count]).to_string().as_bytes());
    applied(operations.len()).or_else(|error| {
        let counts: Vec<usize> = (1..=operations.len()).collect();
        let failing = counts.partition_point(|count| applied(*count).is_ok());
        let is_test = operations
            .get(failing)
            .is_some_and(|operation| operation["op"] == "test");
        if is_test { Ok(None) } else { Err(error) }
    })
}
