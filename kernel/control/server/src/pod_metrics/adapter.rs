//! Reads metrics from the extension servers of `custom.metrics.k8s.io` and `external.metrics.k8s.io`, such as prometheus-adapter
//! and KEDA. The requests are those of Kubernetes' autoscaler.
use super::metric_spec::{identifier, series_selector};
use futures::future::BoxFuture;
use sampan_api::{
    ApiError, Key, LabelSelector, Object, Reason, definition,
    json::FieldValue,
    kinds, quantity,
    views::{APIServiceSpec, CrossVersionObjectReference, MetricSpec},
};
use sampan_state::Snapshot;
use serde_json::Value;
use std::{sync::Arc, time::Duration};
use url::form_urlencoded;

const API_SERVICES: &str = "apiservices.apiregistration.k8s.io";

/// An adapter asks a database or a queue in turn, so it has more time than a pod.
const TIMEOUT: Duration = Duration::from_secs(15);

/// Limit of an adapter's words in a condition.
const MAX_MESSAGE_CHARS: usize = 512;

/// Reaches extension servers.
pub trait ExtensionClient: Send + Sync {
    /// Sends a GET for a path and query to the server of an APIService. Returns the status and the body.
    fn get<'a>(
        &'a self,
        service: &'a Object,
        target: String,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<(u16, Vec<u8>), ApiError>>;
}

/// The APIService for a type of metrics.
pub(super) struct Adapter(Arc<Object>);

impl Adapter {
    /// Returns the adapter for an entry of `spec.metrics`, if the cluster has one.
    pub fn of(metric: MetricSpec<'_>, state: &Snapshot) -> Option<Self> {
        let names: &[&str] = match metric.type_() {
            "Pods" | "Object" => &["v1beta2.custom.metrics.k8s.io", "v1beta1.custom.metrics.k8s.io"],
            "External" => &["v1beta1.external.metrics.k8s.io"],
            _ => &[],
        };
        let mut found = names
            .iter()
            .filter_map(|name| state.get(&Key::new(API_SERVICES, "", name)));
        found
            .find(|service| APIServiceSpec::new(&service.field_value("spec")).service().is_set())
            .map(Adapter)
    }

    /// Returns the values at a [`target`] in thousandths, each with the name of the object that it describes.
    ///
    /// # Errors
    /// `NotFound` if the adapter does not know the metric. Each message names the APIService.
    pub async fn read(&self, client: &dyn ExtensionClient, target: &str) -> Result<Vec<(String, i64)>, ApiError> {
        let spec = self.0.field_value("spec");
        let spec = APIServiceSpec::new(&spec);
        let target = format!("/apis/{}/{}/{target}", spec.group(), spec.version());
        let answer = client.get(&self.0, target, TIMEOUT).await;
        answer
            .and_then(|(status, body)| values(status, &body))
            .map_err(|error| {
                let why: String = error.message.chars().take(MAX_MESSAGE_CHARS).collect();
                ApiError::new(error.reason, format!("the APIService {}: {why}", self.0.metadata.name))
            })
    }
}

fn values(status: u16, body: &[u8]) -> Result<Vec<(String, i64)>, ApiError> {
    let answer: Value = serde_json::from_slice(body).unwrap_or_default();
    if status != 200 {
        let message = format!(
            "status {status}: {}",
            answer["message"].as_str().unwrap_or("see its log")
        );
        return Err(if status == 404 {
            ApiError::new(Reason::NotFound, message)
        } else {
            ApiError::unavailable(message)
        });
    }
    // An empty list is not 0, which would scale the workload down.
    if answer["items"].items().is_empty() {
        return Err(ApiError::unavailable("its answer has no values"));
    }
    let value = |item: &Value| {
        let text = item["value"]
            .as_str()
            .map_or_else(|| item["value"].to_string(), str::to_owned);
        let value = quantity::millis(&text).map_err(|error| ApiError::unavailable(error.to_string()))?;
        Ok((item["describedObject"]["name"].text().to_owned(), value))
    };
    answer["items"].items().iter().map(value).collect()
}

/// Returns the path below the API's version, and the query, for an entry of `spec.metrics`. `pods` selects the autoscaler's pods.
pub(super) fn target(
    metric: MetricSpec<'_>,
    namespace: &str,
    pods: &LabelSelector,
    state: &Snapshot,
) -> Result<String, ApiError> {
    let name = identifier(metric).name();
    let series = series_selector(metric)?.to_string();
    let described = metric.object().described_object();

    let (path, labels, metric_labels) = match metric.type_() {
        // The name is that of a resource, which client-go writes in lower case.
        "External" => (segment(&name.to_lowercase())?, series, String::new()),
        "Pods" => (format!("pods/*/{}", segment(name)?), pods.to_string(), series),
        _ => match resource_of(described, state)?.as_str() {
            // An autoscaler reads its own namespace, whichever it names.
            "namespaces" => (format!("metrics/{}", segment(name)?), String::new(), series),
            resource => {
                let object = segment(described.name())?;
                (format!("{resource}/{object}/{}", segment(name)?), String::new(), series)
            }
        },
    };

    let pairs = [("labelSelector", labels), ("metricLabelSelector", metric_labels)];
    let mut query = form_urlencoded::Serializer::new(String::new());
    query.extend_pairs(pairs.iter().filter(|(_, selector)| !selector.is_empty()));
    let target = format!("namespaces/{namespace}/{path}?{}", query.finish());
    Ok(target.trim_end_matches('?').to_owned())
}

/// Encodes a name for a path. The servers ask with their own rights, so it must not lead out of the namespace.
fn segment(name: &str) -> Result<String, ApiError> {
    if matches!(name, "" | "." | "..") || name.contains(['/', '%']) {
        return Err(ApiError::bad_request(format!(
            "the name \"{name}\" may not be '.' or '..', or contain '/' or '%'"
        )));
    }
    Ok(String::from_iter(form_urlencoded::byte_serialize(name.as_bytes())).replace('+', "%20"))
}

fn resource_of(reference: CrossVersionObjectReference<'_>, state: &Snapshot) -> Result<String, ApiError> {
    let kind = reference.kind();
    let mut custom = state.custom_kinds_in(definition::group_of(reference.api_version()));
    match custom.find(|known| known.definition.names.kind == kind) {
        Some(known) => Ok(known.resource.to_string()),
        None => Ok(kinds::of_name(kind)?.resource.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_request_stays_in_the_namespace() {
        let of = |kind: &str, name: &str, metric: &str| {
            let metric = json!({"type": "Object", "object": {"describedObject": {"kind": kind, "name": name}, "metric": {"name": metric}}});
            target(
                MetricSpec::new(&metric),
                "shop",
                &LabelSelector::default(),
                &Snapshot::default(),
            )
        };
        assert_eq!(
            of("Namespace", "other", "a|b ?").unwrap(),
            "namespaces/shop/metrics/a%7Cb%20%3F"
        );
        for (kind, name, metric) in [("Pod", "..", "a"), ("Pod", "a", "../b"), ("../Pod", "a", "b")] {
            assert!(of(kind, name, metric).is_err(), "{kind} {name} {metric}");
        }
    }

    #[test]
    fn an_answer_without_values_is_no_zero() {
        for body in [
            "",
            "{}",
            r#"{"items": []}"#,
            r#"{"items": [{}]}"#,
            r#"{"items": [{"value": "NaN"}]}"#,
        ] {
            assert!(values(200, body.as_bytes()).is_err(), "{body}");
        }
    }
}
