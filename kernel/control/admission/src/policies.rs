//! The parts that validating and mutating admission policies share: matching, bindings, parameters and variables.
use super::{
    causes::Causes,
    error::StepError,
    expressions::{self, Conditions, NamedSource, Program},
    kinds,
    matching::{MatchSpec, Matched, Matcher, Rule},
    request::Request,
    review::{Review, VersionedRequest},
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector as SelectorJson;
use sampan_api::{ApiError, Key, LabelSelector, Object, Reason, Selection};
use sampan_expressions::{Bindings, Environment, Expression, Type};
use serde::Deserialize;
use serde_json::Value;
use std::sync::Arc;

/// Limit of the variables of a policy, each of which is compiled with the types of those before it.
const MAX_VARIABLES: usize = 256;

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct PolicySpec {
    match_constraints: MatchSpec,
    match_conditions: Vec<NamedSource>,
    variables: Vec<NamedSource>,
    param_kind: Option<ParamKind>,
    failure_policy: String,
    reinvocation_policy: String,
}

impl PolicySpec {
    fn check(&self, causes: &mut Causes) {
        causes.optional_one_of("spec.failurePolicy", &self.failure_policy, &["Fail", "Ignore"]);
        let has_rules = !self.match_constraints.resource_rules.is_empty();
        causes.require(has_rules, "spec.matchConstraints.resourceRules", "required");

        let has_room = self.variables.len() <= MAX_VARIABLES;
        causes.require(has_room, "spec.variables", "must have at most 256 items");
        causes.distinct("spec.variables", self.variables.iter().map(|variable| &variable.name));

        if let Some(ParamKind { api_version, kind }) = &self.param_kind {
            let is_complete = !api_version.is_empty() && !kind.is_empty();
            causes.require(is_complete, "spec.paramKind", "apiVersion and kind are required");
        }
    }

    /// Returns what the expressions of a policy of this kind can name, without its variables.
    fn environment(&self, kind: &str) -> Environment {
        let mut environment = expressions::environment().variable("namespaceObject", Type::Dyn);
        if self.param_kind.is_some() {
            environment = environment.variable("params", Type::Dyn);
        }
        if kind.starts_with("Mutating") {
            environment = environment.object_literals();
        }
        environment
    }

    fn compile_variables(&self, environment: &Environment, causes: &mut Causes) -> Vec<(String, Expression)> {
        let mut variables = Vec::new();
        for (at, NamedSource { name, expression }) in self.variables.iter().take(MAX_VARIABLES).enumerate() {
            let is_identifier = name.starts_with(|c: char| !c.is_ascii_digit())
                && name.chars().all(|c| c == '_' || c.is_ascii_alphanumeric());
            causes.require(
                is_identifier,
                &format!("spec.variables[{at}].name"),
                "must be an identifier of CEL",
            );

            let with_earlier = environment.clone().expressions("variables", &variables);
            match with_earlier.compile(expression) {
                Ok(compiled) => variables.push((name.clone(), compiled)),
                Err(error) => causes.add(&format!("spec.variables[{at}].expression"), error),
            }
        }
        variables
    }
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct ParamKind {
    api_version: String,
    kind: String,
}

/// The validations or the mutations of a policy.
pub trait Body: Sized {
    const KIND: &str;

    fn compile(policy: &Object, environment: &Environment, causes: &mut Causes) -> Self;
    fn programs(&self) -> impl Iterator<Item = &Program>;
}

pub struct Policy<B> {
    pub name: String,
    pub matcher: Matcher,
    pub conditions: Conditions,
    variables: Vec<(String, Expression)>,
    param_kind: Option<ParamKind>,
    reads_namespace: bool,
    pub ignores_failure: bool,
    pub reinvokes: bool,
    pub body: B,
}

impl<B: Body> Policy<B> {
    pub fn compile(policy: &Object, causes: &mut Causes) -> Self {
        let spec: PolicySpec = causes.field(policy, "spec");
        spec.check(causes);

        let environment = spec.environment(&policy.kind);
        let conditions = Conditions::compile(&spec.match_conditions, &environment, "spec", causes);
        let variables = spec.compile_variables(&environment, causes);
        let body = B::compile(policy, &environment.expressions("variables", &variables), causes);

        let reads_namespace = body
            .programs()
            .chain(conditions.programs())
            .any(|program| program.uses("namespaceObject"))
            || variables.iter().any(|(_, variable)| variable.uses("namespaceObject"));
        Policy {
            name: policy.metadata.name.clone(),
            matcher: Matcher::compile(spec.match_constraints, "spec.matchConstraints", "resourceRules", causes),
            conditions,
            variables,
            param_kind: spec.param_kind,
            reads_namespace,
            ignores_failure: spec.failure_policy == "Ignore",
            reinvokes: spec.reinvocation_policy == "IfNeeded",
            body,
        }
    }

    /// Calls `evaluate` with the values of the policy's variables.
    pub fn with_bindings<T>(
        &self,
        review: &Review<'_>,
        versioned: &VersionedRequest,
        params: &Value,
        evaluate: impl FnOnce(&Bindings<'_>) -> T,
    ) -> T {
        let namespace = review.namespace.as_deref().filter(|_| self.reads_namespace);
        let namespace = namespace.map(Object::to_value).unwrap_or_default();
        expressions::with_bindings(review, versioned, |bindings| {
            let bindings = bindings.json("namespaceObject", &namespace).json("params", params);
            evaluate(&bindings.expressions("variables", &self.variables))
        })
    }
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct BindingSpec {
    policy_name: String,
    param_ref: Option<ParamRef>,
    match_resources: MatchSpec,
    validation_actions: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct ParamRef {
    name: String,
    namespace: String,
    selector: Option<SelectorJson>,
    parameter_not_found_action: String,
}

pub struct Binding {
    pub name: String,
    policy: String,
    matcher: Matcher,
    params: Option<(ParamRef, LabelSelector)>,
    pub actions: Vec<String>,
}

impl Binding {
    pub fn compile(binding: &Object, causes: &mut Causes) -> Self {
        let mut spec: BindingSpec = causes.field(binding, "spec");
        causes.require(!spec.policy_name.is_empty(), "spec.policyName", "required");

        if binding.kind.starts_with("Validating") {
            let field = "spec.validationActions";
            let actions = &spec.validation_actions;
            let has = |wanted: &str| actions.iter().any(|action| action == wanted);
            causes.require(!actions.is_empty(), field, "at least one validation action is required");
            causes.require(
                !(has("Deny") && has("Warn")),
                field,
                "must not contain both Deny and Warn",
            );
            actions
                .iter()
                .for_each(|action| causes.one_of(field, action, &["Audit", "Deny", "Warn"]));
        }

        let params = spec.param_ref.map(|reference| {
            causes.require(
                reference.name.is_empty() == reference.selector.is_some(),
                "spec.paramRef",
                "exactly one of name or selector is required",
            );
            causes.one_of(
                "spec.paramRef.parameterNotFoundAction",
                &reference.parameter_not_found_action,
                &["Allow", "Deny"],
            );
            let selector = causes.selector(
                "spec.paramRef.selector",
                &reference.selector.clone().unwrap_or_default(),
            );
            (reference, selector)
        });

        if spec.match_resources.resource_rules.is_empty() {
            spec.match_resources.resource_rules.push(Rule::everything());
        }
        Binding {
            name: binding.metadata.name.clone(),
            policy: spec.policy_name,
            matcher: Matcher::compile(spec.match_resources, "spec.matchResources", "resourceRules", causes),
            params,
            actions: spec.validation_actions,
        }
    }
}

/// A policy with one of its bindings.
pub struct BoundPolicy<B> {
    pub policy: Arc<Policy<B>>,
    pub binding: Arc<Binding>,
}

impl<B: Body> BoundPolicy<B> {
    /// Pairs bindings with their policies, which are sorted by name.
    pub fn all(policies: &[Arc<Policy<B>>], bindings: &[Arc<Binding>]) -> Vec<Self> {
        let bind = |binding: &Arc<Binding>| {
            let at = policies
                .binary_search_by(|policy| policy.name.cmp(&binding.policy))
                .ok()?;
            let policy = policies[at].clone();
            let binding = binding.clone();
            Some(BoundPolicy { policy, binding })
        };
        bindings.iter().filter_map(bind).collect()
    }

    pub fn may_match(&self, request: &Request<'_>) -> bool {
        self.policy.matcher.may_match(request) && self.binding.matcher.may_match(request)
    }

    pub fn matches(&self, review: &Review<'_>) -> Option<Matched> {
        self.policy
            .matcher
            .matches(review)
            .filter(|_| self.binding.matcher.matches(review).is_some())
    }

    /// Returns the values of `params` with which the policy is evaluated; none if they are missing and that is allowed.
    ///
    /// # Errors
    /// If they are missing, and the failure policy does not ignore that.
    pub async fn params(&self, review: &Review<'_>) -> Result<Vec<Value>, ApiError> {
        match self.find_params(review).await {
            Ok(params) => Ok(params),
            Err(_) if self.policy.ignores_failure => Ok(Vec::new()),
            Err(why) => Err(self.denial(review, Reason::Invalid, &format!("failed to configure binding: {why}"))),
        }
    }

    async fn find_params(&self, review: &Review<'_>) -> Result<Vec<Value>, StepError> {
        let (Some(ParamKind { api_version, kind }), Some((reference, labels))) =
            (&self.policy.param_kind, &self.binding.params)
        else {
            return Ok(vec![Value::Null]);
        };

        let unknown = || {
            let message = format!("failed to find resource referenced by paramKind: '{api_version}, Kind={kind}'");
            StepError::Invalid(message)
        };
        let (resource, is_namespaced) = kinds::resource_of(review.state, api_version, kind).ok_or_else(unknown)?;

        let namespace = match (
            is_namespaced,
            reference.namespace.as_str(),
            &*review.request.key.namespace,
        ) {
            (false, "", _) => "",
            (false, ..) => {
                let message = "paramRef.namespace must not be provided for a cluster-scoped paramKind";
                return Err(StepError::invalid(message));
            }
            (true, "", "") => {
                let message = "cannot use namespaced paramRef in policy binding that matches cluster-scoped resources";
                return Err(StepError::invalid(message));
            }
            (true, "", namespace) | (true, namespace, _) => namespace,
        };

        let key = Key::new(&resource, namespace, &reference.name);
        let objects: Vec<_> = if reference.name.is_empty() {
            let namespace = namespace.to_owned();
            let labels = labels.clone();
            let selection = Selection {
                namespace,
                labels,
                ..Selection::of(&resource)
            };
            review.state.list(&selection).map(|(_, object)| object).collect()
        } else {
            Vec::from_iter(review.state.get(&key))
        };
        if objects.is_empty() && reference.parameter_not_found_action != "Allow" {
            let message = "no params found for policy binding with `Deny` parameterNotFoundAction";
            return Err(StepError::invalid(message));
        }

        let mut params = Vec::new();
        for object in objects {
            let converted = review.convert(&key, Object::clone(&object), api_version).await;
            params.push(converted?.to_value());
        }
        Ok(params)
    }

    pub fn denial(&self, review: &Review<'_>, reason: Reason, message: &str) -> ApiError {
        let why = format!(
            "{} '{}' with binding '{}' denied request: {message}",
            B::KIND,
            self.policy.name,
            self.binding.name
        );
        review.request.forbidden(reason, review.name(), &why)
    }
}
