//! Answers the reviews of `authentication.k8s.io` and `authorization.k8s.io`: objects that are created, but not stored.
use super::{Writer, Written, manifest::Manifest, response::response};
use k8s_openapi::api::{
    authentication::v1::TokenReviewSpec,
    authorization::v1::{SelfSubjectRulesReviewSpec, SubjectAccessReviewSpec},
};
use sampan_api::{
    ApiError, Cause, FieldSelector, Key, Object,
    rbac::{ALL, Action, ResourceAction, Rule},
    rpc::{self, write_response::Outcome},
    views::{self, List, ResourceAttributes, SubjectAccessReviewStatus, SubjectRulesReviewStatus},
};
use sampan_auth::{
    authorization::{self, Decision},
    pki::{Identity, MASTERS},
};
use sampan_kinds::{Document, validate};
use sampan_state::Snapshot;
use serde_json::{Value, json};

views::declare! {
    /// A selector in the `resourceAttributes` of an access review. The schema does not describe its fields.
    SelectorAttributes {
        raw_selector: &'a str = "rawSelector";
        requirements: List<'a, &'a Value>;
    }
}

impl Writer {
    /// Returns a review with its status, to a user who may create it.
    pub(super) async fn review(&self, who: &Identity, key: Key, request: &rpc::CreateRequest) -> Written {
        let (review, _) = Document::parse(&request.json)?;
        let review = Manifest::new(review, None, &request.default_namespace)?
            .document
            .into_object();
        let state = self.replica.snapshot();
        let status = match review.kind.as_str() {
            "TokenReview" => self.review_token(&review).await?,
            "SelfSubjectReview" => json!({"userInfo": who.user_info()}),
            "SelfSubjectRulesReview" => rules(who, &review, &state)?,
            _ => access(who, &review, &state)?,
        };
        Ok(response(
            &key,
            Some(&review.with_field("status", &status)),
            Outcome::Created,
            Vec::new(),
        ))
    }

    async fn review_token(&self, review: &Object) -> Result<Value, ApiError> {
        let spec: TokenReviewSpec = review.field("spec")?;
        if spec.token.is_empty() {
            return Err(ApiError::bad_request(
                "token is required for TokenReview in authentication",
            ));
        }

        let audiences = spec.audiences.unwrap_or_default();
        Ok(match self.authenticator.verify(&spec.token, &audiences).await {
            Ok((who, audiences)) => json!({"authenticated": true, "user": who.user_info(), "audiences": audiences}),
            Err(error) => {
                json!({"authenticated": false, "user": {}, "error": format!("invalid bearer token: {error}")})
            }
        })
    }
}

fn text(value: &Option<String>) -> &str {
    value.as_deref().unwrap_or_default()
}

/// Returns the status of one of the three kinds of access review.
fn access(caller: &Identity, review: &Object, state: &Snapshot) -> Result<Value, ApiError> {
    let spec: SubjectAccessReviewSpec = review.field("spec")?;
    let action = action_of(review, &spec)?;

    let named = Identity::new(text(&spec.user).to_owned(), spec.groups.clone().unwrap_or_default());
    let who = match review.kind.as_str() {
        "SelfSubjectAccessReview" => caller,
        _ if named == Identity::default() => {
            return Err(invalid(
                review,
                "user",
                "at least one of user or group must be specified",
            ));
        }
        _ => &named,
    };

    let given = review.field_value("spec");
    let on = views::SubjectAccessReviewSpec::new(&given).resource_attributes();
    let fields = SelectorAttributes::new(on.field_selector());
    let labels = SelectorAttributes::new(on.label_selector());
    check_selector(review, ResourceAttributes::FIELD_SELECTOR.name, fields)?;
    check_selector(review, ResourceAttributes::LABEL_SELECTOR.name, labels)?;

    let decision = match who.node() {
        Some(node) if lists_pods_of(node, &action, fields) => Decision::Allowed,
        _ => authorization::decide(who, &action, state),
    };

    let mut status = json!({"allowed": decision.is_allowed()});
    if let Some(reason) = Some(decision.reason()).filter(|reason| !reason.is_empty()) {
        status[SubjectAccessReviewStatus::REASON] = reason.into();
    }
    if matches!(decision, Decision::Denied(_)) {
        status[SubjectAccessReviewStatus::DENIED] = true.into();
    }
    Ok(status)
}

/// Returns the refusal of a field in a review's spec.
fn invalid(review: &Object, field: &str, message: &str) -> ApiError {
    validate::invalid(review, vec![Cause::new(format!("spec.{field}"), message)])
}

/// Returns the action that an access review asks about.
fn action_of<'a>(review: &Object, spec: &'a SubjectAccessReviewSpec) -> Result<Action<'a>, ApiError> {
    let wrong = |field: &str, message: &str| Err(invalid(review, field, message));
    let is_local = review.kind == "LocalSubjectAccessReview";

    match (&spec.resource_attributes, &spec.non_resource_attributes) {
        (Some(on), None) if is_local && text(&on.namespace) != review.metadata.namespace => {
            wrong("resourceAttributes.namespace", "must match metadata.namespace")
        }
        (Some(on), None) => Ok(Action::Resource(ResourceAction {
            verb: text(&on.verb),
            group: text(&on.group),
            resource: text(&on.resource),
            subresource: text(&on.subresource),
            namespace: text(&on.namespace),
            name: text(&on.name),
        })),
        (None, Some(_)) if is_local => wrong("nonResourceAttributes", "disallowed on this kind of request"),
        (None, Some(on)) => Ok(Action::Path {
            verb: text(&on.verb),
            path: text(&on.path),
        }),
        _ => wrong(
            "resourceAttributes",
            "exactly one of nonResourceAttributes or resourceAttributes must be specified",
        ),
    }
}

/// Checks that a selector has exactly one of its two forms.
fn check_selector(review: &Object, name: &str, selector: SelectorAttributes<'_>) -> Result<(), ApiError> {
    if !selector.is_set() || selector.raw_selector().is_empty() != selector.requirements().is_empty() {
        return Ok(());
    }
    let field = format!("resourceAttributes.{name}");
    Err(invalid(review, &field, "needs either rawSelector or requirements"))
}

/// Returns whether a review asks for a list or a watch of only the pods on one node.
fn lists_pods_of(node: &str, action: &Action<'_>, selector: SelectorAttributes<'_>) -> bool {
    let Action::Resource(on) = action else { return false };
    let requirement = json!({"key": "spec.nodeName", "operator": "In", "values": [node]});
    let raw = FieldSelector::parse(selector.raw_selector());
    matches!(
        (on.verb, on.group, on.resource, on.subresource),
        ("list" | "watch", "", "pods", "")
    ) && (selector.requirements().as_slice().contains(&requirement)
        || raw.is_ok_and(|raw| raw.demanded("spec.nodeName") == Some(node)))
}

fn rules(who: &Identity, review: &Object, state: &Snapshot) -> Result<Value, ApiError> {
    let spec: SelfSubjectRulesReviewSpec = review.field("spec")?;
    if text(&spec.namespace).is_empty() {
        return Err(ApiError::bad_request("no namespace on request: set spec.namespace"));
    }

    let mut on_objects = Vec::new();
    let mut on_paths = Vec::new();
    // `system:masters` has all rights even without its binding.
    if who.is_in(MASTERS) {
        on_objects.push(json!({"verbs": [ALL], "apiGroups": [ALL], "resources": [ALL]}));
        on_paths.push(json!({"verbs": [ALL], "nonResourceURLs": [ALL]}));
    }

    let mut seen = std::collections::HashSet::<&Rule>::new();
    for grant in authorization::grants(who, text(&spec.namespace), state) {
        let is_effective = |rule: &&Rule| rule.paths.is_empty() || grant.namespace.is_empty();
        for rule in grant.rules.iter().filter(is_effective).filter(|rule| seen.insert(rule)) {
            let list = if rule.paths.is_empty() {
                &mut on_objects
            } else {
                &mut on_paths
            };
            let rule = json!(rule);
            if list.first() != Some(&rule) {
                list.push(rule);
            }
        }
    }

    let mut status =
        json!({"resourceRules": on_objects, "nonResourceRules": on_paths, "incomplete": who.node().is_some()});
    if who.node().is_some() {
        status[SubjectRulesReviewStatus::EVALUATION_ERROR] = "the fixed rights of nodes are not listed".into();
    }
    Ok(status)
}
