//! Reads Kubernetes' TracingConfiguration.
use serde_json::Value;
use tonic::transport::Endpoint;

pub(crate) const MILLION: u32 = 1_000_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// The collector: `HOST:PORT`, or one of gRPC's names `dns:///HOST:PORT`, `unix://PATH` and `unix-abstract:NAME`.
    pub endpoint: String,
    /// The share of the spans without a parent that are sampled.
    pub sampling_rate_per_million: u32,
}

#[derive(Debug, thiserror::Error)]
#[error("{field}: {message}")]
pub struct ConfigError {
    pub field: String,
    message: &'static str,
}

impl Config {
    /// # Errors
    /// With the first field that is unknown or invalid.
    pub fn from_value(document: &Value) -> Result<Self, ConfigError> {
        let wrong = |field: &str, message| ConfigError {
            field: field.to_owned(),
            message,
        };

        let version = document["apiVersion"].as_str().unwrap_or_default();
        if !matches!(
            version.strip_prefix("apiserver.config.k8s.io/"),
            Some("v1" | "v1beta1" | "v1alpha1")
        ) {
            return Err(wrong("apiVersion", "must be apiserver.config.k8s.io/v1"));
        }
        if document["kind"] != "TracingConfiguration" {
            return Err(wrong("kind", "must be TracingConfiguration"));
        }

        let mut config = Config {
            endpoint: "localhost:4317".to_owned(),
            sampling_rate_per_million: 0,
        };
        for (field, value) in document
            .as_object()
            .into_iter()
            .flatten()
            .filter(|(_, value)| !value.is_null())
        {
            match field.as_str() {
                "apiVersion" | "kind" => {}
                "endpoint" => {
                    let name = value.as_str().filter(|name| endpoint(name).is_some());
                    config.endpoint = name
                        .ok_or_else(|| wrong(field, "must be HOST:PORT or unix://PATH"))?
                        .to_owned();
                }
                "samplingRatePerMillion" => {
                    let rate = value.as_u64().filter(|rate| *rate <= u64::from(MILLION));
                    config.sampling_rate_per_million =
                        rate.ok_or_else(|| wrong(field, "must be from 0 to 1000000"))? as u32;
                }
                _ => {
                    return Err(wrong(
                        field,
                        "is unknown: the fields are endpoint and samplingRatePerMillion",
                    ));
                }
            }
        }
        Ok(config)
    }
}

pub(crate) fn endpoint(name: &str) -> Option<Endpoint> {
    let address = match name.split_once(':')? {
        ("unix", _) => return name.parse().ok(),
        ("unix-abstract", name) => return format!("unix:\0{name}").parse().ok(),
        ("dns", rest) if rest.starts_with('/') => rest.trim_start_matches('/'),
        _ => name,
    };
    address.parse::<http::uri::Authority>().ok()?.port_u16()?;
    format!("http://{address}").parse().ok()
}
