//! Admission webhooks: their configuration, the AdmissionReview that they get, and what their answers mean.
use super::{
    causes::Causes,
    error::StepError,
    expressions::{self, Conditions, NamedSource},
    matching::{MatchSpec, Matched, Matcher},
    review::{Review, VersionedRequest},
    webhook_answer::{AdmissionResponse, AdmissionReview},
};
use base64::{Engine, engine::general_purpose::STANDARD};
use sampan_api::{ApiError, Object, Reason, is_name};
use sampan_metrics::{Distribution, SECONDS};
use sampan_patch::json_patch;
use sampan_plugin_host::computing;
use sampan_webhooks::{ClientConfig, WebhookClient};
use serde::Deserialize;
use serde_json::{Value, json};
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

static CALL_TIME: Distribution<4> = Distribution::new(
    "apiserver_admission_webhook_admission_duration_seconds",
    "Time of a call of an admission webhook",
    ["name", "type", "operation", "rejected"],
    SECONDS,
);

const DEFAULT_TIMEOUT_SECONDS: i64 = 10;
const MAX_TIMEOUT_SECONDS: i64 = 30;

/// Limit of a refusal's message in characters.
const MAX_MESSAGE: usize = 4096;

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct WebhookSpec {
    name: String,
    client_config: ClientConfig,
    #[serde(flatten)]
    matching: MatchSpec,
    match_conditions: Vec<NamedSource>,
    failure_policy: String,
    reinvocation_policy: String,
    side_effects: String,
    timeout_seconds: Option<i64>,
    admission_review_versions: Vec<String>,
}

pub struct Webhook {
    name: String,
    client: ClientConfig,
    pub matcher: Matcher,
    conditions: Conditions,
    ignores_failure: bool,
    pub reinvokes: bool,
    timeout: Duration,
    /// The apiVersion of its AdmissionReviews.
    review_version: String,
    /// True in a fork of the state, whose writes must have no effect outside of it.
    sees_dry_runs: bool,
}

/// Compiles the webhooks of a configuration.
pub fn compile(configuration: &Object, causes: &mut Causes) -> Vec<Webhook> {
    let specs: Vec<WebhookSpec> = causes.field(configuration, "webhooks");
    causes.distinct("webhooks", specs.iter().map(|spec| &spec.name));
    let specs = specs.into_iter().enumerate();
    specs
        .map(|(at, spec)| Webhook::compile(spec, &format!("webhooks[{at}]"), causes))
        .collect()
}

/// As [`compile`], for a fork of the state.
pub fn compile_for_fork(configuration: &Object, causes: &mut Causes) -> Vec<Webhook> {
    let mut webhooks = compile(configuration, causes);
    webhooks.iter_mut().for_each(|webhook| webhook.sees_dry_runs = true);
    webhooks
}

/// Returns the webhooks of some configurations, in their order.
pub fn all_of(configurations: &[Arc<Vec<Webhook>>]) -> Vec<&Webhook> {
    configurations.iter().flat_map(|webhooks| webhooks.iter()).collect()
}

impl Webhook {
    fn compile(spec: WebhookSpec, path: &str, causes: &mut Causes) -> Self {
        let field = |name: &str| format!("{path}.{name}");
        let is_qualified = is_name(&spec.name) && spec.name.split('.').count() >= 3;
        causes.require(
            is_qualified,
            &field("name"),
            "should be a domain with at least three segments separated by dots",
        );
        spec.client_config.check(&field("clientConfig"), &mut causes.0);

        causes.optional_one_of(&field("failurePolicy"), &spec.failure_policy, &["Fail", "Ignore"]);
        causes.optional_one_of(
            &field("reinvocationPolicy"),
            &spec.reinvocation_policy,
            &["IfNeeded", "Never"],
        );
        causes.one_of(&field("sideEffects"), &spec.side_effects, &["None", "NoneOnDryRun"]);

        let seconds = spec.timeout_seconds.unwrap_or(DEFAULT_TIMEOUT_SECONDS);
        causes.require(
            (1..=MAX_TIMEOUT_SECONDS).contains(&seconds),
            &field("timeoutSeconds"),
            "must be between 1 and 30 seconds",
        );

        let version = spec
            .admission_review_versions
            .iter()
            .find(|version| matches!(version.as_str(), "v1" | "v1beta1"));
        causes.require(
            version.is_some(),
            &field("admissionReviewVersions"),
            "must include at least one of v1, v1beta1",
        );

        Webhook {
            matcher: Matcher::compile(spec.matching, path, "rules", causes),
            conditions: Conditions::compile(&spec.match_conditions, &expressions::environment(), path, causes),
            review_version: format!("admission.k8s.io/{}", version.map_or("v1", String::as_str)),
            ignores_failure: spec.failure_policy == "Ignore",
            reinvokes: spec.reinvocation_policy == "IfNeeded",
            timeout: Duration::from_secs(seconds.unsigned_abs()),
            client: spec.client_config,
            name: spec.name,
            sees_dry_runs: false,
        }
    }

    /// Returns the AdmissionReview that the webhook gets.
    fn question(&self, versioned: &VersionedRequest, uid: &str) -> Value {
        let mut body =
            json!({"apiVersion": self.review_version, "kind": "AdmissionReview", "request": versioned.request});
        let request = &mut body["request"];
        request["uid"] = uid.into();
        request["object"] = versioned.object.clone();
        request["oldObject"] = versioned.old.clone();
        if self.sees_dry_runs {
            request["dryRun"] = true.into();
            request["options"]["dryRun"] = json!(["All"]);
        }
        body
    }

    /// Returns the field `response` of a valid answer.
    fn response_in(&self, mut answer: Value, uid: &str, may_patch: bool) -> Result<Value, StepError> {
        let invalid = |why: &str| StepError::Response(why.to_owned());
        let response = answer.get_mut("response").map(Value::take).filter(Value::is_object);
        let response = response.ok_or_else(|| invalid("webhook response was absent"))?;
        let given = AdmissionResponse::new(&response);
        if may_patch && given.allows_with_unreadable_patch() {
            return Err(invalid("response.patch must be a string in base64"));
        }

        let version = &self.review_version;
        // Only `v1` of AdmissionReview requires these fields.
        if !version.ends_with("/v1") {
            return Ok(response);
        }

        let envelope = AdmissionReview::new(&answer);
        let has_patch = given.encoded_patch().is_some();
        let error = if envelope.api_version() != version || envelope.kind() != "AdmissionReview" {
            invalid(&format!("expected webhook response of {version}, Kind=AdmissionReview"))
        } else if given.uid() != uid {
            invalid(&format!("expected response.uid={uid:?}"))
        } else if has_patch && !may_patch {
            invalid("validating webhook may not return response.patch")
        } else if has_patch && given.patch_type() != "JSONPatch" {
            invalid("webhook returned response.patch without the response.patchType JSONPatch")
        } else {
            return Ok(response);
        };
        Err(error)
    }

    /// Notes the warnings of a response.
    ///
    /// # Errors
    /// If it denies the request.
    fn handle_response(&self, response: AdmissionResponse<'_>, review: &mut Review<'_>) -> Result<(), ApiError> {
        response.warnings().iter().for_each(|warning| review.warn(warning));
        for (key, value) in response.audit_annotations().iter().take(64) {
            review.audit(&format!("{}/{key:.63}", self.name), value);
        }
        if response.allowed() {
            return Ok(());
        }

        let status = response.status();
        let why = [status.message(), status.reason()]
            .into_iter()
            .find(|text| !text.is_empty());
        let why = why.map_or(" without explanation".to_owned(), |why| {
            format!(": {why:.MAX_MESSAGE$}")
        });
        let reason = match status.code() {
            401 => Reason::Unauthorized,
            403 => Reason::Forbidden,
            409 => Reason::Conflict,
            413 => Reason::TooLarge,
            422 => Reason::Invalid,
            429 => Reason::TooManyRequests,
            500.. => Reason::Internal,
            _ => Reason::BadRequest,
        };
        Err(ApiError::new(
            reason,
            format!("admission webhook {:?} denied the request{why}", self.name),
        ))
    }

    /// Applies the failure policy.
    fn failed(&self, review: &Review<'_>, error: &StepError) -> Result<(), ApiError> {
        let why = error.to_string();
        if self.ignores_failure {
            tracing::warn!(webhook = self.name, object = %review.request.key, why, "a webhook failed, and the request passes");
            return Ok(());
        }
        Err(ApiError::internal(format!(
            "Internal error occurred: failed calling webhook {:?}: {why}",
            self.name
        )))
    }
}

/// Calls a webhook, unless its match conditions exclude the request. Returns its response.
async fn call(
    client: &WebhookClient,
    webhook: &Webhook,
    review: &Review<'_>,
    versioned: &VersionedRequest,
    may_patch: bool,
) -> Result<Option<Value>, StepError> {
    let hold = || expressions::with_bindings(review, versioned, |bindings| webhook.conditions.hold(&bindings));
    if !webhook.conditions.programs().is_empty() && !computing(hold)? {
        return Ok(None);
    }

    let uid = sampan_state::names::uid(rand::random(), rand::random(), 0);
    let body = webhook.question(versioned, uid.as_str());

    let started = Instant::now();
    let answer = client.call(&webhook.client, &body, webhook.timeout).await;
    let failed = |error| StepError::Call(webhook.client.address(), webhook.timeout.as_secs(), error);
    let response = answer
        .map_err(failed)
        .and_then(|answer| webhook.response_in(answer, &uid, may_patch));

    let is_allowed = response.as_ref().map_or(webhook.ignores_failure, |response| {
        AdmissionResponse::new(response).allowed()
    });
    let labels = [
        webhook.name.as_str(),
        if may_patch { "admit" } else { "validating" },
        review.request.operation.as_str(),
        if is_allowed { "false" } else { "true" },
    ];
    CALL_TIME.time(labels, started.elapsed());
    response.map(Some)
}

/// Returns whether the webhook was called.
pub async fn mutate(client: &WebhookClient, webhook: &Webhook, review: &mut Review<'_>) -> Result<bool, ApiError> {
    let Some(Matched(version)) = webhook.matcher.matches(review) else {
        return Ok(false);
    };
    let versioned = review.in_version(version.as_deref()).await?;
    let response = match call(client, webhook, review, &versioned, true).await {
        Ok(Some(response)) => response,
        Ok(None) => return Ok(false),
        Err(why) => return webhook.failed(review, &why).map(|()| false),
    };

    let response = AdmissionResponse::new(&response);
    let patched = response.encoded_patch().map(|patch| {
        let patch = STANDARD.decode(patch).map_err(StepError::invalid)?;
        patched(&versioned.object, &patch)
    });
    drop(versioned);
    webhook.handle_response(response, review)?;

    let changed = match patched {
        Some(Ok(Some(object))) => review.change(&object, version.is_some()).await,
        Some(Err(why)) => Err(why),
        _ => Ok(()),
    };
    // As in Kubernetes, the failure policy does not cover this.
    changed.map(|()| true).map_err(|why| {
        ApiError::internal(format!(
            "the patch of admission webhook {:?} cannot be applied: {why}",
            webhook.name
        ))
    })
}

/// Calls the validating webhooks at the same time.
pub async fn validate(
    client: &WebhookClient,
    configurations: &[Arc<Vec<Webhook>>],
    review: &mut Review<'_>,
) -> Result<(), ApiError> {
    let mut calls = Vec::new();
    for webhook in all_of(configurations) {
        let (Some(Matched(version)), review) = (webhook.matcher.matches(review), &*review) else {
            continue;
        };
        calls.push(async move {
            let versioned = review.in_version(version.as_deref()).await?;
            match call(client, webhook, review, &versioned, false).await {
                Ok(response) => Ok(response.map(|response| (webhook, response))),
                Err(why) => webhook.failed(review, &why).map(|()| None),
            }
        });
    }

    for answer in futures::future::join_all(calls).await {
        if let Some((webhook, response)) = answer? {
            webhook.handle_response(AdmissionResponse::new(&response), review)?;
        }
    }
    Ok(())
}

/// Applies a JSON patch. Returns `None` if it has no operations, as libraries send for an object that they leave alone.
pub fn patched(object: &Value, patch: &[u8]) -> Result<Option<Value>, StepError> {
    if matches!(patch.trim_ascii(), b"[]" | b"null") {
        return Ok(None);
    }
    Ok(Some(json_patch::patch(object, patch)?))
}
