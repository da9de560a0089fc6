//! Generated from the schema by `UPDATE_GOLDEN=1 cargo test -p sampan-kinds views`: do not edit.
use crate::{macros::*, *};

view! {
    /// Webhooks that accept or reject requests.
    ValidatingWebhookConfiguration {
        /// The version of the format, admissionregistration.k8s.io/v1.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind, ValidatingWebhookConfiguration.
        KIND kind: &'a str = "kind";
        /// Name, labels and the like.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The webhooks, which are called at the same time.
        WEBHOOKS webhooks: List<'a, ValidatingWebhook<'a>> = "webhooks";
    }
}

view! {
    /// Webhooks that change, accept or reject requests.
    MutatingWebhookConfiguration {
        /// The version of the format, admissionregistration.k8s.io/v1.
        API_VERSION api_version: &'a str = "apiVersion";
        /// The kind, MutatingWebhookConfiguration.
        KIND kind: &'a str = "kind";
        /// Name, labels and the like.
        METADATA metadata: ObjectMeta<'a> = "metadata";
        /// The webhooks, which are called one after another.
        WEBHOOKS webhooks: List<'a, MutatingWebhook<'a>> = "webhooks";
    }
}

view! {
    /// A webhook, and the requests that it reviews.
    ValidatingWebhook {
        /// The versions of AdmissionReview that it understands; v1 or v1beta1 must be among them.
        ADMISSION_REVIEW_VERSIONS admission_review_versions: List<'a, &'a str> = "admissionReviewVersions";
        /// Its address.
        CLIENT_CONFIG client_config: WebhookClientConfig<'a> = "clientConfig";
        /// Fail or Ignore: the result of a request if the webhook cannot be called.
        FAILURE_POLICY failure_policy: &'a str = "failurePolicy" or "Fail";
        /// Conditions that a request must all meet, 64 at most.
        MATCH_CONDITIONS match_conditions: List<'a, MatchCondition<'a>> = "matchConditions";
        /// Exact, or Equivalent: a rule also matches requests for another version of a custom resource.
        MATCH_POLICY match_policy: &'a str = "matchPolicy" or "Equivalent";
        /// Its name, a domain with at least three segments.
        NAME name: &'a str = "name";
        /// Selects by the labels of the object's namespace, or of a Namespace itself.
        NAMESPACE_SELECTOR namespace_selector: LabelSelector<'a> = "namespaceSelector";
        /// Selects by the labels of the old or the new object.
        OBJECT_SELECTOR object_selector: LabelSelector<'a> = "objectSelector";
        /// The operations and resources; one rule must match.
        RULES rules: List<'a, RuleWithOperations<'a>> = "rules";
        /// None or NoneOnDryRun; it is called for dry runs, too.
        SIDE_EFFECTS side_effects: Option<&'a str> = "sideEffects";
        /// The time for a call, 1 to 30 seconds.
        TIMEOUT_SECONDS timeout_seconds: i64 = "timeoutSeconds" or 10;
    }
}

view! {
    /// A webhook, and the requests that it reviews.
    MutatingWebhook {
        /// The versions of AdmissionReview that it understands; v1 or v1beta1 must be among them.
        ADMISSION_REVIEW_VERSIONS admission_review_versions: List<'a, &'a str> = "admissionReviewVersions";
        /// Its address.
        CLIENT_CONFIG client_config: WebhookClientConfig<'a> = "clientConfig";
        /// Fail or Ignore: the result of a request if the webhook cannot be called.
        FAILURE_POLICY failure_policy: &'a str = "failurePolicy" or "Fail";
        /// Conditions that a request must all meet, 64 at most.
        MATCH_CONDITIONS match_conditions: List<'a, MatchCondition<'a>> = "matchConditions";
        /// Exact, or Equivalent: a rule also matches requests for another version of a custom resource.
        MATCH_POLICY match_policy: &'a str = "matchPolicy" or "Equivalent";
        /// Its name, a domain with at least three segments.
        NAME name: &'a str = "name";
        /// Selects by the labels of the object's namespace, or of a Namespace itself.
        NAMESPACE_SELECTOR namespace_selector: LabelSelector<'a> = "namespaceSelector";
        /// Selects by the labels of the old or the new object.
        OBJECT_SELECTOR object_selector: LabelSelector<'a> = "objectSelector";
        /// Never, or IfNeeded: it is called once more if the object has changed after its call.
        REINVOCATION_POLICY reinvocation_policy: &'a str = "reinvocationPolicy" or "Never";
        /// The operations and resources; one rule must match.
        RULES rules: List<'a, RuleWithOperations<'a>> = "rules";
        /// None or NoneOnDryRun; it is called for dry runs, too.
        SIDE_EFFECTS side_effects: Option<&'a str> = "sideEffects";
        /// The time for a call, 1 to 30 seconds.
        TIMEOUT_SECONDS timeout_seconds: i64 = "timeoutSeconds" or 10;
    }
}

view! {
    /// Operations on resources. * stands for all values of a list.
    RuleWithOperations {
        /// The API groups; the empty text is the group of pods.
        API_GROUPS api_groups: List<'a, &'a str> = "apiGroups";
        /// The versions.
        API_VERSIONS api_versions: List<'a, &'a str> = "apiVersions";
        /// CREATE, UPDATE, DELETE or CONNECT.
        OPERATIONS operations: List<'a, &'a str> = "operations";
        /// Resources and subresources, as in pods, pods/exec, pods/* and */scale.
        RESOURCES resources: List<'a, &'a str> = "resources";
        /// Cluster, Namespaced or *.
        SCOPE scope: &'a str = "scope" or "*";
    }
}

view! {
    /// The address of a webhook: either a URL or a Service.
    WebhookClientConfig {
        /// The authorities of its certificate, in PEM; without any, those of the server's machine.
        CA_BUNDLE ca_bundle: &'a str = "caBundle";
        /// The Service. The certificate must have the name NAME.NAMESPACE.svc.
        SERVICE service: ServiceReference<'a> = "service";
        /// A URL such as https://host:port/path.
        URL url: Option<&'a str> = "url";
    }
}

view! {
    /// A port of a Service, and a path.
    ServiceReference {
        /// The Service's name.
        NAME name: &'a str = "name";
        /// Its namespace.
        NAMESPACE namespace: &'a str = "namespace";
        /// The path of the requests.
        PATH path: Option<&'a str> = "path";
        /// The Service's port.
        PORT port: i64 = "port" or 443;
    }
}

view! {
    /// A condition on a request.
    MatchCondition {
        /// CEL, with the variables object, oldObject, request and authorizer.
        EXPRESSION expression: &'a str = "expression";
        /// Its name in messages.
        NAME name: &'a str = "name";
    }
}
