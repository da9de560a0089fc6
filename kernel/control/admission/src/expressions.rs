//! The expressions of webhooks and policies: their variables, and match conditions.
use super::{
    causes::Causes,
    error::StepError,
    review::{Review, VersionedRequest},
};
use sampan_api::{
    rbac::{Action, ResourceAction},
    service_account,
};
use sampan_auth::{authentication::groups_in, authorization, pki::Identity};
use sampan_expressions::{
    AccessCheck, Bindings, Budget, CompileError, Environment, EvalError, Expression, Type, has_format,
};
use sampan_state::Snapshot;
use serde::Deserialize;

const MAX_CONDITIONS: usize = 64;

/// The cost that the match conditions of one webhook or policy may have together, as in Kubernetes.
const CONDITIONS_BUDGET: u64 = 2_500_000;

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct NamedSource {
    pub name: String,
    pub expression: String,
}

/// Returns the variables that all expressions have.
pub fn environment() -> Environment {
    let names = ["object", "oldObject", "request", "authorizer"].into_iter();
    names.fold(Environment::default(), |environment, name| {
        environment.variable(name, Type::Dyn)
    })
}

/// Calls `evaluate` with the values of the variables of [`environment`].
pub fn with_bindings<T>(
    review: &Review<'_>,
    versioned: &VersionedRequest,
    evaluate: impl FnOnce(Bindings<'_>) -> T,
) -> T {
    let request = review.request;
    let (resource, group) = request.resource();
    let own = AccessCheck {
        group: group.to_owned(),
        resource: resource.to_owned(),
        subresource: request.subresource.to_owned(),
        namespace: request.key.namespace.to_string(),
        name: review.name().to_owned(),
        ..AccessCheck::default()
    };
    let authorize = |check: &AccessCheck| is_allowed(request.who, check, review.state);
    let bindings = Bindings::default()
        .json("object", &versioned.object)
        .json("oldObject", &versioned.old)
        .json("request", &versioned.request);
    evaluate(bindings.authorizer(&own, &authorize))
}

/// Answers a question to the variable `authorizer` about the request's user, or about the ServiceAccount that it names.
fn is_allowed(who: &Identity, check: &AccessCheck, state: &Snapshot) -> bool {
    let account = check.service_account.as_ref();
    let account =
        account.map(|(namespace, name)| Identity::new(service_account::user(namespace, name), groups_in(namespace)));
    let action = match check.path.as_str() {
        "" => Action::Resource(ResourceAction {
            verb: &check.verb,
            group: &check.group,
            resource: &check.resource,
            subresource: &check.subresource,
            namespace: &check.namespace,
            name: &check.name,
        }),
        path => Action::Path {
            verb: &check.verb,
            path,
        },
    };
    authorization::decide(account.as_ref().unwrap_or(who), &action, state).is_allowed()
}

/// An expression with its text. One that does not compile fails when it is evaluated.
pub struct Program {
    pub source: String,
    compiled: Result<Expression, CompileError>,
}

impl Program {
    pub fn new(source: &str, compiled: Result<Expression, CompileError>, field: &str, causes: &mut Causes) -> Self {
        if let Err(error) = &compiled {
            causes.add(field, error);
        }
        let source = source.trim().to_owned();
        Program { source, compiled }
    }

    pub fn uses(&self, variable: &str) -> bool {
        self.compiled.as_ref().is_ok_and(|expression| expression.uses(variable))
    }

    pub fn run<T>(&self, evaluate: impl FnOnce(&Expression) -> Result<T, EvalError>) -> Result<T, StepError> {
        match &self.compiled {
            Ok(expression) => evaluate(expression).map_err(|error| StepError::Evaluate(self.source.clone(), error)),
            Err(error) => Err(StepError::Compile(error.clone())),
        }
    }
}

pub struct Conditions(Vec<Program>);

impl Conditions {
    pub fn compile(sources: &[NamedSource], environment: &Environment, path: &str, causes: &mut Causes) -> Self {
        let path = format!("{path}.matchConditions");
        causes.require(sources.len() <= MAX_CONDITIONS, &path, "must have at most 64 items");
        causes.distinct(&path, sources.iter().map(|source| &source.name));
        let compile = |(at, NamedSource { name, expression }): (usize, &NamedSource)| {
            let is_qualified = has_format("qualifiedName", name) == Some(true);
            causes.require(
                is_qualified,
                &format!("{path}[{at}].name"),
                "must be a qualified name, as the key of a label",
            );
            Program::new(
                expression,
                environment.compile_bool(expression),
                &format!("{path}[{at}].expression"),
                causes,
            )
        };
        Conditions(sources.iter().take(MAX_CONDITIONS).enumerate().map(compile).collect())
    }

    pub fn programs(&self) -> &[Program] {
        &self.0
    }

    /// Returns whether all conditions hold. One that is false wins over one that fails.
    pub fn hold(&self, bindings: &Bindings<'_>) -> Result<bool, StepError> {
        let mut budget = Budget::new(CONDITIONS_BUDGET);
        let mut result = Ok(true);
        for condition in &self.0 {
            match condition.run(|expression| expression.is_true(bindings, &mut budget)) {
                Ok(false) => return Ok(false),
                other => result = result.and(other),
            }
        }
        result
    }
}
