//! ValidatingAdmissionPolicies: rules in CEL, and the actions of their bindings.
use super::{
    causes::Causes,
    error::StepError,
    expressions::Program,
    matching::Matched,
    policies::{Body, BoundPolicy, Policy},
    review::Review,
};
use sampan_api::{ApiError, Object, Reason};
use sampan_expressions::{Bindings, Budget, Environment};
use sampan_plugin_host::computing;
use serde::Deserialize;
use serde_json::{Value, json};

/// Limit of a computed message in bytes, as in Kubernetes.
const MAX_MESSAGE_BYTES: usize = 5 << 10;

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Spec {
    validations: Vec<ValidationSpec>,
    audit_annotations: Vec<AnnotationSpec>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct ValidationSpec {
    expression: String,
    message: String,
    message_expression: String,
    reason: String,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct AnnotationSpec {
    key: String,
    value_expression: String,
}

struct Validation {
    rule: Program,
    message: String,
    computed_message: Option<Program>,
    reason: Reason,
}

pub struct Validations {
    rules: Vec<Validation>,
    annotations: Vec<(String, Program)>,
}

impl Body for Validations {
    const KIND: &str = "ValidatingAdmissionPolicy";

    fn compile(policy: &Object, environment: &Environment, causes: &mut Causes) -> Self {
        let spec: Spec = causes.field(policy, "spec");
        let is_empty = spec.validations.is_empty() && spec.audit_annotations.is_empty();
        causes.require(
            !is_empty,
            "spec.validations",
            "validations or auditAnnotations must contain at least one item",
        );
        causes.distinct(
            "spec.auditAnnotations",
            spec.audit_annotations.iter().map(|annotation| &annotation.key),
        );

        let mut rules = Vec::new();
        for (at, spec) in spec.validations.iter().enumerate() {
            let field = |name: &str| format!("spec.validations[{at}].{name}");
            causes.optional_one_of(
                &field("reason"),
                &spec.reason,
                &["Forbidden", "Invalid", "RequestEntityTooLarge", "Unauthorized"],
            );
            causes.require(
                !spec.message.trim().contains('\n'),
                &field("message"),
                "must not contain line breaks",
            );

            let computed = Some(&spec.message_expression).filter(|source| !source.is_empty());
            rules.push(Validation {
                rule: Program::new(
                    &spec.expression,
                    environment.compile_bool(&spec.expression),
                    &field("expression"),
                    causes,
                ),
                computed_message: computed.map(|source| {
                    Program::new(
                        source,
                        environment.compile_string(source),
                        &field("messageExpression"),
                        causes,
                    )
                }),
                message: spec.message.trim().to_owned(),
                reason: if spec.reason.is_empty() {
                    Reason::Invalid
                } else {
                    Reason::from_name(&spec.reason)
                },
            });
        }

        let mut annotations = Vec::new();
        for (at, spec) in spec.audit_annotations.into_iter().enumerate() {
            let source = &spec.value_expression;
            let field = format!("spec.auditAnnotations[{at}].valueExpression");
            let program = Program::new(source, environment.compile_string(source), &field, causes);
            annotations.push((spec.key, program));
        }
        Validations { rules, annotations }
    }

    fn programs(&self) -> impl Iterator<Item = &Program> {
        let rules = self
            .rules
            .iter()
            .flat_map(|rule| rule.computed_message.iter().chain([&rule.rule]));
        rules.chain(self.annotations.iter().map(|(_, value)| value))
    }
}

/// A rule that does not hold, or an expression that fails.
struct Violation {
    index: usize,
    reason: Reason,
    message: String,
}

impl Validation {
    fn message(&self, bindings: &Bindings<'_>, budget: &mut Budget) -> String {
        let computed = self
            .computed_message
            .as_ref()
            .and_then(|program| program.run(|message| message.evaluate(bindings, budget)).ok());
        let computed = computed.as_ref().and_then(Value::as_str).map(str::trim);
        match computed.filter(|text| !text.is_empty() && text.len() <= MAX_MESSAGE_BYTES && !text.contains('\n')) {
            Some(text) => text.to_owned(),
            None if self.message.is_empty() => format!("failed expression: {}", self.rule.source),
            None => self.message.clone(),
        }
    }
}

impl Policy<Validations> {
    fn violations(&self, review: &Review<'_>, bindings: &Bindings<'_>) -> Vec<Violation> {
        let failure = |index, error: StepError| {
            (!self.ignores_failure).then_some(Violation {
                index,
                reason: Reason::Invalid,
                message: error.to_string(),
            })
        };

        match self.conditions.hold(bindings) {
            Ok(true) => {}
            Ok(false) => return Vec::new(),
            Err(error) => return Vec::from_iter(failure(0, error)),
        }

        let mut budget = Budget::default();
        let mut violations = Vec::new();
        for (index, validation) in self.body.rules.iter().enumerate() {
            violations.extend(match validation.rule.run(|rule| rule.is_true(bindings, &mut budget)) {
                Ok(true) => None,
                Ok(false) => Some(Violation {
                    index,
                    reason: validation.reason,
                    message: validation.message(bindings, &mut budget),
                }),
                Err(error) => failure(index, error),
            });
        }

        for (index, (key, program)) in self.body.annotations.iter().enumerate() {
            match program.run(|value| value.evaluate(bindings, &mut budget)) {
                Ok(Value::String(value)) if !value.is_empty() => review.audit(&format!("{}/{key}", self.name), &value),
                Ok(_) => {}
                Err(error) => violations.extend(failure(index, error)),
            }
        }
        violations
    }
}

/// Evaluates the policies that match, and takes the actions of their bindings.
pub async fn validate(policies: &[BoundPolicy<Validations>], review: &mut Review<'_>) -> Result<(), ApiError> {
    let mut matched = Vec::new();
    for bound in policies {
        if let Some(Matched(version)) = bound.matches(review) {
            matched.push((
                bound,
                review.in_version(version.as_deref()).await?,
                bound.params(review).await?,
            ));
        }
    }
    if matched.is_empty() {
        return Ok(());
    }

    let mut violations = Vec::new();
    computing(|| {
        for (bound, versioned, params) in matched {
            for params in &params {
                let found = bound.policy.with_bindings(review, &versioned, params, |bindings| {
                    bound.policy.violations(review, bindings)
                });
                violations.extend(found.into_iter().map(|violation| (bound, violation)));
            }
        }
    });

    let mut result = Ok(());
    for (bound, violation) in violations {
        result = result.and(act(bound, &violation, review));
    }
    result
}

/// Takes the actions of a binding.
fn act(bound: &BoundPolicy<Validations>, violation: &Violation, review: &mut Review<'_>) -> Result<(), ApiError> {
    let policy = &bound.policy.name;
    let binding = &bound.binding.name;
    let actions = &bound.binding.actions;
    let has = |wanted: &str| actions.iter().any(|action| action == wanted);
    let message = &violation.message;
    if has("Audit") {
        let failure = json!([{"message": message, "policy": policy, "binding": binding, "expressionIndex": violation.index, "validationActions": actions}]);
        review.audit(
            "validation.policy.admission.k8s.io/validation_failure",
            &failure.to_string(),
        );
    }
    if has("Warn") {
        review.warn(&format!(
            "Validation failed for ValidatingAdmissionPolicy '{policy}' with binding '{binding}': {message}"
        ));
    }
    if has("Deny") {
        Err(bound.denial(review, violation.reason, message))
    } else {
        Ok(())
    }
}
