//! Conversion by a webhook: sends a ConversionReview, and checks that the answer has the same objects.
use super::{
    Converters, KindVersion,
    converters::{ConversionError, accept},
};
use sampan_api::{
    ApiError, Object,
    views::{self, List, WebhookConversion},
};
use sampan_webhooks::ClientConfig;
use serde::Deserialize;
use serde_json::{Value, json};
use std::time::Duration;

/// The versions of ConversionReview, which have the same fields.
pub const REVIEW_VERSIONS: [&str; 2] = ["v1", "v1beta1"];

/// Shorter than the time that clients wait, so that they learn the cause.
const TIMEOUT: Duration = Duration::from_secs(20);

/// Size of the objects in one review, unless a single one is larger.
const MAX_REVIEW_BYTES: usize = 3 << 20;

views::declare! {
    /// The answer of a webhook.
    ConversionReview {
        response: ConversionResponse<'a>;
    }

    ConversionResponse {
        uid: &'a str;
        result: Status<'a>;
        converted_objects: List<'a, &'a Value> = "convertedObjects";
    }

    Status {
        status: &'a str;
        message: Option<&'a str>;
    }
}

/// Returns the first version of ConversionReview that both the webhook and this server understand.
pub fn review_version(webhook: WebhookConversion<'_>) -> Option<&str> {
    let mut versions = webhook.conversion_review_versions().iter();
    versions.find(|version| REVIEW_VERSIONS.contains(version))
}

/// Converts objects of other versions to `target`.
///
/// # Errors
/// `Internal` if the webhook cannot be reached, refuses, or answers with other objects.
pub async fn convert(
    converters: &Converters,
    target: &KindVersion,
    mut objects: &mut [&mut Object],
) -> Result<(), ApiError> {
    while !objects.is_empty() {
        let mut bytes = 0;
        let fitting = objects.iter().take_while(|object| {
            bytes += object.weight();
            bytes <= MAX_REVIEW_BYTES
        });
        let count = fitting.count().max(1);
        let (batch, rest) = objects.split_at_mut(count);
        if let Err(why) = review(converters, target, batch).await {
            let from = &batch[0].api_version;
            let kind = &batch[0].kind;
            return Err(ApiError::internal(format!(
                "conversion webhook for {from}, Kind={kind} failed: {why}"
            )));
        }
        objects = rest;
    }
    Ok(())
}

async fn review(
    converters: &Converters,
    target: &KindVersion,
    objects: &mut [&mut Object],
) -> Result<(), ConversionError> {
    let webhook = WebhookConversion::new(&target.definition().conversion.webhook);
    let config = ClientConfig::deserialize(webhook.client_config().json())?;
    let wanted = target.api_version();

    let uid = sampan_state::names::uid(rand::random(), rand::random(), 0);
    let review = json!({
        "apiVersion": format!("apiextensions.k8s.io/{}", review_version(webhook).unwrap_or("v1")),
        "kind": "ConversionReview",
        "request": {"uid": uid, "desiredAPIVersion": wanted, "objects": objects},
    });
    let answer = converters.webhooks.call(&config, &review, TIMEOUT).await?;

    let response = ConversionReview::new(&answer).response();
    if response.uid() != uid {
        return Err(ConversionError::NoUid);
    }
    if response.result().status() != "Success" {
        let message = response.result().message().unwrap_or("its result is not Success");
        return Err(ConversionError::Refused(message.chars().take(1024).collect()));
    }

    let converted = response.converted_objects();
    if converted.len() != objects.len() {
        return Err(ConversionError::Count(converted.len(), objects.len()));
    }

    let results = objects
        .iter()
        .zip(converted)
        .map(|(object, converted)| accept(object, converted, &wanted));
    let results: Vec<Object> = results.collect::<Result<_, _>>()?;
    for (object, converted) in objects.iter_mut().zip(results) {
        **object = converted;
    }
    Ok(())
}
