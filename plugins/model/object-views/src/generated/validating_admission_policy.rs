//! Generated from the schema by `UPDATE_GOLDEN=1 cargo test -p sampan-kinds views`: do not edit.
use crate::{macros::*, *};

view! {
    /// Rules in CEL that accept or reject requests, where a binding applies them.
    ValidatingAdmissionPolicy {
        /// The version of the format, admissionregistration.k8s.io/v1.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind, ValidatingAdmissionPolicy.
        KIND kind: &'a str = "kind";
        /// Name, labels and the like.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The desired state.
        SPEC spec: ValidatingAdmissionPolicySpec<'a> = "spec";
        /// The observed state.
        STATUS status: ValidatingAdmissionPolicyStatus<'a> = "status";
    }
}

view! {
    /// Applies a ValidatingAdmissionPolicy to some resources, with parameters.
    ValidatingAdmissionPolicyBinding {
        /// The version of the format, admissionregistration.k8s.io/v1.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind, ValidatingAdmissionPolicyBinding.
        KIND kind: &'a str = "kind";
        /// Name, labels and the like.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The desired state.
        SPEC spec: ValidatingAdmissionPolicyBindingSpec<'a> = "spec";
    }
}

view! {
    /// Changes of objects in CEL, where a binding applies them.
    MutatingAdmissionPolicy {
        /// The version of the format, admissionregistration.k8s.io/v1.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind, MutatingAdmissionPolicy.
        KIND kind: &'a str = "kind";
        /// Name, labels and the like.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The desired state.
        SPEC spec: MutatingAdmissionPolicySpec<'a> = "spec";
    }
}

view! {
    /// Applies a MutatingAdmissionPolicy to some resources, with parameters.
    MutatingAdmissionPolicyBinding {
        /// The version of the format, admissionregistration.k8s.io/v1.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind, MutatingAdmissionPolicyBinding.
        KIND kind: &'a str = "kind";
        /// Name, labels and the like.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The desired state.
        SPEC spec: MutatingAdmissionPolicyBindingSpec<'a> = "spec";
    }
}

view! {
    /// Operations on resources. * stands for all values of a list.
    NamedRuleWithOperations {
        /// The API groups; the empty text is the group of pods.
        API_GROUPS api_groups: List<'a, &'a str> = "apiGroups";
        /// The versions.
        API_VERSIONS api_versions: List<'a, &'a str> = "apiVersions";
        /// CREATE, UPDATE, DELETE or CONNECT.
        OPERATIONS operations: List<'a, &'a str> = "operations";
        /// The names of the objects; without any, all.
        RESOURCE_NAMES resource_names: List<'a, &'a str> = "resourceNames";
        /// Resources and subresources, as in pods, pods/exec, pods/* and */scale.
        RESOURCES resources: List<'a, &'a str> = "resources";
        /// Cluster, Namespaced or *.
        SCOPE scope: &'a str = "scope" or "*";
    }
}

view! {
    /// The desired state of a ValidatingAdmissionPolicy.
    ValidatingAdmissionPolicySpec {
        /// Values that are logged with each matching request.
        AUDIT_ANNOTATIONS audit_annotations: List<'a, AuditAnnotation<'a>> = "auditAnnotations";
        /// Fail or Ignore: the result of a request if an expression fails or the parameters are missing.
        FAILURE_POLICY failure_policy: &'a str = "failurePolicy" or "Fail";
        /// Conditions that a request must all meet, 64 at most.
        MATCH_CONDITIONS match_conditions: List<'a, MatchCondition<'a>> = "matchConditions";
        /// The requests that the policy is written for.
        MATCH_CONSTRAINTS match_constraints: MatchResources<'a> = "matchConstraints";
        /// The kind of the variable params.
        PARAM_KIND param_kind: ParamKind<'a> = "paramKind";
        /// The rules, all of which must hold.
        VALIDATIONS validations: List<'a, Validation<'a>> = "validations";
        /// Expressions that later ones read as variables.NAME.
        VARIABLES variables: List<'a, Variable<'a>> = "variables";
    }
}

view! {
    /// The desired state of a MutatingAdmissionPolicy.
    MutatingAdmissionPolicySpec {
        /// Fail or Ignore: the result of a request if an expression fails or the parameters are missing.
        FAILURE_POLICY failure_policy: &'a str = "failurePolicy" or "Fail";
        /// Conditions that a request must all meet, 64 at most.
        MATCH_CONDITIONS match_conditions: List<'a, MatchCondition<'a>> = "matchConditions";
        /// The requests that the policy is written for.
        MATCH_CONSTRAINTS match_constraints: MatchResources<'a> = "matchConstraints";
        /// The changes, in their order.
        MUTATIONS mutations: List<'a, Mutation<'a>> = "mutations";
        /// The kind of the variable params.
        PARAM_KIND param_kind: ParamKind<'a> = "paramKind";
        /// Never, or IfNeeded: it is applied once more if the object has changed afterwards.
        REINVOCATION_POLICY reinvocation_policy: &'a str = "reinvocationPolicy";
        /// Expressions that later ones read as variables.NAME.
        VARIABLES variables: List<'a, Variable<'a>> = "variables";
    }
}

view! {
    /// The desired state of a ValidatingAdmissionPolicyBinding.
    ValidatingAdmissionPolicyBindingSpec {
        /// Narrows the requests that the policy matches.
        MATCH_RESOURCES match_resources: MatchResources<'a> = "matchResources";
        /// The parameters. The policy is evaluated once with each object.
        PARAM_REF param_ref: ParamRef<'a> = "paramRef";
        /// The name of the policy. Without such a policy, the binding has no effect.
        POLICY_NAME policy_name: &'a str = "policyName";
        /// Deny, Warn or Audit: the effects of a rule that does not hold.
        VALIDATION_ACTIONS validation_actions: List<'a, &'a str> = "validationActions";
    }
}

view! {
    /// The desired state of a MutatingAdmissionPolicyBinding.
    MutatingAdmissionPolicyBindingSpec {
        /// Narrows the requests that the policy matches.
        MATCH_RESOURCES match_resources: MatchResources<'a> = "matchResources";
        /// The parameters. The policy is evaluated once with each object.
        PARAM_REF param_ref: ParamRef<'a> = "paramRef";
        /// The name of the policy. Without such a policy, the binding has no effect.
        POLICY_NAME policy_name: &'a str = "policyName";
    }
}

view! {
    /// The observed state of a ValidatingAdmissionPolicy.
    ValidatingAdmissionPolicyStatus {
        /// Observations about the policy.
        CONDITIONS conditions: List<'a, Condition<'a>> = "conditions";
        /// The generation that the status is about.
        OBSERVED_GENERATION observed_generation: i64 = "observedGeneration";
        /// Warnings about the types in the expressions.
        TYPE_CHECKING type_checking: TypeChecking<'a> = "typeChecking";
    }
}

view! {
    /// The result of checking the types in a policy's expressions.
    TypeChecking {
        /// A warning for each expression with a wrong type.
        EXPRESSION_WARNINGS expression_warnings: List<'a, ExpressionWarning<'a>> = "expressionWarnings";
    }
}

view! {
    /// A warning about an expression.
    ExpressionWarning {
        /// The path of the expression.
        FIELD_REF field_ref: &'a str = "fieldRef";
        /// The text.
        WARNING warning: &'a str = "warning";
    }
}

view! {
    /// Selects requests.
    MatchResources {
        /// Requests that never match.
        EXCLUDE_RESOURCE_RULES exclude_resource_rules: List<'a, NamedRuleWithOperations<'a>> = "excludeResourceRules";
        /// Exact, or Equivalent: a rule also matches requests for another version of a custom resource.
        MATCH_POLICY match_policy: &'a str = "matchPolicy" or "Equivalent";
        /// Selects by the labels of the object's namespace, or of a Namespace itself.
        NAMESPACE_SELECTOR namespace_selector: LabelSelector<'a> = "namespaceSelector";
        /// Selects by the labels of the old or the new object.
        OBJECT_SELECTOR object_selector: LabelSelector<'a> = "objectSelector";
        /// The operations and resources; one rule must match. A binding without rules matches all.
        RESOURCE_RULES resource_rules: List<'a, NamedRuleWithOperations<'a>> = "resourceRules";
    }
}

view! {
    /// A rule of a policy.
    Validation {
        /// CEL that must be true, with object, oldObject, request, params, namespaceObject, variables and authorizer.
        EXPRESSION expression: &'a str = "expression";
        /// The message if it is false.
        MESSAGE message: &'a str = "message";
        /// CEL that computes the message.
        MESSAGE_EXPRESSION message_expression: &'a str = "messageExpression";
        /// Invalid, Forbidden, Unauthorized or RequestEntityTooLarge; without one, Invalid.
        REASON reason: Option<&'a str> = "reason";
    }
}

view! {
    /// A change of a policy.
    Mutation {
        /// The change for the type ApplyConfiguration.
        APPLY_CONFIGURATION apply_configuration: ApplyConfiguration<'a> = "applyConfiguration";
        /// The change for the type JSONPatch.
        JSON_PATCH json_patch: JSONPatch<'a> = "jsonPatch";
        /// ApplyConfiguration or JSONPatch.
        PATCH_TYPE patch_type: &'a str = "patchType";
    }
}

view! {
    /// A part of an object, which is merged as by server-side apply.
    ApplyConfiguration {
        /// CEL such as Object{spec: Object.spec{replicas: 2}}.
        EXPRESSION expression: &'a str = "expression";
    }
}

view! {
    /// Operations of RFC 6902.
    JSONPatch {
        /// CEL such as \[JSONPatch{op: 'add', path: '/spec/replicas', value: 2}].
        EXPRESSION expression: &'a str = "expression";
    }
}

view! {
    /// A named expression, which is evaluated when it is read.
    Variable {
        /// CEL, which may read earlier variables.
        EXPRESSION expression: &'a str = "expression";
        /// Its name, an identifier of CEL.
        NAME name: &'a str = "name";
    }
}

view! {
    /// A value that is logged with a request.
    AuditAnnotation {
        /// Its key, after the policy's name.
        KEY key: &'a str = "key";
        /// CEL for a string; null and the empty text are left out.
        VALUE_EXPRESSION value_expression: &'a str = "valueExpression";
    }
}

view! {
    /// The kind of a policy's parameters.
    ParamKind {
        /// Its group and version.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind.
        KIND kind: &'a str = "kind";
    }
}

view! {
    /// Selects the parameters of a policy, by name or by labels.
    ParamRef {
        /// The name of the object.
        NAME name: &'a str = "name";
        /// Its namespace; without one, that of the request.
        NAMESPACE namespace: &'a str = "namespace";
        /// Allow, or Deny: a request without parameters is subject to the failurePolicy.
        PARAMETER_NOT_FOUND_ACTION parameter_not_found_action: Option<&'a str> = "parameterNotFoundAction";
        /// Selects the objects.
        SELECTOR selector: LabelSelector<'a> = "selector";
    }
}
